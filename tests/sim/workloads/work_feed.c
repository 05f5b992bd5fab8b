/* One client makes idempotent writes one at a time, so its project's events are known in advance.
 * Readers follow them with WATCHKEYS and resume on other nodes. They must see each event once and
 * in order, but may miss some after -GONE. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "tests/sim/workloads/worker.h"

enum {
    EVENTS_MAX = 60000,
    EVENTS_PER_RECONNECT = 80 /* A reader changes nodes once in this many events. */
};

struct expected {
    bool is_delete;
    bool is_uncertain; /* The session was lost, so the outcome is unknown. */
    uint32_t key;
};

static struct expected *expected;
static uint64_t n_expected;

/* ---- the writer ---- */

struct feed_writer {
    struct worker worker;
    uint32_t next_key;
};

static void writer_init(struct worker *worker, unsigned number) {
    (void)number;
    snprintf(worker->project, sizeof worker->project, "feed");
    expected = sim_alloc(EVENTS_MAX * sizeof *expected);
}

static void writer_act(struct worker *worker) {
    struct feed_writer *writer = (struct feed_writer *)worker;
    if (worker->session[0] == '\0') {
        worker_send(worker, "ONCE OPEN");
        return;
    }
    if (n_expected == EVENTS_MAX) {
        worker_send(worker, "PING");
        return;
    }
    ASSERT(expected != NULL);
    /* A key is set once and deleted at most once. */
    struct expected *event = &expected[n_expected++];
    const struct expected *before = n_expected > 1 ? &expected[n_expected - 2] : NULL;
    if (before != NULL && !before->is_delete && !before->is_uncertain && kernel_random(4) == 0) {
        *event = (struct expected){.is_delete = true, .key = before->key};
        worker_send_idempotent(worker, "DEL s-%u", event->key);
    } else {
        *event = (struct expected){.key = writer->next_key++};
        worker_send_idempotent(worker, "SET s-%u x", event->key);
    }
}

static void writer_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    (void)at;
    if (value->kind == LINE_BULK) {
        snprintf(worker->session, sizeof worker->session, "%.*s", (int)value->text.size,
                 (const char *)value->text.data);
        worker->number = 0;
    } else if (value->kind == LINE_ERROR && !worker_is_refusal(value)) {
        worker_fail(worker, "unexpected error", value);
    }
}

static void writer_answered(struct worker *worker, const struct reply_value *value) {
    if (value == NULL) {
        expected[n_expected - 1].is_uncertain = true;
    } else if (reply_has_error(value, "QUOTA")) {
        n_expected--; /* This reply is final, so the write will never be applied. */
        worker->n_recent_ops++;
    } else if (value->kind == LINE_ERROR) {
        worker_fail(worker, "unexpected error", value);
    }
}

/* ---- readers ---- */

struct feed_reader {
    struct worker worker;
    bool watching;
    bool has_position; /* The next event must be expected[next]. */
    uint64_t next;
    bool has_complete;
    uint64_t complete;   /* index up to which everything was seen */
    uint64_t partial;    /* a later index whose events were partly seen, or 0 */
    unsigned n_seen;     /* events of that index, over all connections */
    unsigned n_received; /* events of that index on this connection */
};

static void reader_init(struct worker *worker, unsigned number) {
    (void)number;
    snprintf(worker->project, sizeof worker->project, "feed");
    worker->listens = true;
}

static void reader_act(struct worker *worker) {
    struct feed_reader *reader = (struct feed_reader *)worker;
    if (reader->watching) {
        return;
    }
    reader->watching = true;
    if (reader->has_complete) {
        worker_send(worker, "WATCHKEYS s- FROM %llu", (unsigned long long)reader->complete);
    } else {
        worker_send(worker, "WATCHKEYS s-");
    }
}

/* Accepts a gap in the events. */
static void lose_position(struct feed_reader *reader) {
    reader->has_position = false;
    reader->next = 0; /* the next replica may be further behind than this one was */
    reader->has_complete = false;
    reader->partial = 0;
    cover("watches that were told of a gap");
}

static void begin_watch(struct feed_reader *reader, const struct reply_value *value) {
    if (value->kind == LINE_ERROR) {
        reader->watching = false;
        if (reply_has_error(value, "GONE")) {
            if (kernel_random(2) == 0) {
                lose_position(reader); /* Otherwise, try the history of another node. */
            }
        } else if (!worker_is_refusal(value)) {
            worker_fail(&reader->worker, "WATCHKEYS", value);
        }
        worker_switch_node(&reader->worker);
        return;
    }
    if (value->kind != LINE_ARRAY || !reply_equals(value + 1, "watchkeys")) {
        worker_fail(&reader->worker, "WATCHKEYS", value);
    }
    uint64_t index = (uint64_t)value[3].integer;
    if (reader->has_complete && index != reader->complete) {
        worker_fail(&reader->worker, "resumes at another index", &value[3]);
    }
    cover(reader->has_complete ? "watches resumed" : "watches begun");
    reader->n_received = 0;
    reader->has_complete = true;
    reader->complete = index;
}

