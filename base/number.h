/* Strict number parsing, and hexadecimal and percent encoding. Unless noted otherwise, the entire
 * text must be a number. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* Parses a decimal integer like Redis, which rejects whitespace, plus signs and leading zeros. */
bool number_parse_integer(struct slice text, int64_t *number);

/* Parses an integer from `least` to `most`. On failure, `number` is unchanged. */
bool number_parse_range(struct slice text, uint64_t least, uint64_t most, uint64_t *number);
/* Parses the decimal digits at the start of `text`, and advances past them. Leading zeros are
 * allowed. Returns false if there are no digits or the number overflows. */
bool number_take_digits(struct slice *text, uint64_t *number);

/* Parses the first item of a comma-separated list of non-negative integers, and advances `list`
 * past it. */
bool number_parse_next(struct slice *list, uint64_t *number);

/* Parses a floating-point number with strtold(). Rejects leading whitespace, text of 5 KiB or more,
 * overflow, underflow and NaN, but accepts infinities. */
bool number_parse_float(struct slice text, long double *number);
/* Like number_parse_float(), with the precision and range of a double. */
bool number_parse_double(struct slice text, double *number);

enum { NUMBER_FLOAT_SIZE = 5 * 1024 }; /* The largest long double has 4933 integer digits. */
/* Writes a finite number with up to 17 decimal places, without trailing zeros or an exponent. */
void number_format_float(long double number, char text[NUMBER_FLOAT_SIZE]);

enum { NUMBER_TEXT_SIZE = 32 };
/* Formats a number as "%.17g" does, and returns the part of `text` that holds it. */
struct slice number_format_double(double number, char text[NUMBER_TEXT_SIZE]);
/* The same without needless digits, and in the notation that JavaScript uses for finite numbers. */
struct slice number_format_short(double number, char text[NUMBER_TEXT_SIZE]);

/* These convert between a double and its IEEE 754 representation. */
union double_bits {
    double number;
    uint64_t bits;
};
static inline uint64_t double_to_bits(double number) {
    return (union double_bits){.number = number}.bits;
}
static inline double double_from_bits(uint64_t bits) {
    return (union double_bits){.bits = bits}.number;
}

/* Returns the value of a hexadecimal digit in either case, or -1 for any other byte. */
int number_hex_digit(uint8_t c);
/* Returns the byte that two hexadecimal digits at offset `at` denote, or -1 if there are not two.
 */
int number_hex_byte(struct slice text, size_t at);
/* Parses up to 16 lowercase hexadecimal digits. */
bool number_parse_hex(struct slice digits, uint64_t *number);
/* Writes two lowercase digits for each byte, and a NUL. */
void hex_encode(const uint8_t *bytes, size_t size, char *text);
/* Returns false unless `text` consists of exactly 2 * size digits. */
bool hex_decode(struct slice text, uint8_t *bytes, size_t size);
/* Appends `text`, and escapes everything except letters, digits, -._~ and optionally slashes. */
void percent_encode(const char *text, bool keeps_slashes, struct buffer *out);
/* Decodes the %XX escapes of a URL into a string of `size` bytes. Returns false if an escape is
 * malformed, or if the result contains a NUL or does not fit. */
bool percent_decode(struct slice text, char *out, size_t size);
/* Compares two uint64_t values, for qsort() and bsearch(). */
int number_compare(const void *a, const void *b);
