/* The state machine's part in splits (docs/splits.md).
 *
 * Shard 0 keeps the list of splits, which defines their order. The parent's SPLIT entry carries
 * that list and is applied twice: to the parent, and to a copy with the child's shard number
 * (child.c). Each drops the projects that belong to the other. */
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/apply.h"

/* ---- the table ---- */

/* The table exists only in shards that know of a split. */
enum error_code splits_load(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    bool found = false;
    slot_map_free(&machine->slots);
    enum error_code code = database_has_table(&tables->database, "splits", &found, error);
    code = code == ERROR_NONE && found ? tables_step(tables, STATEMENT_SPLITS_GET, &found, error)
                                       : code;
    if (code != ERROR_NONE || !found) {
        return code;
    }
    if (!slot_map_decode(tables_bytes(tables, STATEMENT_SPLITS_GET, 0), &machine->slots)) {
        code = error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: its list of splits is invalid; see docs/corruption.md",
                         tables->database.path);
    }
    tables_reset(tables, STATEMENT_SPLITS_GET);
    machine->state.split_steps = slot_map_steps(&machine->slots);
    return code;
}

static void save(struct machine *machine) {
    struct buffer bytes = {0};
    slot_map_encode(&machine->slots, &bytes);
    tables_note(&machine->tables, STATEMENT_SPLITS_MAKE);
    tables_bytes_are(&machine->tables, buffer_slice(&bytes));
    tables_note(&machine->tables, STATEMENT_SPLITS_PUT);
    buffer_free(&bytes);
    machine->state.split_steps = slot_map_steps(&machine->slots);
}

const struct slot_map *machine_slots(const struct machine *machine) {
    return &machine->slots;
}

/* ---- project ownership ---- */

static bool is_own(const struct machine *machine, struct slice project) {
    if (project_is_of_credentials(project)) {
        return machine->shard == 0;
    }
    return slot_map_owner(&machine->slots, project_slot(project)) == machine->shard;
}

bool splits_refuse(const struct machine *machine, const struct command *command,
                   struct result *result) {
    const struct slot_map *slots = &machine->slots;
    if (slots->n_splits == 0 || command_has(command->kind, TRAIT_PROJECTLESS) ||
        projects_find(&machine->projects, command->project) != NULL ||
        is_own(machine, command->project)) {
        return false;
    }
    unsigned newest = slot_map_shards(slots) - 1;
    const struct split *split = slot_map_split(slots, newest);
    result_set_elsewhere(result, newest, split != NULL ? split->index : 0);
    return true;
}

/* ---- shard 0: the list ---- */

/* Returns false and sets an error result if the split is not possible. */
static bool check_plan(const struct slot_map *slots, uint64_t child, const struct split *split,
                       struct result *result) {
    unsigned all = slot_map_count(slots, split->parent, 0, SLOT_COUNT - 1);
    unsigned taken = slot_map_count(slots, split->parent, split->first, split->last);
    if (slot_map_open_split(slots) != NULL || child != slot_map_shards(slots)) {
        result_set_error(result, ERROR_BUSY, "another split is under way; try again");
    } else if (child >= LIMIT_SHARDS) {
        result_set_error(result, ERROR_TOOBIG, "a cluster has at most %d shards", LIMIT_SHARDS);
    } else if (taken == 0 || taken == all) {
        result_set_error(result, ERROR_INVALID, "shard %u has %s", split->parent,
                         all == 1 ? "a single slot, and cannot be split" : "no such slots");
    } else {
        return true;
    }
    return false;
}

enum error_code apply_plan_split(const struct batch_context *batch, const struct command *command,
                                 struct result *result, struct error *error) {
    (void)error;
    struct slot_map *slots = &batch->machine->slots;
    struct reader args = reader_make(command->args);
    uint64_t founded = apply_next_number(&args);
    uint64_t child = apply_next_number(&args);
    struct split split = {0};
    split.parent = (uint16_t)apply_next_number(&args);
    split.first = (uint16_t)(apply_next_number(&args) % SLOT_COUNT);
    split.last = (uint16_t)(apply_next_number(&args) % SLOT_COUNT);
    if (slots->n_splits == 0) {
        slots->n_founded = founded > 0 && founded <= LIMIT_SHARDS ? (unsigned)founded : 1;
    }
    if (check_plan(slots, child, &split, result) && slot_map_note(slots, (unsigned)child, split)) {
        save(batch->machine);
        result->kind = RESULT_INTEGER;
        result->integer = (int64_t)child;
    }
    return ERROR_NONE;
}

