#include "node/sessions/blocking/consumer.h"

#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/sessions/blocking/waiters_internal.h"
#include "node/sessions/observe/meters.h"

enum {
    /* Checks are counted instead of the time, so that a pause of this node confirms nothing. */
    CHECK_MS = 1000,
    CHECKS_TO_CONFIRM = 5,
    CHECKS_TO_RENEW = 5, /* far less than the 30 s after which a receipt expires */
    /* After this many checks without a leader, the client may have failed to record its job, as
     * Celery does over another connection. Only its next command then confirms the delivery. */
    CHECKS_TO_DOUBT = 2,
    QUIT_CHECK_MS = 10,
    QUIT_CHECKS = 100,
    REUSE_MS = 200 /* how long a confirmed receipt waits for the next pop */
};

struct open_receipt {
    struct list_node link;
    struct session *session;
    struct settlement settlement;
    uint64_t end;      /* the position after its reply, counted like consumer.sent_bytes */
    bool is_pipelined; /* The client has sent further input without waiting for the reply. */
    unsigned n_checks;
    unsigned n_leaderless;
    unsigned n_failed_records; /* of the project's meter, at the time of the reply */
    struct timer timer;
    struct buffer database;
};

/* A receipt passes through these lists in order. Each has its oldest receipt first. */
struct consumer {
    struct list_node popping; /* at most one */
    struct list_node queued;  /* behind the replies to earlier commands */
    struct list_node unsent;
    struct list_node sent;
    struct list_node confirmed; /* at most one */
    uint64_t sent_bytes;
    uint64_t sent_at_input; /* sent_bytes when the latest input arrived */
};

static struct open_receipt *newest(const struct list_node *list) {
    return list_empty(list) ? NULL : LIST_ENTRY(list->prev, struct open_receipt, link);
}

static void start_timer(struct open_receipt *receipt, void (*fire)(struct timer *timer),
                        uint64_t delay_ms) {
    const struct session_host *host = receipt->session->host;
    receipt->timer.fire = fire;
    timers_start(&host->waiters->timers, &receipt->timer, session_host_now_ms(host) + delay_ms);
}

static void free_receipt(struct open_receipt *receipt) {
    timers_stop(&receipt->session->host->waiters->timers, &receipt->timer);
    list_remove(&receipt->link);
    buffer_free(&receipt->database);
    mem_free(receipt);
}

static void settle(struct open_receipt *receipt, enum delivery delivery) {
    bool is_doubtful = delivery == DELIVERY_CONFIRMED && receipt->n_leaderless >= CHECKS_TO_DOUBT;
    receipt->settlement.delivery = is_doubtful ? DELIVERY_UNKNOWN : delivery;
    settlements_add(&receipt->session->host->waiters->settlements, buffer_slice(&receipt->database),
                    receipt->settlement);
    free_receipt(receipt);
}

/* Returning the newest elements first restores the order of a list. */
static void settle_all(struct list_node *list, enum delivery delivery) {
    for (struct list_node *at = list->prev, *before; at != list; at = before) {
        before = at->prev;
        settle(LIST_ENTRY(at, struct open_receipt, link), delivery);
    }
}

void consumer_open(struct session *session) {
    if (session->consumer == NULL) {
        struct consumer *consumer = mem_zalloc(1, sizeof *consumer);
        list_init(&consumer->popping);
        list_init(&consumer->queued);
        list_init(&consumer->unsent);
        list_init(&consumer->sent);
        list_init(&consumer->confirmed);
        session->consumer = consumer;
    }
}

void consumer_close(struct session *session, size_t unreported_bytes, enum delivery delivery) {
    struct consumer *consumer = session->consumer;
    consumer_on_sent(session, unreported_bytes);
    settle_all(&consumer->popping, DELIVERY_CANCELED);
    settle_all(&consumer->queued, DELIVERY_FAILED);
    settle_all(&consumer->unsent, DELIVERY_FAILED);
    settle_all(&consumer->sent, delivery);
    settle_all(&consumer->confirmed, DELIVERY_CONFIRMED);
    mem_free(consumer);
    session->consumer = NULL;
}

