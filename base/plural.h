/* Makes the words of a message agree with a count. */
#pragma once

#include <inttypes.h>
#include <stdio.h>

enum { PLURAL_TEXT_SIZE = 40 };

static inline const char *plural(uint64_t count, const char *one, const char *many) {
    return count == 1 ? one : many;
}

static inline const char *plural_format(uint64_t count, const char *noun, char *text) {
    snprintf(text, PLURAL_TEXT_SIZE, "%" PRIu64 " %s%s", count, noun, plural(count, "", "s"));
    return text;
}

/* Returns "1 key" or "2 keys". The text is valid until the end of the enclosing block. */
#define COUNTED(count, noun) plural_format(count, noun, (char[PLURAL_TEXT_SIZE]){0})
