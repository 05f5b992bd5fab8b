#include "node/machine/keyspace/rows.h"

#include "base/assert.h"
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"

static enum error_code corrupt_value(const struct project *project, struct slice key,
                                     struct error *error) {
    int shown = key.size < 64 ? (int)key.size : 64;
    return error_set(error, ERROR_CORRUPT,
                     "project %s, key %.*s: the stored value does not match its checksum; see "
                     "docs/corruption.md",
                     project_label(project_name(project)).text, shown, (const char *)key.data);
}

static bool hash_matches(const struct project *project, struct slice key, const struct row *row,
                         struct slice value) {
    return digest_row(project->seed, key, row->type, value, row->expires_at_ms) == row->hash;
}

/* A miss is not cached while entries are applied, because the key is usually written next. */
static inline enum error_code find_stored(struct keyspace *keyspace, const struct project *project,
                                          struct slice key, struct kept_row **cached,
                                          struct error *error) {
    *cached = NULL;
    keyspace_count_work(keyspace, REPLAY_LOOKUP_US, 0);
    enum error_code code =
        lsm_get(keyspace->lsm, row_key_of(project, key), !keyspace->is_applying, cached, error);
    if (*cached == NULL || !(*cached)->is_unchecked) {
        return code;
    }
    if (!hash_matches(project, key, &(*cached)->row, kept_row_value(*cached))) {
        lsm_evict(keyspace->lsm, *cached);
        return corrupt_value(project, key, error);
    }
    (*cached)->is_unchecked = false;
    return code;
}

static inline void describe(struct key *key, const struct row *row) {
    key->exists = row->exists;
    key->size = row->size;
    key->expires_at_ms = row->expires_at_ms;
    key->version = row->version;
    key->hash = row->hash;
}

static enum error_code read_value(struct keyspace *keyspace, const struct project *project,
                                  struct slice name, struct kept_row *cached, struct buffer *value,
                                  struct error *error) {
    keyspace_count_work(keyspace, 0, cached->row.size);
    if (cached->has_value) {
        buffer_append_slice(value, kept_row_value(cached));
        return ERROR_NONE;
    }
    const struct row row = cached->row;
    enum error_code code = lsm_get_value(keyspace->lsm, &cached, value, error);
    if (code == ERROR_NONE && !hash_matches(project, name, &row, buffer_slice(value))) {
        code = corrupt_value(project, name, error);
    }
    value->size = code == ERROR_NONE ? value->size : 0;
    return code;
}

enum error_code row_find(struct keyspace *keyspace, struct project *project, struct key *key,
                         struct buffer *value, struct error *error) {
    struct kept_row *cached;
    enum error_code code = find_stored(keyspace, project, key->name, &cached, error);
    if (code != ERROR_NONE || cached == NULL) {
        return code;
    }
    if (expiry_has_passed(keyspace->catalog, cached->row.expires_at_ms)) {
        return keyspace->is_applying ? row_purge(keyspace, project, key->name,
                                                 keyspace->catalog->state.clock_ms, error)
                                     : ERROR_NONE;
    }
    describe(key, &cached->row);
    return value != NULL ? read_value(keyspace, project, key->name, cached, value, error)
                         : ERROR_NONE;
}

/* A negative difference is added by unsigned wraparound. */
static inline void add_totals(struct catalog *catalog, struct project *project, uint64_t keys,
                              uint64_t bytes, uint64_t digest) {
    project->keys += keys;
    project->used_bytes += bytes;
    project->digest += digest;
    catalog->state.keys += keys;
    catalog->state.used_bytes += bytes;
    catalog->state.digest += digest;
    projects_mark_dirty(&catalog->projects, project);
}

static inline void record_change(struct keyspace *keyspace, struct project *project,
                                 const struct key *old, const struct row *row,
                                 enum machine_event_kind event) {
    const struct key key = {.name = old->name, .exists = row->exists, .size = row->size};
    add_totals(keyspace->catalog, project, (uint64_t)row->exists - old->exists,
               key_usage(&key) - key_usage(old), row->hash - old->hash);
    keyspace->expiry.n_written += row->expires_at_ms != 0;
    if (keyspace->on_change != NULL) {
        keyspace->on_change(keyspace->on_change_data, project, old, row);
    }
    machine_event_record(keyspace->events, project, event, old->name);
}

