/* A counted B+tree: a sequence of elements in which a key or a rank is found in logarithmic time.
 *
 * A tree is either sorted by key, in the order of slice_compare(), or it is a list, whose keys are
 * empty. Ranks start at 0. A tree belongs to a forest (forest.h), which buffers its changes.
 *
 * After a failure of the forest, such as a storage error or an exhausted budget, its trees appear
 * empty and ignore changes. Callers therefore need no error handling, but must expect any lookup to
 * return false. */
#pragma once

#include "base/bytes.h"

/* Interior pages may hold copies of keys, so keys have a lower limit than values. The margin lets a
 * type add a score or an ID to a member of 1 MiB. */
enum { TREE_KEY_MAX = (1 << 20) + 256 };

struct tree;

/* The slices are valid until the next lookup or change in the same tree, and may be passed to that
 * call. A lookup that fails leaves them empty. */
struct element {
    struct slice key;
    struct slice value;
    uint64_t rank;
};

uint64_t tree_count(const struct tree *tree);
/* Returns the total size of the keys and values. */
uint64_t tree_bytes(const struct tree *tree);
/* The same for a range of ranks, which is clipped. It reads only the pages at the range's ends. */
uint64_t tree_range_bytes(struct tree *tree, uint64_t first, uint64_t count);

/* Returns false if the rank is out of range. Adjacent ranks take constant time, so a loop over
 * ranks is the way to iterate in either direction. */
bool tree_at(struct tree *tree, uint64_t rank, struct element *element);
/* Replaces the value at a rank, if that rank exists. */
void tree_set_at(struct tree *tree, uint64_t rank, struct slice value);
/* Removes a range of ranks, which is clipped. It reads only the pages at the range's ends. */
void tree_remove_range(struct tree *tree, uint64_t first, uint64_t count);
/* Removes the first `count` elements that match. It reads the tree up to the last of them, and
 * changes each leaf once. `matches` must not use the tree. */
void tree_remove_matching(struct tree *tree, uint64_t count,
                          bool (*matches)(const struct element *element, void *data), void *data);

/* ---- lists ---- */

/* Inserts a value before `rank`, or at the end if that rank does not exist. */
void tree_insert_at(struct tree *tree, uint64_t rank, struct slice value);

/* Speeds up a search for a value. Counts up to `limit` elements beyond `rank` that have other
 * values, and charges what tree_at() would for them. It stops at the end of the previous lookup's
 * leaf. */
uint64_t tree_skip_unequal(struct tree *tree, uint64_t rank, bool is_reversed, uint64_t limit,
                           struct slice value);

/* ---- sorted trees ---- */

/* Sets element->rank to the number of smaller keys, even if the key is missing. */
bool tree_find(struct tree *tree, struct slice key, struct element *element);
/* Returns the number of keys that are smaller than `key`. */
uint64_t tree_rank(struct tree *tree, struct slice key);
/* Returns true if the key is new. Storing the current value again changes nothing. */
bool tree_put(struct tree *tree, struct slice key, struct slice value);
/* Returns true if the key existed. */
bool tree_delete(struct tree *tree, struct slice key);

/* One step of a scan: the ranks from `first` up to, but not including, `end`. */
struct tree_scan {
    uint64_t first;
    uint64_t end;
    uint64_t cursor; /* of the next step, or 0 after the last one */
};

/* Returns a step of `count` elements, rounded up to the end of a leaf. Only a step of a single leaf
 * exceeds `max_bytes`. A scan starts with cursor 0, and visits each element that exists throughout
 * at least once. Cursors need no state, and are valid on every replica. */
struct tree_scan tree_scan(struct tree *tree, uint64_t cursor, uint64_t count, uint64_t max_bytes);
