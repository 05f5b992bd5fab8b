/* Readers cache values with CLIENT TRACKING, in random modes. Writers change the keys and then read
 * them linearizably. A cached value that such a read contradicts must be invalidated in time.
 *
 * All clients work on the same key for a moment, and then leave it alone for longer than the bound,
 * so that a later write does not hide a lost invalidation. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/workloads/worker.h"

enum { KEYS = 32, KEY_TURN_MS = 250, READERS = 3, STALE_MAX_S = 5 };
/* A node that resumes from a pause may reply before its timers run. */
enum { LATE_ROUND_TRIPS_MAX = 2 };

struct cached {
    bool exists;
    int64_t value; /* 0: nil */
    uint64_t since_ns;
    uint64_t stale_ns; /* when it was first contradicted, or 0 */
    unsigned late_round_trips;
};

enum mode { MODE_DEFAULT, MODE_OPTIN, MODE_BCAST, MODE_NOLOOP, MODES };
enum action { ACTION_START, ACTION_PING, ACTION_READ, ACTION_WRITE };

struct cache_client {
    struct worker worker;
    uint64_t sent_ns;
    /* Readers only. */
    bool is_tracking;
    enum mode mode;
    enum action action;
    unsigned key;
    int64_t written;
    struct cached cache[KEYS];
};

static struct cache_client *readers[READERS];
static long long last_value;

static unsigned current_key(void) {
    return (unsigned)(kernel_now() / (KEY_TURN_MS * SIM_MS) % KEYS);
}

static int64_t number_of(const struct reply_value *value) {
    return value->kind == LINE_NIL ? 0 : strtoll((const char *)value->text.data, NULL, 10);
}

/* ---- writers ---- */

static void writer_init(struct worker *worker, unsigned number) {
    (void)number;
    snprintf(worker->project, sizeof worker->project, "caches");
}

static void writer_act(struct worker *worker) {
    uint64_t choice = kernel_random(4000);
    if (choice == 0) {
        worker_send(worker, "FLUSHDB");
    } else if (choice < 500) {
        worker_send(worker, "DEL %u", current_key());
    } else if (choice < 1500) {
        worker_send(worker, "SET %u %lld PX %u", current_key(), ++last_value, (unsigned)choice);
    } else {
        worker_send(worker, "SET %u %lld", current_key(), ++last_value);
    }
    struct buffer keys = {0};
    for (unsigned key = 0; key < KEYS; key++) {
        buffer_printf(&keys, " %u", key);
    }
    worker_send(worker, "MGET%.*s", (int)keys.size, (const char *)keys.data);
    buffer_free(&keys);
    ((struct cache_client *)worker)->sent_ns = kernel_now();
}

static void writer_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    uint64_t sent_ns = ((struct cache_client *)worker)->sent_ns;
    for (unsigned key = 0; key < KEYS && at == 1 && value->kind == LINE_ARRAY; key++) {
        for (unsigned i = 0; i < READERS; i++) {
            struct cached *cached = &readers[i]->cache[key];
            if (!cached->exists || cached->since_ns >= sent_ns || cached->stale_ns != 0) {
                continue;
            }
            cover("cached values checked");
            cached->stale_ns = cached->value != number_of(value + 1 + key) ? kernel_now() : 0;
        }
    }
}

/* ---- readers ---- */

static void reader_init(struct worker *worker, unsigned number) {
    writer_init(worker, number);
    readers[number] = (struct cache_client *)worker;
}

static void start_tracking(struct cache_client *reader) {
    static const char *const modes[MODES] = {"", " OPTIN", " BCAST", " BCAST NOLOOP"};
    static const char *const levels[] = {"LINEARIZABLE", "SESSION", "EVENTUAL"};
    reader->mode = (enum mode)kernel_random(MODES);
    worker_send(&reader->worker, "HELLO 3");
    worker_send(&reader->worker, "CONSISTENCY %s", levels[kernel_random(3)]);
    worker_send(&reader->worker, "CLIENT TRACKING ON%s", modes[reader->mode]);
}

