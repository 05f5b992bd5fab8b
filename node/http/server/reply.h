/* Parses the RESP2 replies that sessions return to HTTP handlers. No I/O. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

enum reply_kind {
    REPLY_STATUS,
    REPLY_ERROR, /* `text` includes the error code, as in "NOPERM ..." */
    REPLY_INTEGER,
    REPLY_BULK,
    REPLY_NIL,
    REPLY_ARRAY /* its elements follow */
};

struct reply {
    enum reply_kind kind;
    int64_t integer; /* for an array, the number of elements */
    struct slice text;
};

/* Returns the size of the first reply, 0 if it is incomplete, or SIZE_MAX if it is malformed. */
size_t reply_size(struct slice bytes);

/* Consumes the next value, which reply_size() must have validated. For an array, it consumes only
 * the header, and later calls return the elements. */
struct reply reply_next(struct slice *rest);
/* Skips one value, including nested elements. */
void reply_skip(struct slice *rest);
