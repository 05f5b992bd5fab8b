/* The part of a text that a reader looks at: it grows until a whole entry is there. Pure but for
 * the function that feeds it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/bytes.h"
#include "base/error.h"

/* Reads up to `size` bytes: how many, 0 at the end, negative on failure. */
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
    size_t text_max;     /* most bytes that are not passed */
    struct buffer bytes; /* read and not passed */
    size_t at;           /* how many of them are passed */
    bool ended;          /* the source */
    uint64_t passed;     /* bytes of the source before `bytes` */
    uint64_t line;       /* at `at`, from 1 */
};

void window_init(struct window *window, size_t text_max, window_read read, void *data);
void window_free(struct window *window);

/* What is not passed yet. Valid until window_more(). */
struct slice window_rest(const struct window *window);
void window_pass(struct window *window, size_t size);
/* Reads on. ERROR_IO: the source failed; ERROR_TOOBIG: an entry is longer than `text_max`. */
enum error_code window_more(struct window *window, struct error *error);

/* An error of what stands at the window's place. */
enum error_code window_refuse(const struct window *window, const char *reason, struct error *error);
