/* Replays the write commands of a script that the leader has run. They must have the effects that
 * the script saw, so they run at the script's time, and nothing refuses or expires in between. */
#include "node/machine/codec/reserve.h"
#include "node/machine/codec/script_rows.h"
#include "node/machine/exec/dispatch.h"

/* Intercepts keyspace.on_change to collect the keys that are written with an expiry time that the
 * shard's clock has passed. The purge no longer searches for such times. */
struct overdue_keys {
    uint64_t clock_ms;
    struct buffer names;
    keyspace_change_fn on_change;
    void *on_change_data;
};

static void note_overdue(void *data, const struct project *project, const struct key *old,
                         const struct row *row) {
    struct overdue_keys *overdue = data;
    if (expiry_is_due(row->expires_at_ms, overdue->clock_ms)) {
        buffer_put_bytes(&overdue->names, old->name);
    }
    if (overdue->on_change != NULL) {
        overdue->on_change(overdue->on_change_data, project, old, row);
    }
}

/* The lookups also purge the script's expired keys, which the replay would otherwise see. */
static bool check_watches(struct operation *op) {
    for (uint64_t n = next_number(op); n > 0; n--) {
        const struct key key = keyspace_find(op, next_arg(op));
        uint64_t version = next_number(op);
        if (version == VERSION_PENDING ? !key.exists : key.version != version) {
            return false;
        }
    }
    return true;
}

static void run_commands(struct operation *op, uint64_t time_ms) {
    struct operation_context *context = op->context;
    uint64_t now_ms = context->now_ms;
    bool ignores_quota = context->ignores_quota;
    context->now_ms = time_ms;
    context->ignores_quota = true;
    while (op->args.rest.size > 0 && context->code == ERROR_NONE) {
        const struct command command = command_view(next_arg(op));
        struct result ignored = {0};
        struct operation write = operation_in_batch(op, &command, &ignored);
        operation_call(&write);
        if (operation_fail_at_limit(op, &ignored)) {
            break;
        }
        result_free(&ignored);
        operation_end_nested_command(context);
    }
    context->now_ms = now_ms;
    context->ignores_quota = ignores_quota;
}

static void replay(struct operation *op, uint64_t time_ms) {
    struct keyspace *keyspace = op->context->keyspace;
    struct overdue_keys overdue = {.clock_ms = op->context->catalog->state.clock_ms,
                                   .on_change = keyspace->on_change,
                                   .on_change_data = keyspace->on_change_data};
    keyspace->on_change = note_overdue;
    keyspace->on_change_data = &overdue;
    keyspace->keeps_expired = true;
    run_commands(op, time_ms);
    keyspace->keeps_expired = false;
    keyspace->on_change = overdue.on_change;
    keyspace->on_change_data = overdue.on_change_data;
    for (struct reader names = reader_make(buffer_slice(&overdue.names)); names.rest.size > 0;) {
        (void)keyspace_find(op, reader_bytes(&names)); /* purges it if it is still overdue */
    }
    buffer_free(&overdue.names);
}

static bool decode_result(struct slice bytes, struct result *result) {
    return result_decode(bytes, result, NULL) == ERROR_NONE &&
           (result->kind == RESULT_RESULTS || result->kind == RESULT_NIL ||
            (result->kind == RESULT_REPLY && result->data.size > 0));
}

static bool admit(struct operation *op, int64_t growth) {
    bool uses_reserve =
        growth > 0 && !keyspace_has_quota_left(op, (uint64_t)growth) &&
        keyspace_has_reserve(op, (uint64_t)growth,
                             reserve_of_script(op->command, op->context->catalog->state.level));
    return keyspace_admit(op, uses_reserve ? 0 : growth);
}

void apply_script_replay(struct operation *op) {
    struct reader summary = reader_make(next_arg(op));
    uint64_t time_ms = reader_u64(&summary);
    int64_t growth = (int64_t)reader_u64(&summary);
    struct result result = {0};
    if (summary.failed || !decode_result(summary.rest, &result)) {
        OP_REFUSE(op, REFUSAL_SCRIPT_RESULT);
    } else if (op->context->script_lost || time_ms > op->context->now_ms || !check_watches(op)) {
        op->result->kind = RESULT_SCRIPT_CONFLICT;
    } else if (op->args.rest.size == 0 || admit(op, growth)) {
        replay(op, time_ms);
        if (operation_may_continue(op)) {
            op->context->script_applied = true;
            *op->result = result;
            return;
        }
    }
    result_free(&result);
}
