#include "base/bytes.h"

#include <stdarg.h>
#include <stdio.h>

enum { BUFFER_CAPACITY_MIN = 64 };

struct slice slice_of(const char *text) {
    return slice_make(text, strlen(text));
}

bool slice_equal(struct slice a, struct slice b) {
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

bool slice_equal_nocase(struct slice a, const char *text) {
    for (size_t i = 0; i < a.size; i++) {
        /* A NUL in the slice must not match the end of the text. */
        if (text[i] == '\0' || ascii_lower(a.data[i]) != ascii_lower((uint8_t)text[i])) {
            return false;
        }
    }
    return text[a.size] == '\0';
}

int slice_compare(struct slice a, struct slice b) {
    size_t common = a.size < b.size ? a.size : b.size;
    int order = common == 0 ? 0 : memcmp(a.data, b.data, common);
    if (order != 0) {
        return order;
    }
    return a.size < b.size ? -1 : a.size > b.size;
}

bool slice_has_prefix(struct slice text, const char *prefix) {
    size_t size = strlen(prefix);
    return size == 0 || (text.size >= size && memcmp(text.data, prefix, size) == 0);
}

bool slice_contains(struct slice text, const char *part) {
    return text.size > 0 && memmem(text.data, text.size, part, strlen(part)) != NULL;
}

bool slice_try_cut(struct slice *rest, char separator, struct slice *before) {
    const uint8_t *at = rest->size > 0 ? memchr(rest->data, separator, rest->size) : NULL;
    if (at != NULL) {
        *before = slice_make(rest->data, (size_t)(at - rest->data));
        *rest = slice_make(at + 1, rest->size - before->size - 1);
    }
    return at != NULL;
}

struct slice slice_cut(struct slice *rest, char separator) {
    struct slice before = *rest;
    if (rest->size > 0 && !slice_try_cut(rest, separator, &before)) {
        *rest = slice_make(rest->data + rest->size, 0);
    }
    return before;
}

void slice_to_text(struct slice from, char *to, size_t size) {
    size_t length = from.size < size ? from.size : size - 1;
    if (length > 0) {
        memcpy(to, from.data, length);
    }
    to[length] = '\0';
}

char *slice_dup(struct slice text) {
    char *copy = mem_alloc(text.size + 1);
    slice_to_text(text, copy, text.size + 1);
    return copy;
}

void buffer_grow(struct buffer *buffer, size_t extra) {
    ASSERT(extra <= SIZE_MAX - buffer->size);
    size_t needed = buffer->size + extra;
    /* Unused capacity counts toward a process's limit, and a large block moves without a copy. */
    size_t step = buffer->capacity < (size_t)16 << 20 ? buffer->capacity : buffer->capacity / 8;
    size_t capacity = buffer->capacity <= SIZE_MAX / 2 ? buffer->capacity + step : needed;
    if (capacity < BUFFER_CAPACITY_MIN) {
        capacity = BUFFER_CAPACITY_MIN;
    }
    if (capacity < needed) {
        capacity = needed;
    }
    buffer->data = mem_realloc(buffer->data, capacity);
    buffer->capacity = capacity;
}

void buffer_printf(struct buffer *buffer, const char *format, ...) {
    va_list arguments;
    va_list again;
    va_start(arguments, format);
    va_copy(again, arguments);
    buffer_reserve(buffer, 1);
    size_t room = buffer->capacity - buffer->size;
    int size = vsnprintf((char *)buffer->data + buffer->size, room, format, arguments);
    ASSERT(size >= 0);
    if ((size_t)size >= room) {
        buffer_reserve(buffer, (size_t)size + 1);
        (void)vsnprintf((char *)buffer->data + buffer->size, (size_t)size + 1, format, again);
    }
    buffer->size += (size_t)size;
    va_end(again);
    va_end(arguments);
}

void buffer_put_decimal(struct buffer *buffer, uint64_t number) {
    uint8_t digits[20];
    size_t first = sizeof digits;
    do {
        digits[--first] = (uint8_t)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    buffer_append(buffer, digits + first, sizeof digits - first);
}

void buffer_consume(struct buffer *buffer, size_t size) {
    ASSERT(size <= buffer->size);
    buffer->size -= size;
    if (size > 0 && buffer->size > 0) {
        memmove(buffer->data, buffer->data + size, buffer->size);
    }
}
