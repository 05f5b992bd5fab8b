/* Resends the operations that a shard has postponed (node/machine/exec/credits.h).
 *
 * The first postponed operation creates a backlog of its project's unfinished writes, and of the
 * reads that must see them. New ones join it. The backlog is sent in rounds. A round begins with a
 * grant of credit, and only when no earlier operation is in flight, so each client's order is kept.
 * Clients take turns to go first, and a client whose replies are piling up sits out. The backlog
 * ends once the shard executes whole rounds again.
 *
 * Scripts have their own route, credit and backlog. They could overtake a grant, so their round
 * waits for its result. So does a round whose grant the leader has denied (router_shares.c).
 *
 * A resent operation gets a new sequence number, so a late result of the postponed attempt is
 * ignored. */
#include <limits.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/router/router_internal.h"

/* Other projects wait for at most one grant, whereas a larger one saves round trips. */
enum { GRANT_SHARED = 2 << 20, GRANT_ALONE = OP_GRANT_BYTES_MAX, ROUND_OPS_MIN = 4 };

/* A round that has credit but executes nothing waits for evictions. Repeating it at once would fill
 * the log with copies of its writes. */
enum { RESEND_BYTES_PER_MS = 64 << 10, RESEND_DELAY_MIN_MS = 8, RESEND_DELAY_MAX_MS = 500 };

struct backlog {
    struct list_node link;
    const struct router *router;
    unsigned shard;
    uint64_t project;
    bool is_scripts;
    bool is_resting;          /* The leader has denied the last grant. */
    bool is_granted;          /* The next round needs no further grant. */
    bool is_grant_uncertain;  /* It might still end a pause between two scripts. */
    struct list_node ops;     /* waiting and in flight */
    unsigned n_in_flight;     /* includes the grant */
    unsigned n_finished;      /* in this round */
    uint64_t postponed_bytes; /* in this round */
    uint64_t resend_ms;       /* No round begins before this time. */
    bool has_credit;          /* The last grant has succeeded. */
    uint64_t first_client;    /* of this round */
    bool is_paused;           /* The shard has postponed an operation of this round. */
    bool awaits_tick;         /* An immediate retry would fail too. */
    bool is_changed;          /* Another round may have become possible. */
    uint64_t
        deadline_ms; /* Each result from the shard extends the time that the others may wait. */
    struct op grant;
};

/* ---- membership ---- */

static bool belongs_to(const struct backlog *backlog, const struct op *op) {
    bool is_ordered = op->is_write || (op->after_writes && op->level == READ_LINEARIZABLE);
    return is_ordered && op->project == backlog->project && op->shard == backlog->shard &&
           op->is_script == backlog->is_scripts &&
           !command_is(buffer_slice(&op->command), COMMAND_GRANT_CREDIT);
}

static void join(struct backlog *backlog, struct op *op) {
    op->backlog = backlog;
    list_push(&backlog->ops, &op->backlog_link);
}

static void leave(struct op *op) {
    list_remove(&op->backlog_link);
    op->backlog = NULL;
}

static void on_granted(struct op *grant, struct result *result) {
    struct backlog *backlog = grant->data;
    if (backlog->is_scripts) { /* After a failed grant, other writes are simply postponed again. */
        backlog->is_granted = result->kind == RESULT_OK;
        backlog->is_grant_uncertain = !backlog->is_granted && (backlog->is_grant_uncertain ||
                                                               result->code == ERROR_UNCERTAIN);
    }
    bool is_denied = result->kind == RESULT_ERROR && result->integer == REFUSAL_THROTTLED;
    if (is_denied) {
        backlog->is_resting = true;
        backlog_note_progress(backlog->router, backlog);
    } else if (backlog->is_resting && result->kind == RESULT_OK) {
        backlog->is_resting = false;
        backlog->is_granted = true;
    }
    op_free_command(grant);
    backlog->n_in_flight--;
    backlog->is_changed = true;
    backlog->has_credit = result->kind == RESULT_OK;
    backlog->awaits_tick = !backlog->has_credit;
}

static struct backlog *backlog_new(struct router *router, const struct op *first) {
    struct backlog *backlog = mem_zalloc(1, sizeof *backlog);
    backlog->router = router;
    backlog->shard = first->shard;
    backlog->project = first->project;
    backlog->is_scripts = first->is_script;
    backlog->deadline_ms = router_now(router) + router->options.request_timeout_ms;
    list_init(&backlog->ops);
    list_push(&router->backlogs, &backlog->link);
    LIST_EACH(struct op, op, &router->ops, all_link) {
        if (op == first || (belongs_to(backlog, op) && op->state != OP_MOVING)) {
            join(backlog, op);
            backlog->n_in_flight++;
        }
    }
    return backlog;
}

