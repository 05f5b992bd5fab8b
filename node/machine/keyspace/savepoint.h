/* Makes a request all-or-nothing. A rollback restores the rows, totals and events of one project
 * with all of its databases, and removes the projects that the request has created. The request
 * must not change tokens or settings, or remove a project. Savepoints do not nest. */
#pragma once

#include "node/machine/keyspace/context.h"

struct saved_project {
    struct project *project;
    uint8_t fields[sizeof(struct project)];
};

struct savepoint {
    /* While this is set, commands add their growth to the sum instead of checking the quota. */
    bool defers_quota;
    uint64_t requested_bytes;
    uint64_t replacement_bytes;           /* see savepoint_note_replacement() */
    uint64_t base_bytes[LIMIT_DATABASES]; /* the usage from which the net growth is measured */

    /* The remaining fields are private. */
    struct machine_state state;
    struct machine_events events;
    uint64_t last_project_id;
    size_t statements_size;
    keyspace_change_fn on_change;
    void *on_change_data;
    struct buffer changes; /* the calls of that function, which wait for the commit */
    unsigned n_projects;
    struct saved_project projects[2 * DATABASE_NUMBERS]; /* the databases and their companions */
};

/* The struct need not be initialized. It is keyspace.savepoint until the commit or rollback. */
void savepoint_begin(struct operation *op, struct savepoint *savepoint);
/* Records that the databases whose bits are set were replaced. */
void savepoint_note_replacement(struct operation *op, unsigned replaced, bool overdraws);
/* Ends the deferral, and refuses the request unless its net growth fits the quota. */
void savepoint_check_quota(struct operation *op);
void savepoint_commit(struct operation *op);
void savepoint_roll_back(struct operation *op);
