/* Decodes the rows of Deno KV's SQLite file. Keys use FoundationDB's tuple encoding. Most values
 * use V8's serialization format, in which each item is a tag followed by its data. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/json.h"
#include "base/limits.h"
#include "formats/deno/deno.h"

enum {
    DEPTH_MAX = 256,
    ARRAY_HOLES_MAX = 65536,
    BIGINT_BYTES_MAX = 128, /* bytes of a large integer */
    VERSION_MIN = 13,
    VERSION_MAX = 16,
    VERSION_WITH_FLAGS = 14 /* array buffer views have flags from this version on */
};

static bool fail(struct deno *deno, const char *reason) {
    deno->reason = reason;
    return false;
}

/* Formats a number as String(number) does in JavaScript, so that a program finds `user:${id}`. */
static void put_double(struct buffer *out, double number) {
    static const char zeros[] = "00000000000000000000";
    char text[40];
    buffer_put_text(out, number < 0 ? "-" : "");
    number = fabs(number);
    if (!isfinite(number)) {
        buffer_put_text(out, isnan(number) ? "NaN" : "Infinity");
        return;
    }
    int decimals = -1;
    do {
        snprintf(text, sizeof text, "%#.*e", ++decimals, number);
    } while (decimals < 16 && strtod(text, NULL) != number);
    const char *fraction = text + 2; /* the text is D.DDDe+XX */
    int exponent = (int)strtol(fraction + decimals + 1, NULL, 10);
    if (exponent < -6 || exponent > 20) {
        buffer_printf(out, "%.*se%+d", decimals > 0 ? decimals + 2 : 1, text, exponent);
    } else if (exponent < 0) {
        buffer_printf(out, "0.%.*s%c%.*s", -exponent - 1, zeros, text[0], decimals, fraction);
    } else if (exponent >= decimals) {
        buffer_printf(out, "%c%.*s%.*s", text[0], decimals, fraction, exponent - decimals, zeros);
    } else {
        buffer_printf(out, "%c%.*s.%.*s", text[0], exponent, fraction, decimals - exponent,
                      fraction + exponent);
    }
}

static double double_of(uint64_t bits) {
    double number;
    memcpy(&number, &bits, sizeof number);
    return number;
}

/* Formats a big-endian integer of up to BIGINT_BYTES_MAX bytes in decimal. */
static void put_integer(struct buffer *out, const uint8_t *bytes, size_t size, bool is_negative) {
    uint8_t rest[BIGINT_BYTES_MAX];
    char digits[3 * BIGINT_BYTES_MAX];
    size_t n = 0;
    bool is_zero = false;
    memcpy(rest, bytes, size);
    while (!is_zero) { /* divides by ten until nothing is left */
        unsigned carry = 0;
        is_zero = true;
        for (size_t i = 0; i < size; i++) {
            unsigned part = carry * 256 + rest[i];
            rest[i] = (uint8_t)(part / 10);
            carry = part % 10;
            is_zero = is_zero && rest[i] == 0;
        }
        digits[n++] = (char)('0' + carry);
    }
    if (is_negative && !(n == 1 && digits[0] == '0')) {
        buffer_put_u8(out, '-');
    }
    while (n > 0) {
        buffer_put_u8(out, (uint8_t)digits[--n]);
    }
}

/* --- keys ------------------------------------------------------------------------------------- */

/* Reads a zero-terminated string, in which 00 FF encodes a zero byte. */
static bool put_text_part(struct deno *deno, struct slice *rest) {
    while (rest->size > 0) {
        bool is_zero = rest->data[0] == 0;
        bool is_within = is_zero && rest->size > 1 && rest->data[1] == 0xFF;
        uint8_t c = rest->data[0];
        *rest = slice_make(rest->data + 1 + is_within, rest->size - 1 - is_within);
        if (is_zero && !is_within) {
            return true;
        }
        buffer_put_u8(deno->out, c);
    }
    return false;
}

