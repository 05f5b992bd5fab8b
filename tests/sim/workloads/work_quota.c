/* One client makes idempotent writes to its own project, so it knows the exact usage. PROJECT INFO
 * must agree, and a write must be refused exactly if it would exceed the quota. After a number of
 * writes, the client deletes the project and creates another. */
#include <stdio.h>
#include <string.h>

#include "tests/sim/workloads/worker.h"

enum { QUOTA_KEYS = 6, QUOTA = 6000, VALUE_MAX = 2500, WRITES_PER_PROJECT = 150 };

enum stage { QUOTA_CREATE, QUOTA_SESSION, QUOTA_WORK, QUOTA_DELETE };

struct quota {
    struct worker worker;
    enum stage stage;
    unsigned generation;
    unsigned n_writes;
    int64_t sizes[QUOTA_KEYS]; /* value sizes; -1 for a missing key */
    unsigned key;
    int64_t size; /* value size after the write in flight; -1 for a deletion */
    bool appends;
};

static void next_project(struct quota *quota) {
    snprintf(quota->worker.project, sizeof quota->worker.project, "quota-%u", quota->generation++);
    quota->worker.bound = false;
    quota->worker.session[0] = '\0';
    quota->stage = QUOTA_CREATE;
    quota->n_writes = 0;
    for (unsigned i = 0; i < QUOTA_KEYS; i++) {
        quota->sizes[i] = -1;
    }
}

static void quota_init(struct worker *worker, unsigned number) {
    (void)number;
    next_project((struct quota *)worker);
}

/* Keys have names of different lengths. */
static const char *name_of(unsigned key) {
    static const char *const names[QUOTA_KEYS] = {"a",    "bb",          "ccc",
                                                  "dddd", "eeeeeeeeeee", "ffffffffffffffffffff"};
    return names[key];
}

static int64_t used_with(const struct quota *quota, unsigned key, int64_t size) {
    int64_t used = 0;
    for (unsigned i = 0; i < QUOTA_KEYS; i++) {
        int64_t of = i == key ? size : quota->sizes[i];
        used += of >= 0 ? of + (int64_t)strlen(name_of(i)) : 0;
    }
    return used;
}

static void write_something(struct quota *quota) {
    char value[VALUE_MAX + 1];
    size_t size = 1 + (size_t)kernel_random(VALUE_MAX);
    memset(value, 'x', size);
    value[size] = '\0';
    quota->key = (unsigned)kernel_random(QUOTA_KEYS);
    quota->appends = kernel_random(4) == 0;
    quota->n_writes++;
    if (kernel_random(5) == 0) {
        quota->appends = false;
        quota->size = -1;
        worker_send_idempotent(&quota->worker, "DEL %s", name_of(quota->key));
        return;
    }
    int64_t before = quota->sizes[quota->key] > 0 ? quota->sizes[quota->key] : 0;
    quota->size = (int64_t)size + (quota->appends ? before : 0);
    worker_send_idempotent(&quota->worker, "%s %s %s", quota->appends ? "APPEND" : "SET",
                           name_of(quota->key), value);
}

static void quota_act(struct worker *worker) {
    struct quota *quota = (struct quota *)worker;
    switch (quota->stage) {
    case QUOTA_CREATE:
        worker_send(worker, "PROJECT CREATE %s QUOTA %d", worker->project, QUOTA);
        return;
    case QUOTA_SESSION:
        worker_send(worker, "ONCE OPEN");
        return;
    case QUOTA_WORK:
        if (kernel_random(4) == 0) {
            worker_send(worker, "PROJECT INFO");
        } else {
            write_something(quota);
        }
        return;
    case QUOTA_DELETE:
        worker_send(worker, "PROJECT DELETE %s", worker->project);
        return;
    }
}

static void check_info(const struct quota *quota, const struct reply_value *value) {
    int64_t keys = 0;
    for (unsigned i = 0; i < QUOTA_KEYS; i++) {
        keys += quota->sizes[i] >= 0 ? 1 : 0;
    }
    if (value->kind != LINE_ARRAY || reply_find_field(value, "keys") != keys ||
        reply_find_field(value, "used_bytes") != used_with(quota, QUOTA_KEYS, 0) ||
        reply_find_field(value, "quota_bytes") != QUOTA) {
        sim_fail("WORKLOAD %s: PROJECT INFO says %lld keys, %lld bytes, quota %lld; there are %lld "
                 "keys, %lld bytes, quota %d",
                 quota->worker.project, (long long)reply_find_field(value, "keys"),
                 (long long)reply_find_field(value, "used_bytes"),
                 (long long)reply_find_field(value, "quota_bytes"), (long long)keys,
                 (long long)used_with(quota, QUOTA_KEYS, 0), QUOTA);
    }
    cover("used bytes of a project checked");
}

static void quota_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct quota *quota = (struct quota *)worker;
    (void)at;
    if (value->kind == LINE_ERROR && !worker_is_refusal(value)) {
        worker_fail(worker, "unexpected error", value);
    }
    bool unknown = value->kind == LINE_ERROR;
    switch (quota->stage) {
    case QUOTA_CREATE:
        if (unknown) {
            next_project(quota);
        } else {
            quota->stage = QUOTA_SESSION;
        }
        return;
    case QUOTA_SESSION:
        if (!unknown) {
            snprintf(worker->session, sizeof worker->session, "%.*s", (int)value->text.size,
                     (const char *)value->text.data);
            worker->number = 0;
            quota->stage = QUOTA_WORK;
        }
        return;
    case QUOTA_WORK:
        if (!unknown) {
            check_info(quota, value);
        }
        return;
    case QUOTA_DELETE:
        cover("projects deleted");
        next_project(quota);
        return;
    }
}

static void quota_answered(struct worker *worker, const struct reply_value *value) {
    struct quota *quota = (struct quota *)worker;
    if (value == NULL) {
        next_project(quota);
        return;
    }
    int64_t before = quota->sizes[quota->key];
    if (reply_has_error(value, "QUOTA")) {
        if (quota->size < 0 || used_with(quota, quota->key, quota->size) <= QUOTA) {
            worker_fail(worker, "refused although it is within the quota", value);
        }
        cover("writes beyond a quota refused");
    } else if (value->kind == LINE_ERROR) {
        worker_fail(worker, "unexpected error", value);
    } else {
        bool grows = quota->size > before;
        int64_t expected = quota->appends ? quota->size : before >= 0 ? 1 : 0;
        if (grows && used_with(quota, quota->key, quota->size) > QUOTA) {
            worker_fail(worker, "carried out beyond the quota", value);
        }
        if ((quota->appends || quota->size < 0) && value->integer != expected) {
            worker_fail(worker, "a numbered write answers something else than it must", value);
        }
        quota->sizes[quota->key] = quota->size;
    }
    if (quota->n_writes >= WRITES_PER_PROJECT) {
        quota->stage = QUOTA_DELETE;
    }
}

static void quota_down(struct worker *worker) {
    struct quota *quota = (struct quota *)worker;
    if (quota->stage == QUOTA_CREATE || quota->stage == QUOTA_DELETE) {
        next_project(quota); /* The state of the current project is unknown. */
    }
}

const struct worker_kind worker_quota = {.size = sizeof(struct quota),
                                         .login = WORKER_AS_ADMIN,
                                         .init = quota_init,
                                         .act = quota_act,
                                         .reply = quota_reply,
                                         .answered = quota_answered,
                                         .down = quota_down};
