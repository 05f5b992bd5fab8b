/* The whole log on a real directory, with real threads: completions, background reads, segment
 * turnover. Its crashes and failures: tests/sim/scenarios/log_*.c. */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

#include "base/mem.h"
#include "base/prng.h"
#include "raft/core/rescue.h"
#include "raft/log/log.h"
#include "raft/log/log_recover.h"
#include "tests/unit/raft/descriptors.h"
#include "tests/unit/test.h"

enum { GROUPS = 3, IDENTITY = 4711 };

struct fixture {
    char root[64];
    char dir[80];
    uv_loop_t loop;
    unsigned n_descriptors; /* before the test */
    struct log *log;
    bool closed;
};

static int setup(void **state) {
    struct fixture *f = mem_zalloc(1, sizeof *f);
    snprintf(f->root, sizeof f->root, "/tmp/ikv-test-log-XXXXXX");
    assert_non_null(mkdtemp(f->root));
    snprintf(f->dir, sizeof f->dir, "%s/log", f->root);
    f->n_descriptors = count_descriptors_at_setup();
    uv_loop_init(&f->loop);
    *state = f;
    return 0;
}

static void on_closed(void *data) {
    *(bool *)data = true;
}

static void close_log(struct fixture *f) {
    f->closed = false;
    log_close(f->log, on_closed, &f->closed);
    while (!f->closed) {
        uv_run(&f->loop, UV_RUN_ONCE);
    }
    f->log = NULL;
}

static int teardown(void **state) {
    struct fixture *f = *state;
    if (f->log != NULL) {
        close_log(f);
    }
    uv_run(&f->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&f->loop), 0);
    assert_int_equal(count_descriptors(), f->n_descriptors);
    char command[128];
    snprintf(command, sizeof command, "rm -rf %s", f->root);
    assert_int_equal(system(command), 0);
    mem_free(f);
    return 0;
}

static struct log_options options_of(const struct fixture *f) {
    return (struct log_options){
        .dir = f->dir,
        .n_groups = GROUPS,
        .segment_size = LIMIT_SEGMENT_SIZE_MIN,
        .cache_size = 256 * KIB,
        .identity = IDENTITY,
    };
}

