/* Slow operations of each project: what is kept, what others hear, and that it has an end. */
#include "node/history/slow_log.h"

#include <stdio.h>

#include "raft/transport/peers.h"
#include "tests/unit/test.h"

struct fixture {
    struct slow_log *log;
    struct slow_log *other; /* of another node */
    struct buffer news;
    struct slow_operation found[SLOW_LOG_PROJECTS_MAX * SLOW_LOG_PER_PROJECT];
};

static int setup(void **state) {
    struct fixture *f = mem_zalloc(1, sizeof *f);
    f->log = slow_log_new(1);
    f->other = slow_log_new(2);
    *state = f;
    return 0;
}

static int teardown(void **state) {
    struct fixture *f = *state;
    slow_log_free(f->log);
    slow_log_free(f->other);
    buffer_free(&f->news);
    mem_free(f);
    return 0;
}

static void add(struct fixture *f, const char *project, const char *key, uint64_t duration_us) {
    struct buffer words = {0};
    buffer_put_bytes(&words, slice_of("get"));
    buffer_put_bytes(&words, slice_of(key));
    slow_log_add(f->log, &(struct slow_operation){.at_ms = 7000,
                                                  .duration_us = duration_us,
                                                  .project = slice_of(project),
                                                  .client = slice_of("10.0.0.1:5"),
                                                  .name = slice_of("app"),
                                                  .n_words = 2,
                                                  .words = buffer_slice(&words)});
    buffer_free(&words);
}

static unsigned list(struct fixture *f, const struct slow_log *log, const char *project) {
    return slow_log_list(log, slice_of(project), f->found,
                         SLOW_LOG_PROJECTS_MAX * SLOW_LOG_PER_PROJECT);
}

static void check_word(const struct slow_operation *operation, unsigned at, const char *text) {
    struct reader words = reader_make(operation->words);
    struct slice word = {0};
    for (unsigned i = 0; i <= at; i++) {
        word = reader_bytes(&words);
    }
    assert_int_equal(word.size, strlen(text));
    assert_memory_equal(word.data, text, word.size);
}

TEST_WITH(projects_see_their_own, setup, teardown) {
    struct fixture *f = *state;
    add(f, "a", "one", 100);
    add(f, "b", "two", 200);
    add(f, "a", "three", 300);
    assert_int_equal(list(f, f->log, "a"), 2);
    assert_int_equal(f->found[0].duration_us, 300);
    check_word(&f->found[0], 1, "three");
    assert_int_equal(list(f, f->log, "b"), 1);
    assert_int_equal(list(f, f->log, "c"), 0);
    assert_int_equal(list(f, f->log, ""), 3);
    assert_int_equal(f->found[1].duration_us, 200);
}

/* A project that is slow all the time pushes out its own, and not others'. */
TEST_WITH(memory_is_bounded_for_each, setup, teardown) {
    struct fixture *f = *state;
    char name[16];
    add(f, "quiet", "key", 1);
    for (unsigned i = 0; i < 10000; i++) {
        add(f, "loud", "key", i);
    }
    assert_int_equal(list(f, f->log, "quiet"), 1);
    assert_int_equal(list(f, f->log, "loud"), SLOW_LOG_PER_PROJECT);
    assert_int_equal(f->found[0].duration_us, 9999);
    for (unsigned i = 0; i < SLOW_LOG_PROJECTS_MAX; i++) {
        snprintf(name, sizeof name, "p%u", i);
        add(f, name, "key", 1);
    }
    assert_int_equal(list(f, f->log, "quiet"), 0);
    assert_int_equal(list(f, f->log, "p0"), 1);
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(f->news.size < SLOW_LOG_UPDATE_BYTES + 1024);
}

