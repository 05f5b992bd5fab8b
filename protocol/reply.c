#include "protocol/reply.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/number.h"
#include "base/payload.h"
#include "protocol/resp.h"

static bool result_is_valid(const struct result_view *view);

enum { KIND_IS_REPLAY = 0x80 }; /* a flag in the encoded kind */

void result_free(struct result *result) {
    buffer_free(&result->data);
    *result = (struct result){0};
}

void result_set_error(struct result *result, enum error_code code, const char *format, ...) {
    ASSERT(code != ERROR_NONE);
    char message[ERROR_MESSAGE_SIZE];
    va_list args;
    va_start(args, format);
    int size = vsnprintf(message, sizeof(message), format, args);
    va_end(args);
    ASSERT(size >= 0);
    result_free(result);
    result->kind = RESULT_ERROR;
    result->code = code;
    size_t kept = (size_t)size < sizeof(message) ? (size_t)size : sizeof(message) - 1;
    buffer_append(&result->data, message, kept);
}

void result_set_refusal(struct result *result, const struct refusal *refusal, bool is_legacy) {
    result_free(result);
    *result = (struct result){.kind = RESULT_ERROR, .code = refusal_code(refusal->id)};
    result->integer = refusal_encode(&result->data, refusal, is_legacy);
}

void result_set_bulk(struct result *result, struct slice bytes) {
    result_free(result);
    result->kind = RESULT_BULK;
    buffer_append_slice(&result->data, bytes);
}

bool result_is_empty(const struct result *result) {
    struct reader data = reader_make(buffer_slice(&result->data));
    return result->kind == RESULT_NIL || (result->kind == RESULT_ARRAY && reader_u32(&data) == 0) ||
           (result->kind == RESULT_ELEMENT && reader_u8(&data) == RESULT_TAG_NULL_ARRAY);
}

void result_set_project_moved(struct result *result, unsigned child, uint64_t index) {
    result_free(result);
    *result = (struct result){.kind = RESULT_ERROR, .code = ERROR_ELSEWHERE};
    buffer_put_u16(&result->data, (uint16_t)child);
    buffer_put_u64(&result->data, index);
}

bool result_is_project_moved(const struct result *result, unsigned *child, uint64_t *index) {
    if (result->kind != RESULT_ERROR || result->code != ERROR_ELSEWHERE) {
        return false;
    }
    struct reader reader = reader_make(buffer_slice(&result->data));
    *child = reader_u16(&reader);
    *index = reader_u64(&reader);
    return true;
}

void result_begin_array(struct result *result, uint32_t count) {
    result_free(result);
    result->kind = RESULT_ARRAY;
    buffer_put_u32(&result->data, count);
}

void result_begin_element(struct result *result) {
    result_free(result);
    result->kind = RESULT_ELEMENT;
}

size_t result_open(struct result *result, enum result_tag tag) {
    buffer_put_u8(&result->data, (uint8_t)tag);
    buffer_put_u32(&result->data, 0);
    return result->data.size - sizeof(uint32_t);
}

void result_close(struct result *result, size_t position, uint64_t count) {
    if (result->kind != RESULT_ERROR) { /* An error has replaced the elements. */
        ASSERT(count <= UINT32_MAX && position + sizeof(uint32_t) <= result->data.size);
        bytes_put_u32(result->data.data + position, (uint32_t)count);
    }
}

void result_add_pair(struct result *result) {
    buffer_put_u8(&result->data, RESULT_TAG_PAIR);
}

void result_add_entry(struct result *result) {
    buffer_put_u8(&result->data, RESULT_TAG_ENTRY);
}

void result_add_nil(struct result *result) {
    buffer_put_u8(&result->data, RESULT_TAG_NIL);
}

void result_add_bulk(struct result *result, struct slice bytes) {
    enum { HEADER_SIZE = 1 + sizeof(uint32_t) };
    ASSERT(bytes.size <= UINT32_MAX);
    buffer_reserve(&result->data, HEADER_SIZE + bytes.size);
    uint8_t *at = result->data.data + result->data.size;
    result->data.size += HEADER_SIZE + bytes.size;
    at[0] = RESULT_TAG_BULK;
    bytes_put_u32(at + 1, (uint32_t)bytes.size);
    if (bytes.size > 0) {
        memcpy(at + HEADER_SIZE, bytes.data, bytes.size);
    }
}

void result_add_integer(struct result *result, int64_t integer) {
    buffer_put_u8(&result->data, RESULT_TAG_INTEGER);
    buffer_put_u64(&result->data, (uint64_t)integer);
}

void result_add_array(struct result *result, uint32_t count) {
    buffer_put_u8(&result->data, RESULT_TAG_ARRAY);
    buffer_put_u32(&result->data, count);
}

