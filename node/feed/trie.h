/* A radix tree that maps names to lists of members. Unlike a hash table, it also finds the names
 * that are prefixes of a text. The cost of an operation depends on the length of the name, not on
 * the number of names. Not thread-safe. */
#pragma once

#include "base/bytes.h"
#include "base/list.h"

/* A zero-initialized trie is empty, and an empty trie holds no memory. */
struct trie {
    struct trie_node *root;
    struct name_filter *filter; /* spares most unsuccessful searches; NULL in a small trie */
    size_t n_names;
};

/* The functions return only nodes that have members. Such a node does not move in memory. */
struct trie_node {
    struct slice name;
    struct list_node members; /* oldest first; a member may be unlinked temporarily */
    unsigned n_members;
    unsigned n_edges;
    struct trie_edge *edges;
    struct trie_node *parent;
};

/* Embedded in the caller's struct. */
struct trie_member {
    struct list_node link;
    struct trie_node *node; /* NULL outside a trie */
};

/* The typical memory for a name, including its part of a branching node. */
static inline size_t trie_cost(size_t name_size) {
    return 112 + name_size + name_size / 2;
}

/* Copies the name. */
void trie_add(struct trie *trie, struct slice name, struct trie_member *member);
void trie_remove(struct trie *trie, struct trie_member *member);
struct trie_node *trie_find(const struct trie *trie, struct slice name);

/* These two visit the names with which `text` starts, from the longest to the shortest. */
struct trie_node *trie_longest_prefix(const struct trie *trie, struct slice text);
struct trie_node *trie_shorter_prefix(const struct trie_node *node);
/* These two visit all names in sorted order. */
struct trie_node *trie_first(const struct trie *trie);
struct trie_node *trie_next(const struct trie_node *node);

static inline void *trie_owner(const struct trie_node *node, size_t offset) {
    return node != NULL ? (char *)node->members.next - offset : NULL;
}
/* The struct that embeds the node's first member, or NULL if the node is NULL. */
#define TRIE_OWNER(node, type, member) ((type *)trie_owner(node, offsetof(type, member.link)))