static void open_log(struct fixture *f) {
    struct error error = {.code = ERROR_NONE};
    struct log_options options = options_of(f);
    enum error_code code = log_open(&f->log, &f->loop, &options, &error);
    if (code != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
}

static void reopen_log(struct fixture *f) {
    close_log(f);
    open_log(f);
}

struct waiter {
    struct log_request request;
    bool done;
};

static void on_done(struct log_request *request) {
    *(bool *)request->data = true;
}

static struct log_request *waiter_start(struct waiter *waiter) {
    waiter->done = false;
    waiter->request = (struct log_request){.done = on_done, .data = &waiter->done};
    return &waiter->request;
}

static void waiter_wait(struct fixture *f, struct waiter *waiter) {
    log_submit_pending(f->log);
    while (!waiter->done) {
        uv_run(&f->loop, UV_RUN_ONCE);
    }
}

/* The content of an entry follows from its group, index and term. */
static struct payload *payload_for(unsigned group, uint64_t index, uint64_t term, size_t size) {
    struct payload *payload = payload_new(size);
    struct prng prng;
    prng_seed(&prng, (uint64_t)group * 1000003 + index * 17 + term);
    for (size_t k = 0; k < size; k++) {
        payload->data[k] = (uint8_t)prng_next(&prng);
    }
    return payload;
}

static void append_one(struct fixture *f, unsigned group, uint64_t index, uint64_t term,
                       size_t size, struct log_request *request) {
    struct log_entry entry = {
        .term = term, .kind = LOG_ENTRY_COMMAND, .payload = payload_for(group, index, term, size)};
    log_append(f->log, group, index, &entry, 1, request);
    payload_unref(entry.payload);
}

static void append_range(struct fixture *f, unsigned group, uint64_t first, uint64_t last,
                         uint64_t term, size_t size) {
    struct waiter waiter;
    for (uint64_t i = first; i <= last; i++) {
        append_one(f, group, i, term, size, i == last ? waiter_start(&waiter) : NULL);
    }
    waiter_wait(f, &waiter);
}

struct reading {
    bool done;
    enum error_code code;
    uint64_t first;
    unsigned n;
    struct log_entry *entries;
};

static void on_read(void *data, enum error_code code, uint64_t first, struct log_entry *entries,
                    unsigned n) {
    struct reading *reading = data;
    reading->done = true;
    reading->code = code;
    reading->first = first;
    reading->n = n;
    reading->entries = n > 0 ? mem_dup(entries, n * sizeof *entries) : NULL;
}

static struct reading read_log(struct fixture *f, unsigned group, uint64_t first, unsigned n,
                               uint64_t max_bytes) {
    struct reading reading = {.done = false};
    log_read(f->log, group, first, n, max_bytes, on_read, &reading);
    assert_false(reading.done);
    while (!reading.done) {
        uv_run(&f->loop, UV_RUN_ONCE);
    }
    return reading;
}

static void reading_free(struct reading *reading) {
    for (unsigned k = 0; k < reading->n; k++) {
        payload_unref(reading->entries[k].payload);
    }
    mem_free(reading->entries);
}

static void assert_entry(unsigned group, uint64_t index, uint64_t term, size_t size,
                         const struct log_entry *entry) {
    assert_int_equal(entry->term, term);
    assert_int_equal(entry->kind, LOG_ENTRY_COMMAND);
    struct payload *expected = payload_for(group, index, term, size);
    assert_true(slice_equal(payload_slice(entry->payload), payload_slice(expected)));
    payload_unref(expected);
}

static void assert_readable(struct fixture *f, unsigned group, uint64_t first, uint64_t last,
                            uint64_t term, size_t size) {
    while (first <= last) {
        struct reading reading = read_log(f, group, first, (unsigned)(last - first + 1), 512 * KIB);
        assert_int_equal(reading.code, ERROR_NONE);
        assert_true(reading.n > 0);
        for (unsigned k = 0; k < reading.n; k++) {
            assert_entry(group, first + k, term, size, &reading.entries[k]);
        }
        first += reading.n;
        reading_free(&reading);
    }
}

/* Runs the loop for a while. */
static void on_timer(uv_timer_t *timer) {
    uv_close((uv_handle_t *)timer, NULL);
}
static void run_for(struct fixture *f, uint64_t ms) {
    uv_timer_t timer;
    uv_timer_init(&f->loop, &timer);
    uv_timer_start(&timer, on_timer, ms, 0);
    while (!uv_is_closing((uv_handle_t *)&timer)) {
        uv_run(&f->loop, UV_RUN_ONCE);
    }
    uv_run(&f->loop, UV_RUN_NOWAIT);
}

enum { WAIT_MS = 60000 };

#define RUN_UNTIL(f, condition)                                                                    \
    do {                                                                                           \
        uint64_t end_ms = uv_hrtime() / 1000000 + WAIT_MS;                                         \
        while (!(condition)) {                                                                     \
            run_for(f, 5);                                                                         \
            if (uv_hrtime() / 1000000 > end_ms) {                                                  \
                fail_msg("never true: %s", #condition);                                            \
            }                                                                                      \
        }                                                                                          \
    } while (0)

static unsigned count_files(const struct fixture *f, const char *part) {
    DIR *dir = opendir(f->dir);
    assert_non_null(dir);
    unsigned n = 0;
    for (struct dirent *item = readdir(dir); item != NULL; item = readdir(dir)) {
        n += strstr(item->d_name, part) != NULL;
    }
    closedir(dir);
    return n;
}

/* A spare segment is prepared in the background; the log has been handed it, and nothing else is
 * under way. */
static bool has_spare(const struct fixture *f) {
    return count_files(f, "spare-") > 0 && count_files(f, ".tmp") == 0 &&
           f->loop.active_reqs.count == 0;
}

static bool has_few_files(const struct fixture *f) {
    unsigned spares = count_files(f, "spare-");
    return log_stats(f->log).segments <= 3 && count_files(f, ".seg") <= 3 && spares >= 1 &&
           spares <= LOG_SPARES_MAX && count_files(f, ".tmp") == 0;
}

/* ---- tests ---- */

TEST_WITH(fresh_log_is_empty, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    for (unsigned g = 0; g < GROUPS; g++) {
        struct log_group_state s = log_state(f->log, g);
        assert_int_equal(s.term, 0);
        assert_int_equal(s.voted_for, 0);
        assert_int_equal(s.first, 1);
        assert_int_equal(s.last, 0);
    }
    uint64_t term;
    enum log_entry_kind kind;
    assert_false(log_lookup(f->log, 0, 1, &term, &kind));
    assert_false(log_lookup(f->log, 0, 0, &term, &kind));
    assert_true(log_has_space(f->log));
}

TEST_WITH(appended_survives, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    struct waiter waiter;
    log_set_vote(f->log, 1, 7, 3, waiter_start(&waiter));
    waiter_wait(f, &waiter);
    append_range(f, 0, 1, 200, 5, 100);
    append_range(f, 2, 1, 3, 6, 0);
    reopen_log(f);
    assert_int_equal(log_state(f->log, 0).last, 200);
    assert_int_equal(log_state(f->log, 1).term, 7);
    assert_int_equal(log_state(f->log, 1).voted_for, 3);
    assert_int_equal(log_state(f->log, 2).last, 3);
    assert_readable(f, 0, 1, 200, 5, 100);
    assert_readable(f, 2, 1, 3, 6, 0);
}

TEST_WITH(lookup_and_cache_at_once, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_one(f, 0, 1, 4, 10, NULL);
    uint64_t term = 0;
    enum log_entry_kind kind = 0;
    assert_true(log_lookup(f->log, 0, 1, &term, &kind));
    assert_int_equal(term, 4);
    assert_int_equal(kind, LOG_ENTRY_COMMAND);
    struct log_entry entry;
    assert_true(log_cached(f->log, 0, 1, &entry));
    assert_entry(0, 1, 4, 10, &entry);
    payload_unref(entry.payload);
    assert_false(log_cached(f->log, 0, 2, &entry));
    assert_readable(f, 0, 1, 1, 4, 10);
}

TEST_WITH(replaced_suffix_stays_away, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 0, 1, 10, 1, 50);
    append_range(f, 0, 4, 5, 2, 60);
    assert_int_equal(log_state(f->log, 0).last, 5);
    reopen_log(f);
    assert_int_equal(log_state(f->log, 0).last, 5);
    assert_readable(f, 0, 1, 3, 1, 50);
    assert_readable(f, 0, 4, 5, 2, 60);
    struct reading reading = read_log(f, 0, 4, 3, 1000);
    assert_int_equal(reading.code, ERROR_INVALID);
}

TEST_WITH(replaced_while_in_flight, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    struct waiter waiter;
    for (unsigned round = 1; round <= 20; round++) {
        append_one(f, 0, 1, round, 30, NULL);
        log_submit_pending(f->log);
        append_one(f, 0, 2, round, 30, NULL);
        log_submit_pending(f->log);
    }
    append_one(f, 0, 2, 99, 30, waiter_start(&waiter));
    waiter_wait(f, &waiter);
    reopen_log(f);
    assert_readable(f, 0, 1, 1, 20, 30);
    assert_readable(f, 0, 2, 2, 99, 30);
}

TEST_WITH(reset_and_cut, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 0, 1, 10, 1, 50);
    append_range(f, 1, 1, 10, 1, 50);
    log_truncate_prefix(f->log, 0, 4);
    log_truncate_prefix(f->log, 0, 2); /* behind it already */
    struct waiter waiter;
    log_reset(f->log, 1, 1000, 8, waiter_start(&waiter));
    waiter_wait(f, &waiter);
    append_range(f, 1, 1001, 1002, 9, 20);
    reopen_log(f);
    struct log_group_state s = log_state(f->log, 0);
    assert_int_equal(s.first, 5);
    assert_int_equal(s.last, 10);
    assert_int_equal(s.base_term, 1);
    s = log_state(f->log, 1);
    assert_int_equal(s.first, 1001);
    assert_int_equal(s.last, 1002);
    uint64_t term;
    enum log_entry_kind kind;
    assert_true(log_lookup(f->log, 1, 1000, &term, &kind));
    assert_int_equal(term, 8);
    assert_int_equal(kind, 0);
    assert_readable(f, 0, 5, 10, 1, 50);
    assert_readable(f, 1, 1001, 1002, 9, 20);
}