static bool put_double_part(struct deno *deno, struct slice *rest) {
    uint64_t bits = 0;
    if (rest->size < sizeof bits) {
        return false;
    }
    for (size_t i = 0; i < sizeof bits; i++) {
        bits = bits << 8 | rest->data[i];
    }
    *rest = slice_make(rest->data + sizeof bits, rest->size - sizeof bits);
    bool is_positive = bits >> 63 != 0; /* the encoding makes byte order match numeric order */
    double number = double_of(is_positive ? bits ^ (UINT64_C(1) << 63) : ~bits);
    put_double(deno->out, number);
    if (number == 0 && !is_positive) { /* The text of -0 has no sign. */
        deno->key_form = key_form_add(deno->key_form, bits);
    }
    return true;
}

/* Tags 0x0C to 0x1C encode the sign and a size of up to eight bytes. The two adjacent tags are
 * followed by a size byte. */
static bool put_integer_part(struct deno *deno, struct slice *rest, unsigned tag) {
    uint8_t bytes[BIGINT_BYTES_MAX];
    bool is_negative = tag < 0x14;
    size_t size = is_negative ? 0x14 - tag : tag - 0x14;
    if (size > 8) {
        if (rest->size == 0) {
            return false;
        }
        size = is_negative ? 0xFF - rest->data[0] : rest->data[0];
        *rest = slice_make(rest->data + 1, rest->size - 1);
    }
    if (size > rest->size || size > BIGINT_BYTES_MAX) {
        return false;
    }
    for (size_t i = 0; i < size; i++) {
        bytes[i] = is_negative ? (uint8_t)~rest->data[i] : rest->data[i];
    }
    *rest = slice_make(rest->data + size, rest->size - size);
    put_integer(deno->out, bytes, size, is_negative);
    return true;
}

static bool put_part(struct deno *deno, struct slice *rest, enum deno_part *type) {
    unsigned tag = rest->data[0];
    *rest = slice_make(rest->data + 1, rest->size - 1);
    if (tag == 1 || tag == 2) {
        *type = tag == 1 ? DENO_PART_BYTES : DENO_PART_STRING;
        return put_text_part(deno, rest);
    }
    if (tag >= 0x0B && tag <= 0x1D) {
        *type = DENO_PART_BIGINT;
        return put_integer_part(deno, rest, tag);
    }
    if (tag == 0x26 || tag == 0x27) {
        *type = DENO_PART_BOOLEAN;
        buffer_put_text(deno->out, tag == 0x27 ? "true" : "false");
        return true;
    }
    *type = DENO_PART_NUMBER;
    return tag == 0x21 && put_double_part(deno, rest);
}

bool deno_key_of_row(struct deno *deno, struct slice packed) {
    for (struct slice rest = packed; rest.size > 0;) {
        if (rest.size < packed.size) {
            buffer_put_u8(deno->out, ':');
        }
        size_t start = deno->out->size;
        enum deno_part type;
        if (!put_part(deno, &rest, &type)) {
            return fail(deno, "not a valid Deno KV key");
        }
        deno_end_part(deno, type, start);
    }
    return true;
}

/* --- values ----------------------------------------------------------------------------------- */

/* A decoded object or array, which later back references may refer to. */
struct object_span {
    size_t begin; /* of its JSON in `out` */
    size_t end;   /* 0 while it is incomplete */
    struct slice bytes;
};

struct v8 {
    struct deno *deno;
    struct buffer *out;
    struct slice rest;
    unsigned version;
    unsigned depth;
    bool is_undefined; /* the previous value was undefined */
    struct buffer object_span;
};

static bool put_value(struct v8 *v8);

static bool fail_truncated(struct v8 *v8) {
    return fail(v8->deno, "a Deno KV value is truncated");
}

static int peek(struct v8 *v8) {
    while (v8->rest.size > 0 && v8->rest.data[0] == 0) { /* padding that aligns strings */
        v8->rest = slice_make(v8->rest.data + 1, v8->rest.size - 1);
    }
    return v8->rest.size > 0 ? v8->rest.data[0] : -1;
}

