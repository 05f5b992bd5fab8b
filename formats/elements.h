/* The contents of collections, as export files and the HTTP API represent them.
 *
 * A collection is a sequence of elements, and an element is a tuple of byte strings, its cells. In
 * memory, an element is a u32 count followed by that many length-prefixed cells. In JSON, it is an
 * array of cells, or the cell itself if the type has only one. A cell is a string, or
 * {"base64": "..."} if it is not UTF-8. */
#pragma once

#include "base/bytes.h"

struct element_type {
    const char *name;    /* as TYPE returns it */
    const char *command; /* adds elements to a key, either all of them or none */
    uint32_t n_cells;    /* 0 if it varies; the command then takes a count before each element */
    bool has_score;      /* the second cell is a score, which the command takes first */
};

/* Returns NULL unless the name is that of a collection type. */
const struct element_type *element_type_find(struct slice name);

void elements_append(struct buffer *elements, uint32_t n_cells, const struct slice *cells);

enum { ELEMENT_VIEW_CELLS = 6 };
struct element_view {
    struct slice encoded;
    uint32_t n_cells;
    struct slice cells[ELEMENT_VIEW_CELLS]; /* the first ones; empty beyond n_cells */
};
/* Removes the first element. Returns false if there is none. */
bool elements_next(struct slice *elements, struct element_view *element);
/* Tests the first cell, which is the kind of a stream's element. */
static inline bool element_is(const struct element_view *element, const char *kind) {
    return slice_equal(element->cells[0], slice_of(kind));
}

struct elements_totals {
    size_t n_elements;
    size_t n_cells;
    size_t bytes; /* approximately what the quota charges */
    size_t largest_cell;
};
struct elements_totals elements_measure(struct slice elements);

/* Removes and returns as many leading elements as fit into one small command, and at least one. */
struct slice elements_take_batch(struct slice *elements);

/* Appends the member "elements". */
void elements_put_json(struct buffer *out, const struct element_type *type, struct slice elements);
/* Decodes a JSON value whose syntax is valid. Returns NULL or an error message. */
const char *elements_parse_json(struct slice json, const struct element_type *type,
                                struct buffer *elements);
