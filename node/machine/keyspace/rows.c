/* Reads and writes single keys, and maintains the totals of the project and the shard. */
#include "base/assert.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/machine_internal.h"

static struct row_place place_of(const struct project *project, struct slice key) {
    return (struct row_place){.project = project->id, .epoch = project->epoch, .key = key};
}

static enum error_code damaged_value(const struct project *project, struct slice key,
                                     struct error *error) {
    int shown = key.size < 64 ? (int)key.size : 64;
    return error_set(error, ERROR_CORRUPT,
                     "project %s, key %.*s: the stored value does not match its checksum; see "
                     "docs/corruption.md",
                     project_label(project_name(project)).text, shown, (const char *)key.data);
}

static bool is_sound(const struct project *project, struct slice key, const struct row *row,
                     struct slice value) {
    return digest_row(project->seed, key, value, row->expires_at_ms) == row->hash;
}

/* A miss is not cached while entries are applied, because the key is usually written next. */
static inline enum error_code find_stored(struct machine *machine, const struct project *project,
                                          struct slice key, struct kept_row **kept,
                                          struct error *error) {
    *kept = NULL;
    if (project == NULL) {
        return ERROR_NONE;
    }
    machine_note_work(machine, REPLAY_LOOK_US, 0);
    enum error_code code =
        lsm_get(machine->lsm, place_of(project, key), !machine->is_applying, kept, error);
    if (*kept == NULL || !(*kept)->is_unchecked) {
        return code;
    }
    if (!is_sound(project, key, &(*kept)->row, kept_row_value(*kept))) {
        lsm_evict(machine->lsm, *kept);
        return damaged_value(project, key, error);
    }
    (*kept)->is_unchecked = false;
    return code;
}

static enum error_code find(struct machine *machine, const struct project *project,
                            struct slice key, struct kept_row **kept, struct error *error) {
    enum error_code code = find_stored(machine, project, key, kept, error);
    if (code != ERROR_NONE || *kept == NULL ||
        !expiry_has_passed(machine, (*kept)->row.expires_at_ms)) {
        return code;
    }
    *kept = NULL;
    return machine->is_applying
               ? row_purge(machine, projects_by_id(&machine->projects, project->id), key,
                           machine->state.clock_ms, error)
               : ERROR_NONE;
}

enum error_code row_find(struct machine *machine, const struct project *project, struct slice key,
                         struct row *row, struct error *error) {
    struct kept_row *kept;
    enum error_code code = find(machine, project, key, &kept, error);
    *row = kept != NULL && code == ERROR_NONE ? kept->row : (struct row){0};
    return code;
}

enum error_code row_get(struct machine *machine, const struct project *project, struct slice key,
                        struct row *row, struct buffer *value, struct error *error) {
    ASSERT(value->size == 0);
    struct kept_row *kept;
    enum error_code code = find(machine, project, key, &kept, error);
    *row = (struct row){0};
    if (code != ERROR_NONE || kept == NULL) {
        return code;
    }
    *row = kept->row;
    machine_note_work(machine, 0, row->size);
    if (kept->has_value) {
        buffer_append_slice(value, kept_row_value(kept));
        return ERROR_NONE;
    }
    code = lsm_get_value(machine->lsm, &kept, value, error);
    return code != ERROR_NONE || is_sound(project, key, row, buffer_slice(value))
               ? code
               : damaged_value(project, key, error);
}

/* Adds a row to the totals or, if `sign` is -1, subtracts it by unsigned wraparound. */
static void count_row(struct machine *machine, struct project *project, struct slice key,
                      const struct row *row, int sign) {
    uint64_t factor = (uint64_t)(int64_t)sign;
    uint64_t bytes = (key.size + row->size) * factor;
    uint64_t digest = row->hash * factor;
    project->keys += factor;
    project->used_bytes += bytes;
    project->digest += digest;
    machine->state.keys += factor;
    machine->state.used_bytes += bytes;
    machine->state.digest += digest;
    projects_mark_dirty(&machine->projects, project);
}

static inline void count_change(struct machine *machine, struct project *project, struct slice key,
                                const struct row *old, const struct row *row) {
    if (old->exists) {
        count_row(machine, project, key, old, -1);
    }
    if (row->exists) {
        count_row(machine, project, key, row, 1);
    }
    if (machine->listings.n > 0) {
        listings_update(machine, project, key, old, row);
    }
}

enum error_code row_put(struct machine *machine, struct project *project, struct slice key,
                        const struct row *old, struct slice value, uint64_t expires_at_ms,
                        uint64_t version, enum machine_event_kind event, struct error *error) {
    const struct row row = {
        .exists = true,
        .expires_at_ms = expires_at_ms,
        .hash = digest_row(project->seed, key, value, expires_at_ms),
        .size = value.size,
        .version = version,
    };
    (void)error;
    machine_note_work(machine, 0, value.size);
    machine->expiry.n_written += expires_at_ms != 0;
    lsm_put(machine->lsm, place_of(project, key), old->exists, &row, value);
    count_change(machine, project, key, old, &row);
    machine_event_record(machine->events, project, event, key);
    return ERROR_NONE;
}

enum error_code row_touch(struct machine *machine, struct project *project, struct slice key,
                          const struct row *old, uint64_t expires_at_ms, uint64_t version,
                          struct error *error) {
    ASSERT(old->exists);
    struct kept_row *kept;
    enum error_code code = find(machine, project, key, &kept, error);
    if (code != ERROR_NONE) {
        return code;
    }
    ASSERT(kept != NULL);
    struct row row = *old;
    row.expires_at_ms = expires_at_ms;
    row.version = version;
    row.hash = digest_row_moved(old->hash, old->expires_at_ms, expires_at_ms);
    machine->expiry.n_written += expires_at_ms != 0;
    lsm_touch(machine->lsm, kept, &row);
    count_change(machine, project, key, old, &row);
    machine_event_record(machine->events, project,
                         expires_at_ms != 0 ? MACHINE_EVENT_EXPIRE : MACHINE_EVENT_PERSIST, key);
    return ERROR_NONE;
}

void machine_set_version(struct machine *machine, struct slice project, struct slice key,
                         uint64_t version) {
    ASSERT(machine->is_in_memory);
    const struct project *found = projects_find(&machine->projects, project);
    struct kept_row *kept =
        found != NULL ? lsm_get_cached(machine->lsm, place_of(found, key)) : NULL;
    if (kept != NULL && kept->row.exists) {
        struct row row = kept->row;
        row.version = version;
        lsm_touch(machine->lsm, kept, &row);
    }
}

static void drop_row(struct machine *machine, struct project *project, struct slice key,
                     const struct row *old, enum machine_event_kind why) {
    ASSERT(old->exists && project->keys > 0);
    lsm_delete(machine->lsm, place_of(project, key), true);
    count_change(machine, project, key, old, &(struct row){0});
    machine_event_record(machine->events, project, why, key);
}

enum error_code row_remove(struct machine *machine, struct project *project, struct slice key,
                           const struct row *old, struct error *error) {
    (void)error;
    drop_row(machine, project, key, old, MACHINE_EVENT_DELETE);
    return ERROR_NONE;
}

enum error_code row_purge(struct machine *machine, struct project *project, struct slice key,
                          uint64_t until_ms, struct error *error) {
    struct kept_row *kept;
    enum error_code code = find_stored(machine, project, key, &kept, error);
    if (code == ERROR_NONE && kept != NULL && expiry_is_due(kept->row.expires_at_ms, until_ms)) {
        const struct row old = kept->row;
        drop_row(machine, project, key, &old, MACHINE_EVENT_EXPIRED);
    }
    return code;
}
