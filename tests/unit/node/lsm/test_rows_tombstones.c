/* The cost of walks among tombstones, counted in rows visited. */
#include <stdlib.h>
#include <unistd.h>

#include "tests/unit/test.h"

#define CHECK(condition) assert_true(condition)
#include "node/lsm/lsm_internal.h"
#include "tests/unit/node/lsm/rows_model.h"

enum { BEFORE = 1, QUEUE, AFTER }; /* projects */
enum { KEYS = 50000, KEY_SIZE = 16, STEP_MAX = 9000, END = 9999999 };

static char directory[64];
static struct model_test test;

/* The outcome of the last list_keys(). */
static struct {
    unsigned keys[2 * GAPS_MAX];
    unsigned n;
    uint64_t visited;
    uint64_t longest_step;
} listed;

static struct internal_key place_of(unsigned project, unsigned key, char text[KEY_SIZE]) {
    snprintf(text, KEY_SIZE, "%07u", key);
    return (struct internal_key){.project = project, .key = slice_of(text)};
}

static void put(unsigned project, unsigned from, unsigned to) {
    char text[KEY_SIZE];
    for (unsigned i = from; i < to; i++) {
        lsm_put(test.rows, place_of(project, i, text), true, &(struct row){.version = i},
                slice_of("v"));
    }
}

static void erase(unsigned from, unsigned to) {
    char text[KEY_SIZE];
    for (unsigned i = from; i < to; i++) {
        lsm_delete(test.rows, place_of(QUEUE, i, text), true);
    }
}

/* Walks backwards if `to` is below `from`. Returns false if the walk paused. */
static bool try_list(unsigned project, unsigned from, unsigned to, unsigned most) {
    char texts[2][KEY_SIZE];
    struct internal_key place;
    struct row row = {0};
    enum error_code code = ERROR_NONE;
    bool found = true;
    lsm_allow_pauses(test.rows, true);
    struct lsm_iterator *walk = lsm_iterator_range(test.rows, place_of(project, from, texts[0]),
                                                   place_of(project, to, texts[1]));
    for (listed.n = 0; found && listed.n < most; listed.n += found) {
        code = (to < from ? lsm_iterator_previous : lsm_iterator_next)(walk, &found, &place, &row,
                                                                       NULL);
        listed.keys[listed.n] = (unsigned)row.version;
    }
    lsm_iterator_end(walk);
    assert_true(code == ERROR_NONE || code == ERROR_BUSY);
    return code == ERROR_NONE;
}

static unsigned list_keys(unsigned project, unsigned from, unsigned to, unsigned most) {
    listed.visited = listed.longest_step = 0;
    for (bool is_done = false; !is_done;) {
        uint64_t before = test.rows->walks.visited;
        is_done = try_list(project, from, to, most);
        uint64_t step = test.rows->walks.visited - before;
        listed.visited += step;
        listed.longest_step = step > listed.longest_step ? step : listed.longest_step;
    }
    return listed.n;
}

