/* Every node stores its whole name, so adding or removing a branch renames no other node. A node
 * without members has at least two children. */
#include "node/feed/trie.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/feed/name_filter.h"

enum { LABEL_MAX = 5, PREFETCHED_EDGES = 16 };
enum { FILTER_CELLS_PER_NAME = 8, FILTER_CELLS_MIN = 256, FILTER_CELLS_MAX = 512 * 1024 };

/* Every write searches a tree whose nodes are scattered over the heap, so cache misses dominate the
 * cost. An edge therefore repeats what a search needs from its child. Edges are sorted by label. */
struct trie_edge {
    struct trie_node *child;
    const struct trie_edge *child_edges;
    uint16_t n_child_edges;
    uint8_t label_size;
    uint8_t label[LABEL_MAX]; /* the first bytes that the child's name adds to its parent's */
};

/* Unlike LOWER_BOUND(), this search has no unpredictable branch, and its cache misses overlap. */
static unsigned search_edges(const struct trie_edge *edges, unsigned n, uint8_t byte) {
    unsigned at = 0;
    for (unsigned i = 0; i < n && i < PREFETCHED_EDGES; i += 2) {
        __builtin_prefetch(edges[i].label);
    }
    for (; n > 1; n -= n / 2) {
        at += n / 2 * (unsigned)(edges[at + n / 2].label[0] < byte);
    }
    return n == 0 ? 0 : at + (unsigned)(edges[at].label[0] < byte);
}

static unsigned edge_position(const struct trie_node *node, struct slice name) {
    return search_edges(node->edges, node->n_edges, name.data[node->name.size]);
}

/* `name` starts with the node's name. A NULL node stands for the parent of the root. */
static struct trie_node *child_toward(const struct trie *trie, const struct trie_node *node,
                                      struct slice name) {
    if (node == NULL) {
        return trie->root;
    }
    if (name.size == node->name.size) {
        return NULL;
    }
    unsigned at = edge_position(node, name);
    return at < node->n_edges && node->edges[at].label[0] == name.data[node->name.size]
               ? node->edges[at].child
               : NULL;
}

/* The length of the common prefix. `name` starts with the name of the node's parent. */
static size_t shared_size(const struct trie_node *node, struct slice name) {
    size_t end = node->name.size < name.size ? node->name.size : name.size;
    size_t at = node->parent != NULL ? node->parent->name.size : 0;
    while (at < end && node->name.data[at] == name.data[at]) {
        at++;
    }
    return at;
}

/* Returns whether `text` starts with the node's name, given that `known` bytes are equal. */
static bool is_prefix(const struct trie_node *node, struct slice text, size_t known) {
    return node->name.size == known ||
           (node->name.size <= text.size &&
            memcmp(node->name.data + known, text.data + known, node->name.size - known) == 0);
}

static bool label_matches(const struct trie_edge *edge, struct slice text, size_t offset) {
    if (edge->label_size > text.size - offset) {
        return false;
    }
    for (unsigned i = 0; i < edge->label_size; i++) {
        if (edge->label[i] != text.data[offset + i]) {
            return false;
        }
    }
    return true;
}

/* Returns the deepest node, with or without members, whose name is a prefix of `text`. */
static struct trie_node *descend(const struct trie *trie, struct slice text) {
    struct trie_node *node = trie->root;
    if (node == NULL || !is_prefix(node, text, 0)) {
        return NULL;
    }
    const struct trie_edge *edges = node->edges;
    unsigned n_edges = node->n_edges;
    for (size_t matched = node->name.size; matched < text.size;) {
        unsigned at = search_edges(edges, n_edges, text.data[matched]);
        if (at == n_edges || !label_matches(&edges[at], text, matched)) {
            break;
        }
        const struct trie_edge *edge = &edges[at];
        matched += edge->label_size;
        if (edge->label_size == LABEL_MAX) {
            if (!is_prefix(edge->child, text, matched)) {
                break;
            }
            matched = edge->child->name.size;
        }
        node = edge->child;
        edges = edge->child_edges;
        n_edges = edge->n_child_edges;
    }
    return node;
}

static struct trie_edge edge_to(struct trie_node *child) {
    size_t offset = child->parent->name.size;
    size_t added = child->name.size - offset;
    struct trie_edge edge = {.child = child,
                             .child_edges = child->edges,
                             .n_child_edges = (uint16_t)child->n_edges,
                             .label_size = (uint8_t)(added < LABEL_MAX ? added : LABEL_MAX)};
    memcpy(edge.label, child->name.data + offset, edge.label_size);
    return edge;
}

/* Call this whenever the node gains or loses an edge. */
static void update_incoming_edge(struct trie_node *node) {
    if (node->parent != NULL) {
        node->parent->edges[edge_position(node->parent, node->name)] = edge_to(node);
    }
}

