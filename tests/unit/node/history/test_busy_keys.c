/* The keys that are asked most: found among many, by samples, and with others' counted in. */
#include "node/history/busy_keys.h"

#include <stdio.h>

#include "base/prng.h"
#include "tests/unit/test.h"

struct fixture {
    struct busy_keys *busy;
    struct busy_keys *other;
    struct buffer news;
    struct prng prng;
    uint64_t now_us;
    uint64_t looked_at;
    struct busy_key keys[BUSY_KEYS_PER_PROJECT];
};

static int setup(void **state) {
    struct fixture *f = mem_zalloc(1, sizeof *f);
    f->busy = busy_keys_new(0);
    f->other = busy_keys_new(0);
    f->now_us = 1000000;
    prng_seed(&f->prng, 3);
    *state = f;
    return 0;
}

static int teardown(void **state) {
    struct fixture *f = *state;
    busy_keys_free(f->busy);
    busy_keys_free(f->other);
    buffer_free(&f->news);
    mem_free(f);
    return 0;
}

/* So many requests in each second, of which a tenth is for "hot" and a twentieth for "warm". */
static void work(struct fixture *f, unsigned seconds, unsigned rate) {
    uint32_t left = 1, weight = 1;
    for (uint64_t i = 0; i < (uint64_t)seconds * rate; i++) {
        char key[32];
        uint64_t drawn = prng_below(&f->prng, 100);
        snprintf(key, sizeof key,
                 drawn < 10   ? "hot"
                 : drawn < 15 ? "warm"
                              : "key:%u",
                 (unsigned)prng_below(&f->prng, 100000));
        f->now_us += 1000000 / rate;
        if (--left == 0) {
            busy_keys_record_sample(f->busy, slice_of("shop"), slice_of(key), 1, weight);
            left = busy_keys_next_sample(f->busy, f->now_us, &weight);
            f->looked_at++;
        }
        if (i % ((uint64_t)5 * rate) == 0) {
            f->news.size = 0;
            busy_keys_write_report(f->busy, f->now_us / 1000, true, &f->news);
        }
    }
}

static void request(struct busy_keys *busy, const char *project, const char *key, uint64_t index,
                    uint32_t times) {
    for (unsigned i = 0; i < 2; i++) {
        busy_keys_record_sample(busy, slice_of(project), slice_of(key), index, times / 2);
    }
}

static unsigned list(struct fixture *f, struct busy_keys *busy, const char *project,
                     uint64_t *rate) {
    return busy_keys_list(busy, slice_of(project), 0, f->now_us / 1000, f->keys,
                          BUSY_KEYS_PER_PROJECT, rate);
}

static void check_key(const struct busy_key *key, const char *name, double rate) {
    assert_int_equal(key->size, strlen(name));
    assert_memory_equal(key->key.data, name, key->key.size);
    assert_true((double)key->per_1000s > 600 * rate && (double)key->per_1000s < 1400 * rate);
}

static void check_load(struct fixture *f, unsigned rate) {
    uint64_t all;
    work(f, 100, rate);
    assert_true(list(f, f->busy, "shop", &all) >= 2);
    check_key(&f->keys[0], "hot", rate / 10.0);
    check_key(&f->keys[1], "warm", rate / 20.0);
    assert_true((double)all > 700.0 * rate && (double)all < 1300.0 * rate);
}

TEST_WITH(a_busy_node_looks_at_few, setup, teardown) {
    struct fixture *f = *state;
    check_load(f, 20000);
    assert_true(f->looked_at < (uint64_t)20000 * 100 / 50);
}

/* Not at all of them: one costs as much as a tenth of a GET. */
TEST_WITH(a_quiet_node_looks_at_more, setup, teardown) {
    struct fixture *f = *state;
    check_load(f, 200);
    assert_true(f->looked_at > 200 * 100 / 20 && f->looked_at < 200 * 100 / 13);
}

TEST_WITH(keys_that_a_burst_writes_once_are_not_hot, setup, teardown) {
    struct fixture *f = *state;
    uint64_t total;
    for (unsigned i = 0; i < 100; i++) {
        busy_keys_record_sample(f->busy, slice_of("a"), slice_make(&i, sizeof i), 1, 4096);
    }
    request(f->busy, "a", "hot", 1, 32);
    assert_int_equal(list(f, f->busy, "a", &total), 1);
    check_key(&f->keys[0], "hot", 32);
    assert_true(total > (uint64_t)100 * 4096 * 1000);
}

