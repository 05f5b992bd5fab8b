/* Lets a short text describe large requests. `<3*a#>` is expanded to `a1a2a3`, and may be nested.
 * `@` is like `#`, but visits the numbers from 1 to 100,000 in a scattered order. */
#pragma once

#include "base/bytes.h"

struct expansion {
    size_t limit; /* on the output, and on the input bytes that are read */
    size_t steps;
    struct buffer out;
};

/* Reads up to the end of the current repetition. */
static inline void repetition_read(struct expansion *all, struct reader *in, unsigned depth,
                                   uint64_t number) {
    enum { NESTING_MAX = 4, SCATTER_STEP = 61803, SCATTER_RANGE = 100000 };
    while (in->rest.size > 0 && ++all->steps < all->limit && all->out.size < all->limit) {
        uint8_t byte = reader_u8(in);
        if (byte == '>' && depth > 0) {
            return;
        }
        if ((byte == '#' || byte == '@') && depth > 0) {
            buffer_put_decimal(&all->out,
                               byte == '#' ? number : 1 + number * SCATTER_STEP % SCATTER_RANGE);
        } else if (byte != '<' || depth == NESTING_MAX) {
            buffer_put_u8(&all->out, byte);
        } else {
            uint32_t count = 0;
            while ((byte = reader_u8(in)) >= '0' && byte <= '9') {
                count = count * 10 + (uint32_t)(byte - '0');
            }
            const struct reader body = *in;
            for (uint32_t i = 0; i < count && ++all->steps < all->limit; i++) {
                *in = body;
                repetition_read(all, in, depth + 1, i + 1);
            }
        }
    }
}

/* The caller frees the result, which is cut off at about `limit` bytes. */
static inline struct buffer repetition_expand(struct slice text, size_t limit) {
    struct expansion all = {.limit = limit};
    struct reader in = reader_make(text);
    repetition_read(&all, &in, 0, 0);
    return all.out;
}
