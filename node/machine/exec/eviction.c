/* Applies EVICT, and paces the writes of a project that has used up its overdraft.
 *
 * Such a project can be far above its quota, for example after that was lowered, so its writes
 * cannot wait until it is back within the overdraft. They may instead use an *eviction credit*,
 * which is half of what evictions have freed. A write that adds more than is left causes a debt. */
#include "node/machine/exec/eviction.h"

#include "node/machine/catalog/settings.h"
#include "node/machine/exec/executor.h"
#include "node/machine/exec/prefetch.h"
#include "node/machine/exec/usage.h"

/* ---- writes ---- */

static bool exceeds_overdraft(const struct project *owner, uint64_t bytes) {
    return bytes > owner->quota + project_overdraft_bytes(owner);
}

void eviction_set_exhausted(struct catalog *catalog, struct project *owner, bool is_exhausted) {
    if (owner->evictor == NULL || owner->evictor->is_exhausted == is_exhausted) {
        return;
    }
    struct buffer change = {0};
    setting_add_change(&project_settings[PROJECT_SETTING_EVICTION_EXHAUSTED], &change, 0,
                       is_exhausted ? 1 : SETTING_UNSET);
    (void)settings_change(catalog, owner, buffer_slice(&change));
    buffer_free(&change);
}

/* A write does not wait for evictions that will not happen. It runs, and is refused. */
bool eviction_admits(const struct operation *op) {
    const struct project *owner = operation_owner(op);
    return !exceeds_overdraft(owner, project_total_bytes(owner)) || owner->evictor->is_exhausted ||
           owner->state != PROJECT_ACTIVE ||
           (command_all_traits(op->command) & (TRAIT_GROWS | TRAIT_ADMINISTERS)) != TRAIT_GROWS ||
           credits_eviction_credit(&op->context->executor->credits, op->command->project) > 0;
}

void eviction_after_write(struct operation_context *context, const struct command *command,
                          uint64_t before_bytes) {
    struct credits *credits = &context->executor->credits;
    struct slice name = project_owner(command->project);
    struct project *owner = projects_find(&context->catalog->projects, name);
    uint64_t bytes = owner != NULL ? project_total_bytes(owner) : 0;
    if (owner == NULL || !exceeds_overdraft(owner, bytes)) {
        credits_end_eviction_credit(credits, name);
    } else if (bytes > before_bytes && exceeds_overdraft(owner, before_bytes)) {
        credits_add_eviction_credit(credits, name, -(int64_t)(bytes - before_bytes));
    }
    if (owner == NULL || owner->evictor == NULL) {
        return;
    }
    if (bytes > owner->quota) {
        evictor_enqueue(context->catalog, owner->evictor);
    } else {
        eviction_set_exhausted(context->catalog, owner, false);
        owner->evictor->pass.kept_bytes = 0;
    }
}

/* ---- EVICT ---- */

/* The key, the policy or the quota may have changed since the leader chose the key. */
static bool evict_key(struct operation *op, struct slice name, uint64_t max_version,
                      struct buffer *value) {
    struct operation_context *context = op->context;
    const struct key key = keyspace_find(op, name);
    value->size = 0;
    if (eviction_needs_value(&key)) {
        (void)keyspace_get(op, name, value);
    }
    if (!key.exists || key.version > max_version || context->code != ERROR_NONE ||
        !eviction_allows(op->project, &key, buffer_slice(value)) ||
        !eviction_is_needed(op->project->owner, project_total_bytes(op->project),
                            key_usage(&key))) {
        return false;
    }
    context->code = row_discard_pages(context->keyspace, op->project, &key, context->error);
    if (context->code == ERROR_NONE) {
        row_remove(context->keyspace, op->project, &key, MACHINE_EVENT_EVICTED);
    }
    return context->code == ERROR_NONE;
}

static uint64_t evict_keys(struct operation *op, struct reader names, uint64_t max_version) {
    struct buffer value = {0};
    uint64_t n_evicted = 0;
    while (names.rest.size > 0 && !names.failed && op->context->code == ERROR_NONE) {
        struct internal_key keys[PREFETCH_COMMANDS];
        unsigned n = prefetch_keys(op->context->keyspace, op->project, &names, keys);
        for (unsigned i = 0; i < n; i++) {
            n_evicted += evict_key(op, keys[i].key, max_version, &value);
        }
    }
    buffer_free(&value);
    return n_evicted;
}

/* Each visited key adds a byte, so that small writes continue during a long search. */
static void add_eviction_credit(struct operation *op, uint64_t freed_bytes, uint32_t n_visited) {
    const struct project *owner = op->project->owner;
    bool has_room = project_total_bytes(owner) < owner->quota + 2 * project_overdraft_bytes(owner);
    if (exceeds_overdraft(owner, project_total_bytes(owner))) {
        credits_add_eviction_credit(&op->context->executor->credits, op->command->project,
                                    (int64_t)(freed_bytes / 2 + (has_room ? n_visited : 0)));
    }
}

void apply_evict(struct operation *op) {
    if (op->project == NULL || op->project->owner->evictor == NULL) {
        return;
    }
    struct project *owner = op->project->owner;
    uint64_t max_version = next_number(op);
    bool is_exhausted = next_number(op) != 0;
    uint32_t n_visited = (uint32_t)next_number(op);
    uint64_t before_bytes = project_total_bytes(owner);
    uint64_t n_evicted = project_has_policy(op->project)
                             ? evict_keys(op, reader_make(next_arg(op)), max_version)
                             : 0;
    owner->evicted_keys += n_evicted;
    op->context->catalog->state.evicted_keys += n_evicted;
    usage_note_evictions(op, n_evicted);
    owner->evictor->due_ms = owner->evictor->resume_ms;
    if (n_evicted > 0) {
        owner->evictor->n_failures = 0;
    }
    if (is_exhausted) {
        eviction_set_exhausted(op->context->catalog, owner, true);
    } else {
        add_eviction_credit(op, before_bytes - project_total_bytes(owner), n_visited);
    }
}
