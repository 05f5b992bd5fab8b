#include "node/sandbox/engine/effects.h"

#include "node/machine/codec/reserve.h"
#include "node/scripts/messages.h"

enum {
    COUNT_AT = sizeof(uint32_t) + 1,
    /* A SCRIPT has up to five words per key and four per message. */
    SCRIPT_KEYS_MAX = (LIMIT_RESP_ARGS - 4 * LIMIT_SCRIPT_MESSAGES) / 5
};

/* Appends a u32 that is filled in later, and returns the position after it. */
static size_t begin_sized(struct buffer *out) {
    buffer_put_u32(out, 0);
    return out->size;
}

static void end_sized(struct buffer *out, size_t start) {
    bytes_put_u32(out->data + start - sizeof(uint32_t), (uint32_t)(out->size - start));
}

void effects_begin_batch(struct effects *effects) {
    script_frame_begin(&effects->frame);
    buffer_put_u8(&effects->frame, SCRIPT_DONE);
    buffer_put_u32(&effects->frame, 0);
}

static void clear_writes(struct effects *effects) {
    effects->writes.size = 0;
    effects->n_writes = 0;
    effects->messages.size = 0;
    effects->n_messages = 0;
    effects->renames = false;
    effects->may_grow = false;
    effects->sets_lease = false;
    effects->needs_space = false;
}

void effects_begin_script(struct effects *effects, const struct command *request) {
    effects->project = request->project;
    effects->token = request->token;
    clear_writes(effects);
}

void effects_discard_writes(struct effects *effects, struct working_set *set) {
    clear_writes(effects);
    for (struct batch_row *row = set->touched; row != NULL; row = row->next_touched) {
        row->is_set = false;
        row->is_expiry_changed = false;
    }
}

void effects_add(struct effects *effects, struct command command) {
    command.project = effects->project;
    command.token = effects->token;
    effects->renames = effects->renames || command.kind == COMMAND_RENAME;
    if (reserve_is_lease(&command)) {
        effects->sets_lease = true;
    } else if (command_has_trait(command.kind, TRAIT_GROWS)) {
        effects->may_grow = true;
    }
    if (command_has_trait(command.kind, TRAIT_PUBLISHES)) {
        command_put_nested(&effects->messages, &command);
        effects->n_messages++;
    } else if (effects->writes.size <= LIMIT_ENTRY_SIZE) { /* Beyond it, the node refuses them. */
        command_put_nested(&effects->writes, &command);
        effects->n_writes++;
    }
}

/* A pinned key cannot change before the entry. However, a missing one may be stored and expired,
 * and only its watch purges it before a replayed write finds it. */
static bool needs_version_check(const struct batch_row *row) {
    return row->watch_at == 0 && (!row->is_pinned || (row->is_replayed && !row->existed));
}

/* A script takes effect only if the earlier ones do, so each key is watched once per batch. But a
 * key that an earlier script wrote may have expired by then, and a replay would recreate it.
 * Returns the number of arguments. */
static uint32_t put_watches(struct buffer *out, const struct working_set *set, bool is_replay) {
    uint32_t n = 0;
    buffer_put_bytes(out, SLICE_U64(0));
    size_t count_at = out->size - sizeof(uint64_t);
    for (struct batch_row *row = set->touched; row != NULL; row = row->next_touched) {
        bool checks_version = needs_version_check(row);
        if (checks_version || (is_replay && row->may_expire)) {
            buffer_put_bytes(out, batch_row_name(row).key);
            buffer_put_bytes(out, SLICE_U64(VERSION_PENDING));
            row->watch_at =
                checks_version ? (uint32_t)(out->size - sizeof(uint64_t)) : row->watch_at;
            n++;
        }
    }
    bytes_put_u64(out->data + count_at, n);
    return 1 + 2 * n;
}