void result_add_map(struct result *result, uint32_t pairs) {
    buffer_put_u8(&result->data, RESULT_TAG_MAP);
    buffer_put_u32(&result->data, pairs);
}

void result_add_set(struct result *result, uint32_t count) {
    buffer_put_u8(&result->data, RESULT_TAG_SET);
    buffer_put_u32(&result->data, count);
}

void result_add_double(struct result *result, double number) {
    buffer_put_u8(&result->data, RESULT_TAG_DOUBLE);
    buffer_put_u64(&result->data, double_to_bits(number));
}

void result_add_double_text(struct result *result, double number) {
    buffer_put_u8(&result->data, RESULT_TAG_DOUBLE_TEXT);
    buffer_put_u64(&result->data, double_to_bits(number));
}

void result_add_null_array(struct result *result) {
    buffer_put_u8(&result->data, RESULT_TAG_NULL_ARRAY);
}

void result_begin_results(struct result *result, uint32_t count) {
    result_free(result);
    result->kind = RESULT_RESULTS;
    buffer_put_u32(&result->data, count);
}

void result_add_result(struct result *result, const struct result *element) {
    ASSERT(result->kind == RESULT_RESULTS && element->kind != RESULT_RESULTS);
    buffer_put_u32(&result->data, (uint32_t)(RESULT_HEADER_SIZE + element->data.size));
    result_encode(&result->data, element);
}

struct result_view result_view_of(const struct result *result) {
    return (struct result_view){result->kind, result->code, result->integer,
                                buffer_slice(&result->data)};
}

/*     u8   kind
 *     u8   error code
 *     u64  integer
 *     u32+ data */
static void put_header(uint8_t *at, const struct result *result) {
    ASSERT(result->data.size <= UINT32_MAX);
    at[0] = (uint8_t)(result->kind | (result->is_replay ? KIND_IS_REPLAY : 0));
    at[1] = (uint8_t)result->code;
    bytes_put_u64(at + 2, (uint64_t)result->integer);
    bytes_put_u32(at + 2 + sizeof(uint64_t), (uint32_t)result->data.size);
}

void result_encode(struct buffer *out, const struct result *result) {
    buffer_reserve(out, RESULT_HEADER_SIZE + result->data.size);
    put_header(out->data + out->size, result);
    out->size += RESULT_HEADER_SIZE;
    buffer_append_slice(out, buffer_slice(&result->data));
}

struct buffer result_encode_in_place(struct result *result) {
    uint8_t header[RESULT_HEADER_SIZE];
    put_header(header, result);
    struct buffer bytes =
        buffer_reuse(&result->data, slice_make(header, sizeof header), buffer_slice(&result->data));
    *result = (struct result){0};
    return bytes;
}

/* Walks the elements; each array adds to the number that must still come, so that their depth does
 * not matter. */
static bool elements_are_valid(const struct result_view *view) {
    struct reader reader = reader_make(view->data);
    uint64_t left = view->kind == RESULT_ARRAY ? reader_u32(&reader) : 1;
    /* An element takes a byte at least, which bounds the walk. */
    while (left > 0 && left <= reader.rest.size && !reader.failed) {
        left--;
        switch (reader_u8(&reader)) {
        case RESULT_TAG_NIL:
        case RESULT_TAG_NULL_ARRAY:
            break;
        case RESULT_TAG_BULK:
            (void)reader_bytes(&reader);
            break;
        case RESULT_TAG_INTEGER:
        case RESULT_TAG_DOUBLE:
        case RESULT_TAG_DOUBLE_TEXT:
            (void)reader_u64(&reader);
            break;
        case RESULT_TAG_MAP:
            left += 2 * (uint64_t)reader_u32(&reader);
            break;
        case RESULT_TAG_PAIR:
        case RESULT_TAG_ENTRY:
            left += 2;
            break;
        case RESULT_TAG_PAIRS:
        case RESULT_TAG_ENTRIES:
        case RESULT_TAG_SET:
        case RESULT_TAG_ARRAY:
            left += reader_u32(&reader);
            break;
        default:
            return false;
        }
    }
    return left == 0 && reader_done(&reader);
}

/* Reads the fields of result_encode() without validating them. Returns false if the size is
 * wrong. */
static bool read_result(struct slice bytes, struct result_view *view) {
    struct reader reader = reader_make(bytes);
    view->kind = (enum result_kind)reader_u8(&reader);
    view->code = (enum error_code)reader_u8(&reader);
    view->integer = (int64_t)reader_u64(&reader);
    view->data = reader_bytes(&reader);
    return reader_done(&reader);
}

