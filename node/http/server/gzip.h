/*
 * Compresses responses within a CPU time budget. When the budget is exhausted, new responses are
 * sent uncompressed, and those in progress continue with stored (uncompressed) gzip blocks.
 *
 * HTTP thread only.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    GZIP_MIN_BYTES = 1024,     /* smaller responses are not compressed */
    GZIP_US_PER_MS = 200,      /* the budget of all responses: a fifth of one core */
    GZIP_BURST_US = 200 * 1000 /* the most unused budget that can accumulate */
};

struct gzip_budget {
    int64_t left_us;
    uint64_t since_ms;
};

void gzip_budget_init(struct gzip_budget *time);
/* Refills the budget and returns whether any of it is left. */
bool gzip_budget_is_left(struct gzip_budget *time, uint64_t now_ms);
void gzip_budget_spend(struct gzip_budget *time, uint64_t used_us);

struct gzip;
/* Returns NULL if the budget is exhausted. */
struct gzip *gzip_open(struct gzip_budget *time);
/* Appends compressed output, which zlib may delay until `is_end` finishes the stream. */
void gzip_write(struct gzip *gzip, struct slice bytes, bool is_end, struct buffer *out);
/* Accepts NULL. */
void gzip_free(struct gzip *gzip);

/* Returns whether this content type compresses well and tolerates buffering. */
bool gzip_is_compressible_type(const char *type);