static unsigned order_next;
static void on_ordered(struct log_request *request) {
    assert_int_equal((uintptr_t)request->data, order_next);
    order_next++;
}
TEST_WITH(completions_keep_their_order, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    enum { N = 500 };
    static struct log_request requests[N];
    order_next = 0;
    for (unsigned k = 0; k < N; k++) {
        requests[k] = (struct log_request){.done = on_ordered, .data = (void *)(uintptr_t)k};
        if (k % 5 == 0) {
            log_set_vote(f->log, k % GROUPS, k + 1, 1, &requests[k]);
        } else {
            append_one(f, 0, log_state(f->log, 0).last + 1, 1, k * 10, &requests[k]);
        }
        if (k % 7 == 0) {
            log_submit_pending(f->log);
            uv_run(&f->loop, UV_RUN_NOWAIT);
        }
    }
    log_submit_pending(f->log);
    while (order_next < N) {
        uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_int_equal(log_stats(f->log).queued_bytes, 0);
    assert_true(log_stats(f->log).syncs > 0);
}

TEST_WITH(cache_is_bounded, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 0, 1, 3000, 1, 1000);
    assert_true(log_stats(f->log).cache_bytes <= 256 * KIB);
    struct log_entry entry;
    assert_false(log_cached(f->log, 0, 1, &entry));
    assert_true(log_cached(f->log, 0, 3000, &entry));
    payload_unref(entry.payload);
    assert_readable(f, 0, 1, 3000, 1, 1000);
    /* At most max_bytes, but at least one. */
    struct reading reading = read_log(f, 0, 1, 100, 3500);
    assert_int_equal(reading.n, 3);
    reading_free(&reading);
    reading = read_log(f, 0, 1, 100, 1);
    assert_int_equal(reading.n, 1);
    reading_free(&reading);
}