/* Replaces the parent's child in that direction, if there is one. */
static void set_child(struct trie *trie, struct trie_node *parent, struct trie_node *child) {
    child->parent = parent;
    if (parent == NULL) {
        trie->root = child;
        return;
    }
    unsigned at = edge_position(parent, child->name);
    if (child_toward(trie, parent, child->name) == NULL) {
        parent->edges = mem_realloc(parent->edges, (parent->n_edges + 1) * sizeof *parent->edges);
        memmove(parent->edges + at + 1, parent->edges + at,
                (parent->n_edges - at) * sizeof *parent->edges);
        parent->n_edges++;
        update_incoming_edge(parent);
    }
    parent->edges[at] = edge_to(child);
}

static struct trie_node *add_node(struct trie *trie, struct trie_node *parent, struct slice name) {
    struct trie_node *node = mem_alloc(sizeof *node + name.size);
    if (name.size > 0) {
        memcpy(node + 1, name.data, name.size);
    }
    *node = (struct trie_node){.name = {.data = (const uint8_t *)(node + 1), .size = name.size}};
    list_init(&node->members);
    set_child(trie, parent, node);
    return node;
}

/* The filter doubles when it is full and halves when it is a quarter full, so rebuilds are rare.
 * Its maximum size bounds the duration of a rebuild. */
static void resize_filter(struct trie *trie) {
    size_t wanted = trie->n_names * FILTER_CELLS_PER_NAME;
    uint32_t cells = trie->filter != NULL ? name_filter_cells(trie->filter) : FILTER_CELLS_MIN / 2;
    if (wanted > cells && cells < FILTER_CELLS_MAX) {
        cells *= 2;
    } else if (wanted < cells / 4 && trie->filter != NULL) {
        cells /= 2;
    } else {
        return;
    }
    mem_free(trie->filter);
    trie->filter = NULL;
    if (cells >= FILTER_CELLS_MIN) {
        trie->filter = name_filter_new(cells);
        for (const struct trie_node *node = trie_first(trie); node != NULL;
             node = trie_next(node)) {
            name_filter_add(trie->filter, node->name);
        }
    }
}

void trie_add(struct trie *trie, struct slice name, struct trie_member *member) {
    struct trie_node *node = descend(trie, name);
    struct trie_node *sibling = child_toward(trie, node, name);
    if (sibling != NULL) {
        node = add_node(trie, node, slice_make(name.data, shared_size(sibling, name)));
        set_child(trie, node, sibling);
    }
    if (node == NULL || node->name.size < name.size) {
        node = add_node(trie, node, name);
    }
    list_push(&node->members, &member->link);
    member->node = node;
    if (node->n_members++ == 0) {
        trie->n_names++;
        if (trie->filter != NULL) {
            name_filter_add(trie->filter, name);
        }
        resize_filter(trie);
    }
}

static void remove_edge(struct trie_node *node, unsigned at) {
    node->n_edges--;
    memmove(node->edges + at, node->edges + at + 1, (node->n_edges - at) * sizeof *node->edges);
    node->edges = mem_realloc(node->edges, (node->n_edges + 1) * sizeof *node->edges);
    update_incoming_edge(node);
}

void trie_remove(struct trie *trie, struct trie_member *member) {
    struct trie_node *node = member->node;
    ASSERT(node->n_members > 0);
    list_remove(&member->link);
    member->node = NULL;
    if (--node->n_members > 0) {
        return;
    }
    trie->n_names--;
    if (trie->filter != NULL) {
        name_filter_remove(trie->filter, node->name);
    }
    while (node != NULL && node->n_members == 0 && node->n_edges < 2) {
        struct trie_node *parent = node->parent;
        if (node->n_edges == 1) {
            set_child(trie, parent, node->edges[0].child);
        } else if (parent != NULL) {
            remove_edge(parent, edge_position(parent, node->name));
        } else {
            trie->root = NULL;
        }
        mem_free(node->edges);
        mem_free(node);
        node = parent;
    }
    resize_filter(trie);
}

struct trie_node *trie_find(const struct trie *trie, struct slice name) {
    if (trie->root == NULL ||
        (trie->filter != NULL && !name_filter_may_contain(trie->filter, name))) {
        return NULL;
    }
    struct trie_node *node = descend(trie, name);
    return node != NULL && node->name.size == name.size && node->n_members > 0 ? node : NULL;
}

static struct trie_node *nearest_above(struct trie_node *node) {
    while (node != NULL && node->n_members == 0) {
        node = node->parent;
    }
    return node;
}

struct trie_node *trie_longest_prefix(const struct trie *trie, struct slice text) {
    if (trie->root == NULL ||
        (trie->filter != NULL && !name_filter_may_contain_prefix(trie->filter, text))) {
        return NULL;
    }
    return nearest_above(descend(trie, text));
}

struct trie_node *trie_shorter_prefix(const struct trie_node *node) {
    return nearest_above(node->parent);
}

static struct trie_node *first_below(struct trie_node *node) {
    while (node != NULL && node->n_members == 0) {
        node = node->edges[0].child;
    }
    return node;
}

struct trie_node *trie_first(const struct trie *trie) {
    return first_below(trie->root);
}

struct trie_node *trie_next(const struct trie_node *node) {
    unsigned at = 0;
    while (at == node->n_edges && node->parent != NULL) {
        at = edge_position(node->parent, node->name) + 1;
        node = node->parent;
    }
    return at < node->n_edges ? first_below(node->edges[at].child) : NULL;
}
