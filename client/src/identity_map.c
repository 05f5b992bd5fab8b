#include "client/src/identity_map.h"

#include <stdlib.h>

struct mapping {
    struct hash_node node; /* its hash is the name ID */
    uint64_t identity;
};

static struct mapping *find(const struct identity_map *map, uint64_t name) {
    return HASH_FIND(struct mapping, &map->table, node, name);
}

uint64_t identity_map_get(const struct identity_map *map, uint64_t name) {
    const struct mapping *mapping = find(map, name);
    return mapping != NULL ? mapping->identity : 0;
}

bool identity_map_put(struct identity_map *map, uint64_t name, uint64_t identity) {
    struct mapping *mapping = malloc(sizeof *mapping);
    if (mapping == NULL) {
        return false;
    }
    mapping->identity = identity;
    identity_map_remove(map, name);
    hash_table_insert(&map->table, &mapping->node, name);
    return true;
}

void identity_map_remove(struct identity_map *map, uint64_t name) {
    struct mapping *mapping = find(map, name);
    if (mapping != NULL) {
        hash_table_remove(&map->table, &mapping->node);
        free(mapping);
    }
}

void identity_map_free(struct identity_map *map) {
    HASH_EACH(struct mapping, mapping, &map->table, node) {
        free(mapping);
    }
    hash_table_free(&map->table);
}
