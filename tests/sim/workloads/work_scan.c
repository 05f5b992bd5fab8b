/* Some keys are permanent, while others are created and deleted. A SCAN must return all permanent
 * keys, even across reconnects and elections. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/workloads/worker.h"

enum { PERMANENT_KEYS = 20, TRANSIENT_KEYS = 40, CALLS_MAX = 400 };

struct scan {
    struct worker worker;
    unsigned n_permanent_keys; /* permanent keys that are known to exist */
    bool walking;
    char cursor[24];
    uint32_t seen;
    unsigned n_calls;
    bool asked_scan;
    bool asked_keys;
};

static void scan_init(struct worker *worker, unsigned number) {
    (void)number;
    snprintf(worker->project, sizeof worker->project, "scan");
}

static void scan_act(struct worker *worker) {
    struct scan *scan = (struct scan *)worker;
    scan->asked_scan = false;
    scan->asked_keys = false;
    if (scan->n_permanent_keys < PERMANENT_KEYS) {
        worker_send(worker, "SET keep-%u x", scan->n_permanent_keys);
        return;
    }
    if (kernel_random(3) == 0) {
        worker_send(worker, kernel_random(2) == 0 ? "SET other-%u x" : "DEL other-%u",
                    (unsigned)kernel_random(TRANSIENT_KEYS));
        return;
    }
    if (kernel_random(20) == 0) {
        scan->asked_keys = true;
        worker_send(worker, "KEYS keep-*");
        return;
    }
    if (!scan->walking) {
        scan->walking = true;
        scan->seen = 0;
        scan->n_calls = 0;
        snprintf(scan->cursor, sizeof scan->cursor, "0");
    }
    if (kernel_random(40) == 0) {
        worker_switch_node(worker); /* the next node goes on with the same cursor */
        return;
    }
    scan->asked_scan = true;
    worker_send(worker, "SCAN %s COUNT %u", scan->cursor, 1 + (unsigned)kernel_random(12));
}

static void note_key(struct scan *scan, const struct reply_value *key) {
    char text[32];
    snprintf(text, sizeof text, "%.*s", (int)key->text.size, (const char *)key->text.data);
    unsigned number =
        (unsigned)strtoul(strchr(text, '-') != NULL ? strchr(text, '-') + 1 : "99", NULL, 10);
    if (strncmp(text, "keep-", 5) == 0 && number < PERMANENT_KEYS) {
        scan->seen |= (uint32_t)1 << number;
    } else if (strncmp(text, "other-", 6) != 0 || number >= TRANSIENT_KEYS) {
        worker_fail(&scan->worker, "SCAN answers a key that nobody has written", key);
    }
}

static void on_scan_page(struct scan *scan, const struct reply_value *value) {
    const struct reply_value *cursor = value + 1;
    if (value->kind != LINE_ARRAY || value->integer != 2 || cursor->kind != LINE_BULK) {
        worker_fail(&scan->worker, "SCAN", value);
    }
    const struct reply_value *keys = cursor->next;
    for (int64_t i = 0; i < keys->integer; i++) {
        note_key(scan, &keys[1 + i]);
    }
    snprintf(scan->cursor, sizeof scan->cursor, "%.*s", (int)cursor->text.size,
             (const char *)cursor->text.data);
    if (strcmp(scan->cursor, "0") == 0) {
        if (scan->seen != ((uint32_t)1 << PERMANENT_KEYS) - 1) {
            sim_fail("WORKLOAD scan: a whole walk of %u calls missed keys: it saw %05x",
                     scan->n_calls, scan->seen);
        }
        cover("whole walks by SCAN");
        scan->walking = false;
    } else if (++scan->n_calls > CALLS_MAX) {
        cover("walks by SCAN given up");
        scan->walking = false;
    }
}

static void scan_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct scan *scan = (struct scan *)worker;
    (void)at;
    if (value->kind == LINE_ERROR) {
        if (!worker_is_refusal(value)) {
            worker_fail(worker, "unexpected error", value);
        }
        return;
    }
    if (scan->asked_scan) {
        on_scan_page(scan, value);
    } else if (scan->asked_keys) {
        if (value->kind != LINE_ARRAY || value->integer != PERMANENT_KEYS) {
            worker_fail(worker, "KEYS misses some, or has too many", value);
        }
    } else if (scan->n_permanent_keys < PERMANENT_KEYS) {
        scan->n_permanent_keys++;
    }
}

const struct worker_kind worker_scan = {
    .size = sizeof(struct scan), .init = scan_init, .act = scan_act, .reply = scan_reply};
