/* Verifies backups by restoring them, and marks those that are corrupt. */
#pragma once

#include "backup/backups.h"
#include "client/cli/cli.h"
#include "client/cli/scratch.h"

struct verifier {
    struct cli *cli;
    struct store *store;
    const struct scratch *scratch;
    const char *program; /* invoke-kvd; NULL searches PATH */
};

/* Downloads the backup at `path`, restores it into the scratch directory and runs `invoke-kvd
 * verify` on the result. Returns 0, or an exit code after printing the reason. Only
 * EXIT_NEGATIVE_RESULT means that the backup is corrupt; any other failure may be the fault of this
 * host. */
int backup_verify(const struct verifier *verifier, const char *path, uint64_t *size);

/* Verifies the suspect backups in the list, and all that may share a file with a corrupt one.
 * Updates their markers, and adds the number of newly corrupt backups to *n_corrupt.
 * Returns an exit code only if a backup could not be checked or marked; it then stays suspect. */
int backup_verify_suspects(const struct verifier *verifier, struct backups *backups,
                           unsigned *n_corrupt);

/* Asks the next scheduled run to verify the backup at `path` again, with all that may share files
 * with it. `path` is "" if the store is a single backup. Prints a warning if that fails. */
void target_mark_suspect(const struct cli *cli, struct store *store, const char *path);