/* ---- pops ---- */

static struct open_receipt *reuse_or_create(struct session *session, struct slice database) {
    struct waiters *waiters = session->host->waiters;
    struct open_receipt *receipt = newest(&session->consumer->confirmed);
    if (receipt != NULL && slice_equal(buffer_slice(&receipt->database), database)) {
        timers_stop(&waiters->timers, &receipt->timer);
        return receipt;
    }
    receipt = mem_zalloc(1, sizeof *receipt);
    receipt->session = session;
    list_init(&receipt->link);
    buffer_assign(&receipt->database, database);
    bytes_put_u64(receipt->settlement.id, waiters->process);
    bytes_put_u64(receipt->settlement.id + sizeof(uint64_t), ++waiters->last_receipt);
    return receipt;
}

void consumer_begin_pop(struct session *session, const struct command *pop, enum command_kind kind,
                        struct buffer *out) {
    ASSERT(list_empty(&session->consumer->popping));
    struct open_receipt *receipt = reuse_or_create(session, pop->project);
    list_move(&session->consumer->popping, &receipt->link);
    receipt->settlement.attempt++;
    const struct command header = {.kind = kind,
                                   .flags = pop->flags,
                                   .token = pop->token,
                                   .project = pop->project,
                                   .n_args = 2 + pop->n_args};
    buffer_reserve(out, CALL_HEADER_SIZE + pop->project.size + pop->args.size);
    command_copy(out, &header);
    buffer_put_bytes(out, slice_make(receipt->settlement.id, RECEIPT_ID_SIZE));
    buffer_put_bytes(out, SLICE_U64(receipt->settlement.attempt));
    buffer_append_slice(out, pop->args);
}

void consumer_deliver_pop(struct session *session) {
    list_splice_tail(&session->consumer->queued, &session->consumer->popping);
}

/* An empty result has removed the receipt of the previous attempt, but an error may have left it.
 */
void consumer_discard_pop(struct session *session, const struct result *result) {
    struct open_receipt *receipt = newest(&session->consumer->popping);
    bool is_error = result->kind == RESULT_ERROR;
    ASSERT(receipt != NULL);
    if (is_error && result->code == ERROR_UNCERTAIN) {
        settle(receipt, DELIVERY_CANCELED);
    } else if (is_error ? receipt->settlement.attempt == 1 : result_is_empty(result)) {
        free_receipt(receipt);
    } else {
        settle(receipt, DELIVERY_FAILED);
    }
}

/* ---- replies ---- */

static bool is_acknowledged(const struct open_receipt *receipt) {
    const struct session *session = receipt->session;
    return session->host->unacknowledged_bytes == NULL ||
           session->host->unacknowledged_bytes(session->wake_data) <=
               session->consumer->sent_bytes - receipt->end;
}

static bool needs_input(const struct open_receipt *receipt) {
    const struct session *session = receipt->session;
    return meter_redelivers(session->usage.meter) &&
           receipt->end > session->consumer->sent_at_input;
}

static unsigned count_failed_records(const struct session *session) {
    return session->usage.meter != NULL ? session->usage.meter->n_failed_records : 0;
}

static void on_check(struct timer *timer) {
    struct open_receipt *receipt = LIST_ENTRY(timer, struct open_receipt, timer);
    const struct session_port *port = &receipt->session->host->port;
    unsigned shard = slot_map_owner(session_slots(receipt->session),
                                    project_slot(buffer_slice(&receipt->database)));
    receipt->n_leaderless +=
        port->reaches_leader != NULL && !port->reaches_leader(port->data, shard);
    if (++receipt->n_checks >= CHECKS_TO_CONFIRM && !needs_input(receipt) &&
        is_acknowledged(receipt)) {
        settle(receipt, DELIVERY_CONFIRMED);
        return;
    }
    if (receipt->n_checks % CHECKS_TO_RENEW == 0 && needs_input(receipt) &&
        is_acknowledged(receipt)) {
        receipt->settlement.delivery = DELIVERY_PENDING;
        settlements_add(&receipt->session->host->waiters->settlements,
                        buffer_slice(&receipt->database), receipt->settlement);
    }
    start_timer(receipt, on_check, CHECK_MS);
}