static bool take(struct v8 *v8, size_t size, struct slice *bytes) {
    if (size > v8->rest.size) {
        return fail_truncated(v8);
    }
    *bytes = slice_make(v8->rest.data, size);
    v8->rest = slice_make(v8->rest.data + size, v8->rest.size - size);
    return true;
}

/* Consumes the tag that peek() returned. */
static void skip_byte(struct v8 *v8) {
    struct slice tag;
    (void)take(v8, 1, &tag);
}

/* Reads a varint: seven bits per byte, least significant first. */
static bool parse_number(struct v8 *v8, uint32_t *number) {
    struct slice byte;
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 35; shift += 7) {
        if (!take(v8, 1, &byte)) {
            return false;
        }
        value |= (uint64_t)(byte.data[0] & 0x7F) << shift;
        if (byte.data[0] < 0x80) {
            *number = (uint32_t)value;
            return value <= UINT32_MAX || fail_truncated(v8);
        }
    }
    return fail_truncated(v8);
}

static bool parse_double(struct v8 *v8, double *number) {
    struct slice bytes;
    if (!take(v8, sizeof *number, &bytes)) {
        return false;
    }
    *number = double_of(bytes_get_u64(bytes.data));
    return true;
}

static struct object_span *object_span_at(const struct v8 *v8, size_t i) {
    return (struct object_span *)(void *)v8->object_span.data + i;
}

static size_t begin(struct v8 *v8) {
    const struct object_span object_span = {.begin = v8->out->size};
    buffer_append(&v8->object_span, &object_span, sizeof object_span);
    return v8->object_span.size / sizeof object_span - 1;
}

static void end(struct v8 *v8, size_t i) {
    object_span_at(v8, i)->end = v8->out->size;
}

/* --- strings --- */

static void put_latin1(struct buffer *text, struct slice bytes) {
    for (size_t i = 0; i < bytes.size; i++) {
        utf8_append(text, bytes.data[i]);
    }
}

static void put_utf16(struct v8 *v8, struct buffer *text, struct slice bytes) {
    for (size_t i = 0; i + 1 < bytes.size; i += 2) {
        uint32_t code = bytes.data[i] | (uint32_t)bytes.data[i + 1] << 8;
        if (code >> 10 == 0xD800 >> 10 && i + 3 < bytes.size &&
            bytes.data[i + 3] >> 2 == 0xDC >> 2) {
            uint32_t low = bytes.data[i + 2] | (uint32_t)bytes.data[i + 3] << 8;
            code = 0x10000 + ((code & 0x3FF) << 10 | (low & 0x3FF));
            i += 2;
        }
        bool is_surrogate = code >> 11 == 0xD800 >> 11;
        v8->deno->had_non_json_type = v8->deno->had_non_json_type || is_surrogate;
        utf8_append(text, is_surrogate ? 0xFFFD : code);
    }
}

/* The tag has already been consumed. */
static bool put_string(struct v8 *v8, int tag) {
    struct buffer text = {0};
    struct slice bytes;
    uint32_t size;
    if (!parse_number(v8, &size) || !take(v8, size, &bytes)) {
        return false;
    }
    if (tag == '"') {
        put_latin1(&text, bytes);
    } else if (tag == 'c') {
        put_utf16(v8, &text, bytes);
    } else if (utf8_is_valid(bytes)) {
        buffer_append_slice(&text, bytes);
    } else {
        return fail(v8->deno, "a Deno KV string is not UTF-8");
    }
    json_append_string(v8->out, buffer_slice(&text));
    buffer_free(&text);
    return true;
}

static bool put_tagged_string(struct v8 *v8) {
    int tag = peek(v8);
    if (tag != '"' && tag != 'c' && tag != 'S') {
        return fail(v8->deno, "expected a string in a Deno KV value");
    }
    skip_byte(v8);
    return put_string(v8, tag);
}