static enum error_code read_list(const struct command *command, struct slot_map *told,
                                 struct error *error) {
    struct reader args = reader_make(command->args);
    return slot_map_decode(command_next_arg(&args), told)
               ? ERROR_NONE
               : error_set(error, ERROR_CORRUPT, "the list of splits is invalid");
}

/* The command carries the whole list, because after `recover` this shard may lack a planned split
 * that the parent knows. */
enum error_code apply_note_split(const struct batch_context *batch, const struct command *command,
                                 struct result *result, struct error *error) {
    (void)result;
    struct slot_map *slots = &batch->machine->slots;
    struct slot_map told;
    enum error_code code = read_list(command, &told, error);
    if (code != ERROR_NONE) {
        return code;
    }
    slots->n_founded = slots->n_splits == 0 ? told.n_founded : slots->n_founded;
    if (slot_map_join(slots, &told)) {
        save(batch->machine);
    }
    slot_map_free(&told);
    return ERROR_NONE;
}

/* ---- parent and child ---- */

bool splits_is_due(const struct machine *machine, const struct slot_map *told) {
    const struct split *planned = slot_map_open_split(told);
    return planned != NULL && planned->index == 0 &&
           slot_map_steps(&machine->slots) <= slot_map_steps(told) &&
           (planned->parent == machine->shard || slot_map_newest(told) == machine->shard);
}

/* The dropped projects continue to exist in the other shard, so no change events are emitted. */
static void drop_others(const struct batch_context *batch) {
    struct machine *machine = batch->machine;
    struct projects *projects = &machine->projects;
    struct machine_events *events = machine->events;
    bool *goes = mem_zalloc(projects->count, sizeof *goes);
    machine->events = NULL;
    slot_map_index(&machine->slots);
    for (size_t i = 0; i < projects->count; i++) {
        goes[i] = !is_own(machine, project_name(projects->by_id[i]));
        if (goes[i]) {
            apply_empty_project(batch, projects->by_id[i]);
        }
    }
    projects_remove_some(projects, goes);
    machine->events = events;
    mem_free(goes);
}

/* A duplicate entry for the same split, proposed by another leader, has no effect. */
enum error_code apply_split(const struct batch_context *batch, const struct command *command,
                            struct result *result, struct error *error) {
    (void)result;
    struct machine *machine = batch->machine;
    struct slot_map told;
    enum error_code code = read_list(command, &told, error);
    if (code != ERROR_NONE || !splits_is_due(machine, &told)) {
        slot_map_free(&told);
        return code;
    }
    told.splits[told.n_splits - 1].index = batch->index;
    slot_map_free(&machine->slots);
    machine->slots = told;
    save(machine);
    drop_others(batch);
    return ERROR_NONE;
}

void splits_catch_up(struct machine *machine, const struct slot_map *known) {
    if (known->n_splits == 0) {
        return;
    }
    if (slot_map_steps(known) >= slot_map_steps(&machine->slots)) {
        slot_map_free(&machine->slots);
        machine->slots.n_founded = known->n_founded;
        (void)slot_map_join(&machine->slots, known);
        save(machine);
    }
    drop_others(&(struct batch_context){.machine = machine, .now_ms = machine->state.clock_ms});
}

/* ---- where to split ---- */

enum error_code read_split_point(struct machine *machine, const struct project *project,
                                 const struct command *command, struct result *result,
                                 struct error *error) {
    (void)project;
    (void)error;
    struct reader args = reader_make(command->args);
    uint64_t by = apply_next_number(&args);
    uint64_t *weights = mem_zalloc(SLOT_COUNT, sizeof *weights);
    uint64_t all = 0;
    for (size_t i = 0; i < machine->projects.count; i++) {
        const struct project *each = machine->projects.by_id[i];
        if (project_is_of_credentials(project_name(each))) {
            continue;
        }
        uint64_t weight = by == SPLIT_BY_LOAD    ? request_rate_of(each->rate, read_now_ms(machine))
                          : by == SPLIT_BY_BYTES ? each->used_bytes
                                                 : 1;
        weights[project_slot(project_name(each))] += weight;
        all += weight;
    }
    uint64_t best = 0;
    uint64_t lighter = 0;
    uint64_t below = 0;
    for (unsigned slot = 0; slot < SLOT_COUNT; below += weights[slot++]) {
        uint64_t less = below < all - below ? below : all - below;
        if (less > lighter && weights[slot] > 0) {
            best = slot;
            lighter = less;
        }
    }
    mem_free(weights);
    result->kind = RESULT_INTEGERS;
    buffer_put_u64(&result->data, best);
    buffer_put_u64(&result->data, lighter);
    buffer_put_u64(&result->data, all);
    return ERROR_NONE;
}
