/* The log ranges in another node's health report: any input parses, and covers itself. */
#include <stdlib.h>

#include "node/backup/log_ranges.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct log_ranges own = {0};
    struct log_ranges others = {0};
    uint64_t target;
    (void)log_ranges_read_target(slice_make(data, size), &target);
    log_ranges_read(slice_make(data, size), &own);
    log_ranges_read(slice_make(data, size), &others);
    const struct shard_set uncovered = log_ranges_uncovered(&own, &others);
    if (!shard_set_is_empty(&uncovered)) {
        abort();
    }
    log_ranges_free(&own);
    log_ranges_free(&others);
    return 0;
}