/* Formats the date as JSON.stringify() does. */
static void put_date(struct v8 *v8, double ms) {
    char text[64] = "null";
    struct tm date;
    double seconds = floor(ms / 1000);
    time_t time = isfinite(ms) && fabs(ms) <= 8.64e15 ? (time_t)seconds : 0;
    v8->deno->had_non_json_type = true;
    if (isfinite(ms) && fabs(ms) <= 8.64e15 && gmtime_r(&time, &date) != NULL) {
        int year = date.tm_year + 1900;
        bool has_four_digit_year = year >= 0 && year <= 9999;
        snprintf(text, sizeof text, has_four_digit_year ? "\"%04d" : "\"%+07d", year);
        size_t size = strlen(text);
        snprintf(text + size, sizeof text - size, "-%02d-%02dT%02d:%02d:%02d.%03dZ\"",
                 date.tm_mon + 1, date.tm_mday, date.tm_hour, date.tm_min, date.tm_sec,
                 (int)(ms - seconds * 1000));
    }
    buffer_put_text(v8->out, text);
}

/* Writes "/source/flags", as String(regexp) does. */
static bool put_regexp(struct v8 *v8) {
    static const char letters[] = "dgimsuvy";
    static const uint32_t bits[] = {128, 1, 2, 4, 32, 16, 256, 8};
    uint32_t flags;
    v8->deno->had_non_json_type = true;
    buffer_put_u8(v8->out, '"');
    size_t start = v8->out->size;
    if (!put_tagged_string(v8) || !parse_number(v8, &flags)) {
        return false;
    }
    v8->out->data[start] = '/'; /* the slashes replace the quotes of the source */
    v8->out->data[v8->out->size - 1] = '/';
    for (size_t i = 0; i < sizeof bits / sizeof bits[0]; i++) {
        if (flags & bits[i]) {
            buffer_put_u8(v8->out, (uint8_t)letters[i]);
        }
    }
    buffer_put_u8(v8->out, '"');
    return true;
}

/* --- numbers --- */

static bool put_int32(struct v8 *v8, bool is_signed) {
    uint32_t number;
    if (!parse_number(v8, &number)) {
        return false;
    }
    if (is_signed) { /* the lowest bit is the sign */
        json_append_integer(v8->out, (int32_t)(number >> 1 ^ (0 - (number & 1))));
    } else {
        buffer_put_decimal(v8->out, number);
    }
    return true;
}

static bool put_bigint(struct v8 *v8) {
    uint8_t bytes[BIGINT_BYTES_MAX];
    struct slice digits;
    uint32_t field;
    if (!parse_number(v8, &field) || !take(v8, field >> 1, &digits)) {
        return false;
    }
    if (digits.size > BIGINT_BYTES_MAX) {
        return fail(v8->deno, "a Deno KV value has an integer of more than 128 bytes");
    }
    for (size_t i = 0; i < digits.size; i++) {
        bytes[i] = digits.data[digits.size - 1 - i];
    }
    v8->deno->had_non_json_type = true;
    put_integer(v8->out, bytes, digits.size, (field & 1) != 0);
    return true;
}

static bool put_float_or_null(struct v8 *v8) {
    double number;
    if (!parse_double(v8, &number)) {
        return false;
    }
    if (isfinite(number)) {
        put_double(v8->out, number);
    } else {
        v8->deno->had_non_json_type = true;
        buffer_put_text(v8->out, "null");
    }
    return true;
}

/* --- objects --- */

/* Property names are strings or numbers. */
static bool put_name(struct v8 *v8) {
    int tag = peek(v8);
    if (tag != 'I' && tag != 'U' && tag != 'N') {
        return put_tagged_string(v8);
    }
    buffer_put_u8(v8->out, '"');
    bool ok = put_value(v8);
    buffer_put_u8(v8->out, '"');
    return ok;
}

static bool parse_counts(struct v8 *v8, unsigned n) {
    uint32_t count;
    while (n > 0 && parse_number(v8, &count)) {
        n--;
    }
    return n == 0;
}

/* Truncates the output to `size`, and invalidates references to the objects from `n_objects` on. */
static void truncate_output(struct v8 *v8, size_t size, size_t n_objects) {
    v8->out->size = size;
    v8->deno->had_non_json_type = true;
    for (; n_objects < v8->object_span.size / sizeof(struct object_span); n_objects++) {
        object_span_at(v8, n_objects)->end = 0;
    }
}

