/* Verifies the large values of a legacy file against the hashes of the rows in that file.
 *
 * These values have no checksums, so a copy of a corrupt one would get a valid checksum and pass
 * the checks of a snapshot. A conversion therefore runs this check after it has read the last
 * value, and before it replaces the file. */
#pragma once

#include "node/lsm/file/immutable_db.h"

struct legacy_check {
    struct database file;
    sqlite3_stmt *rows; /* NULL before the first step */
};

/* Continues for about `most_bytes`. A check begins zeroed. */
enum error_code legacy_check_step(struct legacy_check *check, const char *path, uint64_t most_bytes,
                                  bool *is_done, struct error *error);
void legacy_check_close(struct legacy_check *check);
