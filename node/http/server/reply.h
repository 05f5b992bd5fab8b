/* Replies in RESP2, as a session answers them, for those who read them in this process. Pure. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

enum reply_kind {
    REPLY_STATUS,
    REPLY_ERROR, /* text: with its first word, "NOPERM ..." */
    REPLY_INTEGER,
    REPLY_BULK,
    REPLY_NIL,
    REPLY_ARRAY /* its elements follow */
};

struct reply {
    enum reply_kind kind;
    int64_t integer; /* of an array: number of elements */
    struct slice text;
};

/* Bytes of the whole reply that `bytes` begins with, 0: more has to come, SIZE_MAX: it is none. */
size_t reply_size(struct slice bytes);

/* The next value, from the front of *rest: an array's elements come one by one behind it. Only
 * within what reply_size() has measured. */
struct reply reply_next(struct slice *rest);
/* Passes one value with all that it holds. */
void reply_skip(struct slice *rest);
