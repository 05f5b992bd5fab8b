/* Two clients publish numbered messages, one with ONCE and one in pipelines. Subscribers move from
 * node to node. Across all its connections, a subscriber must see no message twice, none that was
 * refused, and the acknowledged ones in order. Within a connection, it must miss none of those. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/workloads/worker.h"

enum { PUBLISHERS = 2, MESSAGES_MAX = 60000, PIPELINE_MAX = 4, MESSAGES_PER_CONNECTION = 40 };

enum outcome { UNKNOWN, ACKNOWLEDGED, REFUSED };

struct publisher {
    struct worker worker;
    unsigned number;
    uint32_t n_sent;
    uint32_t n_decided; /* these messages have their final outcome */
    uint8_t outcomes[MESSAGES_MAX];
};

static struct publisher *publishers[PUBLISHERS];

static void publisher_init(struct worker *worker, unsigned number) {
    snprintf(worker->project, sizeof worker->project, "feed");
    publishers[number] = (struct publisher *)worker;
    publishers[number]->number = number;
}

static bool uses_once(const struct publisher *publisher) {
    return publisher->number == 0;
}

static void publisher_act(struct worker *worker) {
    struct publisher *publisher = (struct publisher *)worker;
    if (publisher->n_sent + PIPELINE_MAX > MESSAGES_MAX) {
        worker_send(worker, "PING");
    } else if (!uses_once(publisher)) {
        for (uint64_t left = 1 + kernel_random(PIPELINE_MAX); left > 0; left--) {
            worker_send(worker, "PUBLISH c1 %u", publisher->n_sent++);
        }
    } else if (worker->session[0] == '\0') {
        worker_send(worker, "ONCE OPEN");
    } else {
        worker_send_idempotent(worker, "PUBLISH c0 %u", publisher->n_sent++);
    }
}

static void publisher_answered(struct worker *worker, const struct reply_value *value) {
    struct publisher *publisher = (struct publisher *)worker;
    enum outcome outcome = REFUSED;
    if (value == NULL || reply_has_error(value, "UNCERTAIN")) {
        outcome = UNKNOWN;
    } else if (value->kind == LINE_INTEGER) {
        outcome = ACKNOWLEDGED;
    } else if (reply_has_error(value, "ERR 'publish' needs feature level")) {
        /* Another node may have accepted an earlier attempt. */
        outcome = uses_once(publisher) ? UNKNOWN : REFUSED;
        worker->n_recent_ops++;
    } else if (!worker_is_refusal(value)) {
        worker_fail(worker, "PUBLISH", value);
    }
    publisher->outcomes[publisher->n_decided++] = (uint8_t)outcome;
}

static void publisher_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    const struct publisher *publisher = (const struct publisher *)worker;
    (void)at;
    if (publisher->n_decided < publisher->n_sent) {
        publisher_answered(worker, value);
    } else if (value->kind == LINE_BULK) {
        slice_to_text(value->text, worker->session, sizeof worker->session);
        worker->number = 0;
    } else if (value->kind == LINE_ERROR && !worker_is_refusal(value)) {
        worker_fail(worker, "ONCE OPEN", value);
    }
}

static void publisher_down(struct worker *worker) {
    struct publisher *publisher = (struct publisher *)worker;
    if (!uses_once(publisher)) {
        publisher->n_decided = publisher->n_sent;
    }
}

struct delivery {
    uint32_t message;
    uint32_t connection;
};

/* What a subscriber has received from one publisher. */
struct inbox {
    bool is_seen[MESSAGES_MAX];
    struct delivery deliveries[MESSAGES_MAX];
    uint32_t n_delivered;
    uint32_t n_checked;
    const struct delivery *last; /* the latest acknowledged message that was checked */
};

struct subscriber {
    struct worker worker;
    bool is_subscribed;
    uint32_t connection;
    struct inbox inboxes[PUBLISHERS];
};

