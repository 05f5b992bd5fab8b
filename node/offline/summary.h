/* The line in which a restore says what it has found, before anything is replaced. */
#pragma once

#include <stdio.h>

#include "backup/format/backup.h"

/* `project` is NULL for the whole cluster. `reached_ms` is 0 if no archive was replayed. */
void summary_print(FILE *to, const struct backup_manifest *manifest, const char *project,
                   uint64_t reached_ms, uint64_t n_keys);
