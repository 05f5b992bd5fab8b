/* Variable-length integers: seven bits per byte, least significant first, with the top bit set in
 * every byte but the last. */
#pragma once

#include "base/bytes.h"

enum { VARINT_MAX = 10 };

/* Writes up to VARINT_MAX bytes, and returns their end. */
static inline uint8_t *varint_put(uint8_t *at, uint64_t value) {
    for (; value >= 128; value >>= 7) {
        *at++ = (uint8_t)(value | 128);
    }
    *at = (uint8_t)value;
    return at + 1;
}

static inline void buffer_put_varint(struct buffer *buffer, uint64_t value) {
    buffer_reserve(buffer, VARINT_MAX);
    buffer->size = (size_t)(varint_put(buffer->data + buffer->size, value) - buffer->data);
}

/* Unlike the other reader functions, this one may return a nonzero number after a failed read. */
__attribute__((always_inline)) static inline uint64_t reader_varint(struct reader *reader) {
    if (__builtin_expect(reader->rest.size > 0 && reader->rest.data[0] < 128, 1)) {
        reader->rest.size--;
        return *reader->rest.data++;
    }
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 7 * VARINT_MAX && reader->rest.size > 0; shift += 7) {
        uint8_t byte = *reader->rest.data++;
        reader->rest.size--;
        value |= (uint64_t)(byte & 127) << shift;
        if (byte < 128) {
            return value;
        }
    }
    reader->failed = true;
    return 0;
}