static int setup(void **state) {
    char path[96];
    (void)state;
    snprintf(directory, sizeof directory, "%s/test-tombstones-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(directory));
    snprintf(path, sizeof path, "%s/shard.db", directory);
    model_open(&test, path);
    test.rows->options.file_bytes = 512 * KIB;
    put(QUEUE, 0, KEYS);
    model_flush(&test);
    return 0;
}

static int teardown(void **state) {
    char command[96];
    (void)state;
    model_close(&test);
    snprintf(command, sizeof command, "rm -r %s", directory);
    return system(command);
}

static void expect_cheap_neighbors(void) {
    assert_int_equal(list_keys(BEFORE, 0, END, 10), 3);
    assert_int_equal(listed.visited, 3);
    assert_int_equal(list_keys(AFTER, END, 0, 10), 3);
    assert_int_equal(listed.visited, 3);
}

TEST_WITH(a_neighbor_visits_only_its_own_rows, setup, teardown) {
    put(BEFORE, 0, 3);
    put(AFTER, 0, 3);
    model_flush(&test);
    erase(0, KEYS);
    expect_cheap_neighbors();
    lsm_flush_begin(test.rows);
    expect_cheap_neighbors();
    lsm_manifest_end(test.rows, false);
    model_flush(&test);
    expect_cheap_neighbors();
}

static void expect_bounded_then_cheap(unsigned from, unsigned to) {
    assert_int_equal(list_keys(QUEUE, from, to, 1), 1);
    assert_int_equal(listed.keys[0], KEYS / 2);
    assert_in_range(listed.longest_step, 1, STEP_MAX);
    assert_in_range(listed.visited, KEYS / 2 - 1, 2 * KEYS);
    assert_int_equal(list_keys(QUEUE, from, to, 1), 1);
    assert_int_equal(listed.visited, 2);
}

TEST_WITH(tombstones_are_skipped_once_and_in_bounded_steps, setup, teardown) {
    erase(0, KEYS / 4);
    lsm_flush_begin(test.rows);
    erase(KEYS / 4, KEYS / 2);
    expect_bounded_then_cheap(0, END);
    lsm_manifest_end(test.rows, false);
    erase(KEYS / 2 + 1, KEYS);
    model_flush(&test);
    expect_bounded_then_cheap(END, 0);
}

TEST_WITH(a_walk_over_more_gaps_than_the_cache_holds_completes, setup, teardown) {
    enum { PERIOD = 40 };
    for (unsigned i = 0; i < KEYS; i += PERIOD) {
        erase(i + 1, i + PERIOD);
    }
    model_flush(&test);
    assert_int_equal(list_keys(QUEUE, 0, END, 2 * GAPS_MAX), KEYS / PERIOD);
    assert_int_equal(test.rows->gaps.n, GAPS_MAX);
    assert_in_range(listed.visited, KEYS, 2 * KEYS);
}

TEST_WITH(a_walk_completes_even_if_it_always_loses_its_progress, setup, teardown) {
    erase(0, STEP_MAX);
    for (unsigned i = 0; !try_list(QUEUE, 0, END, 1); i++) {
        assert_true(i < 200);
        gaps_clear(&test.rows->gaps);
    }
    assert_int_equal(listed.keys[0], STEP_MAX);
}

TEST_WITH(the_cost_of_a_queue_is_flat, setup, teardown) {
    for (unsigned i = 0; i < 20000; i++) {
        put(QUEUE, KEYS + i, KEYS + i + 1);
        assert_int_equal(list_keys(QUEUE, 0, END, 1), 1);
        assert_int_equal(listed.keys[0], i);
        assert_in_range(listed.visited, 1, GAP_TOMBSTONES_MIN + 3);
        erase(i, i + 1);
        if (i % 3000 == 0) {
            model_flush(&test);
            model_compact(&test, false);
        }
    }
}

TEST_WITH(gaps_never_hide_a_row, setup, teardown) {
    enum { SPAN = 3000, MOST = 5 };
    bool is_deleted[SPAN] = {false};
    const char *seed = getenv("IKV_TEST_SEED");
    prng_seed(&test.prng, seed != NULL ? strtoull(seed, NULL, 10) : 1);
    for (unsigned round = 1; round <= 6000; round++) {
        unsigned key = (unsigned)prng_below(&test.prng, SPAN - 200);
        unsigned from = (unsigned)prng_below(&test.prng, SPAN);
        unsigned to = (unsigned)prng_below(&test.prng, SPAN);
        unsigned n = 0;
        if (prng_below(&test.prng, 3) == 0) {
            erase(key, key + round % 200);
            memset(&is_deleted[key], true, round % 200);
        } else {
            put(QUEUE, key, key + 1);
            is_deleted[key] = false;
        }
        if (round % 500 == 0) {
            model_flush(&test);
            model_compact(&test, round % 2000 == 0);
        }
        (void)list_keys(QUEUE, from, to, MOST);
        while (from != to && n < MOST) {
            key = from < to ? from++ : --from;
            assert_true(is_deleted[key] || listed.keys[n++] == key);
        }
        assert_int_equal(listed.n, n);
    }
}

TEST_WITH(dense_tombstones_are_compacted_however_little_they_weigh, setup, teardown) {
    char text[KEY_SIZE];
    lsm_put(test.rows, place_of(AFTER, 0, text), false, &(struct row){0},
            model_value(&test, &(struct model_row){.size = 16 * MIB}));
    model_flush(&test);
    model_compact(&test, true);
    erase(0, 100);
    model_flush(&test);
    model_compact(&test, true);
    assert_int_equal(test.rows->current->tombstones, 100);
    erase(100, KEYS / 5);
    model_flush(&test);
    uint64_t written = test.rows->written_bytes;
    model_compact(&test, false);
    assert_int_equal(test.rows->current->tombstones, 0);
    assert_in_range(test.rows->written_bytes - written, 0, 300 * KIB);
}

TEST_WITH(tombstones_do_not_stay_in_the_oldest_run, setup, teardown) {
    bool did_work;
    erase(0, KEYS);
    model_flush(&test);
    assert_int_equal(lsm_compact(test.rows, true, &did_work, NULL), ERROR_NONE);
    erase(0, KEYS);
    model_flush(&test);
    assert_int_equal(test.rows->current->n_runs, 1);
    model_compact(&test, true);
    assert_int_equal(test.rows->current->n_parts, 0);
}

TEST_WITH(a_flush_finds_no_backlog_of_unsettled_rows, setup, teardown) {
    put(QUEUE, 0, KEYS);
    lsm_flush_begin(test.rows);
    assert_int_equal(lsm_flush_write(test.rows, NULL), ERROR_NONE);
    assert_true(model_end_flush(&test, 0));
    for (unsigned i = 0; i < KEYS; i += 1000) {
        put(AFTER, i, i + 1000);
        (void)lsm_mark_flushed_clean(test.rows);
    }
    assert_int_equal(test.rows->memtable.frozen.count, 0);
}
