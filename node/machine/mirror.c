#include "node/machine/mirror.h"

#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/pages.h"
#include "node/machine/persist/instance.h"
#include "node/tree/small_tree.h"

/* A mirror does not know its projects' totals. They start at a value that no deletions exhaust. */
#define TOTAL_BASE (INT64_C(1) << 56)

struct mirror {
    struct mirror_port port;
    struct machine *machine;
    struct project *database;
    uint64_t budget_bytes;
    uint64_t max_work;
};

static struct row_name name_of(const struct project *project, struct slice key) {
    return (struct row_name){project->holds_pages ? ROW_OF_PAGE : ROW_OF_KEY, key};
}

static enum error_code before_lookup(void *data, const struct project *project, struct slice key) {
    const struct mirror_port *port = data;
    return port->before_lookup(port->data, name_of(project, key)) ? ERROR_NONE : ERROR_STALE;
}

static void on_change(void *data, const struct project *project, const struct key *old,
                      const struct row *row) {
    const struct mirror_port *port = data;
    port->on_change(port->data, name_of(project, old->name),
                    !project->holds_pages && old->type == KEY_STRING && row->type == KEY_STRING);
}

static void open_machine(struct mirror *mirror) {
    const struct machine_options options = {
        .path = "scripts", .cluster = "scripts", .is_in_memory = true, .rows_bytes = GIB};
    struct error error;
    if (machine_open(&mirror->machine, &options, &error) != ERROR_NONE) {
        assert_fatal("cannot create the state machine for scripts: %s", error.message);
    }
    struct keyspace *keyspace = &mirror->machine->keyspace;
    mirror->machine->catalog.state.level = MACHINE_LEVEL_MAX;
    keyspace->is_mirror = true;
    keyspace->keeps_expired = true;
    keyspace->before_lookup = before_lookup;
    keyspace->on_change = on_change;
    keyspace->on_change_data = &mirror->port;
}

struct mirror *mirror_new(const struct mirror_port *port) {
    struct mirror *mirror = mem_zalloc(1, sizeof *mirror);
    mirror->port = *port;
    mirror->max_work = LIMIT_COMMAND_WORK;
    open_machine(mirror);
    return mirror;
}

void mirror_free(struct mirror *mirror) {
    machine_abandon(mirror->machine);
    mem_free(mirror);
}

static struct project *open_project(struct catalog *catalog, struct slice name) {
    struct project *project = projects_find(&catalog->projects, name);
    return project != NULL ? project : catalog_add_project(catalog, name, 0);
}

void mirror_select(struct mirror *mirror, struct slice database, uint64_t time_ms) {
    struct catalog *catalog = &mirror->machine->catalog;
    (void)open_project(catalog, project_owner(database));
    mirror->database = open_project(catalog, database);
    mirror->database->keys = TOTAL_BASE;
    keyspace_companion(&mirror->machine->keyspace, mirror->database)->keys = TOTAL_BASE;
    catalog->state.clock_ms = time_ms;
}

void mirror_set_level(struct mirror *mirror, unsigned level) {
    mirror->machine->catalog.state.level = level > MACHINE_LEVEL_5 ? level : MACHINE_LEVEL_5;
}

unsigned mirror_level(const struct mirror *mirror) {
    return mirror->machine->catalog.state.level;
}

static struct internal_key internal_key_for(const struct mirror *mirror, struct row_name name) {
    return internal_key_of(name.space == ROW_OF_PAGE ? mirror->database->pages : mirror->database,
                           name.key);
}

struct script_row mirror_get(const struct mirror *mirror, struct row_name name) {
    const struct memtable_row *kept =
        lsm_get_cached(mirror->machine->keyspace.lsm, internal_key_for(mirror, name));
    if (kept == NULL || !kept->row.exists) {
        return (struct script_row){0};
    }
    return (struct script_row){.exists = true,
                               .type = kept->row.type,
                               .value = memtable_row_value(kept),
                               .version = kept->row.version,
                               .expires_at_ms = kept->row.expires_at_ms};
}

void mirror_put(struct mirror *mirror, struct row_name name, const struct script_row *row) {
    struct lsm *lsm = mirror->machine->keyspace.lsm;
    const struct row stored = {
        .type = row->type, .version = row->version, .expires_at_ms = row->expires_at_ms};
    if (row->exists) {
        lsm_put(lsm, internal_key_for(mirror, name), false, &stored, row->value);
    } else if (mirror_get(mirror, name).exists) {
        lsm_delete(lsm, internal_key_for(mirror, name), false);
    }
}

void mirror_prefetch(const struct mirror *mirror, const struct row_name names[MIRROR_PREFETCH]) {
    struct internal_key keys[MIRROR_PREFETCH];
    const uint64_t seeds[MIRROR_PREFETCH] = {0}; /* Only rows in files need them. */
    for (unsigned i = 0; i < MIRROR_PREFETCH; i++) {
        keys[i] = internal_key_for(mirror, names[i]);
    }
    lsm_prefetch(mirror->machine->keyspace.lsm, keys, seeds, MIRROR_PREFETCH, false);
}

static void copy_keys(struct mirror *to, const struct mirror *from, uint64_t max_bytes) {
    struct lsm_iterator *iterator = lsm_iterator_begin(
        from->machine->keyspace.lsm, internal_key_of(from->database, (struct slice){0}));
    struct internal_key place;
    struct row stored;
    bool found;
    while (mirror_memory(to) <= max_bytes &&
           lsm_iterator_next(iterator, &found, &place, &stored, NULL) == ERROR_NONE && found &&
           place.project == from->database->id) {
        const struct row_name name = {ROW_OF_KEY, place.key};
        const struct script_row row = mirror_get(from, name);
        if (!expiry_is_due(row.expires_at_ms, from->machine->catalog.state.clock_ms)) {
            mirror_put(to, name, &row);
        }
    }
    lsm_iterator_end(iterator);
}

