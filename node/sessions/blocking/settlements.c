#include "node/sessions/blocking/settlements.h"

#include "base/mem.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"
#include "node/process/logging.h"
#include "node/sessions/state/session.h"

enum { BATCH_MAX = 1024, GATHER_MS = 50, RETRY_MS = 100, STOP_DELAY_MS = 500 };

struct settlement_queue {
    struct hash_node node;
    struct settlements *settlements;
    struct buffer database;
    struct settlement *items;
    size_t count;
    size_t capacity;
    size_t n_in_flight; /* the first items */
    bool is_failing;
    struct timer timer; /* submits them, because a result must not reenter the router */
    struct op op;
};

static bool is_undelivered(const struct settlement *settlement) {
    return settlement->delivery == DELIVERY_FAILED || settlement->delivery == DELIVERY_CANCELED;
}

static void schedule(struct settlement_queue *queue, uint64_t delay_ms) {
    const struct settlements *settlements = queue->settlements;
    timers_start(settlements->timers, &queue->timer,
                 session_host_now_ms(settlements->host) + delay_ms);
}

static void remove_first(struct settlement_queue *queue, size_t n) {
    for (size_t i = 0; i < n; i++) {
        queue->settlements->n_undelivered -= is_undelivered(&queue->items[i]);
    }
    queue->count -= n;
    memmove(queue->items, queue->items + n, queue->count * sizeof queue->items[0]);
}

static void free_queue(struct settlement_queue *queue) {
    timers_stop(queue->settlements->timers, &queue->timer);
    hash_table_remove(&queue->settlements->queues, &queue->node);
    buffer_free(&queue->database);
    mem_free(queue->items);
    mem_free(queue);
}

static void on_done(struct op *op, struct result *result) {
    struct settlement_queue *queue = op->data;
    bool has_failed = result->kind == RESULT_ERROR && result->code != ERROR_NOPROJECT;
    op_free_command(op);
    remove_first(queue, has_failed ? 0 : queue->n_in_flight);
    queue->n_in_flight = 0;
    queue->is_failing = has_failed;
    if (queue->count == 0) {
        free_queue(queue);
    } else {
        schedule(queue, has_failed ? RETRY_MS : queue->count < BATCH_MAX ? GATHER_MS : 0);
    }
}

static void submit(struct timer *timer) {
    struct settlement_queue *queue = LIST_ENTRY(timer, struct settlement_queue, timer);
    const struct session_host *host = queue->settlements->host;
    struct buffer args = {0};
    queue->n_in_flight = queue->count < BATCH_MAX ? queue->count : BATCH_MAX;
    for (size_t i = 0; i < queue->n_in_flight; i++) {
        buffer_put_bytes(&args, slice_make(queue->items[i].id, RECEIPT_ID_SIZE));
        buffer_put_bytes(&args, SLICE_U64(queue->items[i].attempt));
        buffer_put_bytes(&args, SLICE_U64(queue->items[i].delivery));
    }
    /* The client's token may have been revoked since the pop. */
    const struct command command = {.kind = COMMAND_SETTLE_RECEIPTS,
                                    .token = COMMAND_TOKEN_SERVICE,
                                    .project = buffer_slice(&queue->database),
                                    .n_args = (uint32_t)(3 * queue->n_in_flight),
                                    .args = buffer_slice(&args)};
    unsigned shard = slot_map_owner(session_host_slots(host), project_slot(command.project));
    queue->op = (struct op){.shard = shard, .is_write = true, .done = on_done, .data = queue};
    command_copy(&queue->op.command, &command);
    buffer_free(&args);
    host->port.submit(host->port.data, &queue->op);
}

static struct settlement_queue *find_or_create(struct settlements *settlements,
                                               struct slice database) {
    uint64_t hash = digest_bytes(settlements->seed, database);
    HASH_EACH_MATCH(struct settlement_queue, found, &settlements->queues, node, hash) {
        if (slice_equal(buffer_slice(&found->database), database)) {
            return found;
        }
    }
    struct settlement_queue *queue = mem_zalloc(1, sizeof *queue);
    queue->settlements = settlements;
    queue->timer.fire = submit;
    buffer_assign(&queue->database, database);
    hash_table_insert(&settlements->queues, &queue->node, hash);
    schedule(queue, GATHER_MS);
    return queue;
}

void settlements_add(struct settlements *settlements, struct slice database,
                     struct settlement settlement) {
    struct settlement_queue *queue = find_or_create(settlements, database);
    if (queue->is_failing && settlement.delivery == DELIVERY_PENDING) {
        return; /* Renewals repeat, so they would pile up during an outage. */
    }
    ARRAY_GROW(queue->items, queue->count, queue->capacity, 4);
    queue->items[queue->count++] = settlement;
    settlements->n_undelivered += is_undelivered(&settlement);
    settlements->added_ms = session_host_now_ms(settlements->host);
    if (is_undelivered(&settlement) && queue->n_in_flight == 0) {
        schedule(queue, 0);
    }
}

/* Only an undelivered element is worth a long wait. The other receipts can be left to expire. */
bool settlements_delay_stop(const struct settlements *settlements) {
    return settlements->n_undelivered > 0 ||
           (settlements->queues.count > 0 &&
            session_host_now_ms(settlements->host) < settlements->added_ms + STOP_DELAY_MS);
}

void settlements_free(struct settlements *settlements) {
    HASH_EACH(struct settlement_queue, queue, &settlements->queues, node) {
        size_t n_undelivered = settlements->n_undelivered;
        remove_first(queue, queue->count);
        if (settlements->n_undelivered < n_undelivered) {
            say_warn("popped elements may be lost", "project=%s reason=%s",
                     project_label(buffer_slice(&queue->database)).text,
                     "the node stopped before it could return them; they return only if the "
                     "project has the setting redeliver");
        }
        free_queue(queue);
    }
    hash_table_free(&settlements->queues);
}