struct result_view result_next(struct reader *elements) {
    struct result_view view;
    bool complete = read_result(reader_bytes(elements), &view);
    ASSERT(complete);
    return view;
}

static bool results_are_valid(struct slice data) {
    struct reader reader = reader_make(data);
    uint32_t count = reader_u32(&reader);
    for (uint32_t i = 0; i < count && !reader.failed; i++) {
        struct result_view element;
        if (!read_result(reader_bytes(&reader), &element) || element.kind == RESULT_RESULTS ||
            element.kind == RESULT_SCRIPT_CONFLICT || !result_is_valid(&element)) {
            return false;
        }
    }
    return reader_done(&reader);
}

/* True when the fields go together as result_encode() would write them. */
static bool result_is_valid(const struct result_view *view) {
    const unsigned kind = (unsigned)view->kind;
    const unsigned code = (unsigned)view->code;
    const int64_t integer = view->integer;
    const struct slice data = view->data;
    if (kind > RESULT_ELEMENT || !error_is_known((int)code)) {
        return false;
    }
    if ((kind == RESULT_ERROR) != (code != ERROR_NONE)) {
        return false;
    }
    if (integer != 0 && kind != RESULT_INTEGER) {
        return kind == RESULT_ERROR && refusal_code(integer) == view->code;
    }
    switch (view->kind) {
    case RESULT_OK:
    case RESULT_NIL:
    case RESULT_INTEGER:
    case RESULT_SCRIPT_CONFLICT:
        return data.size == 0;
    case RESULT_INTEGERS:
        return data.size % sizeof(uint64_t) == 0;
    case RESULT_ARRAY:
    case RESULT_ELEMENT:
        return elements_are_valid(view);
    case RESULT_RESULTS:
        return results_are_valid(data);
    case RESULT_BULK:
    case RESULT_ERROR:
    case RESULT_STATUS:
    case RESULT_REPLY:
        return true;
    }
    return false;
}

enum error_code result_parse(struct slice bytes, struct result *result, struct slice *data,
                             struct error *error) {
    *result = (struct result){0};
    struct result_view view;
    if (!read_result(bytes, &view)) {
        return error_set(error, ERROR_INVALID,
                         "the encoded result of %zu bytes has an inconsistent length", bytes.size);
    }
    bool is_replay = (view.kind & KIND_IS_REPLAY) != 0;
    view.kind &= ~(unsigned)KIND_IS_REPLAY;
    if (!result_is_valid(&view)) {
        return error_set(
            error, ERROR_INVALID,
            "cannot decode a command's result: it is malformed (type %u, error code %u, %zu bytes)",
            (unsigned)view.kind, (unsigned)view.code, view.data.size);
    }
    result->kind = view.kind;
    result->code = view.code;
    result->integer = view.integer;
    result->is_replay = is_replay;
    *data = view.data;
    return ERROR_NONE;
}

enum error_code result_decode(struct slice bytes, struct result *result, struct error *error) {
    struct slice data = {0};
    enum error_code code = result_parse(bytes, result, &data, error);
    buffer_append_slice(&result->data, data);
    return code;
}

/* ---- RESP ---- */

static void write_integers(struct buffer *out, struct slice numbers) {
    struct reader reader = reader_make(numbers);
    size_t count = numbers.size / sizeof(uint64_t);
    resp_write_array(out, count);
    for (size_t i = 0; i < count; i++) {
        resp_write_integer(out, (int64_t)reader_u64(&reader));
    }
}

/* Writes the header of an element that is an array in at least one version of RESP. */
static void write_array_header(struct buffer *out, unsigned tag, struct reader *reader,
                               int version) {
    bool is_resp3 = version >= 3;
    if (tag == RESULT_TAG_PAIR || tag == RESULT_TAG_ENTRY) {
        if (is_resp3 == (tag == RESULT_TAG_PAIR)) {
            resp_write_array(out, 2);
        }
    } else if (tag == (is_resp3 ? RESULT_TAG_ENTRIES : RESULT_TAG_PAIRS)) {
        resp_write_map(out, reader_u32(reader), version);
    } else {
        resp_write_array(out, reader_u32(reader));
    }
}

static void write_string(struct buffer *out, struct slice bytes, struct unrendered *rest,
                         size_t limit) {
    if (out->size + bytes.size <= limit) {
        resp_write_bulk(out, bytes);
    } else {
        resp_write_bulk_header(out, bytes.size);
        rest->bytes = bytes;
        rest->needs_line_end = true;
    }
}