TEST_WITH(others_hear_of_it, setup, teardown) {
    struct fixture *f = *state;
    add(f, "a", "one", 100);
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->other, "a"), 1);
    assert_int_equal(f->found[0].node, 1);
    assert_int_equal(f->found[0].at_ms, 7000);
    assert_memory_equal(f->found[0].client.data, "10.0.0.1:5", 10);
    check_word(&f->found[0], 1, "one");
    f->news.size = 0;
    slow_log_take_unsent(f->log, true, &f->news);
    assert_int_equal(f->news.size, 0);
    slow_log_reset(f->log, slice_of("a"));
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->other, "a"), 0);
    assert_int_equal(list(f, f->log, "a"), 0);
}

TEST_WITH(waiting_calls_do_not_displace_a_slow_script, setup, teardown) {
    struct fixture *f = *state;
    slow_log_add(f->log, &(struct slow_operation){
                             .at_ms = 6900, .script_cpu_ms = 500, .project = slice_of("a")});
    for (unsigned i = 0; i < 200; i++) {
        add(f, "a", "waited", 300000);
    }
    assert_int_equal(list(f, f->log, "a"), SLOW_LOG_PER_PROJECT);
    assert_int_equal(f->found[SLOW_LOG_PER_PROJECT - 1].script_cpu_ms, 500);
    add(f, "a", "later", 50000);
    assert_int_equal(list(f, f->log, "a"), SLOW_LOG_PER_PROJECT);
    check_word(&f->found[0], 1, "later");
}

static bool admits(struct fixture *f, const char *project, uint64_t at_ms, uint64_t duration_us,
                   uint32_t script_cpu_ms) {
    return slow_log_admits(f->log, &(struct slow_operation){.at_ms = at_ms,
                                                            .duration_us = duration_us,
                                                            .script_cpu_ms = script_cpu_ms,
                                                            .project = slice_of(project)});
}

TEST_WITH(a_burst_fills_the_log_only_once, setup, teardown) {
    struct fixture *f = *state;
    for (unsigned i = 0; i < SLOW_LOG_PER_PROJECT; i++) {
        assert_true(admits(f, "loud", 7000, 1000, 0));
        add(f, "loud", "key", 1000);
    }
    assert_false(admits(f, "loud", 7000 + SLOW_LOG_BURST_MS - 1, 2000, 0));
    assert_true(admits(f, "loud", 7000 + SLOW_LOG_BURST_MS, 1000, 0));
    assert_true(admits(f, "loud", 7000 - SLOW_LOG_BURST_MS, 1000, 0)); /* The clock went back. */
    assert_true(admits(f, "loud", 7000, 2001, 0));
    assert_true(admits(f, "loud", 7000, 1000, 20));
    assert_true(admits(f, "quiet", 7000, 1000, 0));
}

TEST_WITH(an_older_peer_does_not_learn_the_address_of_a_service, setup, teardown) {
    struct fixture *f = *state;
    slow_log_add(f->log, &(struct slow_operation){.is_of_service = true,
                                                  .client = slice_of("10.0.0.1:5"),
                                                  .project = slice_of("a")});
    slow_log_take_unsent(f->log, false, &f->news);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->other, "a"), 1);
    assert_true(slice_equal(f->found[0].client, slice_of("service:0")));
}

TEST_WITH(a_loud_project_silences_no_other, setup, teardown) {
    struct fixture *f = *state;
    for (unsigned i = 0; i < 10000; i++) {
        add(f, "loud", "key", i);
    }
    add(f, "quiet", "key", 1);
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->other, "quiet"), 1);
    assert_int_equal(list(f, f->other, "loud"), SLOW_LOG_PER_PROJECT);
    assert_int_equal(f->found[0].duration_us, 9999);
    /* What was heard is not told on. */
    f->news.size = 0;
    slow_log_take_unsent(f->other, true, &f->news);
    assert_int_equal(f->news.size, 0);
}

