/* Puts back the elements that were popped for a client that can no longer receive them. */
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/process/logging.h"
#include "node/sessions/blocking/waiters_internal.h"

enum { RETRY_MS = 100 };

struct undo {
    struct list_node link;
    struct waiters *waiters;
    struct timer timer;
    uint64_t popped_index;
    struct buffer writes;
    struct reader unsent; /* the writes after op.command */
    struct op op;
};

static void report_loss(const struct buffer *command, const char *reason) {
    say_warn("popped elements may be lost", "project=%s reason=%s",
             project_label(command_project(buffer_slice(command))).text, reason);
}

static void end_undo(struct undo *undo, const char *failure) {
    if (failure != NULL) {
        report_loss(&undo->op.command, failure);
    }
    timers_stop(&undo->waiters->timers, &undo->timer);
    list_remove(&undo->link);
    op_free_command(&undo->op);
    buffer_free(&undo->writes);
    mem_free(undo);
}

/* The timer submits the write, because the router must not be reentered from a result. */
static void schedule_next(struct undo *undo) {
    if (undo->unsent.rest.size == 0) {
        end_undo(undo, NULL);
        return;
    }
    buffer_assign(&undo->op.command, reader_bytes(&undo->unsent));
    timers_start(&undo->waiters->timers, &undo->timer, 0);
}

static void on_done(struct op *op, struct result *result) {
    struct undo *undo = op->data;
    struct waiters *waiters = undo->waiters;
    enum error_code code = result->kind == RESULT_ERROR ? result->code : ERROR_NONE;
    if (code == ERROR_NOLEADER || code == ERROR_BUSY || code == ERROR_NOMEM ||
        code == ERROR_NOSPACE) {
        timers_start(&waiters->timers, &undo->timer, session_host_now_ms(waiters->host) + RETRY_MS);
        return;
    }
    if (code != ERROR_NONE) {
        report_loss(&op->command, error_prefix(code));
    }
    schedule_next(undo);
}

/* No client is waiting for the result, so a late one is as good as any. */
static void on_overdue(struct op *op) {
    (void)op;
}

/* Keeps the elements out of a later project with the same name. The feature level may rise between
 * two attempts. */
static void bind_to_project(struct undo *undo) {
    struct buffer write = undo->op.command;
    const struct command inner = command_view(buffer_slice(&write));
    if (inner.kind == COMMAND_PUT_BACK ||
        !session_host_has_level(undo->waiters->host, command_rules[COMMAND_PUT_BACK].level)) {
        return;
    }
    const struct command outer = {
        .kind = COMMAND_PUT_BACK, .project = inner.project, .token = inner.token};
    const struct slice args[] = {SLICE_U64(undo->popped_index), buffer_slice(&write)};
    undo->op.command = (struct buffer){0};
    command_encode(&undo->op.command, &outer, args, 2);
    buffer_free(&write);
}

static void submit(struct timer *timer) {
    struct undo *undo = LIST_ENTRY(timer, struct undo, timer);
    const struct session_host *host = undo->waiters->host;
    bind_to_project(undo);
    const struct buffer command = undo->op.command;
    unsigned slot = project_slot(command_project(buffer_slice(&command)));
    undo->op = (struct op){.command = command,
                           .shard = slot_map_owner(session_host_slots(host), slot),
                           .is_write = true,
                           .done = on_done,
                           .on_overdue = on_overdue,
                           .data = undo};
    host->port.submit(host->port.data, &undo->op);
}

void undo_start(const struct waiter *waiter, const struct result *result) {
    const struct command attempt = command_view(buffer_slice(&waiter->attempt));
    /* The client's token may have been revoked since the pop. */
    const struct command header = {.project = attempt.project, .token = COMMAND_TOKEN_SERVICE};
    struct undo *undo = mem_zalloc(1, sizeof *undo);
    undo->waiters = waiter->waiters;
    undo->popped_index = waiter->step.seen_index;
    undo->timer.fire = submit;
    waiter->blocking.encode_undo(&undo->writes, header, &attempt, result);
    undo->unsent = reader_make(buffer_slice(&undo->writes));
    list_push(&undo->waiters->undos, &undo->link);
    schedule_next(undo);
}

void undo_report_unknown(const struct waiter *waiter, const struct result *result) {
    if (waiter->step.outlasts_timeout && result->code == ERROR_UNCERTAIN) {
        report_loss(&waiter->attempt, "the outcome of a pop is unknown");
    }
}

void undos_free(struct waiters *waiters) {
    LIST_DRAIN(struct undo, undo, &waiters->undos, link) {
        end_undo(undo, "the node stopped before it could put them back");
    }
}