/* Converts members up to the tag `last`, which is followed by `n_counts` numbers. */
static bool put_members(struct v8 *v8, int last, unsigned n_counts) {
    const char *between = "";
    while (peek(v8) != last) {
        size_t before = v8->out->size;
        buffer_put_text(v8->out, between);
        if (!put_name(v8)) {
            return false;
        }
        buffer_put_u8(v8->out, ':');
        if (!put_value(v8)) {
            return false;
        }
        if (v8->is_undefined) { /* as JSON.stringify() does */
            v8->out->size = before;
        } else {
            between = ",";
        }
    }
    skip_byte(v8);
    return parse_counts(v8, n_counts);
}

static bool put_object(struct v8 *v8) {
    size_t i = begin(v8);
    buffer_put_u8(v8->out, '{');
    bool ok = put_members(v8, '{', 1);
    buffer_put_u8(v8->out, '}');
    end(v8, i);
    return ok;
}

/* Skips the named properties of an array, which JSON cannot represent. */
static bool drop_members(struct v8 *v8, int last) {
    size_t size = v8->out->size;
    size_t n_objects = v8->object_span.size / sizeof(struct object_span);
    bool has_any = peek(v8) != last;
    bool ok = put_members(v8, last, 2);
    if (has_any) {
        truncate_output(v8, size, n_objects);
    }
    return ok;
}

static bool put_array(struct v8 *v8) {
    size_t i = begin(v8);
    uint32_t n;
    if (!parse_number(v8, &n)) {
        return false;
    }
    buffer_put_u8(v8->out, '[');
    for (uint32_t k = 0; k < n; k++) {
        buffer_put_text(v8->out, k > 0 ? "," : "");
        if (peek(v8) == '-') { /* a hole */
            skip_byte(v8);
            buffer_put_text(v8->out, "null");
        } else if (!put_value(v8)) {
            return false;
        }
    }
    buffer_put_u8(v8->out, ']');
    end(v8, i);
    return drop_members(v8, '$');
}

/* Writes null for each element before index `end`. */
static void put_holes(struct v8 *v8, uint32_t *n, uint32_t end) {
    for (; *n < end; ++*n) {
        buffer_put_text(v8->out, *n > 0 ? ",null" : "null");
    }
}

/* Converts an indexed element of a sparse array, or skips a named property. */
static bool put_element(struct v8 *v8, uint32_t *n, uint32_t size) {
    size_t before = v8->out->size;
    size_t n_objects = v8->object_span.size / sizeof(struct object_span);
    int tag = peek(v8);
    uint32_t number;
    if (tag != 'U' && tag != 'I') {
        bool ok = put_name(v8) && put_value(v8);
        truncate_output(v8, before, n_objects);
        return ok;
    }
    skip_byte(v8);
    if (!parse_number(v8, &number)) {
        return false;
    }
    number = tag == 'I' ? number >> 1 : number;
    if (number < *n || number >= size) {
        return fail_truncated(v8);
    }
    put_holes(v8, n, number);
    buffer_put_text(v8->out, (*n)++ > 0 ? "," : "");
    return put_value(v8);
}

/* Converts a sparse array. Holes become null, as in JSON.stringify(). */
static bool put_sparse_array(struct v8 *v8) {
    size_t i = begin(v8);
    uint32_t size, n = 0;
    if (!parse_number(v8, &size)) {
        return false;
    }
    if (size > ARRAY_HOLES_MAX) {
        return fail(v8->deno,
                    "a Deno KV value is a sparse array that is too long to convert to JSON");
    }
    buffer_put_u8(v8->out, '[');
    while (peek(v8) != '@') {
        if (!put_element(v8, &n, size)) {
            return false;
        }
    }
    skip_byte(v8);
    put_holes(v8, &n, size);
    buffer_put_u8(v8->out, ']');
    end(v8, i);
    return parse_counts(v8, 2);
}

