#include "formats/deno/deno.h"

#include <string.h>

#include "base/json.h"
#include "base/number.h"
#include "formats/input/field.h"

/* --- objects ---------------------------------------------------------------------------------- */

static bool fail(struct deno *deno, const char *reason) {
    deno->reason = reason;
    return false;
}

/* Reads the next member or element of an object or array that is known to be valid JSON. */
static bool next(struct json_cursor *cursor, char bracket, struct slice *name, struct slice *raw) {
    return bracket == '{' ? json_next_member(cursor, name, raw) : json_next_element(cursor, raw);
}

static bool is_string(struct slice raw, const char *text) {
    size_t size = strlen(text);
    return raw.size == size + 2 && raw.data[0] == '"' && memcmp(raw.data + 1, text, size) == 0;
}

/* {"type": ..., "value": ...}; both are raw, and a value may be missing. */
static bool read_typed(struct slice raw, struct slice *type, struct slice *value) {
    struct json_cursor cursor = json_cursor_make(raw, true);
    struct slice name, member;
    *type = *value = (struct slice){0};
    while (raw.data[0] == '{' && json_next_member(&cursor, &name, &member)) {
        *type = is_string(name, "type") ? member : *type;
        *value = is_string(name, "value") ? member : *value;
    }
    return type->size > 0;
}

static bool put_bytes(struct deno *deno, struct slice raw) {
    return field_decode_base64(raw, deno->out) ||
           fail(deno, "a Deno KV byte array is not valid base64");
}

/* --- keys ------------------------------------------------------------------------------------- */

static bool put_part(struct deno *deno, struct slice type, struct slice raw) {
    if (is_string(type, "Uint8Array")) {
        return put_bytes(deno, raw);
    }
    if (raw.size == 0 || strchr("{[n", raw.data[0]) != NULL) {
        return fail(deno, "a part of a Deno KV key is not a string, number or boolean");
    }
    if (raw.data[0] != '"') {
        buffer_append_slice(deno->out, raw);
        return true;
    }
    return json_decode_string(raw, deno->out) ||
           fail(deno, "a string is not valid Unicode: it contains an unpaired surrogate");
}

/* A typed number may be written as a string, such as "NaN". */
static enum deno_part type_of_part(struct slice type, struct slice raw) {
    return is_string(type, "Uint8Array")              ? DENO_PART_BYTES
           : is_string(type, "bigint")                ? DENO_PART_BIGINT
           : is_string(type, "number")                ? DENO_PART_NUMBER
           : raw.data[0] == '"'                       ? DENO_PART_STRING
           : raw.data[0] == 't' || raw.data[0] == 'f' ? DENO_PART_BOOLEAN
                                                      : DENO_PART_NUMBER;
}

bool deno_key_of_json(struct deno *deno, struct slice parts, bool *is_typed) {
    struct json_cursor cursor = json_cursor_make(parts, true);
    struct slice name, raw, type, value;
    size_t n = 0;
    *is_typed = false;
    while (next(&cursor, '[', &name, &raw)) {
        bool has_type = read_typed(raw, &type, &value);
        *is_typed = *is_typed || has_type;
        if (n++ > 0) {
            buffer_put_u8(deno->out, ':');
        }
        size_t start = deno->out->size;
        raw = has_type ? value : raw;
        if (!put_part(deno, type, raw)) {
            return false;
        }
        deno_end_part(deno, type_of_part(type, raw), start);
    }
    return true;
}

/* --- values ----------------------------------------------------------------------------------- */

enum kind {
    KIND_JSON,
    KIND_TEXT,
    KIND_UNDEFINED,
    KIND_NUMBER,
    KIND_BIGINT,
    KIND_BYTES,
    KIND_ERROR,
    KIND_OBJECT,
    KIND_ARRAY,
    KIND_SET,
    KIND_MAP
};

