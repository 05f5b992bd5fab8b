/* A text that a reader gets in pieces, as from a file or a pipe. */
#pragma once

#include <string.h>
#include <sys/types.h>

#include "base/bytes.h"

struct source {
    struct slice rest;
    size_t piece; /* maximum bytes per read */
};

static inline ssize_t read_source(void *data, void *buffer, size_t size) {
    struct source *source = data;
    size_t n = source->rest.size < source->piece ? source->rest.size : source->piece;
    n = n < size ? n : size;
    if (n > 0) {
        memcpy(buffer, source->rest.data, n);
    }
    source->rest = slice_make(source->rest.data + n, source->rest.size - n);
    return (ssize_t)n;
}
