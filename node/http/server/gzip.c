#include "node/http/server/gzip.h"

#include <string.h>
#include <time.h>
#include <zlib.h>

#include "base/assert.h"
#include "base/mem.h"
#include "os/clock.h"

enum {
    CHUNK_BYTES = 64 * 1024,      /* input bytes between two checks of the budget */
    OUTPUT_SPACE_MIN = 64 * 1024, /* the minimum free space in the output buffer */
    FORMAT = 16,                  /* added to the window bits to select the gzip format */
    MEMORY_LEVEL = 8              /* zlib's default: 256 KiB */
};

struct gzip {
    struct gzip_budget *time;
    z_stream stream;
    int level;
};

/* --- processor time --------------------------------------------------------------------------- */

void gzip_budget_init(struct gzip_budget *time) {
    *time = (struct gzip_budget){.left_us = GZIP_BURST_US, .since_ms = clock_monotonic_ms()};
}

bool gzip_budget_is_left(struct gzip_budget *time, uint64_t now_ms) {
    uint64_t passed_ms = now_ms > time->since_ms ? now_ms - time->since_ms : 0;
    uint64_t max_ms = 10 * GZIP_BURST_US / GZIP_US_PER_MS;
    time->left_us += (int64_t)((passed_ms < max_ms ? passed_ms : max_ms) * GZIP_US_PER_MS);
    time->left_us = time->left_us < GZIP_BURST_US ? time->left_us : GZIP_BURST_US;
    time->since_ms += passed_ms;
    bool is_left = time->left_us > 0;
    return is_left;
}

void gzip_budget_spend(struct gzip_budget *time, uint64_t used_us) {
    time->left_us -= (int64_t)used_us;
}

static uint64_t used_us(void) {
    return clock_read_ns(CLOCK_THREAD_CPUTIME_ID) / 1000;
}

/* --- compressing ------------------------------------------------------------------------------ */

struct gzip *gzip_open(struct gzip_budget *time) {
    if (!gzip_budget_is_left(time, clock_monotonic_ms())) {
        return NULL;
    }
    struct gzip *gzip = mem_zalloc(1, sizeof *gzip);
    gzip->time = time;
    gzip->level = Z_BEST_SPEED;
    int result = deflateInit2(&gzip->stream, gzip->level, Z_DEFLATED, MAX_WBITS + FORMAT,
                              MEMORY_LEVEL, Z_DEFAULT_STRATEGY);
    if (result != Z_OK) {
        mem_free(gzip);
        return NULL;
    }
    return gzip;
}

static void reserve_output(struct gzip *gzip, struct buffer *out) {
    buffer_reserve(out, OUTPUT_SPACE_MIN);
    gzip->stream.next_out = out->data + out->size;
    gzip->stream.avail_out = (uInt)(out->capacity - out->size);
}

static void take_output(const struct gzip *gzip, struct buffer *out) {
    out->size = (size_t)(gzip->stream.next_out - out->data);
}

/* Switches to stored blocks while the budget is exhausted. */
static void choose_level(struct gzip *gzip, struct buffer *out) {
    int level =
        gzip_budget_is_left(gzip->time, clock_monotonic_ms()) ? Z_BEST_SPEED : Z_NO_COMPRESSION;
    int result = Z_BUF_ERROR;
    while (level != gzip->level && result == Z_BUF_ERROR) {
        reserve_output(gzip, out);
        result = deflateParams(&gzip->stream, level, Z_DEFAULT_STRATEGY);
        take_output(gzip, out);
    }
    gzip->level = level;
}

static void compress_chunk(struct gzip *gzip, struct slice piece, bool is_end, struct buffer *out) {
    int result = Z_OK;
    gzip->stream.next_in = (Bytef *)(uintptr_t)piece.data;
    gzip->stream.avail_in = (uInt)piece.size;
    do {
        reserve_output(gzip, out);
        result = deflate(&gzip->stream, is_end ? Z_FINISH : Z_NO_FLUSH);
        ASSERT(result != Z_STREAM_ERROR);
        take_output(gzip, out);
    } while (gzip->stream.avail_in > 0 || gzip->stream.avail_out == 0 ||
             (is_end && result != Z_STREAM_END));
}

void gzip_write(struct gzip *gzip, struct slice bytes, bool is_end, struct buffer *out) {
    do {
        size_t size = bytes.size < CHUNK_BYTES ? bytes.size : CHUNK_BYTES;
        uint64_t before_us = used_us();
        choose_level(gzip, out);
        compress_chunk(gzip, slice_make(bytes.data, size), is_end && size == bytes.size, out);
        gzip_budget_spend(gzip->time, used_us() - before_us);
        bytes = slice_make(bytes.data + size, bytes.size - size);
    } while (bytes.size > 0);
}

void gzip_free(struct gzip *gzip) {
    if (gzip != NULL) {
        (void)deflateEnd(&gzip->stream);
        mem_free(gzip);
    }
}

bool gzip_is_compressible_type(const char *type) {
    return type != NULL && strcmp(type, "text/event-stream") != 0 &&
           (strncmp(type, "text/", 5) == 0 || strstr(type, "json") != NULL);
}
