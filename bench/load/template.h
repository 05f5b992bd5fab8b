/* Encodes the commands of --command; bench-load --help describes their placeholders. */
#pragma once

#include "base/bytes.h"

struct template_values {
    uint64_t key;
    uint64_t member;
    uint64_t random;
};

/* Appends a command in RESP. Each use of `serial` increments it. */
void template_encode(struct buffer *out, const char *text, const struct template_values *values,
                     uint64_t *serial);
