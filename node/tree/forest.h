/* The trees of one collection. They share a head, which holds their roots and totals, and one
 * sequence of page numbers. A small collection consists of its head alone.
 *
 * A forest does no I/O and uses no clock or randomness. The same calls on the same head read and
 * write the same pages in the same order. Replicas compare those pages, so the formats and the
 * rules for splits and merges can change only with a feature level. */
#pragma once

#include "node/tree/tree.h"

enum { FOREST_TREES = 8 };

enum page_lookup { PAGE_FOUND, PAGE_MISSING, PAGE_UNREADABLE };

/* Page numbers start at 1 and are never reused within a forest. */
struct page_store {
    /* Sets `page`, which must stay valid until the next call. A store that does not have the page
     * in memory reads it into the empty buffer `copy`. */
    enum page_lookup (*get)(void *data, uint64_t number, struct buffer *copy, struct slice *page);
    /* Only forest_commit() calls these two, at most once for each page. */
    void (*put)(void *data, uint64_t number, bool is_new, struct slice page);
    void (*remove)(void *data, uint64_t number);
    /* Optional. The forest calls this with the work done, about every FOREST_PROGRESS_COST units.
     */
    void (*on_progress)(void *data, uint64_t units);
};

enum forest_status {
    FOREST_OK,
    FOREST_UNREADABLE, /* The store returned PAGE_UNREADABLE. */
    FOREST_CORRUPT,    /* A page is missing, is malformed or contradicts its parent. */
    FOREST_OVER_BUDGET,
    FOREST_KEY_TOO_LARGE
};

/* What a forest subtracts from its budget. A unit is roughly 50 ns of work. */
enum {
    FOREST_PROGRESS_COST = 1 << 13,
    FOREST_COST_STEP = 1,      /* for an element in the leaf of the previous lookup */
    FOREST_COST_SEARCH = 6,    /* for a descent from the root */
    FOREST_COST_CHANGE = 6,    /* for an insertion, replacement or removal within one page */
    FOREST_COST_PAGE = 40,     /* for a page that is read, and for the first change to a page */
    FOREST_BYTES_PER_COST = 32 /* of pages that are read, and of elements that are written */
};

/* The work and memory that a request's forests may use together. */
struct forest_budget {
    uint64_t work; /* the units that remain */
    /* The memory is estimated from encoded sizes, so that it is the same on every host. The owner
     * of the budget takes it back when the forests are closed. */
    int64_t used_bytes;
    int64_t max_bytes; /* 0 selects the rules of feature level 5, which limit only the work */
    bool lacks_memory; /* An allocation has been refused. */
};

struct forest;
struct page_cache;

/* Opens a head, or a new forest if `head` is empty. All arguments must outlive the forest. Several
 * forests may share a budget. */
struct forest *forest_open(struct slice head, const struct page_store *store, void *data,
                           struct forest_budget *budget);
/* Lets the forest reuse decoded pages. Collections with different IDs displace each other less. */
void forest_use_cache(struct forest *forest, struct page_cache *cache, uint64_t id);
/* Selects the charges of feature level 7, where an interior page costs a fraction of a leaf. Many
 * lookups share it, so it is usually in memory and already decoded. */
void forest_discount_interior_pages(struct forest *forest);
/* Discards any changes that were not committed. */
void forest_close(struct forest *forest);
/* `index` is below FOREST_TREES. A tree that was never used is empty, and takes no space. */
struct tree *forest_tree(struct forest *forest, unsigned index);
enum forest_status forest_status(const struct forest *forest);
bool forest_is_changed(const struct forest *forest);

struct forest_totals {
    uint64_t count[FOREST_TREES];
    uint64_t bytes[FOREST_TREES];
    bool has_pages; /* The head refers to at least one page. */
};

/* Returns the totals, including uncommitted changes. */
struct forest_totals forest_totals(const struct forest *forest);
/* Returns false if the head is malformed. */
bool forest_head_totals(struct slice head, struct forest_totals *totals);

/* Writes and removes pages, and appends the new head to `head`. Subtrees that were removed without
 * being read are appended to the page list `garbage`, and the caller must free them eventually. A
 * forest that has become empty needs a commit too. The status must be FOREST_OK, and the forest can
 * only be closed afterwards. */
void forest_commit(struct forest *forest, struct buffer *head, struct buffer *garbage);

/* ---- page lists ----
 *
 * A page list is a stack of subtrees. It holds the state of a traversal that frees, copies or
 * verifies pages in steps. Lists can be stored and concatenated.
 *
 *     while (page_list_pop(&list, &ref)) {
 *         page = ...read ref.number...
 *         page_list_expand(&list, &ref, page);
 *     }
 */

/* A page, and what its parent records about it. */
struct page_ref {
    uint64_t number;
    uint64_t count;
    uint64_t bytes;
    uint8_t tree;
    uint8_t height; /* 0 for a leaf, which needs page_list_expand() only for verification */
};

/* The size of one subtree in a page list. */
enum { PAGE_REF_SIZE = 3 * 8 + 2 };

/* Verifies a head, and pushes the pages that it refers to. */
bool page_list_of_head(struct buffer *list, struct slice head);
/* Returns false if the list is empty. */
bool page_list_pop(struct buffer *list, struct page_ref *ref);
/* Verifies the encoding, key order and totals of a page, and pushes its children. */
bool page_list_expand(struct buffer *list, const struct page_ref *ref, struct slice page);
/* Sets every field of `ref` but the number from the page. Returns false if it is malformed. */
bool page_describe(struct slice page, struct page_ref *ref);
