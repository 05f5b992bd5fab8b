#include "tests/sim/checks/live_keys.h"

#include "node/lsm/row/digest.h"
#include "node/machine/persist/instance.h"
#include "tests/sim/platform/kernel.h"

static uint64_t sum_database(struct machine *machine, const struct project *database) {
    struct internal_key key = {.project = database->rows_id, .epoch = database->epoch};
    struct lsm_iterator *rows = lsm_iterator_begin(machine->keyspace.lsm, key);
    uint64_t sum = 0;
    for (;;) {
        struct error error;
        struct row row;
        bool found;
        if (lsm_iterator_next(rows, &found, &key, &row, &error) != ERROR_NONE) {
            sim_fail("RECOUNT %s", error.message);
        }
        if (!found || key.project != database->rows_id) {
            break;
        }
        if (!expiry_has_passed(&machine->catalog, row.expires_at_ms)) {
            sum += digest_mix(row.hash + project_row_version(database, row.version));
        }
    }
    lsm_iterator_end(rows);
    return sum;
}

uint64_t live_keys_sum(struct machine *machine) {
    const struct projects *projects = &machine->catalog.projects;
    uint64_t sum = 0;
    for (size_t i = 0; i < projects->count; i++) {
        const struct project *project = projects->by_id[i];
        if ((project->kind == PROJECT_OF_USER || project->kind == PROJECT_OF_DATABASE) &&
            !project->is_staged) {
            sum += sum_database(machine, project);
        }
    }
    return sum;
}
