/* Parses entity tags (RFC 9110, 8.8.3 and 13.1). A key's tag is its quoted version, such as "412".
 * A compressed response is a different representation, with the tag "412-gzip". Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum tags {
    TAGS_ANY,  /* "*", which matches any version */
    TAGS_LIST, /* comma-separated tags */
    TAGS_BAD
};

/* Classifies the value of If-Match or If-None-Match. */
enum tags etags_parse(struct slice text);
/* Whether a list names this version. A proxy that compresses a response weakens its tag to W/"412".
 * That still identifies the value exactly, so it also matches in If-Match, unlike in RFC 9110. */
bool etags_match(struct slice list, uint64_t version);
