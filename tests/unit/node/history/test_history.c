/* What a node remembers of the last days: by time, through a restart, and of what files are left.
 */
#include "node/history/history.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/http/server/reply.h"
#include "tests/unit/test.h"

#define HOUR_MS UINT64_C(3600000)
#define BEGIN_MS (UINT64_C(1767225600) * 1000) /* 2026-01-01 */

struct fixture {
    struct history *history;
    struct buffer file; /* as on the disk */
    struct buffer answer;
    char text[65536];
    struct history_time time;
    unsigned uptime_s;
};

static int setup(void **state) {
    struct fixture *f = mem_zalloc(1, sizeof *f);
    f->history = history_open(1);
    f->time = (struct history_time){.now_ms = 5000, .wall_ms = BEGIN_MS};
    *state = f;
    return 0;
}

static int teardown(void **state) {
    struct fixture *f = *state;
    history_close(f->history);
    buffer_free(&f->file);
    buffer_free(&f->answer);
    mem_free(f);
    return 0;
}

static void pass(struct fixture *f, uint64_t seconds) {
    f->time.now_ms += seconds * 1000;
    f->time.wall_ms += seconds * 1000;
    f->uptime_s += (unsigned)seconds;
}

static void hear(struct fixture *f, uint64_t node, unsigned rate, const char *more) {
    char report[1024];
    snprintf(report, sizeof report,
             "shards:2\r\nuptime_in_seconds:%u\r\nrequests_per_1000s:%u000\r\n"
             "latency_p99_us:%u\r\ndisk_free_bytes:123456789\r\ndisk_has_space:1\r\n%s",
             f->uptime_s, rate, rate, more);
    history_record_report(f->history, node, slice_of(report), f->time);
}

/* So many seconds, in which the node serves so many requests in each. */
static void live(struct fixture *f, uint64_t node, unsigned seconds, unsigned rate) {
    for (unsigned i = 0; i < seconds; i++) {
        hear(f, node, rate, "");
        history_tick(f->history, f->time);
        pass(f, 1);
    }
}

static void save(struct fixture *f) {
    struct buffer changes = {0};
    history_take_changes(f->history, &changes);
    struct reader reader = reader_make(buffer_slice(&changes));
    while (reader.rest.size > 0) {
        uint64_t place = reader_u64(&reader);
        struct slice bytes = reader_bytes(&reader);
        size_t end = (size_t)place + bytes.size;
        assert_true(!reader.failed && end <= HISTORY_FILE_SIZE);
        if (end > f->file.size) {
            buffer_reserve(&f->file, end - f->file.size);
            memset(f->file.data + f->file.size, 0, end - f->file.size);
            f->file.size = end;
        }
        memcpy(f->file.data + place, bytes.data, bytes.size);
    }
    buffer_free(&changes);
}

static void restart(struct fixture *f) {
    history_close(f->history);
    f->history = history_open(1);
    history_load(f->history, buffer_slice(&f->file));
}

/* The answer as text, a line for each value. */
static const char *ask(struct fixture *f, uint64_t node, uint64_t back_ms, uint64_t step_ms) {
    struct history_query question = {.node = node,
                                     .from_ms = f->time.wall_ms - back_ms,
                                     .to_ms = f->time.wall_ms,
                                     .step_ms = step_ms};
    f->answer.size = 0;
    history_write(f->history, &question, f->time.wall_ms, &f->answer, 2);
    assert_int_equal(reply_size(buffer_slice(&f->answer)), f->answer.size);
    struct slice rest = buffer_slice(&f->answer);
    size_t size = 0;
    while (rest.size > 0) {
        struct reply reply = reply_next(&rest);
        size += (size_t)snprintf(f->text + size, sizeof f->text - size, "%.*s\n",
                                 (int)reply.text.size, (const char *)reply.text.data);
        assert_true(size < sizeof f->text);
    }
    return f->text;
}

static void check_has(const char *text, const char *part) {
    if (strstr(text, part) == NULL) {
        fail_msg("%s\nlacks\n%s", text, part);
    }
}

TEST_WITH(points_are_folded_by_time, setup, teardown) {
    struct fixture *f = *state;
    live(f, 2, 10, 5);
    live(f, 2, 5, 10);
    live(f, 2, 5, 30);
    check_has(ask(f, 2, HOUR_MS, 0), "requests_per_second\n5,20\n");
    check_has(ask(f, 2, HOUR_MS, 0), "latency_p99_us\n5,30\n");
    check_has(ask(f, 2, HOUR_MS, 0), "disk_free_bytes\n123500000,123500000\n");
    check_has(ask(f, 2, HOUR_MS, 0), "archive_age_s\nnull,null\n");
    check_has(ask(f, 2, HOUR_MS, 20000), "step_ms\n20000\n");
    check_has(ask(f, 2, HOUR_MS, 20000), "requests_per_second\n12.5\n");
    assert_null(strstr(ask(f, 1, HOUR_MS, 0), "requests_per_second"));
    check_has(ask(f, 2, HOUR_MS, INT64_MAX), "requests_per_second\n12.5\n");
}

