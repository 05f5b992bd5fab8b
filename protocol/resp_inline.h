/* Splits an inline command, which is a single line of text, into arguments. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/* Words are unquoted in place: `out` never overtakes `in`. */
struct resp_inline {
    const uint8_t *in;
    const uint8_t *end;
    uint8_t *out;
};

enum resp_inline_status { RESP_INLINE_WORD, RESP_INLINE_END, RESP_INLINE_UNBALANCED };

enum resp_inline_status resp_inline_next(struct resp_inline *words, struct slice *word);