TEST_WITH(configurations_stay_cached, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    struct log_entry entry = {
        .term = 1, .kind = LOG_ENTRY_CHANGE, .payload = payload_for(0, 1, 1, 300)};
    log_append(f->log, 0, 1, &entry, 1, NULL);
    payload_unref(entry.payload);
    append_range(f, 0, 2, 2000, 1, 1000);
    for (unsigned k = 0; k < 2; k++) {
        assert_false(log_cached(f->log, 0, 2, &entry));
        assert_true(log_cached(f->log, 0, 1, &entry));
        assert_int_equal(entry.kind, LOG_ENTRY_CHANGE);
        struct payload *expected = payload_for(0, 1, 1, 300);
        assert_true(slice_equal(payload_slice(entry.payload), payload_slice(expected)));
        payload_unref(expected);
        payload_unref(entry.payload);
        reopen_log(f);
    }
    log_truncate_prefix(f->log, 0, 1);
    assert_false(log_cached(f->log, 0, 1, &entry));
    assert_int_equal(log_stats(f->log).cache_bytes, 0);
}

TEST_WITH(entry_larger_than_a_segment, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 0, 1, 2, 1, 100);
    append_range(f, 0, 3, 4, 1, 3 * MIB);
    append_range(f, 0, 5, 6, 1, 100);
    assert_readable(f, 0, 3, 4, 1, 3 * MIB);
    reopen_log(f);
    assert_readable(f, 0, 1, 2, 1, 100);
    assert_readable(f, 0, 3, 4, 1, 3 * MIB);
    assert_readable(f, 0, 5, 6, 1, 100);
}

TEST_WITH(cut_segments_are_recycled, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    uint64_t last = 0;
    for (unsigned round = 0; round < 20; round++) {
        append_range(f, 0, last + 1, last + 600, 1, 1000);
        last += 600;
        log_truncate_prefix(f->log, 0, last - 10);
        run_for(f, 20);
    }
    RUN_UNTIL(f, has_few_files(f));
    reopen_log(f);
    assert_int_equal(log_state(f->log, 0).last, last);
    assert_readable(f, 0, last - 9, last, 1, 1000);
}