/* The elements are already in the order of RESP. A string that would pass `limit` is only begun. */
static void write_elements(struct buffer *out, struct unrendered *rest, int version, size_t limit) {
    struct reader reader = reader_make(rest->elements);
    while (reader.rest.size > 0 && out->size < limit && !rest->needs_line_end) {
        unsigned tag = reader_u8(&reader);
        switch (tag) {
        case RESULT_TAG_NIL:
            resp_write_null(out, version);
            break;
        case RESULT_TAG_BULK:
            write_string(out, reader_bytes(&reader), rest, limit);
            break;
        case RESULT_TAG_INTEGER:
            resp_write_integer(out, (int64_t)reader_u64(&reader));
            break;
        case RESULT_TAG_MAP:
            resp_write_map(out, reader_u32(&reader), version);
            break;
        case RESULT_TAG_SET:
            resp_write_set(out, reader_u32(&reader), version);
            break;
        case RESULT_TAG_DOUBLE:
            resp_write_double(out, double_from_bits(reader_u64(&reader)), version);
            break;
        case RESULT_TAG_DOUBLE_TEXT:
            resp_write_double(out, double_from_bits(reader_u64(&reader)),
                              version < 3 ? version : 2);
            break;
        case RESULT_TAG_NULL_ARRAY:
            resp_write_null_array(out, version);
            break;
        default:
            write_array_header(out, tag, &reader, version);
            break;
        }
    }
    rest->elements = reader.rest;
}

bool render_more(struct buffer *out, struct unrendered *rest, int version, size_t limit) {
    while (rest->bytes.size > 0 || rest->needs_line_end || rest->elements.size > 0) {
        if (out->size >= limit) {
            return false;
        }
        if (rest->bytes.size > 0) {
            size_t size =
                rest->bytes.size < limit - out->size ? rest->bytes.size : limit - out->size;
            buffer_append(out, rest->bytes.data, size);
            rest->bytes = slice_make(rest->bytes.data + size, rest->bytes.size - size);
        } else if (rest->needs_line_end) {
            buffer_append(out, "\r\n", 2);
            rest->needs_line_end = false;
        } else {
            write_elements(out, rest, version, limit);
        }
    }
    return true;
}

static void write_whole(struct buffer *out, const struct result_view *result, int version) {
    buffer_reserve(out, result->data.size);
    struct unrendered rest = render_begin(out, result, version);
    (void)render_more(out, &rest, version, SIZE_MAX);
}

static void write_status(struct buffer *out, struct slice word) {
    char text[64];
    slice_to_text(word, text, sizeof text);
    resp_write_simple(out, text);
}

static void write_error(struct buffer *out, const struct result_view *result) {
    struct buffer text = {0};
    refusal_describe(&text, result->code, result->integer, result->data);
    buffer_put_u8(&text, 0);
    resp_write_error(out, error_prefix(result->code), (const char *)text.data);
    buffer_free(&text);
}

static void write_results(struct buffer *out, struct slice results, int version) {
    struct reader reader = reader_make(results);
    uint32_t count = reader_u32(&reader);
    buffer_reserve(out, results.size);
    resp_write_array(out, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct result_view element = result_next(&reader);
        write_whole(out, &element, version);
    }
}

void render_result(struct buffer *out, const struct result_view *result, int version) {
    switch (result->kind) {
    case RESULT_OK:
        resp_write_simple(out, "OK");
        return;
    case RESULT_NIL:
        resp_write_null(out, version);
        return;
    case RESULT_INTEGER:
        resp_write_integer(out, result->integer);
        return;
    case RESULT_BULK:
        resp_write_bulk_header(out, result->data.size);
        return;
    case RESULT_ERROR:
        write_error(out, result);
        return;
    case RESULT_INTEGERS:
        write_integers(out, result->data);
        return;
    case RESULT_ARRAY:
    case RESULT_ELEMENT:
        write_whole(out, result, version);
        return;
    case RESULT_STATUS:
        write_status(out, result->data);
        return;
    case RESULT_RESULTS:
        write_results(out, result->data, version);
        return;
    case RESULT_REPLY:
        buffer_append_slice(out, result->data);
        return;
    case RESULT_SCRIPT_CONFLICT: /* the leader has run the script again */
        break;
    }
    ASSERT(false);
}

struct unrendered render_begin(struct buffer *out, const struct result_view *result, int version) {
    struct reader reader = reader_make(result->data);
    switch (result->kind) {
    case RESULT_ARRAY:
        resp_write_array(out, reader_u32(&reader));
        return (struct unrendered){.elements = reader.rest};
    case RESULT_ELEMENT:
        return (struct unrendered){.elements = result->data};
    case RESULT_REPLY:
        return (struct unrendered){.bytes = result->data};
    case RESULT_BULK:
        resp_write_bulk_header(out, result->data.size);
        return (struct unrendered){.bytes = result->data, .needs_line_end = true};
    default:
        render_result(out, result, version);
        return (struct unrendered){0};
    }
}
