#include "node/machine/keyspace/rows.h"

#include "base/checked.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/evictor.h"
#include "node/machine/catalog/expiring.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/pages.h"

enum error_code collection_corruption_error(const struct project *project, struct error *error) {
    return error_set(
        error, ERROR_CORRUPT,
        "project %s: a page of a collection is missing or invalid; see docs/corruption.md",
        project_label(project_name(project)).text);
}

static enum error_code corrupt_value(const struct project *project, struct slice key,
                                     struct error *error) {
    if (project->holds_pages) {
        return collection_corruption_error(project, error);
    }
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

/* The memory limit of the row cache is enforced between requests. A request with this many lookups
 * could fill the memory before then, so it evicts rows as it goes. */
enum { MANY_LOOKUPS = 256, REQUEST_CACHE_BYTES = 16 << 20 };

__attribute__((noinline)) static void limit_cache(struct keyspace *keyspace) {
    if (keyspace->n_lookups == MANY_LOOKUPS) {
        keyspace->cache_limit = lsm_memory(keyspace->lsm).bytes + REQUEST_CACHE_BYTES;
    } else if (!keyspace->is_mirror) {
        lsm_shrink_in_request(keyspace->lsm, keyspace->cache_limit);
    }
}

/* A miss is not cached while entries are applied, because the key is usually written next.
 * The misses of a large request would only displace other rows. */
static inline enum error_code find_stored(struct keyspace *keyspace, const struct project *project,
                                          struct slice key, struct memtable_row **cached,
                                          struct error *error) {
    *cached = NULL;
    if (keyspace->before_lookup != NULL) {
        enum error_code code = keyspace->before_lookup(keyspace->on_change_data, project, key);
        if (code != ERROR_NONE) {
            return error_set(error, code, "cannot fetch a row");
        }
    }
    if (++keyspace->n_lookups >= MANY_LOOKUPS) {
        limit_cache(keyspace);
    }
    keyspace_count_work(keyspace, REPLAY_LOOKUP_US, 0);
    bool caches_miss = !keyspace->is_applying && keyspace->n_lookups < MANY_LOOKUPS;
    enum error_code code =
        lsm_get(keyspace->lsm, internal_key_of(project, key), caches_miss, cached, error);
    if (*cached == NULL || !(*cached)->is_unchecked) {
        return code;
    }
    if (!hash_matches(project, key, &(*cached)->row, memtable_row_value(*cached))) {
        lsm_evict(keyspace->lsm, *cached);
        return corrupt_value(project, key, error);
    }
    (*cached)->is_unchecked = false;
    return code;
}

static inline uint32_t row_bytes(struct slice name, uint64_t size) {
    return (uint32_t)(BUDGET_ROW_BYTES + name.size + size);
}

/* No flush runs within an entry, so a row that it has written frees its memory when replaced. */
static inline void charge_row(struct keyspace *keyspace, const struct key *old, uint64_t size) {
    budget_charge_rows(&keyspace->budget, (int64_t)row_bytes(old->name, size) - old->fresh_bytes);
}

static inline void set_key_metadata(struct key *key, const struct row *row) {
    key->exists = row->exists;
    key->type = row->type;
    key->size = row->size;
    key->expires_at_ms = row->expires_at_ms;
    key->version = row->version;
    key->hash = row->hash;
}

static enum error_code read_value(struct keyspace *keyspace, const struct project *project,
                                  struct slice name, struct memtable_row *cached,
                                  struct buffer *value, struct error *error) {
    keyspace_take_value_slot(keyspace, cached->row.size);
    keyspace_count_work(keyspace, 0, cached->row.size);
    if (cached->has_value) {
        buffer_append_slice(value, memtable_row_value(cached));
        return ERROR_NONE;
    }
    const struct row row = cached->row;
    size_t at = value->size;
    enum error_code code = lsm_get_value(keyspace->lsm, &cached, value, error);
    if (code == ERROR_NONE &&
        !hash_matches(project, name, &row, slice_make(value->data + at, value->size - at))) {
        code = corrupt_value(project, name, error);
    }
    value->size = code == ERROR_NONE ? value->size : at;
    return code;
}

static bool describe_head(struct key *key, struct slice value) {
    struct head head;
    bool is_valid = head_decode(key->type, value, &head);
    key->size = head.size;
    key->has_pages = head.has_pages;
    return is_valid;
}

/* The size of a collection is in its head, so that is read even if the caller wants no value. */
static enum error_code read_head(struct keyspace *keyspace, const struct project *project,
                                 struct key *key, struct memtable_row *cached, struct buffer *value,
                                 struct error *error) {
    struct buffer copy = {0};
    struct slice head = memtable_row_value(cached);
    enum error_code code = ERROR_NONE;
    if (!cached->has_value) {
        code = read_value(keyspace, project, key->name, cached, &copy, error);
        head = buffer_slice(&copy);
    }
    if (code == ERROR_NONE && !describe_head(key, head)) {
        code = collection_corruption_error(project, error);
    }
    if (code == ERROR_NONE && value != NULL) {
        buffer_append_slice(value, head);
    }
    buffer_free(&copy);
    return code;
}

static inline void describe_row(const struct keyspace *keyspace, const struct project *project,
                                struct key *key, const struct memtable_row *cached) {
    set_key_metadata(key, &cached->row);
    key->version = project_row_version(project, key->version);
    if (cached->row.version == keyspace->version && cached->is_changed && cached->has_value &&
        !cached->has_older_value) {
        key->fresh_bytes = row_bytes(key->name, cached->row.size);
    }
}

static inline enum error_code read_row(struct keyspace *keyspace, const struct project *project,
                                       struct key *key, struct memtable_row *cached,
                                       struct buffer *value, struct error *error) {
    describe_row(keyspace, project, key, cached);
    if ((value != NULL || key->type != KEY_STRING) && !project->holds_pages) {
        budget_charge_bytes(&keyspace->budget, cached->row.size); /* The trees charge for pages. */
    }
    if (key->type != KEY_STRING) {
        return read_head(keyspace, project, key, cached, value, error);
    }
    return value != NULL ? read_value(keyspace, project, key->name, cached, value, error)
                         : ERROR_NONE;
}

enum error_code row_find_any(struct keyspace *keyspace, const struct project *project,
                             struct key *key, struct buffer *value, struct error *error) {
    struct memtable_row *cached;
    enum error_code code = find_stored(keyspace, project, key->name, &cached, error);
    return code == ERROR_NONE && cached != NULL
               ? read_row(keyspace, project, key, cached, value, error)
               : code;
}

enum error_code row_find(struct keyspace *keyspace, struct project *project, struct key *key,
                         struct buffer *value, struct error *error) {
    struct memtable_row *cached;
    enum error_code code = find_stored(keyspace, project, key->name, &cached, error);
    if (code != ERROR_NONE || cached == NULL) {
        return code;
    }
    if (expiry_has_passed(keyspace->catalog, cached->row.expires_at_ms) &&
        !keyspace->keeps_expired) {
        return keyspace->is_applying ? row_purge(keyspace, project, key->name,
                                                 keyspace->catalog->state.clock_ms, error)
                                     : ERROR_NONE;
    }
    return read_row(keyspace, project, key, cached, value, error);
}

enum error_code row_view(struct keyspace *keyspace, const struct project *project,
                         struct slice name, struct buffer *copy, struct slice *value,
                         struct error *error) {
    struct memtable_row *cached;
    enum error_code code = find_stored(keyspace, project, name, &cached, error);
    *value = (struct slice){0};
    if (code != ERROR_NONE) {
        return code;
    }
    ASSERT(cached != NULL && (cached->has_value || copy != NULL));
    if (cached->has_value) {
        *value = memtable_row_value(cached);
        return ERROR_NONE;
    }
    code = read_value(keyspace, project, name, cached, copy, error);
    *value = buffer_slice(copy);
    return code;
}

enum error_code row_view_page(struct keyspace *keyspace, const struct project *companion,
                              struct slice name, struct buffer *copy, struct slice *page,
                              bool *exists, struct error *error) {
    struct memtable_row *cached;
    enum error_code code = find_stored(keyspace, companion, name, &cached, error);
    *exists = code == ERROR_NONE && cached != NULL;
    if (*exists && cached->has_value) {
        keyspace_count_work(keyspace, 0, cached->row.size);
        *page = memtable_row_value(cached);
    } else if (*exists) {
        code = read_value(keyspace, companion, name, cached, copy, error);
        *page = buffer_slice(copy);
    }
    return code;
}

/* A negative difference is added by unsigned wraparound. */
static inline void add_totals(struct catalog *catalog, struct project *project, uint64_t keys,
                              uint64_t bytes, uint64_t digest) {
    project->keys += keys;
    project->used_bytes += bytes;
    project->digest += digest;
    if (project->is_internal) {
        catalog->state.page_bytes += bytes;
    } else {
        catalog->state.keys += keys;
        catalog->state.used_bytes += bytes;
        if (project->kind == PROJECT_OF_SCRIPTS) {
            catalog->state.scripts += keys;
        }
    }
    catalog->state.digest += digest;
    projects_mark_dirty(&catalog->projects, project);
}

/* Outside entries, rows are copied with the versions that they have. */
static bool has_next_version(const struct keyspace *keyspace, const struct key *old,
                             const struct row *row) {
    uint64_t index = keyspace->catalog->state.applied_index + 1;
    return !keyspace->is_applying || keyspace->is_mirror || !row->exists ||
           (row->version == index && old->version <= index);
}

static inline void record_change(struct keyspace *keyspace, struct project *project,
                                 const struct key *old, const struct row *row, uint64_t size,
                                 enum machine_event_kind event) {
    const struct key key = {.name = old->name, .exists = row->exists, .size = size};
    CHECKED_ASSERT(has_next_version(keyspace, old, row));
    add_totals(keyspace->catalog, project, (uint64_t)row->exists - old->exists,
               key_usage(&key) - key_usage(old), row->hash - old->hash);
    if (row->type == KEY_QUEUE) {
        project->no_jobs_until_ms = 0;
    }
    if ((old->expires_at_ms | row->expires_at_ms) != 0) {
        keyspace->expiry.n_written += row->expires_at_ms != 0;
        expiring_note_change(keyspace->catalog, project, old->name,
                             old->exists ? old->expires_at_ms : 0, row->expires_at_ms);
    }
    if (keyspace->on_change != NULL) {
        keyspace->on_change(keyspace->on_change_data, project, old, row);
    }
    if (event != 0) {
        machine_event_record(keyspace->events, project, event, old->name);
    }
}

static inline void charge_put(struct keyspace *keyspace, const struct project *project,
                              const struct key *old, size_t size) {
    keyspace_count_work(keyspace, 0, size);
    budget_charge_bytes(&keyspace->budget, project->holds_pages ? 0 : size);
    charge_row(keyspace, old, size);
}

void row_put(struct keyspace *keyspace, struct project *project, const struct key *old,
             const struct key *key, struct slice value, enum machine_event_kind event) {
    const struct row row = {
        .exists = true,
        .type = key->type,
        .expires_at_ms = key->expires_at_ms,
        .hash = keyspace->is_mirror
                    ? 0
                    : digest_row(project->seed, old->name, key->type, value, key->expires_at_ms),
        .size = value.size,
        .version = key->version,
    };
    charge_put(keyspace, project, old, value.size);
    lsm_put(keyspace->lsm, internal_key_of(project, old->name), old->exists, &row, value);
    record_change(keyspace, project, old, &row, key->size, event);
}

static void defer_hash(struct keyspace *keyspace, const struct project *project,
                       struct memtable_row *cached) {
    if (!cached->is_edited && !keyspace->is_mirror) {
        cached->is_edited = true;
        buffer_put_u64(&keyspace->edited, project->rows_id);
        buffer_put_bytes(&keyspace->edited, memtable_row_key(cached));
    }
}

/* `fresh` is the key's row if the running entry has written it, and NULL otherwise. */
static inline void rewrite(struct keyspace *keyspace, struct project *project,
                           struct memtable_row *fresh, const struct key *old, const struct key *key,
                           struct slice value, enum machine_event_kind event) {
    bool keeps_metadata = fresh != NULL && fresh->row.exists && fresh->row.type == key->type &&
                          fresh->row.version == key->version &&
                          fresh->row.expires_at_ms == key->expires_at_ms;
    if (!keeps_metadata) {
        row_put(keyspace, project, old, key, value, event);
        return;
    }
    struct row row = fresh->row;
    row.size = value.size;
    if (lsm_resize(keyspace->lsm, fresh, value.size)) {
        memcpy(fresh->data + fresh->key_size, value.data, value.size);
    } else {
        bool is_listed = fresh->is_edited;
        lsm_put(keyspace->lsm, internal_key_of(project, old->name), true, &row, value);
        fresh = lsm_get_cached(keyspace->lsm, internal_key_of(project, old->name));
        fresh->is_edited = is_listed;
    }
    defer_hash(keyspace, project, fresh);
    charge_put(keyspace, project, old, value.size);
    record_change(keyspace, project, old, &row, key->size, event);
}

void row_put_head(struct keyspace *keyspace, struct project *project, const struct key *old,
                  const struct key *key, struct slice value, enum machine_event_kind event) {
    struct memtable_row *fresh =
        old->fresh_bytes > 0 ? lsm_get_cached(keyspace->lsm, internal_key_of(project, old->name))
                             : NULL;
    rewrite(keyspace, project, fresh, old, key, value, event);
}

enum error_code row_replace_page(struct keyspace *keyspace, struct project *companion,
                                 const struct key *key, struct slice page, struct error *error) {
    struct key old = {.name = key->name};
    struct memtable_row *cached;
    enum error_code code = find_stored(keyspace, companion, key->name, &cached, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (cached == NULL || cached->row.type != KEY_STRING) {
        return collection_corruption_error(companion, error);
    }
    describe_row(keyspace, companion, &old, cached);
    rewrite(keyspace, companion, old.fresh_bytes > 0 ? cached : NULL, &old, key, page, 0);
    return ERROR_NONE;
}

uint8_t *row_edit(struct keyspace *keyspace, struct project *project, const struct key *old,
                  struct slice value, size_t size, unsigned event) {
    const struct internal_key place = internal_key_of(project, old->name);
    const struct row row = {.exists = true,
                            .expires_at_ms = old->expires_at_ms,
                            .hash = old->hash,
                            .size = size,
                            .version = keyspace->version};
    charge_row(keyspace, old, size);
    struct memtable_row *cached = lsm_get_cached(keyspace->lsm, place);
    if (old->fresh_bytes == 0 || !lsm_begin_edit(keyspace->lsm, cached, size)) {
        struct buffer padded = {0};
        ASSERT(value.size <= size && size < SIZE_MAX);
        buffer_reserve(&padded, size + 1);
        buffer_append_slice(&padded, value);
        memset(padded.data + value.size, 0, size - value.size);
        lsm_put(keyspace->lsm, place, old->exists, &row, slice_make(padded.data, size));
        buffer_free(&padded);
        cached = lsm_get_cached(keyspace->lsm, place);
    }
    defer_hash(keyspace, project, cached);
    record_change(keyspace, project, old, &row, size, event);
    return cached->data + cached->key_size;
}

/* A later command of the entry may have replaced, deleted or cleared an edited row, or have moved
 * it from a staged database to a live one. */
void rows_finish_edits(struct keyspace *keyspace) {
    ASSERT(keyspace->savepoint == NULL);
    if (keyspace->edited.size == 0) {
        return;
    }
    struct reader rows = reader_make(buffer_slice(&keyspace->edited));
    while (rows.rest.size > 0) {
        struct project *project =
            projects_by_rows_id(&keyspace->catalog->projects, reader_u64(&rows));
        struct slice name = reader_bytes(&rows);
        struct memtable_row *cached =
            project != NULL ? lsm_get_cached(keyspace->lsm, internal_key_of(project, name)) : NULL;
        if (cached != NULL && cached->is_edited) {
            uint64_t hash = digest_row(project->seed, name, cached->row.type,
                                       memtable_row_value(cached), cached->row.expires_at_ms);
            add_totals(keyspace->catalog, project, 0, 0, hash - cached->row.hash);
            cached->row.hash = hash;
            cached->is_edited = false;
            keyspace_note_progress(keyspace, BUDGET_UNITS_PER_US);
        }
    }
    buffer_free(&keyspace->edited);
}

bool row_import(struct keyspace *keyspace, struct project *project, struct slice name,
                const struct row *row, struct slice value) {
    struct key key;
    set_key_metadata(&key, row);
    key.size = value.size;
    if (key.type != KEY_STRING && !describe_head(&key, value)) {
        return false;
    }
    row_put(keyspace, project, &(struct key){.name = name}, &key, value, 0);
    return true;
}

enum error_code row_set_expiry(struct keyspace *keyspace, struct project *project,
                               const struct key *old, uint64_t expires_at_ms, uint64_t version,
                               struct error *error) {
    struct memtable_row *cached;
    enum error_code code = find_stored(keyspace, project, old->name, &cached, error);
    /* A changed row cannot be evicted, and the budget does not count a cached copy of its blob. */
    if (code == ERROR_NONE && keyspace->n_lookups >= MANY_LOOKUPS && cached != NULL &&
        !cached->is_changed && cached->has_value && cached->row.large != 0) {
        lsm_evict(keyspace->lsm, cached);
        code = find_stored(keyspace, project, old->name, &cached, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    ASSERT(old->exists && cached != NULL);
    struct row row = cached->row;
    if (row.version != version) {
        charge_row(keyspace, old, row.size <= ROW_PACKED_MAX ? row.size : 0);
    }
    row.expires_at_ms = expires_at_ms;
    row.version = version;
    row.hash = digest_row_with_expiry(old->hash, old->expires_at_ms, expires_at_ms);
    lsm_update_metadata(keyspace->lsm, cached, &row);
    record_change(keyspace, project, old, &row, old->size,
                  expires_at_ms != 0 ? MACHINE_EVENT_EXPIRE : MACHINE_EVENT_PERSIST);
    return ERROR_NONE;
}

void row_remove(struct keyspace *keyspace, struct project *project, const struct key *old,
                enum machine_event_kind event) {
    ASSERT(old->exists && project->keys > 0);
    charge_row(keyspace, old, 0);
    lsm_delete(keyspace->lsm, internal_key_of(project, old->name), true);
    record_change(keyspace, project, old, &(struct row){0}, 0, event);
}

enum error_code row_purge(struct keyspace *keyspace, struct project *project, struct slice name,
                          uint64_t until_ms, struct error *error) {
    struct key old = {.name = name};
    enum error_code code = row_find_any(keyspace, project, &old, NULL, error);
    if (code != ERROR_NONE || !expiry_is_due(old.expires_at_ms, until_ms)) {
        return code;
    }
    code = row_discard_pages(keyspace, project, &old, error);
    if (code != ERROR_NONE) {
        return code;
    }
    row_remove(keyspace, project, &old, project->is_internal ? 0 : MACHINE_EVENT_EXPIRED);
    keyspace->n_purged++;
    if (!project->is_internal) {
        project->owner->expired_keys++;
        keyspace->catalog->state.expired_keys++;
    } else if (project->database == DATABASE_OF_LEASE) {
        keyspace_clear_staged(keyspace, project->owner);
    }
    return ERROR_NONE;
}

/* ---- companions ---- */

struct project *keyspace_companion(struct keyspace *keyspace, const struct project *project) {
    uint8_t bytes[PROJECT_NAME_MAX];
    if (project->pages == NULL) {
        (void)catalog_add_project(keyspace->catalog, project_of_pages(project_name(project), bytes),
                                  0);
    }
    ASSERT(project->pages != NULL);
    return project->pages;
}

uint64_t keyspace_next_id(struct keyspace *keyspace, const struct project *project) {
    struct project *companion = keyspace_companion(keyspace, project);
    catalog_set_quota(keyspace->catalog, companion, companion->last_collection_id + 1);
    return companion->last_collection_id | (keyspace->is_mirror ? MIRROR_ID_BIT : 0);
}

void row_add_garbage(struct keyspace *keyspace, const struct project *project, uint64_t id,
                     struct slice list) {
    if (list.size == 0 || keyspace->is_mirror) {
        return;
    }
    const struct machine_state *state = &keyspace->catalog->state;
    const struct row row = {.expires_at_ms = state->clock_ms + 1,
                            .version = state->applied_index + 1};
    uint8_t bytes[PAGE_KEY_SIZE];
    struct slice name = page_key(GARBAGE_ID, keyspace_next_id(keyspace, project), bytes);
    struct buffer value = {0};
    buffer_put_u64(&value, id);
    buffer_append_slice(&value, list);
    (void)row_import(keyspace, project->pages, name, &row, buffer_slice(&value));
    buffer_free(&value);
}

enum error_code row_discard_pages(struct keyspace *keyspace, const struct project *project,
                                  const struct key *old, struct error *error) {
    if (!old->has_pages) {
        return ERROR_NONE;
    }
    struct buffer value = {0}, list = {0};
    struct head head;
    enum error_code code =
        row_find_any(keyspace, project, &(struct key){.name = old->name}, &value, error);
    if (head_decode_prefix(buffer_slice(&value), &head) && page_list_of_head(&list, head.forest)) {
        row_add_garbage(keyspace, project, head.id, buffer_slice(&list));
    } else if (code == ERROR_NONE) {
        code = collection_corruption_error(project, error);
    }
    buffer_free(&value);
    buffer_free(&list);
    return code;
}

/* ---- whole projects ---- */

static void clear_rows(struct keyspace *keyspace, struct project *project) {
    if (project->keys > 0) {
        lsm_clear(keyspace->lsm, project->rows_id, project->epoch++, project->used_bytes);
        expiring_subtract(keyspace->catalog, project, project->expiring);
        add_totals(keyspace->catalog, project, -project->keys, -project->used_bytes,
                   -project->digest);
    }
}

/* The next flush drops cleared rows, but none can run within an entry. A clear returns the quota at
 * once, so an entry that keeps writing and clearing has to free the memory itself. */
void keyspace_free_cleared_rows(struct keyspace *keyspace) {
    enum { CLEARED_BYTES_MAX = 32 << 20 };
    if (lsm_memory(keyspace->lsm).changed_bytes >
        keyspace->earlier_bytes + THRESHOLD(CLEARED_BYTES_MAX)) {
        lsm_drop_cleared(keyspace->lsm);
        keyspace->earlier_bytes = lsm_memory(keyspace->lsm).changed_bytes;
    }
}

void keyspace_clear(struct keyspace *keyspace, struct project *project) {
    bool has_keys = project->keys > 0 && !project->is_internal;
    clear_rows(keyspace, project);
    if (project->pages != NULL) {
        clear_rows(keyspace, project->pages);
    }
    if (keyspace->savepoint == NULL) {
        keyspace_free_cleared_rows(keyspace);
    }
    if (has_keys) {
        machine_event_record(keyspace->events, project, MACHINE_EVENT_CLEAR, (struct slice){0});
    }
}

void keyspace_clear_staged(struct keyspace *keyspace, struct project *owner) {
    for (struct project *each = owner; each != NULL; each = each->next_database) {
        if (each->is_staged) {
            keyspace_clear(keyspace, each);
        }
    }
}

static void assign_rows(struct catalog *catalog, struct project *project, struct internal_key rows,
                        uint64_t version) {
    project->rows_id = rows.project;
    project->epoch = rows.epoch;
    project->min_version = version;
    statement_queue(&catalog->statements, STATEMENT_REPLACED_MAKE, NULL, 0);
    STATEMENT_QUEUE(&catalog->statements, STATEMENT_REPLACED_PUT, SQL_NUMBER(project->id),
                    SQL_NUMBER(project->rows_id), SQL_NUMBER(version));
}

static void move_rows(struct catalog *catalog, struct project *from, struct project *to,
                      uint64_t version) {
    ASSERT(to->keys == 0 && to->seed == from->seed);
    const struct internal_key empty = internal_key_of(to, (struct slice){0});
    assign_rows(catalog, to, internal_key_of(from, (struct slice){0}), version);
    assign_rows(catalog, from, empty, version);
    add_totals(catalog, to, from->keys, from->used_bytes, from->digest);
    add_totals(catalog, from, -from->keys, -from->used_bytes, -from->digest);
    expiring_add(catalog, to, from->expiring);
    expiring_subtract(catalog, from, from->expiring);
}

void keyspace_adopt_staged(struct keyspace *keyspace, struct project *database,
                           struct project *staged, uint64_t version) {
    struct project *pages = keyspace_companion(keyspace, database);
    struct project *staged_pages = keyspace_companion(keyspace, staged);
    move_rows(keyspace->catalog, staged, database, version);
    move_rows(keyspace->catalog, staged_pages, pages, version);
    if (staged_pages->last_collection_id > pages->last_collection_id) {
        catalog_set_quota(keyspace->catalog, pages, staged_pages->last_collection_id);
    }
    database->no_jobs_until_ms = 0;
}

struct project *keyspace_replaced_by(const struct keyspace *keyspace,
                                     const struct project *staged) {
    uint8_t bytes[PROJECT_NAME_MAX];
    return staged != NULL && staged->is_staged && staged->min_version != 0
               ? projects_find(&keyspace->catalog->projects,
                               project_replaced_by(project_name(staged), bytes))
               : NULL;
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
    if (project->min_version != 0) {
        STATEMENT_QUEUE(&catalog->statements, STATEMENT_REPLACED_REMOVE, SQL_NUMBER(project->id));
    }
    keyspace_revoke_tokens(keyspace, project);
    expiring_save(catalog, project);
    settings_retire(catalog, project);
    evictor_free(catalog, project);
    catalog_retire_project(catalog, project);
}
