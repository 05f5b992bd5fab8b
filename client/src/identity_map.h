/* A hash map from a project's name ID to the identity that last authenticated for it. The server
 * keeps one token per project and connection, so identities of the same project replace each other.
 * The map also serves as a set of nonzero integers. */
#pragma once

#include "base/hash_table.h"

struct identity_map {
    struct hash_table table;
};

/* Returns 0 if the name is not in the map. */
uint64_t identity_map_get(const struct identity_map *map, uint64_t name);
/* Returns false if out of memory. */
bool identity_map_put(struct identity_map *map, uint64_t name, uint64_t identity);
void identity_map_remove(struct identity_map *map, uint64_t name);
void identity_map_free(struct identity_map *map);