TEST_WITH(older_times_have_longer_steps, setup, teardown) {
    struct fixture *f = *state;
    live(f, 1, 60, 4);
    pass(f, 3 * 3600 - 120);
    live(f, 1, 60, 8);
    check_has(ask(f, 1, HOUR_MS, 0), "step_ms\n10000\n");
    check_has(ask(f, 1, 4 * HOUR_MS, 0), "step_ms\n60000\n");
    check_has(ask(f, 1, 4 * HOUR_MS, 0), "requests_per_second\n4,null,");
    check_has(ask(f, 1, 4 * HOUR_MS, 0), "null,8\n");
    check_has(ask(f, 1, 48 * HOUR_MS, 0), "step_ms\n600000\n");
    pass(f, 30 * 3600);
    live(f, 1, 10, 2);
    check_has(ask(f, 1, 48 * HOUR_MS, 0), "requests_per_second\n4,null,");
    pass(f, 9 * 24 * 3600);
    live(f, 1, 10, 2);
    check_has(ask(f, 1, 20 * 24 * HOUR_MS, 0), "requests_per_second\n2\n");
}

TEST_WITH(a_restart_loses_nothing, setup, teardown) {
    struct fixture *f = *state;
    char before[sizeof f->text];
    live(f, 1, 100, 5);
    hear(f, 2, 7, "shard0:role=leader,term=2\r\n");
    save(f);
    live(f, 1, 40, 6);
    save(f); /* only what is new */
    strcpy(before, ask(f, 0, HOUR_MS, 0));
    restart(f);
    assert_string_equal(ask(f, 0, HOUR_MS, 0), before);
}

/* Whatever is left of the file is good for something, and nothing of it is wrong. */
TEST_WITH(damage_makes_gaps, setup, teardown) {
    struct fixture *f = *state;
    live(f, 1, 100, 5);
    save(f);
    size_t size = f->file.size;
    for (size_t cut = 0; cut <= size; cut += size / 97) {
        f->file.size = cut;
        restart(f);
        const char *text = ask(f, 1, HOUR_MS, 0);
        assert_true(strstr(text, "requests_per_second") == NULL ||
                    strstr(text, "requests_per_second\n5,5,5") != NULL ||
                    strstr(text, "requests_per_second\n\n") != NULL);
    }
    f->file.size = size;
    srand(7);
    for (unsigned i = 0; i < 1000; i++) {
        f->file.data[(size_t)rand() % size] ^= (uint8_t)(1 << rand() % 8);
    }
    restart(f);
    (void)ask(f, 1, HOUR_MS, 0);
    memset(f->file.data, 0xFF, size);
    restart(f);
    assert_null(strstr(ask(f, 1, HOUR_MS, 0), "requests_per_second"));
    live(f, 1, 10, 3);
    check_has(ask(f, 1, HOUR_MS, 0), "requests_per_second\n3\n");
}

TEST_WITH(a_clock_that_goes_back_overwrites, setup, teardown) {
    struct fixture *f = *state;
    live(f, 1, 60, 5);
    save(f);
    f->time.wall_ms = BEGIN_MS - HOUR_MS;
    live(f, 1, 60, 9);
    save(f);
    restart(f);
    check_has(ask(f, 1, HOUR_MS, 0), "requests_per_second\n9,9,9,9,9,9\n");
}

TEST_WITH(marks_tell_what_happened, setup, teardown) {
    struct fixture *f = *state;
    f->uptime_s = 1000;
    hear(f, 2, 1, "feature_level:2\r\nshard0:role=leader\r\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\nleads\nvalue\n1\n");
    assert_null(strstr(ask(f, 2, HOUR_MS, 0), "started"));
    pass(f, 20);
    hear(f, 2, 1, "shard0:role=leader\r\nshard1:role=leader\r\ndisk_has_space:0\r\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\nleads\nvalue\n2\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\ndisk_full\n");
    f->uptime_s = 2;
    hear(f, 2, 1, "invoke_kv_version:0.3\r\nshard0:role=follower\r\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\nstarted\nvalue\n0\ntext\n0.3\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\ndisk_has_room\n");
    history_tick(f->history, f->time);
    for (unsigned i = 0; i < 3; i++) {
        pass(f, 3);
        history_tick(f->history, f->time);
    }
    check_has(ask(f, 2, HOUR_MS, 0), "kind\ndown\n");
    save(f);
    restart(f);
    hear(f, 2, 1, "");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\nup\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\ndown\n");
}

