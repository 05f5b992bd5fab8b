/* Byte slices, a growable buffer, and fixed-width little-endian numbers.
 *
 * All integers that invoke-kv stores or sends are little-endian and unaligned. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"

/* Points to bytes that it does not own. `data` may be NULL only if `size` is 0. */
struct slice {
    const uint8_t *data;
    size_t size;
};

/* Returns a slice of a string, excluding its NUL. */
struct slice slice_of(const char *text);
static inline struct slice slice_make(const void *data, size_t size) {
    ASSERT(data != NULL || size == 0);
    return (struct slice){.data = (const uint8_t *)data, .size = size};
}
bool slice_equal(struct slice a, struct slice b);
/* ASCII case-insensitive comparison with a string literal. */
bool slice_equal_nocase(struct slice a, const char *text);
/* Compares like memcmp(). A prefix sorts before the longer slice. */
int slice_compare(struct slice a, struct slice b);
bool slice_has_prefix(struct slice text, const char *prefix);
bool slice_contains(struct slice text, const char *part);
/* Returns the bytes before the first `separator` and advances `rest` past it. Without a separator,
 * it consumes and returns all of `rest`. */
struct slice slice_cut(struct slice *rest, char separator);
/* Like slice_cut(), but returns false and changes nothing if there is no separator. */
bool slice_try_cut(struct slice *rest, char separator, struct slice *before);
/* Copies the bytes to a NUL-terminated string of `size` bytes, and truncates them if necessary. */
void slice_to_text(struct slice from, char *to, size_t size);
/* Returns a NUL-terminated copy, which the caller frees with mem_free(). */
char *slice_dup(struct slice text);
/* Unlike tolower(), this does not depend on the locale. */
static inline uint8_t ascii_lower(uint8_t c) {
    return c >= 'A' && c <= 'Z' ? (uint8_t)(c + ('a' - 'A')) : c;
}

/* A growable buffer that owns its memory. A zeroed struct is a valid, empty buffer. */
struct buffer {
    uint8_t *data;
    size_t size;
    size_t capacity;
};

/* The slow path of buffer_reserve(). */
void buffer_grow(struct buffer *buffer, size_t extra);
/* Reserves space for `extra` more bytes, and aborts if out of memory. Limits elsewhere prevent
 * clients from causing that. */