void row_put(struct keyspace *keyspace, struct project *project, const struct key *old,
             struct slice value, uint64_t expires_at_ms, uint64_t version,
             enum machine_event_kind event) {
    const struct row row = {
        .exists = true,
        .expires_at_ms = expires_at_ms,
        .hash = digest_row(project->seed, old->name, 0, value, expires_at_ms),
        .size = value.size,
        .version = version,
    };
    keyspace_count_work(keyspace, 0, value.size);
    lsm_put(keyspace->lsm, row_key_of(project, old->name), old->exists, &row, value);
    record_change(keyspace, project, old, &row, event);
}

enum error_code row_touch(struct keyspace *keyspace, struct project *project, const struct key *old,
                          uint64_t expires_at_ms, uint64_t version, struct error *error) {
    struct kept_row *cached;
    enum error_code code = find_stored(keyspace, project, old->name, &cached, error);
    if (code != ERROR_NONE) {
        return code;
    }
    ASSERT(old->exists && cached != NULL);
    struct row row = cached->row;
    row.expires_at_ms = expires_at_ms;
    row.version = version;
    row.hash = digest_row_moved(old->hash, old->expires_at_ms, expires_at_ms);
    lsm_touch(keyspace->lsm, cached, &row);
    record_change(keyspace, project, old, &row,
                  expires_at_ms != 0 ? MACHINE_EVENT_EXPIRE : MACHINE_EVENT_PERSIST);
    return ERROR_NONE;
}

void row_remove(struct keyspace *keyspace, struct project *project, const struct key *old,
                enum machine_event_kind event) {
    ASSERT(old->exists && project->keys > 0);
    lsm_delete(keyspace->lsm, row_key_of(project, old->name), true);
    record_change(keyspace, project, old, &(struct row){0}, event);
}

enum error_code row_purge(struct keyspace *keyspace, struct project *project, struct slice name,
                          uint64_t until_ms, struct error *error) {
    struct kept_row *cached;
    enum error_code code = find_stored(keyspace, project, name, &cached, error);
    if (code == ERROR_NONE && cached != NULL &&
        expiry_is_due(cached->row.expires_at_ms, until_ms)) {
        struct key old = {.name = name};
        describe(&old, &cached->row);
        row_remove(keyspace, project, &old, MACHINE_EVENT_EXPIRED);
    }
    return code;
}

/* ---- whole projects ---- */

void keyspace_clear(struct keyspace *keyspace, struct project *project) {
    if (project->keys > 0) {
        lsm_clear(keyspace->lsm, project->id, project->epoch++, project->used_bytes);
        add_totals(keyspace->catalog, project, -project->keys, -project->used_bytes,
                   -project->digest);
        machine_event_record(keyspace->events, project, MACHINE_EVENT_CLEAR, (struct slice){0});
    }
}

void keyspace_revoke_token(struct keyspace *keyspace, struct project *project, uint64_t id) {
    token_remove(keyspace->catalog, project, id);
    machine_event_record(keyspace->events, project, MACHINE_EVENT_REVOKED, SLICE_U64(id));
}

void keyspace_revoke_tokens(struct keyspace *keyspace, struct project *project) {
    while (project->n_tokens > 0) {
        keyspace_revoke_token(keyspace, project, project->tokens[project->n_tokens - 1].id);
    }
}

/* The rows remain until compaction, under a project ID that is never reused. */
void keyspace_retire_project(struct keyspace *keyspace, struct project *project) {
    struct catalog *catalog = keyspace->catalog;
    keyspace_clear(keyspace, project);
    keyspace_revoke_tokens(keyspace, project);
    STATEMENT_QUEUE(&catalog->statements, STATEMENT_PROJECT_REMOVE, SQL_NUMBER(project->id));
    catalog->state.digest -= digest_project(project->seed, project->quota);
}