TEST_WITH(a_corruption_repaired_between_two_reports_is_marked_once, setup, teardown) {
    struct fixture *f = *state;
    const char *clock_ahead = "quarantined_at_ms:9000000000000\r\nrebuilt_at_ms:9000000000100\r\n";
    hear(f, 2, 1, "");
    assert_null(strstr(ask(f, 2, HOUR_MS, 0), "quarantined"));
    hear(f, 2, 1, clock_ahead);
    save(f);
    restart(f);
    pass(f, 60);
    hear(f, 2, 1, clock_ahead);
    check_has(ask(f, 2, HOUR_MS, 0), "kind\nquarantined\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\nrebuilt\n");
    assert_null(strstr(ask(f, 2, 30000, 0), "quarantined"));
    assert_null(strstr(ask(f, 2, 30000, 0), "rebuilt"));
}

/* What comes close together is one mark: with all shards that were gained, but the last level. */
TEST_WITH(close_marks_are_one, setup, teardown) {
    struct fixture *f = *state;
    f->uptime_s = 1000;
    hear(f, 1, 1, "feature_level:1\r\nshard0:role=leader\r\n");
    pass(f, 1);
    hear(f, 1, 1, "feature_level:2\r\nshard0:role=leader\r\nshard1:role=leader\r\n");
    check_has(ask(f, 1, HOUR_MS, 0), "kind\nlevel\nvalue\n2\n");
    check_has(ask(f, 1, HOUR_MS, 0), "kind\nleads\nvalue\n3\n");
}

/* The clock was a day ahead: what happens after it was set is told all the same. */
TEST_WITH(marks_from_the_future_swallow_none, setup, teardown) {
    struct fixture *f = *state;
    f->uptime_s = 1000;
    hear(f, 2, 1, "disk_has_space:0\r\n");
    hear(f, 2, 1, "");
    f->time.wall_ms -= 24 * HOUR_MS;
    pass(f, 20);
    hear(f, 2, 1, "disk_has_space:0\r\n");
    check_has(ask(f, 2, HOUR_MS, 0), "kind\ndisk_full\n");
}

/* This node itself was paused: the others had no chance to be heard. */
TEST_WITH(nobody_is_down_after_a_pause, setup, teardown) {
    struct fixture *f = *state;
    live(f, 2, 5, 1);
    pass(f, 60);
    history_tick(f->history, f->time);
    assert_null(strstr(ask(f, 2, HOUR_MS, 0), "down"));
}

/* As long as it lasts it is one mark; and only this node's own report counts, for all tell it. */
TEST_WITH(troubles_of_backups_are_marked_once, setup, teardown) {
    struct fixture *f = *state;
    static const char trouble[] = "trouble:backup db-1 no room\r\n";
    hear(f, 2, 1, trouble);
    assert_null(strstr(ask(f, 0, HOUR_MS, 0), "backup_failed"));
    for (unsigned i = 0; i < 100; i++) {
        hear(f, 1, 1, trouble);
        pass(f, 10);
    }
    const char *first =
        strstr(ask(f, 0, HOUR_MS, 0), "backup_failed\nvalue\n0\ntext\ndb-1: no room");
    assert_non_null(first);
    assert_null(strstr(first + 1, "backup_failed"));
}

#define TEN(text) text text text text text text text text text text

TEST_WITH(long_text_ends_after_a_word_or_a_character, setup, teardown) {
    struct fixture *f = *state;
    hear(f, 1, 1, "trouble:backup db-1 " TEN("no space ") "left\r\n");
    pass(f, 600);
    hear(f, 1, 1, "trouble:backup db-22 /" TEN("ééééé") "\r\n");
    pass(f, 600);
    hear(f, 1, 1, "trouble:backup db-3 denied [backup_check_failed]\r\n");
    const char *marks = ask(f, 0, HOUR_MS, 0);
    check_has(marks, "no space no space no…\n");
    check_has(marks, "éé…\n");
    check_has(marks, "db-3: denied\n");
}

/* One that comes and goes leaves room for the marks of others. */
TEST_WITH(marks_of_one_node_are_bounded, setup, teardown) {
    struct fixture *f = *state;
    f->uptime_s = 1000;
    hear(f, 3, 1, "disk_has_space:0\r\n");
    for (unsigned i = 0; i < 3000; i++) {
        hear(f, 2, 1, i % 2 == 0 ? "disk_has_space:0\r\n" : "");
        pass(f, 1);
    }
    check_has(ask(f, 3, HOUR_MS, 0), "disk_full");
}

/* More nodes than there may be at a time: those that left give way. */
TEST_WITH(nodes_that_left_make_room, setup, teardown) {
    struct fixture *f = *state;
    for (unsigned node = 1; node <= LIMIT_NODES + 3; node++) {
        live(f, node, 10, node);
    }
    save(f);
    assert_true(f->file.size <= HISTORY_FILE_SIZE);
    restart(f);
    char newest[40];
    snprintf(newest, sizeof newest, "requests_per_second\n%d\n", LIMIT_NODES + 3);
    check_has(ask(f, LIMIT_NODES + 3, HOUR_MS, 0), newest);
    assert_null(strstr(ask(f, 1, HOUR_MS, 0), "requests_per_second"));
}
