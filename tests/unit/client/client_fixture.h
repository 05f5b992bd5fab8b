/* A client and the fake servers that it connects to. */
#pragma once

#include "tests/unit/client/fake_server.h"

#include <time.h>

#include "client/include/invoke_kv.h"
#include "client/src/client.h"

struct fixture {
    struct fake_server servers[3];
    unsigned n;
    ikv_client *client;
    ikv_project *project;
};

static inline uint64_t now_ms(void) {
    return clock_now_ms();
}

static inline ikv_options *quick_options(void) {
    ikv_options *options = ikv_options_new();
    ikv_options_set_number(options, IKV_OPTION_TIMEOUT_MS, 5000);
    ikv_options_set_number(options, IKV_OPTION_CONNECT_TIMEOUT_MS, 500);
    ikv_options_set_number(options, IKV_OPTION_PROBE_MS, 200);
    return options;
}

static inline void open_client(struct fixture *fixture, ikv_options *options) {
    ikv_options *used = options != NULL ? options : quick_options();
    assert_int_equal(ikv_open(fixture->servers[0].seed, used, &fixture->client, NULL, 0), IKV_OK);
    ikv_options_free(used);
    assert_int_equal(
        ikv_project_open(fixture->client, "p", NULL, IKV_LINEARIZABLE, 0, &fixture->project),
        IKV_OK);
}

static inline void start(struct fixture *fixture, fake_handler handler, void *data) {
    fixture->n = 1;
    fake_start(&fixture->servers[0], handler, data);
    open_client(fixture, NULL);
}

static inline void stop(struct fixture *fixture) {
    ikv_project_close(fixture->project);
    assert_int_equal(ikv_close(fixture->client), IKV_OK);
    for (unsigned i = 0; i < fixture->n; i++) {
        fake_stop(&fixture->servers[i]);
    }
}

/* Runs GET, and checks that it returns within `timeout_ms` plus a margin for busy machines. */
static inline int get(struct fixture *fixture, uint32_t timeout_ms) {
    uint64_t before = now_ms();
    int error = ikv_get(fixture->project, ikv_text("key"), timeout_ms, NULL);
    assert_true(now_ms() - before < timeout_ms + 10000);
    return error;
}

static inline int set(struct fixture *fixture, uint32_t timeout_ms) {
    return ikv_set(fixture->project, ikv_text("key"), ikv_text("x"), NULL, timeout_ms, NULL);
}

/* The number of calls of count_answer(). */
static atomic_int answers;

static inline void count_answer(void *data, ikv_reply *reply) {
    int *expected = data;
    assert_int_equal(ikv_reply_error(reply), *expected);
    atomic_fetch_add(&answers, 1);
}

static inline void wait_for_answers(int n) {
    uint64_t deadline = now_ms() + 30000;
    while (atomic_load(&answers) < n && now_ms() < deadline) {
        usleep(1000);
    }
    assert_int_equal(atomic_load(&answers), n);
}
