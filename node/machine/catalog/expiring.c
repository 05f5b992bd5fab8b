#include "node/machine/catalog/expiring.h"

/* Later times count as this one, in the year 2242, so that the sum cannot overflow. */
#define LATEST_S (UINT64_C(1) << 33)

struct expiring_keys expiring_of_key(uint64_t expires_at_ms) {
    uint64_t at_s = expires_at_ms / 1000;
    return (struct expiring_keys){expires_at_ms != 0, at_s < LATEST_S ? at_s : LATEST_S};
}

void expiring_add(struct catalog *catalog, struct project *project, struct expiring_keys added) {
    project->expiring.count += added.count;
    project->expiring.sum_s += added.sum_s;
    if (!project->is_internal) {
        catalog->state.expiring.count += added.count;
        catalog->state.expiring.sum_s += added.sum_s;
    }
}

void expiring_subtract(struct catalog *catalog, struct project *project,
                       struct expiring_keys removed) {
    expiring_add(catalog, project, (struct expiring_keys){-removed.count, -removed.sum_s});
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
        expiring_subtract(catalog, project, expiring_of_key(old_ms));
        expiring_add(catalog, project, expiring_of_key(new_ms));
    }
}

void expiring_save(struct catalog *catalog, struct project *project) {
    if (!catalog->expiring.has_table) {
        return;
    }
    if (project->expiring.count > 0) {
        STATEMENT_QUEUE(&catalog->statements, STATEMENT_EXPIRING_PUT, SQL_NUMBER(project->id),
                        SQL_NUMBER(project->expiring.count), SQL_NUMBER(project->expiring.sum_s));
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
