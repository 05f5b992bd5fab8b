/* UTF-8 as table 3-7 of the Unicode Standard defines it: no overlong forms, no surrogates, and
 * nothing beyond U+10FFFF. */
#pragma once

#include "base/bytes.h"

/* Returns the size of the first character of a non-empty text, or 0 if it is malformed. `cut` is
 * set if the text ends within the character. */
size_t utf8_character_size(struct slice text, bool *cut);
/* Returns true for U+0000 to U+001F and U+007F to U+009F. The character must be well-formed. */
bool utf8_is_control(const uint8_t *character);
bool utf8_is_valid(struct slice text);
/* Returns the size of the longest valid prefix. */
size_t utf8_valid_size(struct slice text);
void utf8_append(struct buffer *out, uint32_t code);
/* Appends the bytes as valid text. Malformed bytes become \xNN, and so do control characters unless
 * they are to be kept. */
void utf8_append_escaped(struct buffer *out, struct slice bytes, bool keeps_controls);
