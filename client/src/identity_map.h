/* A hash map from a project's name ID to the identity that last authenticated for it. The server
 * keeps one token per project and connection, so identities of the same project replace each other.
 * The map also serves as a set of nonzero integers. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct identity_slot {
    uint64_t name; /* 0 marks an empty slot */
    uint64_t identity;
};

struct identity_map {
    struct identity_slot *slots;
    size_t count;
    size_t capacity; /* a power of two, or 0 */
};

/* Returns 0 if the name is not in the map. */
uint64_t identity_map_get(const struct identity_map *map, uint64_t name);
/* Returns false if out of memory. */
bool identity_map_put(struct identity_map *map, uint64_t name, uint64_t identity);
void identity_map_remove(struct identity_map *map, uint64_t name);
void identity_map_free(struct identity_map *map);
