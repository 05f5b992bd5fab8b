/* Reads the heads and pages that a script's process needs. */
#include "node/machine/codec/script_rows.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/exec/executor.h"
#include "node/machine/keyspace/eviction.h"

/* The result ends before the row that would exceed this size, unless that is the first one. */
enum { ROWS_BYTES = 16 << 20 };

static struct script_row find(struct operation *op, struct row_name name, struct buffer *value) {
    struct operation_context *context = op->context;
    struct project *project =
        op->project != NULL && name.space == ROW_OF_PAGE ? op->project->pages : op->project;
    struct key key = {.name = name.key};
    value->size = 0;
    if (project != NULL) {
        context->code = row_find(context->keyspace, project, &key, value, context->error);
    }
    if (name.space == ROW_OF_PAGE) { /* No tree charges for this page. */
        budget_charge_bytes(&context->keyspace->budget, value->size);
    } else if (key.exists && project_has_policy(project)) {
        eviction_note_lookup(op, &key);
    }
    return (struct script_row){.exists = key.exists,
                               .type = key.type,
                               .value = buffer_slice(value),
                               .version = key.version,
                               .expires_at_ms = key.expires_at_ms};
}

static bool has_stored_result(const struct operation *op, struct slice once_args) {
    struct reader args = reader_make(once_args);
    struct slice id = reader_bytes(&args);
    struct reader sequence = reader_make(reader_bytes(&args));
    const struct once_session *session =
        id.size == COMMAND_SESSION_SIZE ? once_find(&op->context->executor->once, id) : NULL;
    return session != NULL && once_find_result(session, reader_u64(&sequence)) != NULL;
}

static void check_callers(struct operation *op, const struct project *owner) {
    for (struct reader callers = reader_make(next_arg(op));
         callers.rest.size > 0 && !callers.failed;) {
        uint64_t token = reader_u64(&callers);
        bool is_known = token == COMMAND_TOKEN_OPEN || token == COMMAND_TOKEN_SERVICE ||
                        token_find(owner, token) != NULL;
        buffer_put_u8(&op->result->data,
                      has_stored_result(op, reader_bytes(&callers)) || !is_known);
    }
}

static uint32_t time_limit_ms(const struct operation *op, const struct project *owner) {
    return op->context->catalog->state.level >= MACHINE_LEVEL_6
               ? (uint32_t)settings_value(owner, PROJECT_SETTING_SCRIPT_TIME)
               : LIMIT_SCRIPT_CPU_LEVEL_5_MS;
}

void read_script_rows(struct operation *op) {
    const struct project *owner = operation_owner(op);
    struct reader names = reader_make(next_arg(op));
    struct buffer *out = &op->result->data;
    struct buffer value = {0};
    op->result->kind = RESULT_BULK;
    buffer_put_u64(out, owner != NULL ? owner->id : 0);
    if (op->command->kind == COMMAND_SCRIPT_BEGIN) {
        buffer_put_u32(out, time_limit_ms(op, owner));
        buffer_put_u32(out, (uint32_t)settings_value(owner, PROJECT_SETTING_WORK));
        check_callers(op, owner);
    }
    size_t rows_at = out->size;
    for (struct row_name name; operation_may_continue(op) && row_name_next(&names, &name);) {
        const struct script_row row = find(op, name, &value);
        if (out->size > rows_at && out->size + value.size > ROWS_BYTES) {
            break;
        }
        keyspace_take_value_slot(op->context->keyspace, out->size + value.size);
        script_row_encode(out, &row);
    }
    buffer_free(&value);
}
