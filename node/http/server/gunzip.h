/* Decompresses a gzip request body in parts of bounded size. Pure. */
#pragma once

#include "base/bytes.h"

enum {
    GUNZIP_PART = 64 * 1024,   /* the most that one call appends */
    GUNZIP_MEMORY = 128 * 1024 /* covers zlib's state, the pending input and one part */
};

enum gunzip_state {
    GUNZIP_AGAIN,      /* call again before adding input */
    GUNZIP_INCOMPLETE, /* the input ends within a gzip member */
    GUNZIP_COMPLETE,   /* the input ends after a member, but another one may follow */
    GUNZIP_INVALID
};

struct gunzip;

struct gunzip *gunzip_new(void);
/* Accepts NULL. */
void gunzip_free(struct gunzip *gunzip);
/* The caller appends compressed bytes to this buffer. */
struct buffer *gunzip_input(struct gunzip *gunzip);
/* Appends the next part, which may be empty, to `out`. */
enum gunzip_state gunzip_read(struct gunzip *gunzip, struct buffer *out);
