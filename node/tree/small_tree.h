/* Finds a key in a tree of a few pages. Opening a forest would cost several times as much. */
#pragma once

#include "base/bytes.h"

enum small_tree_lookup {
    SMALL_TREE_FOUND,
    SMALL_TREE_MISSING,
    SMALL_TREE_NEEDS_FOREST /* The tree or the key's leaf is large, unreadable or malformed. */
};

/* Searches tree 0 of a head. `get_page` returns an empty slice if it fails. The head is not used
 * after that call. */
enum small_tree_lookup small_tree_find(struct slice head, struct slice key,
                                       struct slice (*get_page)(void *data, uint64_t number),
                                       void *data, struct slice *value);
