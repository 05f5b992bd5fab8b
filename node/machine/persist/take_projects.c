/* Copies projects unchanged from one machine to another. */
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/machine_internal.h"
#include "protocol/slot.h"

/* Takes the highest applied index, because versions are log indexes and must not be reused. Takes
 * the earliest clock, so that no key expires early. That could revive expired keys and tokens that
 * are not purged yet, so those are not copied. */
static void take_state(struct machine *machine, const struct machine_state *other) {
    struct machine_state *state = &machine->state;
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
        state->level = other->level;
        tables_u64_is(&machine->tables, other->level);
        tables_note(&machine->tables, STATEMENT_LEVEL_PUT);
    }
}

static enum error_code take_row(struct machine *machine, struct project *project, struct slice key,
                                const struct row *row, struct slice value, struct error *error) {
    enum error_code code = row_put(machine, project, key, &(struct row){0}, value,
                                   row->expires_at_ms, row->version, MACHINE_EVENT_SET, error);
    if (code == ERROR_NONE && machine_state(machine).has_many_rows) {
        code = machine_flush_anyway(machine, error);
        machine_hold_to_limit(machine);
    }
    return code;
}

static enum error_code take_rows(struct machine *machine, struct project *project,
                                 struct machine *from, const struct project *original,
                                 uint64_t *expired_digest, struct error *error) {
    struct lsm_iterator *walk = lsm_iterator_begin(
        from->lsm, (struct row_place){.project = original->id, .epoch = original->epoch});
    struct buffer value = {0};
    enum error_code code = ERROR_NONE;
    while (code == ERROR_NONE) {
        struct row_place place;
        struct row row;
        bool found;
        code = lsm_iterator_next(walk, &found, &place, &row, error);
        if (code != ERROR_NONE || !found || place.project != original->id) {
            break;
        }
        if (expiry_has_passed(from, row.expires_at_ms)) {
            *expired_digest += row.hash;
            continue;
        }
        value.size = 0;
        code = lsm_iterator_value(walk, &value, error);
        code = code == ERROR_NONE
                   ? take_row(machine, project, place.key, &row, buffer_slice(&value), error)
                   : code;
    }
    buffer_free(&value);
    lsm_iterator_end(walk);
    return code;
}

static enum error_code take_project(struct machine *machine, struct machine *from,
                                    const struct project *original, struct error *error) {
    struct slice name = project_name(original);
    if (!projects_have_room(&machine->projects, name)) {
        return error_set(error, ERROR_TOOBIG, "a shard holds at most %d projects", LIMIT_PROJECTS);
    }
    struct project *project = projects_add(&machine->projects, name, machine->projects.last_id + 1);
    project->epoch = original->epoch;
    project->quota = original->quota;
    projects_mark_dirty(&machine->projects, project);
    machine->state.digest += digest_project(project->seed, project->quota);
    for (unsigned i = 0; i < original->n_tokens; i++) {
        if (!expiry_has_passed(from, original->tokens[i].expires_at_ms)) {
            token_add(machine, project, &original->tokens[i]);
        }
    }
    uint64_t expired_digest = 0;
    enum error_code code = take_rows(machine, project, from, original, &expired_digest, error);
    if (code == ERROR_NONE && project->digest + expired_digest != original->digest) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: the rows of project %s do not match its totals",
                         from->tables.database.path, project_label(name).text);
    }
    return code;
}

enum error_code machine_take_projects(struct machine *machine, struct machine *from, unsigned shard,
                                      unsigned n_shards, struct error *error) {
    enum error_code code = ERROR_NONE;
    take_state(machine, &from->state);
    once_take_tombstones(machine, from);
    for (size_t i = 0; i < from->projects.count && code == ERROR_NONE; i++) {
        const struct project *project = from->projects.by_id[i];
        struct slice name = project_name(project);
        unsigned owner =
            project_is_of_credentials(name) ? 0 : slot_shard(project_slot(name), n_shards);
        if (owner == shard) {
            code = take_project(machine, from, project, error);
        }
    }
    code = code == ERROR_NONE ? machine_flush_anyway(machine, error) : code;
    /* Closing would also checkpoint, but would not report a full disk. */
    return code == ERROR_NONE ? tables_empty_wal(&machine->tables, error) : code;
}