static void send_read(struct cache_client *reader) {
    struct worker *worker = &reader->worker;
    if (reader->mode == MODE_OPTIN) {
        worker_send(worker, "CLIENT CACHING YES");
    }
    if (kernel_random(2) == 0) {
        worker_send(worker, "GET %u", reader->key);
        return;
    }
    worker_send(worker, "MULTI");
    worker_send(worker, "GET %u", reader->key);
    worker_send(worker, "%s other", kernel_random(2) == 0 ? "PTTL" : "DEL");
    worker_send(worker, "EXEC");
}

static void reader_act(struct worker *worker) {
    struct cache_client *reader = (struct cache_client *)worker;
    reader->sent_ns = kernel_now();
    reader->key = current_key();
    if (!reader->is_tracking) {
        reader->action = ACTION_START;
        start_tracking(reader);
    } else if (kernel_random(reader->mode == MODE_NOLOOP ? 2 : 16) == 0) {
        reader->action = ACTION_WRITE;
        reader->written = ++last_value;
        worker_send(worker, "SET %u %lld", reader->key, last_value);
    } else if (!reader->cache[reader->key].exists) {
        reader->action = ACTION_READ;
        send_read(reader);
    } else {
        reader->action = ACTION_PING;
        worker_send(worker, "PING");
    }
}

/* A reply proves that the client has all earlier pushes, however slow its own network is. */
static void check_cache(struct cache_client *reader) {
    for (unsigned key = 0; key < KEYS; key++) {
        struct cached *cached = &reader->cache[key];
        if (cached->stale_ns != 0 && reader->sent_ns > cached->stale_ns + STALE_MAX_S * SIM_S &&
            ++cached->late_round_trips > LATE_ROUND_TRIPS_MAX) {
            sim_fail("WORKLOAD caches: n%u has not invalidated value %lld of key %u in mode %d",
                     reader->worker.node, (long long)cached->value, key, (int)reader->mode);
        }
    }
}

static void store(struct cache_client *reader, int64_t value) {
    reader->cache[reader->key] =
        (struct cached){.exists = true, .value = value, .since_ns = kernel_now()};
}

static void reader_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct cache_client *reader = (struct cache_client *)worker;
    (void)at;
    if (worker->n_answered < worker->n_asked) {
        return;
    }
    check_cache(reader);
    value += value->kind == LINE_ARRAY;
    if (value->kind == LINE_ERROR) {
        if (reader->action == ACTION_START && !worker_is_refusal(value)) {
            worker_fail(worker, "CLIENT TRACKING", value);
        }
    } else if (reader->action == ACTION_START) {
        reader->is_tracking = true;
    } else if (reader->action == ACTION_READ) {
        store(reader, number_of(value));
    } else if (reader->action == ACTION_WRITE && reader->mode == MODE_NOLOOP) {
        store(reader, reader->written);
    }
}

static void reader_pushed(struct worker *worker, const struct reply_value *value) {
    struct cache_client *reader = (struct cache_client *)worker;
    if (!value->is_push || !reply_equals(value + 1, "invalidate")) {
        worker_fail(worker, "a push", value);
    }
    if (value[2].kind == LINE_NIL) {
        cover("caches invalidated completely");
        memset(reader->cache, 0, sizeof reader->cache);
    } else if (!reply_equals(value + 3, "other")) {
        cover("cached keys invalidated");
        reader->cache[number_of(value + 3)] = (struct cached){0};
    }
}

static void reader_down(struct worker *worker) {
    struct cache_client *reader = (struct cache_client *)worker;
    reader->is_tracking = false;
    memset(reader->cache, 0, sizeof reader->cache);
}

const struct worker_kind worker_cache_writer = {.size = sizeof(struct cache_client),
                                                .init = writer_init,
                                                .act = writer_act,
                                                .reply = writer_reply};

const struct worker_kind worker_cache_reader = {.size = sizeof(struct cache_client),
                                                .init = reader_init,
                                                .act = reader_act,
                                                .reply = reader_reply,
                                                .down = reader_down,
                                                .pushed = reader_pushed};
