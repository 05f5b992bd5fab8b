/* Answers compressed for clients that accept it, in a bounded share of the node's processors: once
 * that is used up, answers leave as they are, and the rest of a long one in blocks that gzip only
 * wraps.
 *
 * Threads: the HTTP thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    GZIP_LEAST = 1024,        /* bytes of an answer that is worth it */
    GZIP_US_EACH_MS = 200,    /* processor time that all answers together have: a fifth of one */
    GZIP_US_MOST = 200 * 1000 /* of what was not used before */
};

struct gzip_time {
    int64_t left_us;
    uint64_t since_ms;
};

void gzip_time_init(struct gzip_time *time);
/* Whether there is any now. */
bool gzip_time_is_left(struct gzip_time *time, uint64_t now_ms);
void gzip_time_use(struct gzip_time *time, uint64_t used_us);

struct gzip;
/* NULL: there is no time now. */
struct gzip *gzip_open(struct gzip_time *time);
/* Appends to `out` what comes of the bytes, which may be nothing yet; `is_end`: all there is. */
void gzip_write(struct gzip *gzip, struct slice bytes, bool is_end, struct buffer *out);
/* Takes NULL. */
void gzip_free(struct gzip *gzip);

/* Whether answers of this type become smaller, and may wait for what follows. */
bool gzip_suits(const char *type);