static const struct {
    const char *name;
    enum kind kind;
} types[] = {
    {"string", KIND_JSON},
    {"number", KIND_NUMBER},
    {"boolean", KIND_JSON},
    {"null", KIND_JSON},
    {"object", KIND_OBJECT},
    {"Array", KIND_ARRAY},
    {"Set", KIND_SET},
    {"Map", KIND_MAP},
    {"json_object", KIND_OBJECT},
    {"json_array", KIND_ARRAY},
    {"json_set", KIND_SET},
    {"json_map", KIND_MAP},
    {"undefined", KIND_UNDEFINED},
    {"KvU64", KIND_NUMBER},
    {"bigint", KIND_BIGINT},
    {"Date", KIND_TEXT},
    {"RegExp", KIND_TEXT},
    {"ArrayBuffer", KIND_BYTES},
    {"DataView", KIND_BYTES},
    {"Int8Array", KIND_BYTES},
    {"Uint8Array", KIND_BYTES},
    {"Uint8ClampedArray", KIND_BYTES},
    {"Int16Array", KIND_BYTES},
    {"Uint16Array", KIND_BYTES},
    {"Int32Array", KIND_BYTES},
    {"Uint32Array", KIND_BYTES},
    {"Float32Array", KIND_BYTES},
    {"Float64Array", KIND_BYTES},
    {"BigInt64Array", KIND_BYTES},
    {"BigUint64Array", KIND_BYTES},
    {"Error", KIND_ERROR},
    {"EvalError", KIND_ERROR},
    {"RangeError", KIND_ERROR},
    {"ReferenceError", KIND_ERROR},
    {"SyntaxError", KIND_ERROR},
    {"TypeError", KIND_ERROR},
    {"URIError", KIND_ERROR},
};

/* {"type": ..., "value": ..., "byteLength": ...}. The slices are raw JSON, or empty if absent. */
struct wrapper {
    enum kind kind;
    struct slice type;
    struct slice value;
    struct slice byte_length;
};

/* Strict, because the result also distinguishes a wrapper from an application's own object. */
static bool read_wrapper(struct slice raw, struct wrapper *wrapper) {
    struct json_cursor cursor = json_cursor_make(raw, true);
    struct slice name, member;
    *wrapper = (struct wrapper){.kind = KIND_JSON};
    while (raw.data[0] == '{' && json_next_member(&cursor, &name, &member)) {
        if (is_string(name, "type")) {
            wrapper->type = member;
        } else if (is_string(name, "value")) {
            wrapper->value = member;
        } else if (is_string(name, "byteLength")) {
            wrapper->byte_length = member;
        } else {
            return false;
        }
    }
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (is_string(wrapper->type, types[i].name)) {
            wrapper->kind = types[i].kind;
            return wrapper->value.size > 0 || wrapper->kind == KIND_UNDEFINED ||
                   is_string(wrapper->type, "null");
        }
    }
    return false;
}

static char bracket_of(enum kind kind) {
    return kind == KIND_OBJECT || kind == KIND_ERROR ? '{' : '[';
}

/* A hole in a sparse array is exported as null, without a wrapper. */
static bool is_hole(enum kind container, struct slice member) {
    return container == KIND_ARRAY && slice_equal(member, slice_of("null"));
}

static enum deno_members detect_members(enum kind kind, struct slice raw) {
    struct json_cursor cursor = json_cursor_make(raw, true);
    struct slice name, member;
    struct wrapper wrapper;
    enum deno_members members = DENO_MEMBERS_UNKNOWN;
    while (members != DENO_MEMBERS_PLAIN && next(&cursor, bracket_of(kind), &name, &member)) {
        if (kind == KIND_MAP) {
            members = detect_members(KIND_ARRAY, member);
        } else if (!is_hole(kind, member)) {
            members = read_wrapper(member, &wrapper) ? DENO_MEMBERS_TYPED : DENO_MEMBERS_PLAIN;
        }
    }
    return members;
}

static bool put_value(struct deno *deno, struct slice typed);

/* The recursion is limited by JSON_DEPTH_MAX, which the caller's JSON parser has enforced. */
static bool put_members(struct deno *deno, enum kind kind, struct slice raw) {
    struct json_cursor cursor = json_cursor_make(raw, true);
    struct slice name = {0};
    struct slice member;
    struct wrapper wrapper;
    const char *separator = "";
    char bracket = bracket_of(kind);
    if (raw.size == 0 || raw.data[0] != (uint8_t)bracket) {
        return fail(deno, "a Deno KV value does not match its declared type");
    }
    buffer_put_u8(deno->out, (uint8_t)bracket);
    while (next(&cursor, bracket, &name, &member)) {
        if (bracket == '{' && read_wrapper(member, &wrapper) && wrapper.kind == KIND_UNDEFINED) {
            continue;
        }
        buffer_put_text(deno->out, separator);
        separator = ",";
        if (bracket == '{') {
            buffer_append_slice(deno->out, name);
            buffer_put_u8(deno->out, ':');
        }
        if (is_hole(kind, member) || (kind == KIND_ERROR && !is_string(name, "cause"))) {
            buffer_append_slice(deno->out, member);
        } else if (kind == KIND_MAP ? !put_members(deno, KIND_ARRAY, member)
                                    : !put_value(deno, member)) {
            return false;
        }
    }
    buffer_put_u8(deno->out, bracket == '{' ? '}' : ']');
    return true;
}