bool backlog_hold(struct router *router, struct op *op) {
    LIST_EACH(struct backlog, backlog, &router->backlogs, link) {
        if (op->backlog == NULL && belongs_to(backlog, op)) {
            join(backlog, op);
            op->state = OP_POSTPONED;
            backlog->is_changed = true;
            return true;
        }
    }
    return false;
}

/* In a new term, the shard would execute the operation before those that it has postponed. */
bool backlog_take_back(struct router *router, struct op *op) {
    if (!op->backlog->is_paused) {
        return false;
    }
    struct result result = {0};
    result_set_refusal(&result, &(struct refusal){.id = REFUSAL_POSTPONED}, false);
    router_finish(router, op, &result);
    return true;
}

void backlog_note_progress(const struct router *router, struct backlog *backlog) {
    backlog->deadline_ms = router_now(router) + router->options.request_timeout_ms;
}

static void await_evictions(const struct router *router, struct backlog *backlog) {
    uint64_t delay_ms = backlog->postponed_bytes / RESEND_BYTES_PER_MS;
    backlog_note_progress(router, backlog);
    if (delay_ms >= RESEND_DELAY_MIN_MS) {
        backlog->awaits_tick = true;
        backlog->resend_ms =
            router_now(router) + (delay_ms < RESEND_DELAY_MAX_MS ? delay_ms : RESEND_DELAY_MAX_MS);
    }
}

bool backlog_on_result(struct router *router, struct op *op, const struct result *result) {
    bool is_postponed = result->kind == RESULT_ERROR && result->integer == REFUSAL_POSTPONED;
    if (op->backlog == NULL && !is_postponed) {
        return false;
    }
    struct backlog *backlog = op->backlog != NULL ? op->backlog : backlog_new(router, op);
    backlog->n_in_flight -= op->state != OP_POSTPONED;
    backlog->is_changed = true;
    if (is_postponed) {
        router_detach_job(op);
        op->state = OP_POSTPONED;
        op->seen_index = 0;
        backlog->is_paused = true;
        backlog->postponed_bytes += op->command.size;
        if (backlog->has_credit && backlog->n_finished == 0 && backlog->n_in_flight == 0) {
            await_evictions(router, backlog);
        }
        return true;
    }
    if (op->seen_index != 0) {
        backlog->n_finished++;
        backlog_note_progress(router, backlog);
    }
    leave(op);
    return false;
}

/* ---- rounds ---- */

static bool must_wait(const struct op *op) {
    return op->must_wait != NULL && op->must_wait(op);
}

static void extend_deadline(struct op *op, uint64_t deadline_ms) {
    op->deadline_ms = deadline_ms > op->deadline_ms ? deadline_ms : op->deadline_ms;
}

/* An operator must be able to suspend a project, or revoke its token, while it rests. */
static bool is_urgent(const struct op *op) {
    return op->is_write && command_is_housekeeping(buffer_slice(&op->command));
}

/* Moves an urgent operation to the front, unless its client may have an earlier one. */
static bool advance_urgent(struct backlog *backlog) {
    uint64_t clients[ROUTER_STREAM_WORDS] = {0};
    LIST_EACH(struct op, op, &backlog->ops, backlog_link) {
        unsigned stream = deferred_stream_of(op);
        if ((clients[stream / 64] >> stream % 64 & 1) == 0 && is_urgent(op) && !must_wait(op)) {
            list_remove(&op->backlog_link);
            list_insert_before(backlog->ops.next, &op->backlog_link);
            return true;
        }
        clients[stream / 64] |= UINT64_C(1) << stream % 64;
    }
    return false;
}

static void send_grant(struct router *router, struct backlog *backlog, const struct op *first) {
    const struct command command = {.kind = COMMAND_GRANT_CREDIT,
                                    .flags = backlog->is_scripts ? COMMAND_FLAG_SCRIPTS
                                             : is_urgent(first)  ? COMMAND_FLAG_URGENT
                                                                 : 0,
                                    .project = command_project(buffer_slice(&first->command))};
    bool is_alone =
        router_is_sole_project(router_route(router, backlog->shard, false), backlog->project);
    uint64_t credit = is_alone ? THRESHOLD(GRANT_ALONE) : THRESHOLD(GRANT_SHARED);
    credit = is_urgent(first) ? 1 : credit;
    backlog->grant = (struct op){.shard = backlog->shard,
                                 .stays = true,
                                 .is_write = true,
                                 .done = on_granted,
                                 .data = backlog};
    command_encode_numbers(&backlog->grant.command, &command, &credit, 1);
    backlog->n_in_flight++;
    router_submit(router, &backlog->grant);
}

