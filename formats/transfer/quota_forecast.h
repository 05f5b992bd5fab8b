/* Predicts, for the dry run of an import, which rows would exceed a project's quota. */
#pragma once

#include "base/key_set.h"

struct quota_forecast {
    size_t memory_max;   /* for `seen`; beyond it, a repeated key may be charged twice */
    struct key_set seen; /* the caller frees it */
};

struct forecast_row {
    uint64_t project; /* any number that identifies the project */
    struct slice key;
    uint64_t size;     /* of the key and the value */
    uint64_t old_size; /* of the stored key and value that the row overwrites, or 0 */
};

/* Returns false if the row would be refused, and otherwise updates `used_bytes`. A repeated key is
 * charged once. A quota of UINT64_MAX is unknown and admits every row. */
bool quota_forecast_admit(struct quota_forecast *forecast, const struct forecast_row *row,
                          uint64_t quota_bytes, uint64_t *used_bytes);
