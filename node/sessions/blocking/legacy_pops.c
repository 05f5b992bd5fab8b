#include "node/sessions/blocking/legacy_pops.h"

#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/state.h"
#include "node/process/logging.h"

enum { RETRY_MS = 100, LEVEL_CHECK_MS = 20 };
/* A pop can return more than one write may contain, so it is put back in parts. */
enum { PUT_BACK_ELEMENTS = 256, PUT_BACK_BYTES = 256 * 1024 };

struct legacy_pop {
    struct list_node link;
    struct waiters *waiters;
    const struct waiter *waiter; /* valid while `client_op` is */
    struct op *client_op;        /* NULL once it has been completed */
    struct op op;                /* a copy of it, and later each write that puts elements back */
    struct timer timer;
    struct buffer writes;
    struct reader unsent; /* the writes after op.command */
};

/* Looking up the level collects the node's status, which is too slow for every pop. */
bool legacy_pops_are_needed(struct waiters *waiters) {
    struct session_host *host = waiters->host;
    if (host->level < MACHINE_LEVEL_6 && session_host_now_ms(host) >= waiters->legacy.check_ms) {
        waiters->legacy.check_ms = session_host_now_ms(host) + LEVEL_CHECK_MS;
        (void)session_host_has_level(host, MACHINE_LEVEL_6);
    }
    return host->level < MACHINE_LEVEL_6;
}

static void report_loss(const struct legacy_pop *pop, const char *reason) {
    say_warn("popped elements may be lost", "project=%s reason=%s",
             project_label(command_project(buffer_slice(&pop->op.command))).text, reason);
}

static void free_pop(struct legacy_pop *pop) {
    timers_stop(&pop->waiters->timers, &pop->timer);
    list_remove(&pop->link);
    op_free_command(&pop->op);
    buffer_free(&pop->writes);
    mem_free(pop);
}

static void answer_client(struct legacy_pop *pop, struct result *result) {
    struct op *op = pop->client_op;
    if (op != NULL) {
        pop->client_op = NULL;
        op->shard = pop->op.shard;
        op->index = pop->op.index;
        op->seen_index = pop->op.seen_index;
        op->done(op, result);
    }
}

/* The client gets its error on time, and the router keeps waiting for the outcome. */
static void on_overdue(struct op *op) {
    struct result result = {0};
    result_set_error(&result, ERROR_UNCERTAIN,
                     "the leader was lost or did not answer in time; if the command took an "
                     "element, this node will try to put it back");
    answer_client(op->data, &result);
    result_free(&result);
}

/* ---- putting back ---- */

/* Encodes the last elements in reverse, which restores their order. Returns how many remain. */
static size_t encode_part(struct buffer *out, const struct command *write, struct slice key,
                          const struct popped_element *elements, size_t count) {
    struct slice args[1 + 2 * PUT_BACK_ELEMENTS] = {key};
    uint32_t n_args = 1;
    size_t bytes = 0;
    for (unsigned n = 0; count > 0 && n < PUT_BACK_ELEMENTS && bytes < PUT_BACK_BYTES; n++) {
        const struct popped_element *element = &elements[--count];
        if (write->kind == COMMAND_ZSET_PUT_BACK) {
            args[n_args++] = element->score;
        }
        args[n_args++] = element->member;
        bytes += element->member.size;
    }
    struct buffer encoded = {0};
    command_encode(&encoded, write, args, n_args);
    buffer_put_bytes(out, buffer_slice(&encoded));
    buffer_free(&encoded);
    return count;
}