/* Returns false if the round has to wait for its grant. */
static bool begin_round(struct router *router, struct backlog *backlog, const struct op *first) {
    if (!backlog->is_granted) {
        send_grant(router, backlog, first);
        if (backlog->is_scripts || backlog->is_resting) {
            return false;
        }
    }
    backlog->first_client = first->client;
    backlog->is_granted = false;
    backlog->is_paused = false;
    backlog->n_finished = 0;
    backlog->postponed_bytes = 0;
    return true;
}

/* Moves the client that went first to the back, and passes operations on after a split. Returns the
 * number that remain, or UINT_MAX if some of them have to wait for their client. */
static unsigned prepare_round(struct router *router, struct backlog *backlog) {
    struct list_node last;
    unsigned n = 0;
    bool waits = false;
    list_init(&last);
    LIST_EACH_SAFE(struct op, op, &backlog->ops, backlog_link) {
        extend_deadline(op, backlog->deadline_ms);
        if (moves_hold_if_moved(router, op)) {
            leave(op);
            continue;
        }
        n++;
        waits = waits || must_wait(op);
        if (op->client == backlog->first_client) {
            list_move(&last, &op->backlog_link);
        }
    }
    list_splice_tail(&backlog->ops, &last);
    return waits ? UINT_MAX : n;
}

static void backlog_end(struct router *router, struct backlog *backlog) {
    list_remove(&backlog->link);
    LIST_DRAIN(struct op, op, &backlog->ops, backlog_link) {
        leave(op);
        router_resubmit(router, op);
    }
    mem_free(backlog);
}

/* What a round does not execute is logged again, so its size follows that of the previous one. A
 * surplus script costs more, because the leader runs it and logs its reply before it is postponed.
 */
static unsigned round_size(const struct backlog *backlog) {
    if (backlog->is_scripts) {
        return 1 + backlog->n_finished * (backlog->is_paused ? 1 : 2);
    }
    return ROUND_OPS_MIN + backlog->n_finished * (backlog->is_paused ? 1 : 4);
}

static void run_round(struct router *router, struct backlog *backlog) {
    unsigned size = round_size(backlog);
    unsigned n_waiting = prepare_round(router, backlog), n_sent = 0;
    if (!backlog->is_grant_uncertain &&
        (n_waiting == 0 || (!backlog->is_paused && n_waiting <= size))) {
        backlog_end(router, backlog);
        return;
    }
    backlog->is_changed = false;
    if (backlog->is_resting && advance_urgent(backlog)) {
        backlog->is_resting = false;
        size = 1;
    }
    LIST_EACH_SAFE(struct op, op, &backlog->ops, backlog_link) {
        if (n_sent == size) {
            break;
        }
        if (!must_wait(op)) {
            if (n_sent++ == 0 && !begin_round(router, backlog, op)) {
                return;
            }
            backlog->n_in_flight++;
            router->stats.resent++;
            router_resubmit(router, op);
        }
    }
}

/* The time that a client takes to read its replies does not count. */
static void expire(struct router *router, struct backlog *backlog) {
    uint64_t now_ms = router_now(router);
    LIST_EACH_SAFE(struct op, op, &backlog->ops, backlog_link) {
        if (op->state != OP_POSTPONED) {
            continue;
        }
        extend_deadline(op, must_wait(op) ? now_ms + router->options.request_timeout_ms
                                          : backlog->deadline_ms);
        if (op->deadline_ms <= now_ms) {
            router_fail(router, op, ERROR_BUSY,
                        "timed out behind earlier writes of this project; the request was not "
                        "executed; try again");
        }
    }
}

static bool is_round_due(const struct backlog *backlog) {
    const struct list_node *first = list_first(&backlog->ops);
    return backlog->n_in_flight == 0 && !backlog->awaits_tick &&
           (backlog->is_changed ||
            (first != NULL && !must_wait(LIST_ENTRY(first, const struct op, backlog_link))));
}

void backlogs_run(struct router *router) {
    LIST_EACH_SAFE(struct backlog, backlog, &router->backlogs, link) {
        if (is_round_due(backlog)) {
            run_round(router, backlog);
        }
    }
}

void backlogs_tick(struct router *router) {
    LIST_EACH(struct backlog, backlog, &router->backlogs, link) {
        expire(router, backlog);
        backlog->is_changed = true;
        backlog->awaits_tick = router_now(router) < backlog->resend_ms;
    }
}

void backlogs_close(struct router *router) {
    LIST_EACH(struct backlog, backlog, &router->backlogs, link) {
        LIST_EACH_SAFE(struct op, op, &backlog->ops, backlog_link) {
            if (op->state == OP_POSTPONED) {
                router_fail(router, op, ERROR_NOLEADER, "this node is shutting down");
            }
        }
    }
}

void backlogs_free(struct router *router) {
    LIST_DRAIN(struct backlog, backlog, &router->backlogs, link) {
        backlog_end(router, backlog);
    }
}
