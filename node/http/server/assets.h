/* The console's page: the files of console/dist, compressed, as parts of the program. The build
 * makes this table of them (assets.cmake). */
#pragma once

#include <stdint.h>

struct asset_entry {
    const char *name; /* NULL: the end of the table */
    const uint8_t *begin;
    const uint8_t *end;
};

extern const struct asset_entry asset_table[];