/* Adds the command that produces the key's final state, or returns false if none is needed. */
static bool put_final_state(struct effects *effects, const struct working_set *set,
                            const struct batch_row *key) {
    const struct script_row row = mirror_get(set->mirror, batch_row_name(key));
    const struct slice words[] = {batch_row_name(key).key, row.value};
    struct command command = {.project = effects->project, .token = effects->token};
    if (!row.exists && !key->was_present) {
        return false;
    }
    command.kind = !row.exists                      ? COMMAND_DELETE
                   : key->is_set || key->may_expire ? COMMAND_SET
                   : row.expires_at_ms > 0          ? COMMAND_EXPIRE
                                                    : COMMAND_PERSIST;
    if (row.expires_at_ms > 0) {
        command.expiry_mode = COMMAND_EXPIRY_AT;
        command.expiry_ms = row.expires_at_ms;
    }
    size_t start = begin_sized(&effects->frame);
    command_encode(&effects->frame, &command, words, command.kind == COMMAND_SET ? 2 : 1);
    end_sized(&effects->frame, start);
    return true;
}

/* These two append the arguments up to the messages, and return their number. */
static uint32_t put_script(struct effects *effects, const struct working_set *set,
                           const struct result *result) {
    buffer_put_bytes(&effects->frame, buffer_slice(&result->data));
    uint32_t n = 1 + put_watches(&effects->frame, set, false);
    for (const struct batch_row *row = set->touched; row != NULL; row = row->next_touched) {
        n += (row->is_set || row->is_expiry_changed) && put_final_state(effects, set, row);
    }
    return n;
}

static uint32_t put_replay(struct effects *effects, const struct working_set *set,
                           const struct result *result) {
    struct buffer *out = &effects->frame;
    size_t start = begin_sized(out);
    buffer_put_u64(out, set->time_ms);
    buffer_put_u64(out, effects->n_writes > 0 ? (uint64_t)mirror_growth(set->mirror) : 0);
    result_encode(out, result);
    end_sized(out, start);
    uint32_t n = 1 + put_watches(out, set, true);
    buffer_append_slice(out, buffer_slice(&effects->writes));
    return n + effects->n_writes;
}

/* An overwrite takes space until a compaction has removed the old value, so a script has to free
 * something in return. The renewal of a lease is exempt, because it writes no more than EXPIRE. */
static bool needs_disk_space(const struct effects *effects, const struct working_set *set) {
    return effects->needs_space || (effects->may_grow && mirror_growth(set->mirror) >= 0) ||
           (effects->sets_lease && mirror_growth(set->mirror) > 0);
}

void effects_end_script(struct effects *effects, struct working_set *set,
                        const struct result *result, bool is_nested) {
    struct buffer *out = &effects->frame;
    /* The final state after a RENAME would send subscribers a false `del`. */
    bool prefers_replay = (set->n_touched > SCRIPT_KEYS_MAX || effects->renames) &&
                          (set->flags & ~(unsigned)SCRIPT_BATCH_RETRY) == SCRIPT_BATCH_LEVEL_5;
    bool is_replay = is_nested || set->changes_collections || prefers_replay;
    const struct command command = {.kind = is_replay ? COMMAND_SCRIPT_REPLAY : COMMAND_SCRIPT,
                                    .project = effects->project,
                                    .token = effects->token};
    buffer_put_u8(out, needs_disk_space(effects, set));
    size_t start = begin_sized(out);
    command_encode(out, &command, NULL, 0);
    size_t count_at = out->size - sizeof(uint32_t);
    uint32_t n_args = (is_replay ? put_replay : put_script)(effects, set, result);
    buffer_append_slice(out, buffer_slice(&effects->messages));
    bytes_put_u32(out->data + count_at, n_args + effects->n_messages);
    end_sized(out, start);
    buffer_put_u64(&effects->ends, out->size);
}

void effects_end_batch(struct effects *effects, struct working_set *set) {
    struct buffer *out = &effects->frame;
    working_set_verify(set);
    for (uint32_t i = 0; i < set->table.count; i++) {
        const struct batch_row *row = set->table.rows[i];
        if (row->watch_at != 0) {
            bytes_put_u64(out->data + row->watch_at, row->version);
        }
    }
    size_t count = effects->ends.size / sizeof(uint64_t);
    count = set->n_valid < count ? set->n_valid : count;
    bytes_put_u32(out->data + COUNT_AT, (uint32_t)count);
    out->size = count > 0 ? bytes_get_u64(effects->ends.data + (count - 1) * sizeof(uint64_t))
                          : COUNT_AT + sizeof(uint32_t);
}

void effects_free(struct effects *effects) {
    buffer_free(&effects->frame);
    buffer_free(&effects->ends);
    buffer_free(&effects->writes);
    buffer_free(&effects->messages);
}