/* Converts a Set or Map up to the tag `last`. Map entries become pairs. */
static bool put_collection(struct v8 *v8, int last, bool is_map) {
    size_t i = begin(v8);
    v8->deno->had_non_json_type = true;
    buffer_put_u8(v8->out, '[');
    for (uint32_t k = 0; peek(v8) != last; k++) {
        buffer_put_text(v8->out, k > 0 ? "," : "");
        buffer_put_text(v8->out, is_map ? "[" : "");
        if (!put_value(v8)) {
            return false;
        }
        buffer_put_text(v8->out, is_map ? "," : "");
        if (is_map && !put_value(v8)) {
            return false;
        }
        buffer_put_text(v8->out, is_map ? "]" : "");
    }
    skip_byte(v8);
    buffer_put_u8(v8->out, ']');
    end(v8, i);
    return parse_counts(v8, 1);
}

/* --- bytes --- */

static void put_base64(struct v8 *v8, struct slice bytes) {
    v8->deno->had_non_json_type = true;
    buffer_put_u8(v8->out, '"');
    base64_encode(bytes, v8->out);
    buffer_put_u8(v8->out, '"');
}

/* An array buffer may be followed by a view that selects part of it. */
static bool put_view(struct v8 *v8, struct slice buffer) {
    struct slice kind;
    uint32_t offset, size, flags;
    size_t before = v8->out->size;
    if (peek(v8) != 'V') {
        put_base64(v8, buffer);
        return true;
    }
    skip_byte(v8);
    if (!take(v8, 1, &kind) || !parse_number(v8, &offset) || !parse_number(v8, &size) ||
        (v8->version >= VERSION_WITH_FLAGS && !parse_number(v8, &flags))) {
        return false;
    }
    if (offset > buffer.size || size > buffer.size - offset) {
        return fail_truncated(v8);
    }
    const struct slice view = slice_make(size > 0 ? buffer.data + offset : buffer.data, size);
    size_t i = begin(v8);
    put_base64(v8, view);
    object_span_at(v8, i)->begin = before;
    object_span_at(v8, i)->bytes = view;
    end(v8, i);
    return true;
}

static bool put_buffer(struct v8 *v8, bool may_grow) {
    size_t i = begin(v8);
    uint32_t size, max_size;
    struct slice bytes;
    if (!parse_number(v8, &size) || (may_grow && !parse_number(v8, &max_size)) ||
        !take(v8, size, &bytes)) {
        return false;
    }
    object_span_at(v8, i)->bytes = bytes;
    bool ok = put_view(v8, bytes);
    end(v8, i);
    return ok;
}

/* --- references --- */

/* Expands a back reference. A reference to an incomplete object is a cycle. */
static bool put_back_reference(struct v8 *v8) {
    uint32_t i;
    if (!parse_number(v8, &i)) {
        return false;
    }
    if (i >= v8->object_span.size / sizeof(struct object_span) || object_span_at(v8, i)->end == 0) {
        return fail(v8->deno, "a Deno KV value refers to itself, which JSON cannot represent");
    }
    struct object_span object_span = *object_span_at(v8, i);
    if (peek(v8) == 'V') {
        return put_view(v8, object_span.bytes);
    }
    buffer_reserve(v8->out, object_span.end - object_span.begin);
    buffer_append(v8->out, v8->out->data + object_span.begin, object_span.end - object_span.begin);
    return true;
}

/* --- any value --- */

static bool put_literal(struct v8 *v8, const char *word) {
    buffer_put_text(v8->out, word);
    return true;
}

/* Boxed primitives can be the target of a back reference, like other objects. */
static bool put_boxed(struct v8 *v8, int tag) {
    size_t i = begin(v8);
    bool ok = tag == 'y' || tag == 'x' ? put_literal(v8, tag == 'y' ? "true" : "false")
              : tag == 'n'             ? put_float_or_null(v8)
              : tag == 'z'             ? put_bigint(v8)
                                       : put_tagged_string(v8);
    end(v8, i);
    return ok;
}

static bool put_date_object(struct v8 *v8) {
    size_t i = begin(v8);
    double ms;
    if (!parse_double(v8, &ms)) {
        return false;
    }
    put_date(v8, ms);
    end(v8, i);
    return true;
}