TEST_WITH(what_does_not_fit_is_told_later, setup, teardown) {
    struct fixture *f = *state;
    char name[16];
    for (unsigned i = 0; i < SLOW_LOG_PROJECTS_MAX * SLOW_LOG_PER_PROJECT; i++) {
        snprintf(name, sizeof name, "p%u", i / SLOW_LOG_PER_PROJECT);
        add(f, name, "key", i);
    }
    do {
        f->news.size = 0;
        slow_log_take_unsent(f->log, true, &f->news);
        assert_true(f->news.size < SLOW_LOG_UPDATE_BYTES + 1024);
        assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
        assert_true(list(f, f->other, name) > 0);
    } while (f->news.size > 0);
    assert_int_equal(list(f, f->other, ""), SLOW_LOG_PROJECTS_MAX * SLOW_LOG_PER_PROJECT);
}

/* A node that has started since knows of nothing, but others do. */
TEST_WITH(others_forget_what_this_one_does_not_know, setup, teardown) {
    struct fixture *f = *state;
    add(f, "a", "one", 100);
    slow_log_reset(f->other, slice_of("a"));
    slow_log_take_unsent(f->other, true, &f->news);
    assert_true(slow_log_receive(f->log, 2, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->log, "a"), 0);
    for (unsigned i = 0; i < SLOW_LOG_UPDATE_BYTES; i++) {
        slow_log_reset(f->other, slice_of("a"));
    }
    f->news.size = 0;
    slow_log_take_unsent(f->other, true, &f->news);
    assert_true(f->news.size < SLOW_LOG_UPDATE_BYTES + 1024);
}

/* The records travel in the header of a peer message, which has a size limit. */
TEST_WITH(resets_of_many_projects_with_entries_are_bounded, setup, teardown) {
    struct fixture *f = *state;
    char project[LIMIT_PROJECT_NAME + 1];
    for (unsigned i = 0; i < PEER_HEADER_MAX / LIMIT_PROJECT_NAME; i++) {
        snprintf(project, sizeof project, "%0*u", LIMIT_PROJECT_NAME, i);
        add(f, project, "one", 100);
        slow_log_reset(f->log, slice_of(project));
    }
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(f->news.size < PEER_HEADER_MAX / 2);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
}

TEST_WITH(repeated_resets_do_not_displace_those_of_other_projects, setup, teardown) {
    struct fixture *f = *state;
    add(f, "b", "one", 100);
    add(f, "a", "before", 100);
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
    for (unsigned i = 0; i < SLOW_LOG_UPDATE_BYTES; i++) {
        add(f, "a", "between", 100);
        slow_log_reset(f->log, slice_of("a"));
    }
    add(f, "a", "after", 100);
    slow_log_reset(f->log, slice_of("b"));
    f->news.size = 0;
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(f->news.size < SLOW_LOG_UPDATE_BYTES);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->other, "b"), 0);
    assert_int_equal(list(f, f->other, "a"), 1);
    check_word(&f->found[0], 1, "after");
}

TEST_WITH(malformed_news_are_refused, setup, teardown) {
    struct fixture *f = *state;
    uint8_t word[] = {0, 0, 0, 0, 'w'};
    bytes_put_u32(word, 1);
    slow_log_add(f->log, &(struct slow_operation){.project = slice_of("a"),
                                                  .database = 2,
                                                  .script = slice_of("e0e1"),
                                                  .n_words = 1,
                                                  .words = slice_make(word, sizeof word)});
    slow_log_take_unsent(f->log, true, &f->news);
    assert_true(slow_log_receive(f->other, 1, buffer_slice(&f->news)));
    assert_int_equal(list(f, f->other, "a"), 1);
    assert_int_equal(f->found[0].database, 2);
    assert_true(slice_equal(f->found[0].script, slice_of("e0e1")));
    for (size_t size = 1; size < f->news.size; size++) {
        assert_false(slow_log_receive(f->other, 1, slice_make(f->news.data, size)));
    }
    for (size_t i = 0; i < f->news.size; i++) {
        f->news.data[i] ^= 0xFF;
        (void)slow_log_receive(f->other, 1, buffer_slice(&f->news));
        f->news.data[i] ^= 0xFF;
    }
    (void)list(f, f->other, "");
}
