/* Writes the keys of one project of a fetched backup to standard output, in the lines format of
 * `invoke-kv import` (formats/entries.h). */
#pragma once

#include <limits.h>

#include "node/offline/source.h"

struct project_export {
    const char *project;
    uint64_t time_ms; /* the cluster time that TTLs count from; 0 for the shard's own */
    /* Optional. Returns false for a key that must be left out. */
    bool (*selects)(void *data, unsigned database, struct slice key);
    void *data;
    uint64_t n_keys; /* set to the number of keys that were written */
};

enum { PROJECT_SCRATCH_SIZE = PATH_MAX / 2 };

/* Creates a directory for source_fetch() in TMPDIR. */
enum error_code project_make_scratch(char dir[PROJECT_SCRATCH_SIZE], struct error *error);
enum error_code project_export(const char *dir, const struct source *source, unsigned shard,
                               struct project_export *export, struct error *error);
