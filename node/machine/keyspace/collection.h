/* The interface through which commands use collections. A collection consists of a few trees, whose
 * meaning its type defines.
 *
 * Changes to the trees are buffered. When the handler returns, or its batch commits, the keyspace
 * checks the quota and stores all changed collections together. If the result is an error by then,
 * nothing is stored, so a handler may refuse its command at any point. The keyspace itself refuses
 * a command that exceeds the budget or TREE_KEY_MAX. A collection whose trees are all empty is
 * deleted. */
#pragma once

#include "node/machine/keyspace/keyspace.h"
#include "node/tree/tree.h"

struct collection;

/* Opens a key, which reads as an empty collection if it is missing. If the key has another type or
 * the budget is spent, refuses the command and returns NULL. Opening a name again returns the same
 * collection. The keyspace closes it. */
struct collection *collection_open(struct operation *op, struct slice name, enum key_type type);
/* Returns a new, empty collection that will replace the key, whatever its type, and remove its
 * expiry. collection_open() still returns the old contents, which must not be changed. */
struct collection *collection_replace(struct operation *op, struct slice name, enum key_type type);
/* `index` is below 8. Tree 0 has one element for each member, so its count is the length. */
struct tree *collection_tree(struct collection *collection, unsigned index);
/* Records a keyspace notification of codec/changes.def, such as "hset", and marks the key as
 * written even if its trees are unchanged. A changed collection without a notification still
 * produces a change event. */
void collection_notify(struct collection *collection, const char *event);
/* Sends this collection's notifications before those of the keys that were opened earlier. */
void collection_notify_first(struct operation *op, const struct collection *collection);
/* Exempts this command's growth from the quota. This is for bounded bookkeeping without which a
 * full project could not be drained, and for returning an element that was just removed. */
void keyspace_waive_quota(struct operation *op);
/* Bookkeeping that can be repeated must check this first (quota.h), because a transaction could
 * keep exchanging it for other data. */
bool keyspace_has_allowance_left(const struct operation *op);

/* Counts work outside the trees toward the work limit, in the units of node/tree/forest.h. Returns
 * false once the command has failed for any reason. */
bool keyspace_charge_work(struct operation *op, uint64_t units);
/* Charges for a sort in the same way, and lets other shards run during it. The order must be total,
 * so that the result does not depend on the C library. */
typedef int (*item_comparator)(const void *a, const void *b, void *data);
bool keyspace_sort(struct operation *op, void *items, size_t count, size_t size,
                   item_comparator compare, void *data);
/* Charges for memory that the handler is about to allocate, and frees before it returns. Returns
 * false if the command has been refused instead. */
bool keyspace_charge_memory(struct operation *op, uint64_t bytes);
/* Returns the cluster time at which the command executes. */
uint64_t keyspace_now_ms(const struct operation *op);
/* Whether the shard has reached this feature level. */
bool keyspace_has_level(const struct operation *op, unsigned level);
