/* Entity tags, which name the version of a key for clients of HTTP: "412", with its quotes. What is
 * sent compressed is another representation, with a tag of its own: "412-gzip". Source: RFC 9110,
 * 8.8.3 and 13.1. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum tags {
    TAGS_ANY,  /* *: whatever there is */
    TAGS_LIST, /* with commas between them */
    TAGS_BAD
};

/* What the value of If-Match or If-None-Match is. */
enum tags tags_read(struct slice text);
/* Whether a list names this version. Weak tags, W/"412", as proxies make them, say enough for a
 * read, and too little for a write. */
bool tags_name(struct slice list, uint64_t version, bool is_write);
