/* Reads the keys that @keyv/redis has written, for `import --keyv` and `compare --keyv`.
 *
 * Its releases store one entry under different keys, so several keys of a source can have the same
 * name in the project. The few keys that could have a name follow from that name, so a lookup asks
 * the source which of them exist. Unlike a table of the keys seen so far, this needs no memory for
 * each key, and is not misled by a key that SCAN repeats or that the application rewrites. */
#pragma once

#include "client/cli/redis/redis_nodes.h"
#include "formats/keyv.h"

/* A zeroed struct is empty. */
struct keyv_lookup {
    struct key_set names; /* each with the number of its keys, as a u32 */
    struct key_set keys;  /* those that exist and match the pattern */
};

void keyv_lookup_add(struct keyv_lookup *lookup, struct slice name);
/* Adds the names of the items that belong to the chosen namespace. */
void keyv_lookup_add_items(struct keyv_lookup *lookup, struct keyv_converter *converter,
                           const struct redis_item *items, size_t count);
/* Finds the keys of the names, in the database that is selected on each node. */
enum error_code keyv_lookup_run(struct keyv_lookup *lookup, struct keyv_converter *converter,
                                const struct redis_nodes *nodes, struct error *error);
/* Returns the number of keys that have this name. More than one are a conflict. */
uint32_t keyv_lookup_count(const struct keyv_lookup *lookup, struct slice name);
/* Changes the kind of a measured item that must not be copied. Returns false if the item must
 * not change the project's key, because it holds no data or another key now has its name. */
bool keyv_lookup_classify(const struct keyv_lookup *lookup, struct keyv_converter *converter,
                          struct redis_item *item);
void keyv_lookup_free(struct keyv_lookup *lookup);

/* Returns what the project gets for an item that has been read. The conversion may change the
 * item's kind. The entry is valid until the converter is used again. */
struct entry redis_keyv_convert(struct keyv_converter *converter, struct redis_item *item);