static bool is_event(const struct expected *event, const struct reply_value *kind, uint32_t key) {
    return event->key == key && reply_equals(kind, event->is_delete ? "del" : "set");
}

static void check_event(struct feed_reader *reader, const struct reply_value *kind,
                        const struct reply_value *name) {
    uint32_t key = (uint32_t)strtoul((const char *)name->text.data + 2, NULL, 10);
    uint64_t at = reader->next;
    /* At a known position, only events with an unknown outcome may be skipped. Otherwise any later
     * event may arrive. */
    while (at < n_expected && !is_event(&expected[at], kind, key) &&
           (!reader->has_position || expected[at].is_uncertain)) {
        at++;
    }
    if (at == n_expected || !is_event(&expected[at], kind, key)) {
        sim_fail(
            "WORKLOAD feed: node %u tells %.*s of s-%u; event %llu of %llu should come: %s s-%u",
            reader->worker.node, (int)kind->text.size, (const char *)kind->text.data, key,
            (unsigned long long)reader->next, (unsigned long long)n_expected,
            reader->next < n_expected && expected[reader->next].is_delete ? "del" : "set",
            reader->next < n_expected ? expected[reader->next].key : 0);
    }
    reader->has_position = true;
    reader->next = at + 1;
    reader->worker.n_recent_ops++;
    cover("events of a watch checked");
}

static void reader_pushed(struct worker *worker, const struct reply_value *value) {
    struct feed_reader *reader = (struct feed_reader *)worker;
    if (reply_has_error(value, "GONE")) {
        reader->watching = false;
        worker_switch_node(worker); /* Resume from the last complete index. */
        return;
    }
    if (value->kind != LINE_ARRAY || value->integer != 4 || !reply_equals(value + 1, "event")) {
        worker_fail(worker, "a watch", value);
    }
    uint64_t index = (uint64_t)value[2].integer;
    bool is_progress = reply_equals(value + 3, "progress");
    if (index < reader->complete || (index == reader->complete && !is_progress) ||
        (index < reader->partial && !is_progress)) {
        worker_fail(worker, "an event of an earlier index", value + 2);
    }
    if (index < reader->partial) {
        reader->complete = index; /* This replica is lagging. */
        return;
    }
    bool goes_on = is_progress || index > reader->partial;
    if (goes_on && reader->partial > 0 && reader->n_received < reader->n_seen) {
        worker_fail(worker, "resumed without the events of an index that was not complete",
                    value + 2);
    }
    if (is_progress) {
        reader->complete = index;
        reader->partial = 0;
        return;
    }
    if (index > reader->partial) {
        reader->complete = reader->partial > 0 ? reader->partial : reader->complete;
        reader->partial = index;
        reader->n_seen = 0;
        reader->n_received = 0;
    }
    if (++reader->n_received <= reader->n_seen) {
        return; /* The event is repeated after a reconnect within its index. */
    }
    reader->n_seen = reader->n_received;
    check_event(reader, value + 3, value + 4);
    if (kernel_random(EVENTS_PER_RECONNECT) == 0) {
        worker_switch_node(worker);
    }
}

static void reader_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    (void)at;
    begin_watch((struct feed_reader *)worker, value);
}

static void reader_down(struct worker *worker) {
    ((struct feed_reader *)worker)->watching = false;
}

/* Whether the reader has seen the last event that is known to have happened. */
static bool reader_is_done(struct worker *worker) {
    const struct feed_reader *reader = (const struct feed_reader *)worker;
    uint64_t end = n_expected;
    while (end > 0 && expected[end - 1].is_uncertain) {
        end--;
    }
    /* A reader without a position may have started after the last event. */
    return reader->next >= end || !reader->has_position;
}

const struct worker_kind worker_feed_writer = {.size = sizeof(struct feed_writer),
                                               .init = writer_init,
                                               .act = writer_act,
                                               .reply = writer_reply,
                                               .answered = writer_answered};

const struct worker_kind worker_feed_reader = {.size = sizeof(struct feed_reader),
                                               .init = reader_init,
                                               .act = reader_act,
                                               .reply = reader_reply,
                                               .down = reader_down,
                                               .pushed = reader_pushed,
                                               .is_done = reader_is_done};
