/* The rules for which keys are in use, and which may be evicted. */
#include "node/machine/keyspace/eviction.h"

/* Tools that list and describe all keys must not make them look popular. */
static bool only_inspects(const struct operation *op) {
    switch (op->command->kind) {
    case COMMAND_EXISTS: /* Before level 7, TOUCH is the same operation. */
        return op->context->catalog->state.level >= MACHINE_LEVEL_7;
    case COMMAND_BROWSE:
    case COMMAND_BROWSE_RANGE:
    case COMMAND_ELEMENTS:
    case COMMAND_ELEMENTS_SEARCH:
    case COMMAND_EXPIRETIME:
    case COMMAND_INSPECT:
    case COMMAND_PTTL:
    case COMMAND_TYPE:
    case COMMAND_EVICT:
        return true;
    default:
        return false;
    }
}

void eviction_note_lookup(const struct operation *op, const struct key *key) {
    bool is_write = command_is_write(op->command->kind);
    if ((key->exists || is_write) && !only_inspects(op)) {
        evictor_count_use(op->context->catalog, op->project, key->name, is_write);
    }
}

/* ---- protected keys ---- */

enum { LOCK_BYTES_MAX = 128 };

bool eviction_needs_value(const struct key *key) {
    return key->type == KEY_STRING && key->expires_at_ms != 0 && key->size <= LOCK_BYTES_MAX;
}

/* kv.lock() marks its value. The planner spares the unmarked locks of earlier releases. */
static bool is_lock(const struct key *key, struct slice value) {
    return eviction_needs_value(key) && slice_has_prefix(value, "\"kv.lock:");
}

/* These keys hold unfinished uploads and imports, and the tickets of lock waiters. */
static bool is_internal(struct slice name) {
    static const char prefix[] = "\0stream:";
    return name.size >= sizeof prefix - 1 && memcmp(name.data, prefix, sizeof prefix - 1) == 0;
}

bool eviction_allows(const struct project *database, const struct key *key, struct slice value) {
    bool needs_ttl = (database->owner->evictor->volatile_databases >> database->database & 1) != 0;
    return key->type != KEY_QUEUE && !(needs_ttl && key->expires_at_ms == 0) &&
           !is_internal(key->name) && !is_lock(key, value);
}

/* ---- the target ---- */

/* A step frees a little more than it must, so that the next write does not need another. */
bool eviction_is_needed(const struct project *owner, uint64_t used_bytes, uint64_t key_bytes) {
    enum { HEADROOM_DIVISOR = 64 };
    return used_bytes > owner->quota ||
           owner->quota - used_bytes + key_bytes <=
               (owner->quota - project_retained_bytes(owner)) / HEADROOM_DIVISOR;
}