static bool put_regexp_object(struct v8 *v8) {
    size_t i = begin(v8);
    bool ok = put_regexp(v8);
    end(v8, i);
    return ok;
}

static bool put_by_tag(struct v8 *v8, int tag) {
    switch (tag) {
    case '_':
        v8->is_undefined = true;
        return put_literal(v8, "null");
    case '0':
        return put_literal(v8, "null");
    case 'T':
        return put_literal(v8, "true");
    case 'F':
        return put_literal(v8, "false");
    case 'I':
    case 'U':
        return put_int32(v8, tag == 'I');
    case 'N':
        return put_float_or_null(v8);
    case 'Z':
        return put_bigint(v8);
    case '"':
    case 'c':
    case 'S':
        return put_string(v8, tag);
    case '^':
        return put_back_reference(v8);
    case 'o':
        return put_object(v8);
    case 'A':
        return put_array(v8);
    case 'a':
        return put_sparse_array(v8);
    case 'D':
        return put_date_object(v8);
    case 'R':
        return put_regexp_object(v8);
    case ';':
        return put_collection(v8, ':', true);
    case '\'':
        return put_collection(v8, ',', false);
    case 'B':
    case '~':
        return put_buffer(v8, tag == '~');
    case 'y':
    case 'x':
    case 'n':
    case 'z':
    case 's':
        return put_boxed(v8, tag);
    default:
        return fail(v8->deno,
                    "a Deno KV value contains a type that JSON cannot represent, such as an Error");
    }
}

static bool put_value(struct v8 *v8) {
    int tag = peek(v8);
    if (tag < 0) {
        return fail_truncated(v8);
    }
    if (v8->depth == DEPTH_MAX || v8->out->size > LIMIT_VALUE_SIZE_MAX) {
        return fail(v8->deno, "a Deno KV value is nested too deeply, or too large as JSON");
    }
    if (v8->deno->yield != NULL) {
        v8->deno->yield();
    }
    skip_byte(v8);
    v8->depth++;
    v8->is_undefined = false;
    bool ok = put_by_tag(v8, tag);
    v8->is_undefined = v8->is_undefined && tag == '_';
    v8->depth--;
    return ok;
}

/* A top-level byte array is stored as raw bytes instead of JSON. */
static void unpack_bytes(struct v8 *v8, size_t before) {
    size_t n = v8->object_span.size / sizeof(struct object_span);
    const struct object_span *last = n > 0 ? object_span_at(v8, n - 1) : NULL;
    if (last != NULL && last->bytes.data != NULL && last->begin == before &&
        last->end == v8->out->size) {
        v8->out->size = before;
        buffer_append_slice(v8->out, last->bytes);
        v8->deno->had_non_json_type = false;
    }
}

static bool read_v8(struct deno *deno, struct slice value) {
    struct v8 v8 = {.deno = deno, .out = deno->out, .rest = value};
    size_t before = deno->out->size;
    struct slice tag;
    if (peek(&v8) != 0xFF || !take(&v8, 1, &tag) || !parse_number(&v8, &v8.version) ||
        v8.version < VERSION_MIN || v8.version > VERSION_MAX) {
        return fail(deno, "the value is not in a supported Deno KV format");
    }
    bool ok = put_value(&v8);
    if (ok) {
        unpack_bytes(&v8, before);
    }
    buffer_free(&v8.object_span);
    return ok;
}

bool deno_value_of_row(struct deno *deno, struct slice value, int64_t encoding) {
    enum { V8 = 1, COUNTER = 2, BYTES = 3 };
    if (encoding == V8) {
        return read_v8(deno, value);
    }
    if (encoding == COUNTER && value.size == sizeof(uint64_t)) {
        buffer_put_decimal(deno->out, bytes_get_u64(value.data));
        return true;
    }
    buffer_append_slice(deno->out, value);
    return encoding == BYTES ||
           fail(deno, "a Deno KV row has an unsupported value encoding in its v_encoding column");
}
