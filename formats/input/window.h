/* The input buffer of a parser. It reads from a callback, and grows until it holds a whole
 * entry. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/bytes.h"
#include "base/error.h"

/* Reads up to `size` bytes. Returns the count, 0 at the end, or a negative value on failure. */
typedef ssize_t (*window_read)(void *data, void *buffer, size_t size);

/* Whether reading can continue after an error. */
enum resume {
    RESUME_NEVER,
    RESUME_NEXT_LINE, /* the end of the bad entry is unknown: good for finding more errors only */
    RESUME_NEXT_ENTRY
};

struct window {
    enum resume resume; /* set by the reader that reports an error */
    window_read read;
    void *data;
    /* Optional. Readers call it during slow conversions, so that an event loop can run. */
    void (*yield)(void);
    size_t text_max;          /* limit on unconsumed bytes */
    struct buffer bytes;      /* buffered input */
    size_t at;                /* offset of the first unconsumed byte */
    bool ended;               /* the source has no more data */
    uint64_t discarded_bytes; /* bytes of the source before `bytes` */
    uint64_t line;            /* at `at`, from 1 */
};

void window_init(struct window *window, size_t text_max, window_read read, void *data);
void window_free(struct window *window);

/* Returns the unconsumed input, which is valid until window_fill(). */
struct slice window_rest(const struct window *window);
void window_consume(struct window *window, size_t size);
/* Reads more input. Returns ERROR_IO if reading fails, and ERROR_TOOBIG if an entry exceeds
 * `text_max`. */
enum error_code window_fill(struct window *window, struct error *error);

/* Reports invalid input at the current position. */
enum error_code window_refuse(const struct window *window, const char *reason, struct error *error);
