/* Intrusive doubly linked list. An element embeds `struct list_node`; a list is a sentinel node. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

/* Without may_alias, GCC 12 at -O2 can conclude that list_remove() does not change the sentinel,
 * and turn LIST_DRAIN into an endless loop. */
struct __attribute__((may_alias)) list_node {
    struct list_node *next;
    struct list_node *prev;
};

#define LIST_ENTRY(node, type, member) ((type *)((char *)(node)-offsetof(type, member)))

static inline void list_init(struct list_node *list) {
    list->next = list;
    list->prev = list;
}
static inline bool list_empty(const struct list_node *list) {
    return list->next == list;
}
static inline unsigned list_count(const struct list_node *list) {
    unsigned n = 0;
    for (const struct list_node *at = list->next; at != list; at = at->next) {
        n++;
    }
    return n;
}
static inline void list_insert_before(struct list_node *at, struct list_node *node) {
    node->next = at;
    node->prev = at->prev;
    at->prev->next = node;
    at->prev = node;
}
/* Appends at the end of the list. */
static inline void list_push(struct list_node *list, struct list_node *node) {
    list_insert_before(list, node);
}
/* Unlinks the node; unlinking it again is harmless. */
static inline void list_remove(struct list_node *node) {
    node->prev->next = node->next;
    node->next->prev = node->prev;
    list_init(node);
}
/* Unlinks the node and appends it to `list`. */
static inline void list_move(struct list_node *list, struct list_node *node) {
    list_remove(node);
    list_push(list, node);
}
/* Moves all nodes of `from` to the end of `list`. */
static inline void list_splice_tail(struct list_node *list, struct list_node *from) {
    if (!list_empty(from)) {
        from->next->prev = list->prev;
        list->prev->next = from->next;
        from->prev->next = list;
        list->prev = from->prev;
        list_init(from);
    }
}
/* Returns the first node, or NULL if the list is empty. */
static inline struct list_node *list_first(const struct list_node *list) {
    return list_empty(list) ? NULL : list->next;
}

static inline void *list_element(const struct list_node *list, struct list_node *node,
                                 size_t offset) {
    return node != list ? (char *)node - offset : NULL;
}
/* The element that follows `node`, or NULL at the end of the list. */
#define LIST_AFTER(node, type, list, member)                                                       \
    ((type *)list_element(list, (node)->next, offsetof(type, member)))
/* Visits each element. The body must not unlink `item`. */
#define LIST_EACH(type, item, list, member)                                                        \
    for (type *item = LIST_AFTER(list, type, list, member); item != NULL;                          \
         item = LIST_AFTER(&item->member, type, list, member))
/* The body may unlink or free `item`, but not its successor. */
#define LIST_EACH_SAFE(type, item, list, member)                                                   \
    for (type *item = LIST_AFTER(list, type, list, member), *item##_next = NULL;                   \
         item != NULL && (item##_next = LIST_AFTER(&item->member, type, list, member), true);      \
         item = item##_next)
/* Visits the first element until the list is empty. The body must unlink `item` or leave the loop.
 */
#define LIST_DRAIN(type, item, list, member)                                                       \
    for (type * item; (item = LIST_AFTER(list, type, list, member)) != NULL;)