static inline void buffer_reserve(struct buffer *buffer, size_t extra) {
    ASSERT(buffer->size <= buffer->capacity);
    if (extra > buffer->capacity - buffer->size) {
        buffer_grow(buffer, extra);
    }
}
static inline void buffer_append(struct buffer *buffer, const void *data, size_t size) {
    if (size == 0) {
        return;
    }
    buffer_reserve(buffer, size);
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
}
static inline void buffer_append_slice(struct buffer *buffer, struct slice slice) {
    buffer_append(buffer, slice.data, slice.size);
}
/* Replaces the contents. `slice` must not point into the buffer. */
static inline void buffer_assign(struct buffer *buffer, struct slice slice) {
    buffer->size = 0;
    buffer_append_slice(buffer, slice);
}
static inline void buffer_put_text(struct buffer *buffer, const char *text) {
    buffer_append(buffer, text, strlen(text));
}
/* Also writes a terminating NUL, which `size` does not include. */
void buffer_printf(struct buffer *buffer, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void buffer_put_decimal(struct buffer *buffer, uint64_t number);
/* Drops the first `size` bytes, moving the rest to the front. */
void buffer_consume(struct buffer *buffer, size_t size);
/* Releases the memory and leaves an empty buffer. */
static inline void buffer_free(struct buffer *buffer) {
    if (buffer->data != NULL) {
        mem_free(buffer->data);
    }
    *buffer = (struct buffer){0};
}
/* Frees a buffer that held a secret. */
static inline void buffer_wipe(struct buffer *buffer) {
    if (buffer->data != NULL) {
        explicit_bzero(buffer->data, buffer->capacity);
    }
    buffer_free(buffer);
}
static inline struct slice buffer_slice(const struct buffer *buffer) {
    return slice_make(buffer->data, buffer->size);
}

/* These read and write little-endian integers at any alignment. */
static inline void bytes_put_u16(void *at, uint16_t value) {
    uint8_t *p = at;
    p[0] = (uint8_t)value;
    p[1] = (uint8_t)(value >> 8);
}
static inline void bytes_put_u32(void *at, uint32_t value) {
    uint8_t *p = at;
    p[0] = (uint8_t)value;
    p[1] = (uint8_t)(value >> 8);
    p[2] = (uint8_t)(value >> 16);
    p[3] = (uint8_t)(value >> 24);
}
static inline void bytes_put_u64(void *at, uint64_t value) {
    uint8_t *p = at;
    bytes_put_u32(p, (uint32_t)value);
    bytes_put_u32(p + 4, (uint32_t)(value >> 32));
}
static inline uint16_t bytes_get_u16(const void *at) {
    const uint8_t *p = at;
    return (uint16_t)(p[0] | (p[1] << 8));
}
static inline uint32_t bytes_get_u32(const void *at) {
    const uint8_t *p = at;
    return (uint32_t)p[0] | ((uint32_t)p[1] << 8) | ((uint32_t)p[2] << 16) | ((uint32_t)p[3] << 24);
}
static inline uint64_t bytes_get_u64(const void *at) {
    const uint8_t *p = at;
    return (uint64_t)bytes_get_u32(p) | ((uint64_t)bytes_get_u32(p + 4) << 32);
}

static inline struct slice slice_encode_u64(uint8_t bytes[8], uint64_t value) {
    bytes_put_u64(bytes, value);
    return slice_make(bytes, sizeof value);
}
/* The encoded number, which is valid until the end of the enclosing block. */
#define SLICE_U64(value) slice_encode_u64((uint8_t[8]){0}, value)

static inline void buffer_put_u8(struct buffer *buffer, uint8_t value) {
    buffer_reserve(buffer, sizeof value);
    buffer->data[buffer->size++] = value;
}
static inline void buffer_put_u16(struct buffer *buffer, uint16_t value) {
    buffer_reserve(buffer, sizeof value);
    bytes_put_u16(buffer->data + buffer->size, value);
    buffer->size += sizeof value;
}
static inline void buffer_put_u32(struct buffer *buffer, uint32_t value) {
    buffer_reserve(buffer, sizeof value);
    bytes_put_u32(buffer->data + buffer->size, value);
    buffer->size += sizeof value;
}
static inline void buffer_put_u64(struct buffer *buffer, uint64_t value) {
    buffer_reserve(buffer, sizeof value);
    bytes_put_u64(buffer->data + buffer->size, value);
    buffer->size += sizeof value;
}
/* Appends a u32 length followed by the bytes. */
static inline void buffer_put_bytes(struct buffer *buffer, struct slice slice) {
    ASSERT(slice.size <= UINT32_MAX);
    buffer_put_u32(buffer, (uint32_t)slice.size);
    buffer_append_slice(buffer, slice);
}

/* A checked reader over a slice. After the first failed read `failed` stays true and every further
 * read returns zero or an empty slice, so a decoder may read a whole struct and test once. */
struct reader {
    struct slice rest;
    bool failed;
};

static inline struct reader reader_make(struct slice slice) {
    return (struct reader){.rest = slice, .failed = false};
}
/* Consumes `size` bytes and returns them without copying. */
static inline struct slice reader_take(struct reader *reader, size_t size) {
    if (reader->failed || size > reader->rest.size) {
        reader->failed = true;
        return (struct slice){0};
    }
    struct slice taken = {.data = reader->rest.data, .size = size};
    if (size > 0) {
        reader->rest.data += size;
        reader->rest.size -= size;
    }
    return taken;
}
static inline uint8_t reader_u8(struct reader *reader) {
    struct slice bytes = reader_take(reader, sizeof(uint8_t));
    return reader->failed ? 0 : bytes.data[0];
}
static inline uint16_t reader_u16(struct reader *reader) {
    struct slice bytes = reader_take(reader, sizeof(uint16_t));
    return reader->failed ? 0 : bytes_get_u16(bytes.data);
}
static inline uint32_t reader_u32(struct reader *reader) {
    struct slice bytes = reader_take(reader, sizeof(uint32_t));
    return reader->failed ? 0 : bytes_get_u32(bytes.data);
}
static inline uint64_t reader_u64(struct reader *reader) {
    struct slice bytes = reader_take(reader, sizeof(uint64_t));
    return reader->failed ? 0 : bytes_get_u64(bytes.data);
}
/* Reads a u32 length followed by that many bytes. */
static inline struct slice reader_bytes(struct reader *reader) {
    uint32_t size = reader_u32(reader);
    return reader_take(reader, size);
}
/* Returns true if every read succeeded and the input is fully consumed. */
static inline bool reader_done(const struct reader *reader) {
    return !reader->failed && reader->rest.size == 0;
}
