#include "base/number.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

bool number_parse_integer(struct slice text, int64_t *number) {
    enum { LENGTH_MAX = 20 }; /* the length of INT64_MIN in decimal */
    char digits[LENGTH_MAX + 1];
    bool negative = text.size > 0 && text.data[0] == '-';
    size_t first = negative ? 1 : 0;
    if (text.size <= first || text.size > LENGTH_MAX) {
        return false;
    }
    for (size_t i = first; i < text.size; i++) {
        if (text.data[i] < '0' || text.data[i] > '9') {
            return false;
        }
    }
    if (text.data[first] == '0' && text.size > 1) {
        return false;
    }
    slice_to_text(text, digits, sizeof digits);
    errno = 0;
    long long parsed = strtoll(digits, NULL, 10);
    if (errno != 0) {
        return false;
    }
    *number = parsed;
    return true;
}

bool number_parse_range(struct slice text, uint64_t least, uint64_t most, uint64_t *number) {
    int64_t parsed;
    if (!number_parse_integer(text, &parsed) || parsed < 0 || (uint64_t)parsed < least ||
        (uint64_t)parsed > most) {
        return false;
    }
    *number = (uint64_t)parsed;
    return true;
}

bool number_take_digits(struct slice *text, uint64_t *number) {
    size_t i = 0;
    uint64_t sum = 0;
    for (; i < text->size && text->data[i] >= '0' && text->data[i] <= '9'; i++) {
        uint64_t digit = (uint64_t)(text->data[i] - '0');
        if (sum > (UINT64_MAX - digit) / 10) {
            return false;
        }
        sum = sum * 10 + digit;
    }
    *text = slice_make(text->data + i, text->size - i);
    *number = sum;
    return i > 0;
}

/* Converting the result of strtold() to a double would round twice. */
static bool parse_real(struct slice text, bool is_double, long double *number) {
    char digits[NUMBER_FLOAT_SIZE];
    if (text.size == 0 || text.size >= NUMBER_FLOAT_SIZE || isspace(text.data[0])) {
        return false;
    }
    slice_to_text(text, digits, sizeof digits);
    char *end;
    errno = 0;
    long double parsed = is_double ? strtod(digits, &end) : strtold(digits, &end);
    /* The check of `end` also rejects an embedded NUL, at which strtold() stops early. */
    bool out_of_range = errno == ERANGE && (isinf(parsed) || parsed == 0);
    if (end != digits + text.size || out_of_range || isnan(parsed)) {
        return false;
    }
    *number = parsed;
    return true;
}

bool number_parse_float(struct slice text, long double *number) {
    return parse_real(text, false, number);
}

bool number_parse_double(struct slice text, double *number) {
    long double parsed = 0;
    bool is_valid = parse_real(text, true, &parsed);
    *number = (double)parsed;
    return is_valid;
}

void number_format_float(long double number, char text[NUMBER_FLOAT_SIZE]) {
    int size = snprintf(text, NUMBER_FLOAT_SIZE, "%.17Lf", number);
    ASSERT(size > 18 && size < NUMBER_FLOAT_SIZE);
    char *end = text + size;
    while (end[-1] == '0') {
        end--;
    }
    if (end[-1] == '.') {
        end--;
    }
    *end = '\0';
    if (strcmp(text, "-0") == 0) {
        memcpy(text, "0", 2);
    }
}

struct slice number_format_double(double number, char text[NUMBER_TEXT_SIZE]) {
    if (signbit(number) || !(number < 1e17) || number != (double)(uint64_t)number) {
        return slice_make(text, (size_t)snprintf(text, NUMBER_TEXT_SIZE, "%.17g", number));
    }
    /* Most scores are counters or timestamps, for which snprintf() is needlessly slow. */
    size_t at = NUMBER_TEXT_SIZE;
    uint64_t rest = (uint64_t)number;
    do {
        text[--at] = (char)('0' + rest % 10);
        rest /= 10;
    } while (rest > 0);
    return slice_make(text + at, NUMBER_TEXT_SIZE - at);
}

/* Writes the significant digits that identify a positive number, and returns its exponent. */
static int shortest_digits(double number, char digits[NUMBER_TEXT_SIZE]) {
    int decimals = 14;
    do {
        snprintf(digits, NUMBER_TEXT_SIZE, "%.*e", decimals, number);
    } while (strtod(digits, NULL) != number && ++decimals <= 16);
    size_t end = strcspn(digits, "e");
    int exponent = (int)strtol(digits + end + 1, NULL, 10);
    while (digits[end - 1] == '0') {
        end--;
    }
    memmove(digits + 1, digits + 2, end - 2); /* removes the decimal point */
    digits[end - 1] = '\0';
    return exponent;
}

