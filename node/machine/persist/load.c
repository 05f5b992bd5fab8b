#include "node/machine/persist/load.h"

#include "node/lsm/row/digest.h"
#include "node/machine/catalog/expiring.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/once/once_store.h"
#include "node/machine/persist/digest_repair.h"
#include "node/machine/persist/once_rows.h"

enum {
    META_CLUSTER,
    META_SHARD,
    META_APPLIED_INDEX,
    META_APPLIED_TERM,
    META_CLOCK,
    META_DIGEST,
    META_KEYS,
    META_USED_BYTES,
    META_CONFIG_INDEX,
    META_CONFIG,
    META_LAST_PROJECT,
    META_WALL_OFFSET
};

enum {
    PROJECT_ID,
    PROJECT_NAME,
    PROJECT_EPOCH,
    PROJECT_QUOTA,
    PROJECT_USED_BYTES,
    PROJECT_KEYS,
    PROJECT_DIGEST
};

/* Steps to the meta row, which the caller resets. */
static enum error_code step_to_meta(struct machine *machine, struct error *error) {
    bool found = false;
    enum error_code code = tables_step(&machine->tables, STATEMENT_META_GET, &found, error);
    if (code == ERROR_NONE && !found) {
        return corruption_error(machine->tables.database.path, "its metadata row is missing",
                                error);
    }
    return code;
}