TEST_WITH(quiet_group_pins_nothing, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 1, 1, 5, 3, 100);
    append_range(f, 2, 1, 1, 3, 100);
    uint64_t last = 0;
    unsigned group = 99;
    assert_false(log_pinned_by(f->log, 4, &group));
    bool pinned = false;
    for (unsigned round = 0; round < 20; round++) {
        append_range(f, 0, last + 1, last + 600, 4, 1000);
        last += 600;
        log_truncate_prefix(f->log, 0, last);
        if (!pinned && log_pinned_by(f->log, 3, &group)) {
            pinned = true;
            assert_int_equal(group, 1);
        }
        run_for(f, 10);
    }
    assert_true(pinned);
    RUN_UNTIL(f, log_stats(f->log).segments <= 6);
    assert_readable(f, 1, 1, 5, 3, 100);
    reopen_log(f);
    assert_readable(f, 1, 1, 5, 3, 100);
    assert_readable(f, 2, 1, 1, 3, 100);
    assert_int_equal(log_state(f->log, 0).first, last + 1);
    assert_int_equal(log_state(f->log, 0).base_term, 4);
}

/* One read covers neighboring records, and those of a quiet group can be anywhere in the log. */
TEST_WITH(randomly_interleaved_groups_are_read_back, setup, teardown) {
    enum { ENTRIES = 12000 };
    static const size_t sizes[GROUPS] = {4 * KIB, 100, 9 * KIB};
    struct fixture *f = *state;
    uint64_t last[GROUPS] = {0};
    struct prng prng;
    prng_seed(&prng, tests_seed());
    open_log(f);
    while (last[0] < ENTRIES) {
        /* The distances are near the multiples of half a segment. */
        uint64_t n = 1 + prng_below(&prng, 20) + 120 * prng_below(&prng, 3);
        append_range(f, 0, last[0] + 1, last[0] + n, 1, sizes[0]);
        last[0] += n;
        unsigned quiet = 1 + (prng_below(&prng, 4) == 0);
        append_one(f, quiet, ++last[quiet], 1, sizes[quiet], NULL);
    }
    append_range(f, 0, last[0] + 1, last[0] + 1, 1, sizes[0]);
    reopen_log(f);
    for (unsigned group = 0; group < GROUPS; group++) {
        assert_readable(f, group, 1, last[group], 1, sizes[group]);
    }
}

TEST_WITH(full_segments_of_a_stalled_group_are_relocated, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    log_set_stalled(f->log, true);
    append_range(f, 1, 1, 120, 3, 10000);
    append_range(f, 0, 1, 800, 4, 10000);
    assert_true(log_stats(f->log).segments > 6);
    log_truncate_prefix(f->log, 0, 800);
    RUN_UNTIL(f, log_stats(f->log).segments <= 5);
    reopen_log(f);
    assert_readable(f, 1, 1, 120, 3, 10000);
}

/* On a disk that is nearly full the log takes the one segment that it writes and the next one. */
TEST_WITH(gives_back_what_is_for_later, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 1, 1, 5, 3, 100);
    append_range(f, 0, 1, 3000, 4, 1000);
    log_truncate_prefix(f->log, 0, 2990);
    RUN_UNTIL(f, has_spare(f));
    assert_true(log_stats(f->log).segments > 2);
    log_set_disk_low(f->log, true);
    RUN_UNTIL(f, log_stats(f->log).segments == 1 && count_files(f, ".seg") == 1 &&
                     count_files(f, "spare-") == 1);
    assert_readable(f, 1, 1, 5, 3, 100);
    reopen_log(f);
    assert_readable(f, 1, 1, 5, 3, 100);
    assert_readable(f, 0, 2991, 3000, 4, 1000);
}

/* The next segment then need not wait for one that is recycled, nor have another file begun. */
TEST_WITH(finishes_a_spare_beside_a_recycled_one, setup, teardown) {
    struct fixture *f = *state;
    struct log_options options = options_of(f);
    options.segment_size = 16 * MIB;
    assert_int_equal(log_open(&f->log, &f->loop, &options, &(struct error){0}), ERROR_NONE);
    RUN_UNTIL(f, has_spare(f));
    uint64_t last = 0;
    while (log_stats(f->log).segments < 2) {
        last++;
        append_range(f, 0, last, last, 1, MIB);
    }
    RUN_UNTIL(f, count_files(f, "spare-") > 0);
    log_truncate_prefix(f->log, 0, last);
    RUN_UNTIL(f, count_files(f, ".seg") == 1 && has_spare(f));
    assert_int_equal(count_files(f, "spare-"), 2);
}