/* The client's token may have been revoked, and a member that was added again keeps its score. */
static void encode_writes(struct legacy_pop *pop, const struct result *result) {
    struct command write = command_view(buffer_slice(&pop->op.command));
    bool is_zset = write.kind == COMMAND_ZMPOP;
    write.kind = is_zset ? COMMAND_ZSET_PUT_BACK : COMMAND_LIST_PUT_BACK;
    write.flags = is_zset ? COMMAND_FLAG_NX : (write.flags & POP_LAST) != 0 ? PUSH_LAST : 0;
    write.token = COMMAND_TOKEN_SERVICE;
    struct slice bytes;
    struct slice key = popped_key(result, &bytes);
    size_t count;
    struct popped_element *elements = popped_decode(bytes, is_zset, &count);
    while (count > 0) {
        count = encode_part(&pop->writes, &write, key, elements, count);
    }
    mem_free(elements);
    pop->unsent = reader_make(buffer_slice(&pop->writes));
}

/* The timer submits the write, because the router must not be reentered from a result. */
static void schedule_next(struct legacy_pop *pop) {
    if (pop->unsent.rest.size == 0) {
        free_pop(pop);
        return;
    }
    buffer_assign(&pop->op.command, reader_bytes(&pop->unsent));
    timers_start(&pop->waiters->timers, &pop->timer, 0);
}

static void on_put_back(struct op *op, struct result *result) {
    struct legacy_pop *pop = op->data;
    struct waiters *waiters = pop->waiters;
    enum error_code code = result->kind == RESULT_ERROR ? result->code : ERROR_NONE;
    if (code == ERROR_NOLEADER || code == ERROR_BUSY || code == ERROR_NOMEM ||
        code == ERROR_NOSPACE) {
        timers_start(&waiters->timers, &pop->timer, session_host_now_ms(waiters->host) + RETRY_MS);
        return;
    }
    if (code != ERROR_NONE) {
        report_loss(pop, error_prefix(code));
    }
    schedule_next(pop);
}

static void put_back(struct timer *timer) {
    struct legacy_pop *pop = LIST_ENTRY(timer, struct legacy_pop, timer);
    const struct session_host *host = pop->waiters->host;
    const struct buffer command = pop->op.command;
    unsigned slot = project_slot(command_project(buffer_slice(&command)));
    pop->op = (struct op){.command = command,
                          .shard = slot_map_owner(session_host_slots(host), slot),
                          .is_write = true,
                          .done = on_put_back,
                          .on_overdue = on_overdue,
                          .data = pop};
    host->port.submit(host->port.data, &pop->op);
}

/* ---- popping ---- */

static void on_popped(struct op *op, struct result *result) {
    struct legacy_pop *pop = op->data;
    if (result->kind == RESULT_ERROR) {
        if (result->code == ERROR_UNCERTAIN) {
            report_loss(pop, "the outcome of a pop is unknown");
        }
    } else if (!result_is_empty(result) &&
               (pop->client_op == NULL || waiter_has_lost_client(pop->waiter))) {
        encode_writes(pop, result);
    }
    answer_client(pop, result);
    schedule_next(pop);
}

void legacy_pop_submit(struct call_step *step, struct op *op) {
    struct legacy_pop *pop = mem_zalloc(1, sizeof *pop);
    pop->waiter = (const struct waiter *)step;
    pop->waiters = pop->waiter->waiters;
    pop->client_op = op;
    pop->timer.fire = put_back;
    pop->op = (struct op){.shard = op->shard,
                          .is_write = true,
                          .client = op->client,
                          .done = on_popped,
                          .on_overdue = on_overdue,
                          .data = pop};
    buffer_assign(&pop->op.command, buffer_slice(&op->command));
    list_push(&pop->waiters->legacy.pops, &pop->link);
    const struct session_port *port = &pop->waiters->host->port;
    port->submit(port->data, &pop->op);
}

bool legacy_pops_delay_stop(const struct waiters *waiters) {
    return !list_empty(&waiters->legacy.pops);
}

void legacy_pops_free(struct waiters *waiters) {
    LIST_DRAIN(struct legacy_pop, pop, &waiters->legacy.pops, link) {
        report_loss(pop, "the node stopped before it could put them back");
        free_pop(pop);
    }
}
