/* Operations on the shard itself, and others that name no live key. */
#include <inttypes.h>
#include <stdio.h>

#include "node/machine/catalog/level.h"
#include "node/machine/exec/executor.h"
#include "node/machine/exec/prefetch.h"
#include "node/machine/keyspace/context.h"

void apply_fence(struct operation *op) {
    (void)op;
}

/* The new level's rules apply from this entry on. Levels rise one at a time, so that each level's
 * initialization runs. An entry for a level that is already active is a duplicate proposal. */
void apply_raise_level(struct operation *op) {
    struct operation_context *context = op->context;
    uint64_t level = next_number(op);
    if (level != context->catalog->state.level + 1) {
        return;
    }
    if (level > context->executor->level_max) {
        context->code =
            error_set(context->error, ERROR_VERSION,
                      "the cluster uses feature level %" PRIu64
                      ", but this release supports level %u: start the newer release again",
                      level, context->executor->level_max);
        return;
    }
    catalog_set_level(context->catalog, (unsigned)level);
}

/* A key may have been renewed, deleted or moved to another shard since the leader listed it. */
void apply_purge(struct operation *op) {
    struct operation_context *context = op->context;
    operation_follow_staged_rows(op, apply_purge);
    while (op->project != NULL && op->args.rest.size > 0 && context->code == ERROR_NONE) {
        struct internal_key keys[PREFETCH_COMMANDS];
        unsigned n = prefetch_keys(context->keyspace, op->project, &op->args, keys);
        for (unsigned i = 0; i < n && context->code == ERROR_NONE; i++) {
            context->code = row_purge(context->keyspace, op->project, keys[i].key,
                                      context->catalog->state.clock_ms, context->error);
        }
    }
}

void apply_purged_until(struct operation *op) {
    struct expiry *expiry = &op->context->keyspace->expiry;
    uint64_t purged_ms = next_number(op);
    if (purged_ms > expiry->purged_ms && purged_ms <= op->context->catalog->state.clock_ms) {
        expiry->purged_ms = purged_ms;
    }
}

/* The log orders the messages and the change feed delivers them. No row is written. */
void apply_publish(struct operation *op) {
    result_set_integer(op->result, (int64_t)next_number(op));
    struct slice channel_and_message = op->args.rest;
    /* Gateways check this too, but a script's effects come from an untrusted process. */
    if (machine_channel_is_reserved(next_arg(op))) {
        OP_REFUSE(op, REFUSAL_RESERVED_CHANNEL);
    } else if (keyspace_ensure_project(op)) {
        machine_event_record(op->context->keyspace->events, op->project,
                             command_rules[op->command->kind].event, channel_and_message);
    }
}

void read_clock(struct operation *op) {
    uint64_t now_ms = catalog_now_ms(op->context->catalog);
    const uint64_t parts[] = {now_ms / 1000, now_ms % 1000 * 1000};
    result_begin_array(op->result, 2);
    for (unsigned i = 0; i < 2; i++) {
        char text[24];
        snprintf(text, sizeof text, "%llu", (unsigned long long)parts[i]);
        result_add_bulk(op->result, slice_of(text));
    }
}

/* Nodes execute the remaining operations themselves, so these never reach a shard. */

void apply_eval(struct operation *op) {
    OP_REFUSE(op, REFUSAL_SCRIPT_LOGGED);
}

void read_eval(struct operation *op) {
    OP_REFUSE(op, REFUSAL_SCRIPT_READ);
}

void read_channel_query(struct operation *op) {
    result_set_error(op->result, ERROR_INVALID,
                     "internal error: a PUBSUB query was sent to a shard");
}