TEST_WITH(read_of_cut_range_is_invalid, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 0, 1, 100, 1, 5000);
    struct reading reading = {.done = false};
    log_read(f->log, 0, 1, 10, MIB, on_read, &reading);
    log_truncate_prefix(f->log, 0, 50);
    while (!reading.done) {
        uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_int_equal(reading.code, ERROR_INVALID);
    assert_int_equal(reading.n, 0);
}

TEST_WITH(large_reads_take_turns_and_finish_before_the_log_closes, setup, teardown) {
    enum { LARGE_READS = 4, LARGE_BYTES = 5 << 20 };
    struct fixture *f = *state;
    struct reading readings[LARGE_READS] = {0};
    open_log(f);
    /* The first entry is the largest, so concurrent reads would not finish in order. */
    append_range(f, 0, 1, 1, 1, 4 * LARGE_BYTES);
    append_range(f, 0, 2, LARGE_READS, 1, LARGE_BYTES);
    reopen_log(f); /* nothing cached */
    for (unsigned i = 0; i < LARGE_READS; i++) {
        log_read(f->log, 0, 1 + i, 1, MIB, on_read, &readings[i]);
    }
    while (!readings[1].done) {
        uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_true(readings[0].done);
    close_log(f);
    for (unsigned i = 0; i < LARGE_READS; i++) {
        assert_int_equal(readings[i].n, 1);
        assert_entry(0, 1 + i, 1, i == 0 ? 4 * LARGE_BYTES : LARGE_BYTES, readings[i].entries);
        reading_free(&readings[i]);
    }
}

TEST_WITH(damage_is_noticed_by_a_read, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 0, 1, 1, 1, 5000);
    reopen_log(f); /* nothing cached */
    char path[128];
    snprintf(path, sizeof path, "%s/0000000000000001.seg", f->dir);
    int file = open(path, O_RDWR);
    assert_int_equal(pwrite(file, "damage", 6, 7000), 6);
    close(file);
    struct reading reading = read_log(f, 0, 1, 1, MIB);
    assert_int_equal(reading.code, ERROR_CORRUPT);
    close_log(f);
    /* And by the next start: the seal proves that the batch was acknowledged. */
    struct error error;
    struct log_options options = options_of(f);
    assert_int_equal(log_open(&f->log, &f->loop, &options, &error), ERROR_CORRUPT);
    assert_null(f->log);
    assert_non_null(strstr(error.message, "0000000000000001.seg"));
}

/* The seal is a batch of its own. It is counted with the next one, and comes when the log thread
 * gets to run: so an attempt may be too short. */
TEST_WITH(idle_log_seals_itself, setup, teardown) {
    struct fixture *f = *state;
    open_log(f);
    append_range(f, 0, 1, 1, 1, 10);
    uint64_t more = 1;
    for (uint64_t i = 2; i <= 50 && more == 1; i++) {
        uint64_t batches = log_stats(f->log).batches;
        run_for(f, 400);
        append_range(f, 0, i, i, 1, 10);
        more = log_stats(f->log).batches - batches;
    }
    assert_int_equal(more, 2);
}

TEST_WITH(wrong_options_are_refused, setup, teardown) {
    struct fixture *f = *state;
    struct error error;
    struct log_options options = options_of(f);
    options.must_exist = true;
    assert_int_equal(log_open(&f->log, &f->loop, &options, &error), ERROR_CORRUPT);
    open_log(f);
    append_range(f, 0, 1, 1, 1, 10);
    close_log(f);
    assert_int_equal(log_open(&f->log, &f->loop, &options, &error), ERROR_NONE);
    close_log(f);
    options.identity++;
    assert_int_equal(log_open(&f->log, &f->loop, &options, &error), ERROR_MISMATCH);
    options = options_of(f);
    options.n_groups++;
    assert_int_equal(log_open(&f->log, &f->loop, &options, &error), ERROR_MISMATCH);
    options.n_groups = 0;
    assert_int_equal(log_open(&f->log, &f->loop, &options, &error), ERROR_INVALID);
    options = options_of(f);
    options.segment_size = 1000;
    assert_int_equal(log_open(&f->log, &f->loop, &options, &error), ERROR_INVALID);
}
