/* Which identity is authorised for a name: the last one of that name that was. The node knows a
 * token for each name, so two identities of one name take turns. Also serves as a set of numbers
 * that are not 0. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct identity_slot {
    uint64_t name; /* 0: free */
    uint64_t identity;
};

struct identity_map {
    struct identity_slot *slots;
    size_t count;
    size_t capacity; /* a power of two, or 0 */
};

/* 0: none. */
uint64_t identity_map_get(const struct identity_map *map, uint64_t name);
/* False without memory. */
bool identity_map_put(struct identity_map *map, uint64_t name, uint64_t identity);
void identity_map_remove(struct identity_map *map, uint64_t name);
void identity_map_free(struct identity_map *map);