struct slice number_format_short(double number, char text[NUMBER_TEXT_SIZE]) {
    static const char zeros[] = "00000000000000000000";
    double size = number < 0 ? -number : number;
    if (!isfinite(number) || (size < 1e15 && size == (double)(uint64_t)size)) {
        return number_format_double(number, text);
    }
    char digits[NUMBER_TEXT_SIZE];
    int point = shortest_digits(size, digits) + 1;
    int n = (int)strlen(digits);
    struct buffer out = {0};
    buffer_put_text(&out, number < 0 ? "-" : "");
    if (point < -5 || point > 21) {
        buffer_printf(&out, "%c%s%se%+d", digits[0], n > 1 ? "." : "", digits + 1, point - 1);
    } else if (point <= 0) {
        buffer_printf(&out, "0.%.*s%s", -point, zeros, digits);
    } else if (point < n) {
        buffer_printf(&out, "%.*s.%s", point, digits, digits + point);
    } else {
        buffer_printf(&out, "%s%.*s", digits, point - n, zeros);
    }
    slice_to_text(buffer_slice(&out), text, NUMBER_TEXT_SIZE);
    buffer_free(&out);
    return slice_of(text);
}

int number_hex_digit(uint8_t c) {
    static const uint8_t plus_one[UINT8_MAX + 1] = {
        ['0'] = 1,  ['1'] = 2,  ['2'] = 3,  ['3'] = 4,  ['4'] = 5,  ['5'] = 6,
        ['6'] = 7,  ['7'] = 8,  ['8'] = 9,  ['9'] = 10, ['a'] = 11, ['b'] = 12,
        ['c'] = 13, ['d'] = 14, ['e'] = 15, ['f'] = 16, ['A'] = 11, ['B'] = 12,
        ['C'] = 13, ['D'] = 14, ['E'] = 15, ['F'] = 16};
    return plus_one[c] - 1;
}

bool number_parse_next(struct slice *list, uint64_t *number) {
    *number = 0;
    return number_parse_range(slice_cut(list, ','), 0, INT64_MAX, number);
}

int number_hex_byte(struct slice text, size_t at) {
    int high = at + 1 < text.size ? number_hex_digit(text.data[at]) : -1;
    int low = high >= 0 ? number_hex_digit(text.data[at + 1]) : -1;
    return low >= 0 ? high * 16 + low : -1;
}

bool number_parse_hex(struct slice digits, uint64_t *number) {
    *number = 0;
    for (size_t i = 0; i < digits.size; i++) {
        int digit = number_hex_digit(digits.data[i]);
        if (digit < 0 || digits.data[i] != ascii_lower(digits.data[i])) {
            return false;
        }
        *number = *number << 4 | (uint64_t)digit;
    }
    return true;
}

void hex_encode(const uint8_t *bytes, size_t size, char *text) {
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < size; i++) {
        text[2 * i] = digits[bytes[i] >> 4];
        text[2 * i + 1] = digits[bytes[i] & 15];
    }
    text[2 * size] = '\0';
}

bool hex_decode(struct slice text, uint8_t *bytes, size_t size) {
    for (size_t i = 0; i < size; i++) {
        int byte = number_hex_byte(text, 2 * i);
        if (byte < 0) {
            return false;
        }
        bytes[i] = (uint8_t)byte;
    }
    return text.size == 2 * size;
}

bool percent_decode(struct slice text, char *out, size_t size) {
    size_t used = 0;
    for (size_t i = 0; i < text.size; i += text.data[i] == '%' ? 3 : 1) {
        int byte = text.data[i] == '%' ? number_hex_byte(text, i + 1) : text.data[i];
        if (byte <= 0 || used + 1 >= size) {
            return false;
        }
        out[used++] = (char)byte;
    }
    out[used] = '\0';
    return true;
}

int number_compare(const void *a, const void *b) {
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static bool is_unreserved(char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
           c == '.' || c == '_' || c == '~';
}

void percent_encode(const char *text, bool keeps_slashes, struct buffer *out) {
    for (; *text != '\0'; text++) {
        if (is_unreserved(*text) || (keeps_slashes && *text == '/')) {
            buffer_append(out, text, 1);
        } else {
            buffer_printf(out, "%%%02X", (unsigned)(uint8_t)*text);
        }
    }
}
