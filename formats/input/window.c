#include "formats/input/window.h"

#include <inttypes.h>

#include "base/limits.h"
#include "base/mem.h"

enum { CHUNK_SIZE = 64 * 1024 };

void window_init(struct window *window, size_t text_max, window_read read, void *data) {
    *window = (struct window){.read = read, .data = data, .text_max = text_max, .line = 1};
}

void window_free(struct window *window) {
    buffer_free(&window->bytes);
}

void window_consume(struct window *window, size_t size) {
    if (size == 0) {
        return;
    }
    const uint8_t *at = window->bytes.data + window->at;
    for (size_t left = size; left > 0;) {
        const uint8_t *end = memchr(at, '\n', left);
        if (end == NULL) {
            break;
        }
        window->line++;
        left -= (size_t)(end + 1 - at);
        at = end + 1;
    }
    window->at += size;
}

struct slice window_rest(const struct window *window) {
    if (window->bytes.size == 0) {
        return slice_make("", 0);
    }
    return slice_make(window->bytes.data + window->at, window->bytes.size - window->at);
}

/* Hexadecimal digits and doubled quotes take two bytes for each byte of a value. Only backslash
 * escapes take more, so text without them is refused long before `text_max`. */
static size_t entry_limit(const struct window *window) {
    struct slice text = window_rest(window);
    size_t limit = 2 * LIMIT_VALUE_SIZE_MAX + MIB;
    if (text.size >= LIMIT_VALUE_SIZE_MAX) {
        for (size_t i = 0; i < text.size; i++) {
            limit += text.data[i] == '\\' ? 5 : 0;
        }
    }
    return limit < window->text_max ? limit : window->text_max;
}

/* The unconsumed input grows by at least half, so that parsing it again from the start has linear
 * total cost. */
enum error_code window_fill(struct window *window, struct error *error) {
    struct buffer *bytes = &window->bytes;
    size_t left = bytes->size - window->at;
    size_t limit = entry_limit(window);
    if (left >= limit) {
        return error_set(
            error, ERROR_TOOBIG,
            "line %" PRIu64
            ": an entry is longer than the limit of %zu bytes; check for a missing closing quote",
            window->line, limit);
    }
    if (window->at > 0) {
        window->discarded_bytes += window->at;
        buffer_consume(bytes, window->at);
        window->at = 0;
    }
    size_t wanted = left / 2 + CHUNK_SIZE;
    /* Reading a little past the limit avoids many small steps while escapes keep raising it. */
    size_t end = limit + 8 * MIB < window->text_max ? limit + 8 * MIB : window->text_max;
    wanted = wanted < end - left ? wanted : end - left;
    if (left + wanted > bytes->capacity) { /* buffer_reserve() would double a large buffer */
        bytes->capacity = left + wanted;
        bytes->data = mem_realloc(bytes->data, bytes->capacity);
    }
    while (wanted > 0 && !window->ended) {
        ssize_t n = window->read(window->data, bytes->data + bytes->size, wanted);
        if (n < 0) {
            return error_set(error, ERROR_IO, "cannot read past line %" PRIu64, window->line);
        }
        window->ended = n == 0;
        bytes->size += (size_t)n;
        wanted -= (size_t)n;
    }
    return ERROR_NONE;
}

enum error_code window_refuse(const struct window *window, const char *reason,
                              struct error *error) {
    return error_set(error, ERROR_INVALID, "line %" PRIu64 ": %s", window->line, reason);
}
