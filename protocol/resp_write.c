#include "base/assert.h"
#include "base/number.h"
#include "protocol/resp.h"

enum {
    /* Type byte, sign, 19 digits, CR LF, and room to spare. */
    NUMBER_LINE_SIZE = 32
};

static void write_end_of_line(struct buffer *out) {
    buffer_append(out, "\r\n", 2);
}

static inline uint8_t *put_end_of_line(uint8_t *at) {
    at[0] = '\r';
    at[1] = '\n';
    return at + 2;
}

/* Writes the digits and the end of the line, and returns the position after them. */
static inline uint8_t *put_digits_line(uint8_t *at, uint64_t value) {
    for (uint64_t rest = value; rest >= 10; rest /= 10) {
        at++;
    }
    uint8_t *end = put_end_of_line(at + 1);
    for (; value >= 10; value /= 10) {
        *at-- = (uint8_t)('0' + value % 10);
    }
    *at = (uint8_t)('0' + value);
    return end;
}

static void write_number_line(struct buffer *out, char type, int64_t value) {
    buffer_reserve(out, NUMBER_LINE_SIZE);
    uint8_t *at = out->data + out->size;
    *at++ = (uint8_t)type;
    if (value < 0) {
        *at++ = '-';
    }
    /* The negation is unsigned, because INT64_MIN has no positive counterpart. */
    at = put_digits_line(at, value < 0 ? 0 - (uint64_t)value : (uint64_t)value);
    out->size = (size_t)(at - out->data);
}

static void write_count_line(struct buffer *out, char type, size_t count) {
    ASSERT(count <= INT64_MAX);
    write_number_line(out, type, (int64_t)count);
}

/* Replaces CR and LF with spaces, because the client would read the rest as another reply. */
static void write_one_line(struct buffer *out, const char *text) {
    size_t size = strlen(text);
    buffer_reserve(out, size + 2);
    for (size_t i = 0; i < size; i++) {
        bool ends_line = text[i] == '\r' || text[i] == '\n';
        out->data[out->size++] = ends_line ? ' ' : (uint8_t)text[i];
    }
}

void resp_write_simple(struct buffer *out, const char *text) {
    buffer_put_u8(out, '+');
    write_one_line(out, text);
    write_end_of_line(out);
}

void resp_write_error(struct buffer *out, const char *prefix, const char *text) {
    buffer_put_u8(out, '-');
    write_one_line(out, prefix);
    buffer_put_u8(out, ' ');
    write_one_line(out, text);
    write_end_of_line(out);
}

void resp_write_integer(struct buffer *out, int64_t value) {
    write_number_line(out, ':', value);
}

void resp_write_bulk(struct buffer *out, struct slice bytes) {
    ASSERT(bytes.size <= SIZE_MAX - NUMBER_LINE_SIZE - 2);
    buffer_reserve(out, bytes.size + NUMBER_LINE_SIZE + 2);
    uint8_t *at = out->data + out->size;
    *at = '$';
    at = put_digits_line(at + 1, bytes.size);
    out->size = (size_t)(put_end_of_line(at + bytes.size) - out->data);
    if (bytes.size > 0) {
        memcpy(at, bytes.data, bytes.size);
    }
}

void resp_write_bulk_header(struct buffer *out, size_t size) {
    write_count_line(out, '$', size);
}

void resp_write_null(struct buffer *out, int version) {
    buffer_append_slice(out, slice_of(version >= 3 ? "_\r\n" : "$-1\r\n"));
}

void resp_write_null_array(struct buffer *out, int version) {
    buffer_append_slice(out, slice_of(version >= 3 ? "_\r\n" : "*-1\r\n"));
}

void resp_write_array(struct buffer *out, size_t count) {
    write_count_line(out, '*', count);
}

void resp_write_push(struct buffer *out, size_t count, int version) {
    write_count_line(out, version >= 3 ? '>' : '*', count);
}

void resp_write_map(struct buffer *out, size_t pairs, int version) {
    ASSERT(pairs <= SIZE_MAX / 2);
    if (version >= 3) {
        write_count_line(out, '%', pairs);
    } else {
        write_count_line(out, '*', pairs * 2);
    }
}

void resp_write_set(struct buffer *out, size_t count, int version) {
    write_count_line(out, version >= 3 ? '~' : '*', count);
}

void resp_write_double(struct buffer *out, double value, int version) {
    char digits[NUMBER_TEXT_SIZE];
    struct slice text = version == RESP2_SHORT_DOUBLES ? number_format_short(value, digits)
                                                       : number_format_double(value, digits);
    if (version >= 3) {
        buffer_put_u8(out, ',');
        buffer_append_slice(out, text);
        write_end_of_line(out);
    } else {
        resp_write_bulk(out, text);
    }
}

void resp_write_text_field(struct buffer *out, const char *name, const char *text) {
    resp_write_bulk(out, slice_of(name));
    resp_write_bulk(out, slice_of(text));
}

void resp_write_number_field(struct buffer *out, const char *name, uint64_t number) {
    resp_write_bulk(out, slice_of(name));
    resp_write_integer(out, (int64_t)number);
}

void resp_write_array_field(struct buffer *out, const char *name, size_t count) {
    resp_write_bulk(out, slice_of(name));
    resp_write_array(out, count);
}
