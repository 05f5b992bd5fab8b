#include "node/machine/keyspace/savepoint.h"

#include "node/machine/keyspace/quota.h"

/* ---- keyspace.on_change ---- */

/* The key's name follows this struct. */
struct change {
    const struct project *project;
    struct key old;
    struct row row;
};

static void defer_change(void *data, const struct project *project, const struct key *old,
                         const struct row *row) {
    struct savepoint *savepoint = data;
    const struct change change = {project, *old, *row};
    if (old->exists != row->exists || old->expires_at_ms != row->expires_at_ms) {
        buffer_append(&savepoint->changes, &change, sizeof change);
        buffer_append_slice(&savepoint->changes, old->name);
    }
}

static void end_savepoint(struct keyspace *keyspace) {
    struct savepoint *savepoint = keyspace->savepoint;
    keyspace->savepoint = NULL;
    if (savepoint->on_change == NULL) {
        return;
    }
    keyspace->on_change = savepoint->on_change;
    keyspace->on_change_data = savepoint->on_change_data;
    struct reader changes = reader_make(buffer_slice(&savepoint->changes));
    while (changes.rest.size > 0 && keyspace->on_change != NULL) {
        struct change change;
        struct slice record = reader_take(&changes, sizeof change);
        ASSERT(record.data != NULL);
        memcpy(&change, record.data, sizeof change);
        change.old.name = reader_take(&changes, change.old.name.size);
        keyspace->on_change(keyspace->on_change_data, change.project, &change.old, &change.row);
    }
    buffer_free(&savepoint->changes);
}

/* ---- saving ---- */

static void save_project(struct savepoint *savepoint, struct project *project) {
    struct saved_project *saved = &savepoint->projects[savepoint->n_projects++];
    saved->project = project;
    memcpy(saved->fields, project, sizeof saved->fields);
}

/* Records the current usage of the databases whose bits are set. */
static void set_base(struct operation *op, unsigned databases) {
    struct savepoint *savepoint = op->context->keyspace->savepoint;
    for (struct project *each = operation_owner(op); each != NULL; each = project_next_live(each)) {
        if ((databases >> each->database & 1) != 0) {
            savepoint->base_bytes[each->database] = each->used_bytes;
        }
    }
}

void savepoint_begin(struct operation *op, struct savepoint *savepoint) {
    struct keyspace *keyspace = op->context->keyspace;
    const struct catalog *catalog = keyspace->catalog;
    ASSERT(keyspace->savepoint == NULL && !keyspace->is_mirror);
    keyspace->savepoint = savepoint;
    savepoint->defers_quota = false;
    savepoint->requested_bytes = 0;
    savepoint->replacement_bytes = 0;
    memset(savepoint->base_bytes, 0, sizeof savepoint->base_bytes);
    set_base(op, (1U << LIMIT_DATABASES) - 1);
    savepoint->state = catalog->state;
    savepoint->last_project_id = catalog->projects.last_id;
    savepoint->statements_size = catalog->statements.size;
    savepoint->n_projects = 0;
    for (struct project *each = operation_owner(op); each != NULL; each = each->next_database) {
        save_project(savepoint, each);
        if (each->pages != NULL) {
            save_project(savepoint, each->pages);
        }
    }
    if (keyspace->events != NULL) {
        savepoint->events = *keyspace->events;
    }
    savepoint->on_change = keyspace->on_change;
    if (keyspace->on_change != NULL) {
        savepoint->on_change_data = keyspace->on_change_data;
        savepoint->changes = (struct buffer){0};
        keyspace->on_change = defer_change;
        keyspace->on_change_data = savepoint;
    }
    lsm_savepoint(keyspace->lsm);
}

/* ---- the quota ---- */

/* The replacement's own check sees the earlier writes, which no quota has checked and which later
 * writes can undo. It therefore counts toward the net growth, unless it may exceed the quota. Below
 * feature level 8, the replacement and the other writes are checked separately. */
void savepoint_note_replacement(struct operation *op, unsigned replaced, bool overdraws) {
    struct savepoint *savepoint = op->context->keyspace->savepoint;
    if (savepoint == NULL || !savepoint->defers_quota ||
        op->context->catalog->state.level < MACHINE_LEVEL_8) {
        return;
    }
    if (overdraws) {
        set_base(op, replaced);
        return;
    }
    for (struct project *each = operation_owner(op); each != NULL; each = project_next_live(each)) {
        savepoint->replacement_bytes +=
            (replaced >> each->database & 1) != 0 ? each->used_bytes : 0;
    }
}

/* The quota judges growth that has not happened yet, so it sees the usage of the base. */
void savepoint_check_quota(struct operation *op) {
    struct savepoint *savepoint = op->context->keyspace->savepoint;
    savepoint->defers_quota = false;
    if (savepoint->requested_bytes == 0 || !operation_may_continue(op) ||
        !keyspace_ensure_project(op)) {
        return;
    }
    uint64_t added[LIMIT_DATABASES] = {0}; /* A negative difference wraps around. */
    int64_t growth = 0;
    for (struct project *each = op->project->owner; each != NULL; each = project_next_live(each)) {
        added[each->database] = each->used_bytes - savepoint->base_bytes[each->database];
        each->used_bytes -= added[each->database];
        growth += (int64_t)added[each->database];
    }
    /* Growth that no command has requested, such as a delivery, has its own check. */
    int64_t requested = (int64_t)(savepoint->requested_bytes + savepoint->replacement_bytes);
    (void)keyspace_admit(op, growth < requested ? growth : requested);
    for (struct project *each = op->project->owner; each != NULL; each = project_next_live(each)) {
        each->used_bytes += added[each->database];
    }
}

/* ---- ending ---- */

void savepoint_commit(struct operation *op) {
    struct keyspace *keyspace = op->context->keyspace;
    end_savepoint(keyspace);
    if (lsm_commit(keyspace->lsm)) {
        keyspace_free_cleared_rows(keyspace);
    }
}

static void restore_project(const struct saved_project *saved) {
    struct project *project = saved->project;
    const struct project current = *project;
    memcpy(project, saved->fields, sizeof saved->fields);
    project->node = current.node;
    project->next_dirty = current.next_dirty;
    project->is_dirty = current.is_dirty;
    project->rate = current.rate;
}

static void restore_events(struct machine_events *events, const struct machine_events *saved) {
    if (events != NULL && !events->lost) {
        struct buffer bytes = events->bytes;
        bytes.size = saved->bytes.size;
        *events = *saved;
        events->bytes = bytes;
    }
}

void savepoint_roll_back(struct operation *op) {
    struct keyspace *keyspace = op->context->keyspace;
    struct savepoint *savepoint = keyspace->savepoint;
    struct catalog *catalog = keyspace->catalog;
    struct projects *projects = &catalog->projects;
    lsm_roll_back(keyspace->lsm);
    keyspace_end_request(keyspace); /* A loaded value may belong to a row that is gone. */
    for (; projects->last_id > savepoint->last_project_id; projects->last_id--) {
        projects_remove(projects, projects->by_id[projects->count - 1]);
    }
    for (unsigned i = 0; i < savepoint->n_projects; i++) {
        restore_project(&savepoint->projects[i]);
    }
    savepoint->state.next_eviction_ms = catalog->state.next_eviction_ms;
    catalog->state = savepoint->state;
    catalog->statements.size = savepoint->statements_size;
    restore_events(keyspace->events, &savepoint->events);
    savepoint->changes.size = 0;
    end_savepoint(keyspace);
    op->project = projects_find(projects, op->command->project);
}
