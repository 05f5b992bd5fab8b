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
/* Whether a list names this version. A proxy that compresses a response weakens its tag to W/"412".
 * That still identifies the value exactly, so it also matches in If-Match, unlike in RFC 9110. */
bool tags_name(struct slice list, uint64_t version);
