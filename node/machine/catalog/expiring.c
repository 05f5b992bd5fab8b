#include "node/machine/catalog/expiring.h"

void expiring_subtract(struct catalog *catalog, struct project *project,
                       struct expiring_keys removed) {
    expiring_add(catalog, project, (struct expiring_keys){-removed.count, -removed.expiry_sum_s});
}

static bool is_counted(const struct catalog *catalog, const struct project *project,
                       struct slice key) {
    const struct expiring_progress *progress = &catalog->expiring;
    return !catalog->state.is_counting_expiring || project->rows_id < progress->rows_id ||
           (project->rows_id == progress->rows_id &&
            slice_compare(key, buffer_slice(&progress->key)) < 0);
}

void expiring_note_change(struct catalog *catalog, struct project *project, struct slice key,
                          uint64_t old_ms, uint64_t new_ms) {
    if (expiring_applies_to(project) && is_counted(catalog, project, key)) {
        const struct expiring_keys before = expiring_of_key(old_ms),
                                   after = expiring_of_key(new_ms);
        expiring_add(catalog, project,
                     (struct expiring_keys){after.count - before.count,
                                            after.expiry_sum_s - before.expiry_sum_s});
    }
}

void expiring_save(struct catalog *catalog, struct project *project) {
    if (!catalog->expiring.has_table) {
        return;
    }
    if (project->expiring.count > 0) {
        STATEMENT_QUEUE(&catalog->statements, STATEMENT_EXPIRING_PUT, SQL_NUMBER(project->id),
                        SQL_NUMBER(project->expiring.count),
                        SQL_NUMBER(project->expiring.expiry_sum_s));
    } else if (project->has_expiring_row) {
        STATEMENT_QUEUE(&catalog->statements, STATEMENT_EXPIRING_REMOVE, SQL_NUMBER(project->id));
    }
    project->has_expiring_row = project->expiring.count > 0;
}

void expiring_create_table(struct catalog *catalog) {
    if (catalog->expiring.has_table || catalog->state.is_counting_expiring ||
        catalog->state.level < MACHINE_LEVEL_6) {
        return;
    }
    statement_queue(&catalog->statements, STATEMENT_EXPIRING_MAKE, NULL, 0);
    catalog->expiring.has_table = true;
    for (size_t i = 0; i < catalog->projects.count; i++) {
        expiring_save(catalog, catalog->projects.by_id[i]);
    }
}
