/* Intrusive hash table with chaining. An element embeds `struct hash_node`, and belongs to the
 * caller, who also computes the hashes and compares the keys:
 *
 *     HASH_EACH_MATCH(struct user, user, &users, node, hash) {
 *         if (slice_equal(user->name, name)) {
 *             return user;
 *         }
 *     }
 *
 * The low bits of a hash select the bucket. A hash with a secret seed prevents clients from
 * choosing keys that collide. The order of iteration depends on the sequence of insertions, so it
 * must not influence replicated state.
 *
 * The table doubles in one step, and uses up to two pointers for each element that it held at its
 * largest. An insertion cannot fail: if there is no memory to grow, the chains get longer. */
#pragma once

#include "base/bytes.h"

struct hash_node {
    struct hash_node *next;
    uint64_t hash;
};

/* A zero-initialized table is empty. A table can be moved by assignment. */
struct hash_table {
    struct hash_node **buckets; /* NULL while the few elements are all in `only_bucket` */
    struct hash_node *only_bucket;
    size_t mask; /* the number of buckets minus one */
    size_t count;
};

/* Several elements may have the same hash. */
void hash_table_insert(struct hash_table *table, struct hash_node *node, uint64_t hash);
/* The node must be in the table. */
void hash_table_remove(struct hash_table *table, const struct hash_node *node);
/* Frees the buckets and leaves the table empty. It does not access the elements. */
void hash_table_free(struct hash_table *table);
/* Returns the size of the buckets in bytes. */
size_t hash_table_memory(const struct hash_table *table);
/* An unseeded hash (FNV-1a) for short keys from a trusted source. */
uint64_t hash_bytes(struct slice bytes);

/* The macros below use these three functions. `offset` is that of the node in its element. */
void *hash_table_next_element(const struct hash_table *table, const struct hash_node *node,
                              size_t offset);
static inline struct hash_node *hash_table_chain(const struct hash_table *table, uint64_t hash) {
    return table->buckets != NULL ? table->buckets[hash & table->mask] : table->only_bucket;
}
static inline void *hash_chain_find(struct hash_node *node, uint64_t hash, size_t offset) {
    while (node != NULL && node->hash != hash) {
        node = node->next;
    }
    return node != NULL ? (char *)node - offset : NULL;
}

/* An element with this hash, or NULL. This is the whole lookup if an integer key is its own hash.
 * The macro evaluates `wanted` twice. */
#define HASH_FIND(type, table, member, wanted)                                                     \
    ((type *)hash_chain_find(hash_table_chain(table, wanted), wanted, offsetof(type, member)))
/* Visits each element with this hash. A body that changes the table must leave the loop. */
#define HASH_EACH_MATCH(type, item, table, member, wanted)                                         \
    for (type *item = HASH_FIND(type, table, member, wanted); item != NULL;                        \
         item = hash_chain_find(item->member.next, item->member.hash, offsetof(type, member)))
/* Visits each element. The body may remove or free `item`, but must make no other change. */
#define HASH_EACH(type, item, table, member)                                                       \
    for (type *item = hash_table_next_element(table, NULL, offsetof(type, member)),                \
              *item##_next = NULL;                                                                 \
         item != NULL &&                                                                           \
         (item##_next = hash_table_next_element(table, &item->member, offsetof(type, member)),     \
         true);                                                                                    \
         item = item##_next)