TEST_WITH(what_ended_fades, setup, teardown) {
    struct fixture *f = *state;
    uint64_t all;
    work(f, 30, 100);
    for (unsigned i = 0; i < 200; i++) {
        f->now_us += 5000000;
        f->news.size = 0;
        busy_keys_write_report(f->busy, f->now_us / 1000, true, &f->news);
    }
    assert_int_equal(list(f, f->busy, "shop", &all), 0);
    assert_int_equal(f->news.size, 0);
}

TEST_WITH(projects_are_apart_and_bounded, setup, teardown) {
    struct fixture *f = *state;
    uint64_t all;
    char name[600];
    request(f->busy, "a", "secret", 1, 1000);
    request(f->busy, "b", "mine", 1, 1000);
    assert_int_equal(list(f, f->busy, "b", &all), 1);
    assert_memory_equal(f->keys[0].key.data, "mine", 4);
    for (unsigned i = 0; i < 5000; i++) {
        snprintf(name, sizeof name, "%0500u", i);
        busy_keys_record_sample(f->busy, slice_of(name), slice_of(name), 1, 1);
    }
    assert_int_equal(list(f, f->busy, "a", &all), 1);
    busy_keys_write_report(f->busy, f->now_us / 1000, true, &f->news);
    assert_true(f->news.size > 0 && f->news.size <= BUSY_REPORT_BYTES_MAX);
}

TEST_WITH(nodes_are_added_up, setup, teardown) {
    struct fixture *f = *state;
    uint64_t all;
    f->now_us = 10000000;
    request(f->busy, "a", "x", 1, 100);
    request(f->busy, "a", "y", 1, 90);
    request(f->other, "a", "y", 1, 50);
    busy_keys_write_report(f->busy, f->now_us / 1000, true, &f->news);
    assert_true(busy_keys_receive_report(f->other, 1, f->now_us / 1000, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->other, "a", &all), 2);
    assert_int_equal(all, 24000);
    assert_memory_equal(f->keys[0].key.data, "y", 1);
    assert_int_equal(f->keys[0].per_1000s, 14000);
    f->now_us += (uint64_t)BUSY_REPORT_TTL_MS * 1000; /* that node tells nothing any more */
    assert_int_equal(list(f, f->other, "a", &all), 1);
}

TEST_WITH(malformed_news_are_refused, setup, teardown) {
    struct fixture *f = *state;
    uint64_t all;
    request(f->busy, "a", "x", 1, 100);
    busy_keys_write_report(f->busy, 9000, true, &f->news);
    for (size_t size = 1; size < f->news.size; size++) {
        assert_false(busy_keys_receive_report(f->other, 1, 9000, slice_make(f->news.data, size)));
    }
    for (size_t i = 0; i < f->news.size; i++) {
        f->news.data[i] ^= 0xFF;
        (void)busy_keys_receive_report(f->other, 1, 9000, buffer_slice(&f->news));
        (void)list(f, f->other, "a", &all);
        f->news.data[i] ^= 0xFF;
    }
}

TEST_WITH(a_reused_name_shows_only_keys_that_are_known_to_be_newer, setup, teardown) {
    struct fixture *f = *state;
    uint64_t total;
    request(f->busy, "a", "old", 7, 100);
    request(f->busy, "a", "new", 8, 10);
    for (unsigned with_indexes = 0; with_indexes < 2; with_indexes++) {
        f->news.size = 0;
        busy_keys_write_report(f->busy, 1000, with_indexes, &f->news);
        assert_true(busy_keys_receive_report(f->other, 1, 1000, buffer_slice(&f->news)));
        assert_int_equal(busy_keys_list(f->other, slice_of("a"), 0, 1000, f->keys, 2, &total), 2);
        assert_int_equal(busy_keys_list(f->other, slice_of("a"), 7, 1000, f->keys, 2, &total),
                         with_indexes);
        assert_int_equal(total, with_indexes * 10000);
    }
}
