/* Operations that read and change a project's settings. */
#include "node/machine/catalog/settings.h"
#include "node/machine/catalog/access.h"
#include "node/machine/catalog/notifications.h"
#include "node/machine/exec/eviction.h"
#include "node/machine/keyspace/context.h"

static bool check_changes(struct operation *op, struct slice changes, unsigned flags) {
    /* A list of databases first unsets all of them. */
    if (changes.size > sizeof(uint64_t) * 2 * LIMIT_DATABASES * PROJECT_SETTING_COUNT) {
        return OP_REFUSE(op, REFUSAL_SETTING);
    }
    struct reader entries = reader_make(changes);
    while (entries.rest.size > 0) {
        struct setting_entry entry;
        if (!setting_entry_read(&entries, &entry) || (entry.setting->flags & flags) != flags ||
            (setting_raises_work(entry.setting, entry.value) &&
             op->context->catalog->state.level < MACHINE_LEVEL_8)) {
            return OP_REFUSE(op, REFUSAL_SETTING);
        }
        /* Shards raise their levels one after another. */
        if (entry.setting->level > op->context->catalog->state.level) {
            return OP_REFUSE(op, REFUSAL_SETTING_LEVEL, .numbers = {entry.setting->level});
        }
    }
    return true;
}

static void store(struct operation *op, struct slice changes) {
    struct project *owner = op->project->owner;
    eviction_set_exhausted(op->context->catalog, owner, false); /* A new policy may help. */
    if (!settings_change(op->context->catalog, owner, changes)) {
        OP_REFUSE(op, REFUSAL_PROJECT_COUNT, .numbers = {LIMIT_PROJECTS});
    } else if (owner->state == PROJECT_SUSPENDED) {
        machine_event_record(op->context->keyspace->events, owner, MACHINE_EVENT_REVOKED,
                             SLICE_U64(COMMAND_TOKEN_OPEN));
    }
}

void apply_set_settings(struct operation *op) {
    struct slice changes = next_arg(op);
    if (access_require_project(op->project, op->command, op->result) &&
        check_changes(op, changes, 0)) {
        store(op, changes);
    }
}

void apply_configure(struct operation *op) {
    struct slice changes = next_arg(op);
    if (check_changes(op, changes, SETTING_IN_CONFIG) && keyspace_ensure_project(op)) {
        store(op, changes);
    }
}

void read_settings(struct operation *op) {
    const struct project *owner = operation_owner(op);
    op->result->kind = RESULT_INTEGERS;
    if (owner != NULL) {
        buffer_append_slice(&op->result->data, buffer_slice(&owner->settings));
        if (op->context->catalog->state.level < MACHINE_LEVEL_7) {
            buffer_put_u64(&op->result->data, SETTINGS_BELOW_LEVEL_7);
        }
    }
}

void read_project_limits(struct operation *op) {
    if (access_require_project(op->project, op->command, op->result)) {
        for (unsigned i = 0; i < LIMITS_COUNT; i++) {
            buffer_put_u64(&op->result->data,
                           (uint64_t)settings_value(op->project, limit_at(i)->id));
        }
        read_settings(op);
    }
}

/* ---- the operations that gateways send at feature level 5 ---- */

void apply_project_set_limits(struct operation *op) {
    struct buffer changes = {0};
    bool is_valid = access_require_project(op->project, op->command, op->result);
    for (unsigned i = 0; i < LIMITS_COUNT && is_valid; i++) {
        int64_t value = (int64_t)next_number(op);
        bool is_in_range = limit_at(i)->id == PROJECT_SETTING_STATE
                               ? value >= PROJECT_ACTIVE && value <= PROJECT_SUSPENDED
                               : value >= SETTING_UNSET && value <= LIMITS_VALUE_MAX;
        if (is_in_range) {
            setting_add_change(limit_at(i), &changes, 0, value);
        } else if (value != SETTING_UNCHANGED) {
            is_valid = OP_REFUSE(op, REFUSAL_LIMIT_RANGE);
        }
    }
    if (is_valid) {
        store(op, buffer_slice(&changes));
    }
    buffer_free(&changes);
}

void apply_set_notifications(struct operation *op) {
    if (keyspace_ensure_project(op)) {
        struct buffer changes = {0};
        setting_add_change(&project_settings[PROJECT_SETTING_NOTIFICATIONS], &changes, 0,
                           (int64_t)(next_number(op) & NOTIFY_ALL));
        store(op, buffer_slice(&changes));
        buffer_free(&changes);
    }
}

void read_notifications(struct operation *op) {
    int64_t flags = settings_value(operation_owner(op), PROJECT_SETTING_NOTIFICATIONS);
    op->result->kind = RESULT_NIL;
    if (flags != SETTING_UNSET) {
        result_set_integer(op->result, flags);
    }
}