bool consumer_awaits_delivery(const struct session *session) {
    return !list_empty(&session->consumer->unsent) || !list_empty(&session->consumer->sent);
}

bool consumer_delays_quit(const struct session *session) {
    return session->closing && !session->replies.is_silent && !session->is_http &&
           !list_empty(&session->consumer->sent) && session->last_verb != NULL &&
           strcmp(session->last_verb->name, "quit") == 0;
}

/* After QUIT, this node closes first, so it would never see the client's orderly close. */
static void on_quit_check(struct timer *timer) {
    struct open_receipt *last = LIST_ENTRY(timer, struct open_receipt, timer);
    struct session *session = last->session;
    bool has_arrived = is_acknowledged(last);
    if (has_arrived || ++last->n_checks >= QUIT_CHECKS) {
        settle_all(&session->consumer->sent, has_arrived ? DELIVERY_CONFIRMED : DELIVERY_UNKNOWN);
        session_notify(session);
    } else {
        start_timer(last, on_quit_check, QUIT_CHECK_MS);
    }
}

static void on_not_reused(struct timer *timer) {
    settle(LIST_ENTRY(timer, struct open_receipt, timer), DELIVERY_CONFIRMED);
}

void consumer_on_reply(struct session *session) {
    struct consumer *consumer = session->consumer;
    ASSERT(!list_empty(&consumer->queued));
    struct open_receipt *receipt = LIST_ENTRY(consumer->queued.next, struct open_receipt, link);
    receipt->end = consumer->sent_bytes + session->replies.unsent;
    receipt->is_pipelined = session->pending.exists || !resp_parser_is_idle(session->input.parser);
    receipt->n_failed_records = count_failed_records(session);
    list_move(&consumer->unsent, &receipt->link);
    consumer_on_sent(session, 0); /* CLIENT REPLY may have suppressed the reply. */
}

/* An HTTP session's replies are not on their way until its whole response is. */
void consumer_on_sent(struct session *session, size_t size) {
    struct consumer *consumer = session->consumer;
    consumer->sent_bytes += size;
    LIST_DRAIN(struct open_receipt, receipt, &consumer->unsent, link) {
        if (receipt->end > consumer->sent_bytes) {
            return;
        }
        list_move(&consumer->sent, &receipt->link);
        if (!session->is_http) {
            start_timer(receipt, on_check, CHECK_MS);
        }
    }
    if (consumer_delays_quit(session)) {
        start_timer(newest(&consumer->sent), on_quit_check, 0);
    }
}

void consumer_on_input(struct session *session) {
    struct consumer *consumer = session->consumer;
    struct open_receipt *unsent = newest(&consumer->unsent);
    const struct open_receipt *last = newest(&consumer->sent);
    consumer->sent_at_input = consumer->sent_bytes;
    if (unsent != NULL) {
        unsent->is_pipelined = true;
    }
    if (last == NULL || last->is_pipelined || session->is_http || !is_acknowledged(last)) {
        return;
    }
    LIST_DRAIN(struct open_receipt, receipt, &consumer->sent, link) {
        settle_all(&consumer->confirmed, DELIVERY_CONFIRMED);
        receipt->n_checks = receipt->n_leaderless = 0;
        list_move(&consumer->confirmed, &receipt->link);
        start_timer(receipt, on_not_reused, REUSE_MS);
    }
}

/* A close that has crossed a reply leaves that reply unacknowledged. */
void consumer_on_input_end(struct session *session) {
    LIST_DRAIN(struct open_receipt, receipt, &session->consumer->sent, link) {
        bool may_have_failed =
            receipt->n_checks > 0 || receipt->n_failed_records != count_failed_records(session);
        if (!is_acknowledged(receipt) || (may_have_failed && needs_input(receipt))) {
            return;
        }
        settle(receipt, DELIVERY_CONFIRMED);
    }
}