/* A machine without files cannot evict rows, so it is replaced. */
void mirror_trim(struct mirror *mirror, uint64_t max_bytes) {
    const struct mirror old = *mirror;
    open_machine(mirror);
    mirror_select(mirror, project_name(old.database), old.machine->catalog.state.clock_ms);
    copy_keys(mirror, &old, max_bytes);
    machine_abandon(old.machine);
    if (mirror_memory(mirror) > max_bytes) {
        machine_abandon(mirror->machine);
        open_machine(mirror);
    }
    mirror->database = NULL;
}

bool mirror_has_pages(const struct script_row *row) {
    struct head head;
    return row->type != KEY_STRING && head_decode(row->type, row->value, &head) && head.has_pages;
}

bool mirror_has_own_id(const struct script_row *row) {
    struct head head;
    return row->type != KEY_STRING && head_decode_prefix(row->value, &head) &&
           (head.id & MIRROR_ID_BIT) != 0;
}

void mirror_set_budget(struct mirror *mirror, uint64_t bytes, uint64_t work) {
    mirror->max_work = work;
    mirror->budget_bytes = bytes;
}

void mirror_begin_script(struct mirror *mirror) {
    struct machine *machine = mirror->machine;
    keyspace_end_request(&machine->keyspace);
    keyspace_begin_request(
        &machine->keyspace,
        machine->catalog.state.level >= MACHINE_LEVEL_6 ? mirror->budget_bytes : 0, 0);
    budget_limit_work(&machine->keyspace.budget, mirror->max_work);
    mirror->database->used_bytes = TOTAL_BASE;
}

/* ---- small hashes ---- */

struct small_hash {
    struct mirror *mirror;
    struct slice key;
    struct head head; /* `forest` is empty until it is read, and after any other lookup */
};

/* The row is missing if the command has to be aborted. */
static struct script_row look_up(struct mirror *mirror, struct row_name name) {
    if (!mirror->port.before_lookup(mirror->port.data, name)) {
        return (struct script_row){0};
    }
    return mirror_get(mirror, name);
}

static struct slice get_page(void *data, uint64_t number) {
    struct small_hash *hash = data;
    uint8_t bytes[PAGE_KEY_SIZE];
    hash->head.forest.size = 0;
    return look_up(hash->mirror,
                   (struct row_name){ROW_OF_PAGE, page_key(hash->head.id, number, bytes)})
        .value;
}

static enum small_tree_lookup find_field(struct small_hash *hash, struct slice field,
                                         struct slice *value) {
    if (hash->head.forest.size == 0) {
        const struct script_row row =
            look_up(hash->mirror, (struct row_name){ROW_OF_KEY, hash->key});
        if (row.type != KEY_HASH || !head_decode_prefix(row.value, &hash->head)) {
            return SMALL_TREE_NEEDS_FOREST;
        }
    }
    return small_tree_find(hash->head.forest, field, get_page, hash, value);
}

/* Most commands of a loop over jobs are HGET or HMGET on a small hash. No replica repeats them, so
 * they need not be charged as their handlers would. Returns false if the handler has to run. */
static bool read_small_hash(struct mirror *mirror, const struct command *command,
                            struct result *result) {
    enum { ARGS_MAX = 16 };
    struct budget *budget = &mirror->machine->keyspace.budget;
    bool is_single = command->kind == COMMAND_HGET;
    if ((!is_single && command->kind != COMMAND_HMGET) || command->n_args > ARGS_MAX ||
        budget->total.work == 0 || budget_is_spent(budget) ||
        !slice_equal(command->project, project_name(mirror->database))) {
        return false;
    }
    struct reader args = reader_make(command->args);
    struct small_hash hash = {mirror, .key = command_next_arg(&args)};
    struct result reply = {.kind = RESULT_NIL};
    if (!is_single) {
        result_begin_array(&reply, command->n_args - 1);
    }
    for (struct slice value; args.rest.size > 0;) {
        enum small_tree_lookup lookup = find_field(&hash, command_next_arg(&args), &value);
        if (lookup == SMALL_TREE_NEEDS_FOREST) {
            result_free(&reply);
            return false;
        }
        if (lookup == SMALL_TREE_FOUND) {
            (is_single ? result_set_bulk : result_add_bulk)(&reply, value);
        } else if (!is_single) {
            result_add_nil(&reply);
        }
    }
    budget_charge_work(budget, (uint64_t)(command->n_args - 1) * FOREST_COST_SEARCH);
    *result = reply;
    return true;
}

/* ---- commands ---- */

bool mirror_execute(struct mirror *mirror, const struct command *command, struct result *result) {
    struct error error;
    return read_small_hash(mirror, command, result) ||
           executor_execute(&mirror->machine->executor, command, VERSION_PENDING, result, &error) ==
               ERROR_NONE;
}

bool mirror_peek(struct mirror *mirror, const struct command *command, struct result *result) {
    const struct budget budget = mirror->machine->keyspace.budget;
    bool has_run = mirror_execute(mirror, command, result);
    mirror->machine->keyspace.budget = budget;
    return has_run;
}

uint64_t mirror_work_left(const struct mirror *mirror) {
    return mirror->machine->keyspace.budget.total.work;
}

int64_t mirror_growth(const struct mirror *mirror) {
    return (int64_t)mirror->database->used_bytes - TOTAL_BASE;
}

uint64_t mirror_memory(const struct mirror *mirror) {
    return lsm_memory(mirror->machine->keyspace.lsm).bytes +
           mirror->machine->catalog.projects.count * (sizeof(struct project) + PROJECT_NAME_MAX);
}
