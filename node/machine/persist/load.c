/* Loads the in-memory state from the metadata database, and checks its consistency. */
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/notifications.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/machine_internal.h"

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

static enum error_code damaged(const struct machine *machine, struct error *error,
                               const char *what) {
    return error_set(error, ERROR_CORRUPT, "%s is corrupt: %s; see docs/corruption.md",
                     machine->tables.database.path, what);
}

/* Steps to the meta row, which the caller resets. */
static enum error_code step_to_meta(struct machine *machine, struct error *error) {
    bool found = false;
    enum error_code code = tables_step(&machine->tables, STATEMENT_META_GET, &found, error);
    if (code == ERROR_NONE && !found) {
        return damaged(machine, error, "its metadata row is missing");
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
    machine->state = (struct machine_state){
        .applied_index = tables_u64(tables, get, META_APPLIED_INDEX),
        .applied_term = tables_u64(tables, get, META_APPLIED_TERM),
        .config_index = tables_u64(tables, get, META_CONFIG_INDEX),
        .clock_ms = tables_u64(tables, get, META_CLOCK),
        .digest = tables_u64(tables, get, META_DIGEST),
        .keys = tables_u64(tables, get, META_KEYS),
        .used_bytes = tables_u64(tables, get, META_USED_BYTES),
        .wall_offset_ms = (int64_t)tables_u64(tables, get, META_WALL_OFFSET),
    };
    buffer_assign(&machine->config, tables_bytes(tables, get, META_CONFIG));
    projects_free(&machine->projects);
    machine->projects.last_id = tables_u64(tables, get, META_LAST_PROJECT);
    tables_reset(tables, get);
    machine->state.level = machine->tables.level;
    return ERROR_NONE;
}

static enum error_code load_project(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_PROJECT_ALL;
    struct slice name = tables_bytes(tables, all, PROJECT_NAME);
    uint64_t id = tables_u64(tables, all, PROJECT_ID);
    /* Projects are read in order of their IDs, which are unique and positive as signed numbers. */
    if (id == 0 || id > INT64_MAX || !projects_have_room(&machine->projects, name) ||
        name.size > PROJECT_NAME_MAX) {
        return damaged(machine, error, "its list of projects is invalid");
    }
    struct project *project = projects_add(&machine->projects, name, id);
    project->epoch = tables_u64(tables, all, PROJECT_EPOCH);
    project->quota = tables_u64(tables, all, PROJECT_QUOTA);
    project->used_bytes = tables_u64(tables, all, PROJECT_USED_BYTES);
    project->keys = tables_u64(tables, all, PROJECT_KEYS);
    project->digest = tables_u64(tables, all, PROJECT_DIGEST);
    notifications_load(&machine->projects, project);
    return ERROR_NONE;
}

static enum error_code load_projects(struct machine *machine, struct error *error) {
    for (;;) {
        bool found = false;
        enum error_code code = tables_step(&machine->tables, STATEMENT_PROJECT_ALL, &found, error);
        if (code != ERROR_NONE) {
            return code;
        }
        if (!found) {
            return projects_have_twins(&machine->projects)
                       ? damaged(machine, error, "its list of projects is invalid")
                       : ERROR_NONE;
        }
        code = load_project(machine, error);
        if (code != ERROR_NONE) {
            tables_reset(&machine->tables, STATEMENT_PROJECT_ALL);
            return code;
        }
    }
}

/* The totals in the meta row are redundant, so they reveal a file that mixes two states. */
static enum error_code check_totals(struct machine *machine, struct error *error) {
    uint64_t keys = 0;
    uint64_t used_bytes = 0;
    uint64_t digest = 0;
    for (size_t i = 0; i < machine->projects.count; i++) {
        const struct project *project = machine->projects.by_id[i];
        keys += project->keys;
        used_bytes += project->used_bytes;
        digest += project->digest + digest_project(project->seed, project->quota);
    }
    digest += machine->once.digest;
    digest += machine->tokens.digest;
    if (keys != machine->state.keys || used_bytes != machine->state.used_bytes ||
        digest != machine->state.digest) {
        return damaged(machine, error,
                       "its projects, tokens and sessions do not match the stored totals");
    }
    return ERROR_NONE;
}

enum error_code machine_load(struct machine *machine, struct error *error) {
    enum error_code code = load_meta(machine, error);
    if (code == ERROR_NONE) {
        code = load_projects(machine, error);
    }
    if (code == ERROR_NONE) {
        code = once_load(machine, &machine->once, error);
    }
    if (code == ERROR_NONE) {
        code = tokens_load(machine, error);
    }
    if (code == ERROR_NONE) {
        code = splits_load(machine, error);
    }
    if (code == ERROR_NONE) {
        code = check_totals(machine, error);
    }
    if (code == ERROR_NONE) {
        code = expiry_load(machine, error);
    }
    if (code == ERROR_NONE && !expiry_is_exact(&machine->state) &&
        expiry_is_due(machine->state.next_expiry_ms, machine->state.clock_ms)) {
        code = damaged(machine, error, "it contains expired keys that should have been deleted");
    }
    machine->flushed = machine->state;
    buffer_assign(&machine->flushed_config, buffer_slice(&machine->config));
    return code;
}
