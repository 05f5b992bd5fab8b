/* Reads a key of any type page by page, with the ELEMENTS command. */
#pragma once

#include "formats/elements.h"
#include "formats/transfer/runner.h"

/* A zeroed struct is positioned at the start of a key. */
struct element_page {
    const struct element_type *type; /* NULL for a string, whose value is its only element */
    int64_t version;                 /* 0 if the key does not exist */
    int64_t ttl_ms;                  /* negative if the key does not expire */
    int64_t length;
    struct buffer next; /* the cursor of the next page; empty after the last one */
    struct buffer elements;
};

/* Adds the command that reads a page to the runner's transaction. */
void element_page_request(struct runner *runner, struct slice key, struct slice cursor,
                          uint64_t count);
/* Consumes its result. Returns the error message, which is empty on success. */
struct slice element_page_receive(struct runner *runner, struct element_page *page);
/* Returns the page's type, or for a string a type with that name and one cell. */
const struct element_type *element_page_type(const struct element_page *page);
void element_page_free(struct element_page *page);
