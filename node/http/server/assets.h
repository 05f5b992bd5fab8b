/* The console's files from console/dist, compressed and embedded in the binary by assets.cmake. */
#pragma once

#include <stdint.h>

struct asset_entry {
    const char *name; /* NULL: the end of the table */
    const uint8_t *begin;
    const uint8_t *end;
};

extern const struct asset_entry asset_table[];