static void check_sequence(const struct publisher *publisher, const struct delivery *last,
                           const struct delivery *next) {
    if (next->message < last->message) {
        sim_fail("WORKLOAD pubsub: message %u of c%u arrived after %u", next->message,
                 publisher->number, last->message);
    }
    for (uint32_t i = last->message + 1; i < next->message; i++) {
        if (last->connection == next->connection && publisher->outcomes[i] == ACKNOWLEDGED) {
            sim_fail("WORKLOAD pubsub: a connection skipped message %u of c%u", i,
                     publisher->number);
        }
    }
}

/* A message can arrive before its publisher knows the outcome. It is then checked later. */
static void check_inbox(struct inbox *inbox, const struct publisher *publisher) {
    while (inbox->n_checked < inbox->n_delivered &&
           inbox->deliveries[inbox->n_checked].message < publisher->n_decided) {
        const struct delivery *next = &inbox->deliveries[inbox->n_checked++];
        if (publisher->outcomes[next->message] == REFUSED) {
            sim_fail("WORKLOAD pubsub: refused message %u of c%u arrived", next->message,
                     publisher->number);
        }
        if (publisher->outcomes[next->message] == ACKNOWLEDGED) {
            if (inbox->last != NULL) {
                check_sequence(publisher, inbox->last, next);
            }
            inbox->last = next;
            cover("published messages checked");
        }
    }
}

static void subscriber_init(struct worker *worker, unsigned number) {
    (void)number;
    snprintf(worker->project, sizeof worker->project, "feed");
    worker->listens = true;
}

static void subscriber_act(struct worker *worker) {
    struct subscriber *subscriber = (struct subscriber *)worker;
    if (!subscriber->is_subscribed) {
        subscriber->is_subscribed = true;
        subscriber->connection++;
        worker_send(worker, "PSUBSCRIBE c?");
    }
}

static void subscriber_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    (void)at;
    if (worker_is_refusal(value)) {
        worker_switch_node(worker);
    } else if (value->kind != LINE_ARRAY || !reply_equals(value + 1, "psubscribe")) {
        worker_fail(worker, "PSUBSCRIBE", value);
    }
}

static void subscriber_pushed(struct worker *worker, const struct reply_value *value) {
    struct subscriber *subscriber = (struct subscriber *)worker;
    if (value->kind != LINE_ARRAY || value->integer != 4 || !reply_equals(value + 1, "pmessage")) {
        worker_fail(worker, "a subscription", value);
    }
    const struct publisher *publisher = publishers[reply_equals(value + 3, "c1")];
    struct inbox *inbox = &subscriber->inboxes[publisher->number];
    uint32_t message = (uint32_t)strtoul((const char *)value[4].text.data, NULL, 10);
    if (message >= publisher->n_sent || inbox->is_seen[message]) {
        worker_fail(worker, "a message arrived twice, or was never published", value + 4);
    }
    inbox->is_seen[message] = true;
    inbox->deliveries[inbox->n_delivered++] = (struct delivery){message, subscriber->connection};
    check_inbox(inbox, publisher);
    if (kernel_random(MESSAGES_PER_CONNECTION) == 0) {
        worker_switch_node(worker);
    }
}

static void subscriber_down(struct worker *worker) {
    ((struct subscriber *)worker)->is_subscribed = false;
}

static bool subscriber_is_done(struct worker *worker) {
    bool is_done = true;
    for (unsigned i = 0; i < PUBLISHERS; i++) {
        struct inbox *inbox = &((struct subscriber *)worker)->inboxes[i];
        check_inbox(inbox, publishers[i]);
        is_done = is_done && inbox->n_checked == inbox->n_delivered;
    }
    return is_done;
}

const struct worker_kind worker_publisher = {.size = sizeof(struct publisher),
                                             .init = publisher_init,
                                             .act = publisher_act,
                                             .reply = publisher_reply,
                                             .answered = publisher_answered,
                                             .down = publisher_down};

const struct worker_kind worker_subscriber = {.size = sizeof(struct subscriber),
                                              .init = subscriber_init,
                                              .act = subscriber_act,
                                              .reply = subscriber_reply,
                                              .down = subscriber_down,
                                              .pushed = subscriber_pushed,
                                              .is_done = subscriber_is_done};