static bool put_container(struct deno *deno, const struct wrapper *wrapper) {
    bool is_always_typed = memmem(wrapper->type.data, wrapper->type.size, "json_", 5) != NULL;
    if (!is_always_typed && deno->members == DENO_MEMBERS_UNKNOWN) {
        deno->members = detect_members(wrapper->kind, wrapper->value);
    }
    if (is_always_typed || deno->members != DENO_MEMBERS_PLAIN) {
        return put_members(deno, wrapper->kind, wrapper->value);
    }
    buffer_append_slice(deno->out, wrapper->value);
    return true;
}

/* Converts a number, which may be quoted. Values that JSON lacks, such as NaN, become null. */
static bool put_number(struct deno *deno, struct slice raw) {
    bool is_text = raw.size > 2 && raw.data[0] == '"';
    struct slice digits = is_text ? slice_make(raw.data + 1, raw.size - 2) : raw;
    bool is_number = digits.size > 0 && json_is_value(digits) &&
                     (digits.data[0] == '-' || (digits.data[0] >= '0' && digits.data[0] <= '9'));
    deno->had_non_json_type = deno->had_non_json_type || !is_number;
    buffer_append_slice(deno->out, is_number ? digits : slice_of("null"));
    return true;
}

/* For a view of part of a buffer, the exporter writes the whole buffer and omits the offset. */
static bool put_view(struct deno *deno, const struct wrapper *wrapper) {
    size_t start = deno->out->size;
    int64_t length;
    if (!put_bytes(deno, wrapper->value)) {
        return false;
    }
    return wrapper->byte_length.size == 0 ||
           (number_parse_integer(wrapper->byte_length, &length) &&
            (uint64_t)length == deno->out->size - start) ||
           fail(deno, "the export omits the offset of a typed array in its buffer; import Deno "
                      "KV's SQLite file instead");
}

static bool put_view_as_base64(struct deno *deno, const struct wrapper *wrapper) {
    struct buffer bytes = {0};
    struct deno view = {.out = &bytes};
    bool is_valid = put_view(&view, wrapper);
    buffer_put_u8(deno->out, '"');
    base64_encode(buffer_slice(&bytes), deno->out);
    buffer_put_u8(deno->out, '"');
    buffer_free(&bytes);
    return is_valid || fail(deno, view.reason);
}

static bool put_value(struct deno *deno, struct slice typed) {
    struct wrapper wrapper;
    if (deno->yield != NULL) {
        deno->yield();
    }
    if (!read_wrapper(typed, &wrapper)) {
        return fail(deno, "a Deno KV value has a missing or unknown type; export the database "
                          "again with @deno/kv-utils, or import its SQLite file");
    }
    enum kind kind = wrapper.kind;
    if (kind != KIND_JSON && kind != KIND_NUMBER && kind != KIND_OBJECT && kind != KIND_ARRAY) {
        deno->had_non_json_type = true;
    }
    switch (kind) {
    case KIND_JSON:
    case KIND_TEXT:
    case KIND_UNDEFINED:
        buffer_append_slice(deno->out, wrapper.value.size > 0 ? wrapper.value : slice_of("null"));
        return true;
    case KIND_NUMBER:
    case KIND_BIGINT:
        return put_number(deno, wrapper.value);
    case KIND_BYTES:
        return put_view_as_base64(deno, &wrapper);
    case KIND_ERROR:
        return put_members(deno, kind, wrapper.value);
    default:
        return put_container(deno, &wrapper);
    }
}

bool deno_value_of_json(struct deno *deno, struct slice typed) {
    struct wrapper wrapper;
    return read_wrapper(typed, &wrapper) && wrapper.kind == KIND_BYTES ? put_view(deno, &wrapper)
                                                                       : put_value(deno, typed);
}
