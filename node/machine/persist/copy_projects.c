/* Copies projects unchanged from one machine to another. */
#include "node/machine/catalog/level.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/once/once_store.h"
#include "node/machine/persist/flush.h"
#include "protocol/slot.h"

/* Takes the highest applied index, because versions are log indexes and must not be reused. Takes
 * the earliest clock, so that no key expires early. That could revive expired keys and tokens that
 * are not purged yet, so those are not copied. */
static void merge_state(struct machine *machine, const struct machine_state *other) {
    struct machine_state *state = &machine->catalog.state;
    if (state->applied_index == 0 || other->clock_ms < state->clock_ms) {
        state->clock_ms = other->clock_ms;
    }
    if (other->applied_index > state->applied_index) {
        state->applied_index = other->applied_index;
        state->wall_offset_ms = other->wall_offset_ms;
    }
    if (other->applied_term > state->applied_term) {
        state->applied_term = other->applied_term;
    }
    if (other->level > state->level) {
        catalog_set_level(&machine->catalog, other->level);
    }
}

/* An expired collection is copied and then purged, which turns its pages into garbage. */
static enum error_code copy_row(struct machine *machine, struct project *project, struct slice key,
                                const struct row *row, struct slice value, bool is_expired,
                                struct error *error) {
    if (!row_import(&machine->keyspace, project, key, row, value)) {
        return collection_corruption_error(project, error);
    }
    enum error_code code =
        is_expired ? row_purge(&machine->keyspace, project, key, row->expires_at_ms, error)
                   : ERROR_NONE;
    if (code == ERROR_NONE && machine_state(machine).has_many_rows) {
        code = machine_force_flush(machine, error);
        machine_enforce_memory_limit(machine);
    }
    return code;
}

static enum error_code copy_rows(struct machine *machine, struct project *project,
                                 struct machine *from, const struct project *original,
                                 struct error *error) {
    uint64_t expired_digest = 0;
    project->epoch = original->epoch;
    struct lsm_iterator *walk =
        lsm_iterator_begin(from->keyspace.lsm, (struct internal_key){.project = original->rows_id,
                                                                     .epoch = original->epoch});
    struct buffer value = {0};
    enum error_code code = ERROR_NONE;
    while (code == ERROR_NONE) {
        struct internal_key row_key;
        struct row row;
        bool found;
        code = lsm_iterator_next(walk, &found, &row_key, &row, error);
        if (code != ERROR_NONE || !found || row_key.project != original->rows_id) {
            break;
        }
        /* The expiry of a garbage row or a receipt only schedules work for the purge. */
        bool is_expired =
            !original->holds_pages && expiry_has_passed(&from->catalog, row.expires_at_ms);
        expired_digest += is_expired ? row.hash : 0;
        if (is_expired && row.type == KEY_STRING) {
            continue;
        }
        row.version = project_row_version(original, row.version);
        value.size = 0;
        code = lsm_iterator_value(walk, &value, error);
        code = code == ERROR_NONE ? copy_row(machine, project, row_key.key, &row,
                                             buffer_slice(&value), is_expired, error)
                                  : code;
    }
    buffer_free(&value);
    lsm_iterator_end(walk);
    if (code == ERROR_NONE && project->digest + expired_digest != original->digest) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: the rows of project %s do not match its totals",
                         from->tables.database.path, project_label(project_name(project)).text);
    }
    return code;
}

static enum error_code copy_project(struct machine *machine, struct machine *from,
                                    const struct project *original, struct error *error) {
    struct slice name = project_name(original);
    struct project *project = catalog_add_project(&machine->catalog, name, original->quota);
    struct slice settings = buffer_slice(&original->settings);
    if (project == NULL ||
        (settings.size > 0 && !settings_change(&machine->catalog, project, settings))) {
        return error_set(error, ERROR_TOOBIG, "a shard holds at most %d projects", LIMIT_PROJECTS);
    }
    for (unsigned i = 0; i < original->n_tokens; i++) {
        if (!expiry_has_passed(&from->catalog, original->tokens[i].expires_at_ms)) {
            token_add(&machine->catalog, project, &original->tokens[i]);
        }
    }
    /* The companion comes first, because expired collections add rows to it. */
    enum error_code code = ERROR_NONE;
    const struct project *pages = original->pages;
    if (pages != NULL) {
        struct project *companion =
            catalog_add_project(&machine->catalog, project_name(pages), pages->last_collection_id);
        code = copy_rows(machine, companion, from, pages, error);
    }
    return code == ERROR_NONE ? copy_rows(machine, project, from, original, error) : code;
}

enum error_code machine_copy_projects(struct machine *machine, struct machine *from, unsigned shard,
                                      unsigned n_shards, struct error *error) {
    enum error_code code = ERROR_NONE;
    merge_state(machine, &from->catalog.state);
    once_copy_tombstones(&machine->executor, &from->executor);
    for (size_t i = 0; i < from->catalog.projects.count && code == ERROR_NONE; i++) {
        const struct project *project = from->catalog.projects.by_id[i];
        struct slice name = project_name(project);
        unsigned owner = project_has_trait(project, KIND_IN_SHARD_0)
                             ? 0
                             : slot_shard(project_slot(name), n_shards);
        if (owner == shard && !project_has_trait(project, KIND_COPIED_WITH_PARENT) &&
            !project->is_staged) {
            code = copy_project(machine, from, project, error);
        }
    }
    code = code == ERROR_NONE ? machine_force_flush(machine, error) : code;
    /* Closing would also checkpoint, but would not report a full disk. */
    return code == ERROR_NONE ? database_checkpoint(&machine->tables.database, error) : code;
}