enum error_code machine_check_identity(struct machine *machine,
                                       const struct machine_options *options, struct error *error) {
    enum error_code code = step_to_meta(machine, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct tables *tables = &machine->tables;
    struct slice cluster = tables_bytes(tables, STATEMENT_META_GET, META_CLUSTER);
    uint64_t shard = tables_u64(tables, STATEMENT_META_GET, META_SHARD);
    if (!slice_equal(cluster, slice_of(options->cluster))) {
        code =
            error_set(error, ERROR_MISMATCH, "%s belongs to cluster %.*s, not to %s", options->path,
                      (int)cluster.size, (const char *)cluster.data, options->cluster);
    } else if (shard != options->shard) {
        code = error_set(error, ERROR_MISMATCH, "%s holds shard %llu, not %u", options->path,
                         (unsigned long long)shard, options->shard);
    }
    tables_reset(tables, STATEMENT_META_GET);
    return code;
}

static enum error_code load_meta(struct machine *machine, struct error *error) {
    enum error_code code = step_to_meta(machine, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct tables *tables = &machine->tables;
    const enum statement get = STATEMENT_META_GET;
    machine->catalog.state = (struct machine_state){
        .applied_index = tables_u64(tables, get, META_APPLIED_INDEX),
        .applied_term = tables_u64(tables, get, META_APPLIED_TERM),
        .config_index = tables_u64(tables, get, META_CONFIG_INDEX),
        .clock_ms = tables_u64(tables, get, META_CLOCK),
        .digest = tables_u64(tables, get, META_DIGEST),
        .keys = tables_u64(tables, get, META_KEYS),
        .used_bytes = tables_u64(tables, get, META_USED_BYTES),
        .wall_offset_ms = (int64_t)tables_u64(tables, get, META_WALL_OFFSET),
    };
    buffer_assign(&machine->catalog.config, tables_bytes(tables, get, META_CONFIG));
    machine->catalog.projects.last_id = tables_u64(tables, get, META_LAST_PROJECT);
    tables_reset(tables, get);
    machine->catalog.state.level = machine->tables.level;
    return ERROR_NONE;
}

static const char invalid_projects[] = "its list of projects is invalid";

static const char *load_project(void *data) {
    struct machine *machine = data;
    struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_PROJECT_ALL;
    struct slice name = tables_bytes(tables, all, PROJECT_NAME);
    uint64_t id = tables_u64(tables, all, PROJECT_ID);
    /* Projects are read in order of their IDs, which are unique and positive as signed numbers. */
    if (id == 0 || id > INT64_MAX || !projects_can_add(&machine->catalog.projects, name) ||
        name.size > PROJECT_NAME_MAX) {
        return invalid_projects;
    }
    struct project *project = projects_add(&machine->catalog.projects, name, id);
    project->epoch = tables_u64(tables, all, PROJECT_EPOCH);
    project->quota = tables_u64(tables, all, PROJECT_QUOTA);
    project->used_bytes = tables_u64(tables, all, PROJECT_USED_BYTES);
    project->keys = tables_u64(tables, all, PROJECT_KEYS);
    project->digest = tables_u64(tables, all, PROJECT_DIGEST);
    settings_load_holder(&machine->catalog, project);
    return project->keys > 0 && project_has_trait(project, KIND_NO_ROWS) ? invalid_projects : NULL;
}

static enum error_code load_projects(struct machine *machine, struct error *error) {
    enum error_code code =
        tables_each(&machine->tables, STATEMENT_PROJECT_ALL, load_project, machine, error);
    return code == ERROR_NONE && projects_have_duplicates(&machine->catalog.projects)
               ? corruption_error(machine->tables.database.path, invalid_projects, error)
               : code;
}

static const char *load_replaced_project(void *data) {
    enum { REPLACED_PROJECT, REPLACED_ROWS_ID, REPLACED_MIN_VERSION };
    struct machine *machine = data;
    const struct projects *projects = &machine->catalog.projects;
    const enum statement all = STATEMENT_REPLACED_ALL;
    struct project *project =
        projects_by_id(projects, tables_u64(&machine->tables, all, REPLACED_PROJECT));
    const struct project *partner =
        projects_by_id(projects, tables_u64(&machine->tables, all, REPLACED_ROWS_ID));
    if (project == NULL || partner == NULL || partner->seed != project->seed) {
        return invalid_projects;
    }
    project->rows_id = partner->id;
    project->min_version = tables_u64(&machine->tables, all, REPLACED_MIN_VERSION);
    return NULL;
}

static const char *load_settings(void *data) {
    struct machine *machine = data;
    struct project *owner = projects_by_id(&machine->catalog.projects,
                                           tables_u64(&machine->tables, STATEMENT_SETTINGS_ALL, 0));
    if (owner == NULL || owner->kind != PROJECT_OF_USER) {
        return "its settings do not match its projects";
    }
    settings_load(&machine->catalog, owner,
                  tables_bytes(&machine->tables, STATEMENT_SETTINGS_ALL, 1));
    return NULL;
}

/* Loads a table that is created on first use. */
static enum error_code load_optional(struct machine *machine, const char *table, enum statement all,
                                     const char *(*load_row)(void *data), struct error *error) {
    bool exists = false;
    enum error_code code = database_has_table(&machine->tables.database, table, &exists, error);
    return code == ERROR_NONE && exists
               ? tables_each(&machine->tables, all, load_row, machine, error)
               : code;
}

static const char *load_expiring_keys(void *data) {
    struct machine *machine = data;
    const struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_EXPIRING_ALL;
    struct project *project =
        projects_by_id(&machine->catalog.projects, tables_u64(tables, all, 0));
    if (project == NULL) {
        return "its counts of expiring keys do not match its projects";
    }
    project->has_expiring_row = true;
    expiring_add(&machine->catalog, project,
                 (struct expiring_keys){tables_u64(tables, all, 1), tables_u64(tables, all, 2)});
    return NULL;
}

static enum error_code load_expiring(struct machine *machine, struct error *error) {
    struct catalog *catalog = &machine->catalog;
    enum error_code code = database_has_table(&machine->tables.database, "expiring",
                                              &catalog->expiring.has_table, error);
    catalog->state.is_counting_expiring =
        !catalog->expiring.has_table && catalog->projects.count > 0;
    return code == ERROR_NONE && catalog->expiring.has_table
               ? tables_each(&machine->tables, STATEMENT_EXPIRING_ALL, load_expiring_keys, machine,
                             error)
               : code;
}

/* ---- tokens ---- */

enum { TOKEN_PROJECT, TOKEN_ID, TOKEN_ACCESS, TOKEN_CREATED, TOKEN_EXPIRY, TOKEN_SALT, TOKEN_HASH };
static const char invalid_tokens[] = "its tokens do not match its projects";

/* Decodes the current row of STATEMENT_TOKEN_ALL. Returns its project, or NULL if it is invalid. */
static struct project *read_token(const struct machine *machine, struct token *token) {
    const struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_TOKEN_ALL;
    struct slice salt = tables_bytes(tables, all, TOKEN_SALT);
    struct slice hash = tables_bytes(tables, all, TOKEN_HASH);
    uint64_t access = tables_u64(tables, all, TOKEN_ACCESS);
    struct project *project =
        projects_by_id(&machine->catalog.projects, tables_u64(tables, all, TOKEN_PROJECT));
    if (project == NULL || salt.size != sizeof token->salt || hash.size != sizeof token->hash ||
        !token_access_is_valid(project_name(project), access)) {
        return NULL;
    }
    *token = (struct token){
        .id = tables_u64(tables, all, TOKEN_ID),
        .created_ms = tables_u64(tables, all, TOKEN_CREATED),
        .expires_at_ms = tables_u64(tables, all, TOKEN_EXPIRY),
        .access = (uint8_t)access,
    };
    memcpy(token->salt, salt.data, salt.size);
    memcpy(token->hash, hash.data, hash.size);
    return project;
}

static const char *load_token(void *data) {
    struct machine *machine = data;
    struct token token;
    struct project *project = read_token(machine, &token);
    if (project == NULL || project->n_tokens == LIMIT_PROJECT_TOKENS ||
        token_find(project, token.id) != NULL) {
        return invalid_tokens;
    }
    token_load(&machine->catalog, project, &token);
    return NULL;
}

struct token_count {
    const struct machine *machine;
    size_t rows;
    uint64_t digest;
    uint64_t next_expiry_ms;
};

static const char *count_token(void *data) {
    struct token_count *count = data;
    const struct machine_state *state = &count->machine->catalog.state;
    struct token token;
    const struct project *project = read_token(count->machine, &token);
    if (project == NULL || token_find(project, token.id) == NULL ||
        (!expiry_is_exact(state) && expiry_is_due(token.expires_at_ms, state->clock_ms))) {
        return invalid_tokens;
    }
    count->rows++;
    count->digest += token_digest(project->seed, &token);
    count->next_expiry_ms = expiry_earlier(count->next_expiry_ms, token.expires_at_ms);
    return NULL;
}

enum error_code tokens_recount(struct machine *machine, uint64_t *next_expiry_ms,
                               struct error *error) {
    struct token_count count = {.machine = machine};
    enum error_code code =
        tables_each(&machine->tables, STATEMENT_TOKEN_ALL, count_token, &count, error);
    size_t expected = 0;
    for (size_t i = 0; i < machine->catalog.projects.count; i++) {
        expected += machine->catalog.projects.by_id[i]->n_tokens;
    }
    *next_expiry_ms = count.next_expiry_ms;
    bool matches = count.rows == expected && count.digest == machine->catalog.tokens.digest;
    return code != ERROR_NONE || matches
               ? code
               : corruption_error(machine->tables.database.path, invalid_tokens, error);
}

/* ---- the whole shard ---- */

/* The table exists only in shards that know of a split. */
static enum error_code load_splits(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    bool found;
    enum error_code code =
        tables_step_optional(tables, "splits", STATEMENT_SPLITS_GET, &found, error);
    if (code != ERROR_NONE || !found) {
        return code;
    }
    if (!slot_map_decode(tables_bytes(tables, STATEMENT_SPLITS_GET, 0), &machine->catalog.slots)) {
        code =
            corruption_error(machine->tables.database.path, "its list of splits is invalid", error);
    }
    tables_reset(tables, STATEMENT_SPLITS_GET);
    machine->catalog.state.split_steps = slot_map_steps(&machine->catalog.slots);
    return code;
}

/* The table exists only in shards that have applied a costly write. */
static enum error_code load_credits(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    bool found;
    enum error_code code =
        tables_step_optional(tables, "credits", STATEMENT_CREDITS_GET, &found, error);
    if (code == ERROR_NONE && found) {
        if (!credits_decode(&machine->executor.credits,
                            tables_bytes(tables, STATEMENT_CREDITS_GET, 0))) {
            code = corruption_error(tables->database.path, "its list of credits is invalid", error);
        }
        tables_reset(tables, STATEMENT_CREDITS_GET);
    }
    return code;
}

/* An export or a resharded restore has no table, and needs none: it has no stale index entries. */
static enum error_code load_watermark(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    struct expiry *expiry = &machine->keyspace.expiry;
    const struct machine_state *state = &machine->catalog.state;
    bool found;
    enum error_code code =
        tables_step_optional(tables, "purged", STATEMENT_PURGED_GET, &found, error);
    if (code == ERROR_NONE && found) {
        expiry->saved_ms = tables_u64(tables, STATEMENT_PURGED_GET, 0);
        tables_reset(tables, STATEMENT_PURGED_GET);
    }
    expiry->purged_ms = expiry_is_exact(state) ? expiry->saved_ms : state->clock_ms;
    return code == ERROR_NONE ? executor_update_state(&machine->executor, error) : code;
}

static uint64_t sum_digests(const struct machine *machine) {
    const struct catalog *catalog = &machine->catalog;
    uint64_t digest =
        machine->executor.once.digest + catalog->tokens.digest + settings_digest(catalog);
    for (size_t i = 0; i < catalog->projects.count; i++) {
        const struct project *project = catalog->projects.by_id[i];
        digest += project->digest + digest_project(project->seed, project->quota);
    }
    return digest;
}

static enum error_code repair_digests(struct machine *machine, struct error *error) {
    enum error_code code = digest_repair_projects(machine, error);
    machine->catalog.state.digest = sum_digests(machine);
    machine->catalog.state.has_repaired_digests = true;
    return code;
}

/* The totals in the meta row are redundant, so they reveal a file that mixes two states. */
static enum error_code check_totals(struct machine *machine, struct error *error) {
    uint64_t keys = 0;
    uint64_t used_bytes = 0;
    for (size_t i = 0; i < machine->catalog.projects.count; i++) {
        const struct project *project = machine->catalog.projects.by_id[i];
        if (project->is_internal) {
            machine->catalog.state.page_bytes += project->used_bytes;
        } else {
            keys += project->keys;
            used_bytes += project->used_bytes;
        }
        machine->catalog.state.scripts += project->kind == PROJECT_OF_SCRIPTS ? project->keys : 0;
    }
    bool has_wrong_digest = sum_digests(machine) != machine->catalog.state.digest;
    if (keys != machine->catalog.state.keys || used_bytes != machine->catalog.state.used_bytes ||
        (has_wrong_digest && !digest_repair_applies(machine))) {
        return corruption_error(machine->tables.database.path,
                                "its projects, tokens and sessions do not match the stored totals",
                                error);
    }
    return has_wrong_digest ? repair_digests(machine, error) : ERROR_NONE;
}

enum error_code machine_load(struct machine *machine, struct error *error) {
    machine->keyspace.path = machine->tables.database.path;
    enum error_code code = load_meta(machine, error);
    code = code == ERROR_NONE ? load_projects(machine, error) : code;
    code = code == ERROR_NONE
               ? load_optional(machine, "settings", STATEMENT_SETTINGS_ALL, load_settings, error)
               : code;
    code = code == ERROR_NONE ? once_load(machine, &machine->executor.once, error) : code;
    if (code == ERROR_NONE) {
        code = tables_each(&machine->tables, STATEMENT_TOKEN_ALL, load_token, machine, error);
    }
    code = code == ERROR_NONE ? load_optional(machine, "replaced", STATEMENT_REPLACED_ALL,
                                              load_replaced_project, error)
                              : code;
    code = code == ERROR_NONE ? load_splits(machine, error) : code;
    code = code == ERROR_NONE ? load_expiring(machine, error) : code;
    code = code == ERROR_NONE ? load_credits(machine, error) : code;
    code = code == ERROR_NONE ? check_totals(machine, error) : code;
    code = code == ERROR_NONE ? load_watermark(machine, error) : code;
    if (code == ERROR_NONE && !expiry_is_exact(&machine->catalog.state) &&
        expiry_is_due(machine->catalog.state.next_expiry_ms, machine->catalog.state.clock_ms)) {
        code = corruption_error(machine->tables.database.path,
                                "it contains expired keys that should have been deleted", error);
    }
    machine->flushed = machine->catalog.state;
    buffer_assign(&machine->flushed_config, buffer_slice(&machine->catalog.config));
    return code;
}

/* Creates range tombstones for rows that were cleared but not yet deleted. */
static enum error_code clear_garbage(struct machine *machine, const struct database *old,
                                     struct error *error) {
    sqlite3_stmt *get = NULL;
    int rc = sqlite3_prepare_v2(old->handle, "SELECT project, epoch FROM garbage", -1, &get, NULL);
    while (rc == SQLITE_OK && (rc = sqlite3_step(get)) == SQLITE_ROW) {
        lsm_clear(machine->keyspace.lsm, (uint64_t)sqlite3_column_int64(get, 0),
                  (uint64_t)sqlite3_column_int64(get, 1), 1);
        rc = SQLITE_OK;
    }
    sqlite3_finalize(get);
    return rc == SQLITE_DONE ? ERROR_NONE : database_error(old, rc, error);
}

enum error_code machine_load_legacy(struct machine *machine, const struct database *old,
                                    struct error *error) {
    enum error_code code = clear_garbage(machine, old, error);
    code = code == ERROR_NONE ? machine_load(machine, error) : code;
    if (code == ERROR_NONE) {
        once_adopt_large(&machine->executor);
    }
    return code;
}

/* ---- read-only machines ---- */

enum error_code machine_load_to_read(struct machine *machine, const struct machine_options *options,
                                     struct error *error) {
    const struct lsm_options rows = {.path = machine->tables.database.path,
                                     .shard = machine->tables.database.handle,
                                     .filter_bytes = options->filter_bytes,
                                     .defers_filters = options->defers_filters,
                                     .files = options->files,
                                     .only_reads = true};
    enum error_code code = lsm_open(&machine->keyspace.lsm, &rows, error);
    return code == ERROR_NONE ? machine_load(machine, error) : code;
}

static enum error_code load_to_read(struct machine *machine, const struct machine_options *options,
                                    struct error *error) {
    enum error_code code =
        tables_open_to_read(&machine->tables, options->path, machine->executor.level_max, error);
    if (code == ERROR_NONE && options->cluster != NULL) {
        code = machine_check_identity(machine, options, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    if (!machine->tables.is_legacy) {
        return machine_load_to_read(machine, options, error);
    }
    code = lsm_open_legacy(&machine->keyspace.lsm, options->path, error);
    return code == ERROR_NONE ? machine_load_legacy(machine, &machine->tables.database, error)
                              : code;
}

enum error_code machine_open_to_read(struct machine **machine,
                                     const struct machine_options *options, struct error *error) {
    *machine = machine_new(options);
    (*machine)->only_reads = true;
    (*machine)->catalog.is_offline = true;
    enum error_code code = load_to_read(*machine, options, error);
    if (code != ERROR_NONE) {
        machine_free(*machine);
        *machine = NULL;
    }
    return code;
}

/* Until its first flush, a child has its parent's list, and its own split in a separate record. */
static enum error_code load_pending_split(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    struct slot_map listed;
    bool found;
    enum error_code code =
        tables_step_optional(tables, "birth", STATEMENT_PENDING_SPLIT_GET, &found, error);
    if (code != ERROR_NONE || !found) {
        return code;
    }
    if (machine_read_split(tables_bytes(tables, STATEMENT_PENDING_SPLIT_GET, 2), &listed)) {
        if (listed.n_splits > 0) {
            listed.splits[listed.n_splits - 1].index =
                tables_u64(tables, STATEMENT_PENDING_SPLIT_GET, 0);
        }
        slot_map_free(&machine->catalog.slots);
        machine->catalog.slots = listed;
    }
    tables_reset(tables, STATEMENT_PENDING_SPLIT_GET);
    return ERROR_NONE;
}

enum error_code machine_read_slots(const struct machine_options *options, struct slot_map *slots,
                                   struct error *error) {
    struct machine *machine = machine_new(options);
    enum error_code code =
        tables_open_to_read(&machine->tables, options->path, machine->executor.level_max, error);
    code = code == ERROR_NONE ? machine_check_identity(machine, options, error) : code;
    code = code == ERROR_NONE ? load_splits(machine, error) : code;
    code = code == ERROR_NONE ? load_pending_split(machine, error) : code;
    *slots = machine->catalog.slots;
    machine->catalog.slots = (struct slot_map){0};
    machine_free(machine);
    return code;
}

bool machine_is_legacy(const struct machine *machine) {
    return machine->tables.is_legacy;
}
