/* The merge strategy of a file import: writes the entries in batches to one project or, with
 * --all-projects, to the project of each namespace. A dry run forms the same batches and checks
 * them against the quotas instead. */
#pragma once

#include "client/cli/progress.h"
#include "client/cli/transfer/import_file.h"

struct import_projects {
    uint64_t count;
    uint64_t n_new; /* did not exist before the import */
};

/* Returns 0, or prints the error and returns an exit code. `state` counts the accepted keys. */
int import_merge(struct import_file *file, struct progress *progress, struct progress_state *state,
                 struct import_projects *projects);
