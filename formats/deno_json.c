#include "formats/deno.h"

#include <string.h>

#include "base/json.h"

/* --- objects ---------------------------------------------------------------------------------- */

static bool fail(struct deno *deno, const char *reason) {
    deno->reason = reason;
    return false;
}

/* The next member of an object, or element of an array, that is known to be sound JSON. */
static bool next(struct json_cursor *cursor, char bracket, struct slice *name, struct slice *raw) {
    bool is_first = cursor->at == 0;
    if (is_first) {
        (void)json_expect(cursor, bracket);
        json_skip_space(cursor);
    }
    int end = bracket == '{' ? '}' : ']';
    if (is_first ? json_peek(cursor) == end : json_expect(cursor, ',') != JSON_OK) {
        return false;
    }
    return (bracket == '[' ||
            (json_skip_string(cursor, name) == JSON_OK && json_expect(cursor, ':') == JSON_OK)) &&
           json_skip_value(cursor, raw) == JSON_OK;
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
    while (raw.data[0] == '{' && next(&cursor, '{', &name, &member)) {
        *type = is_string(name, "type") ? member : *type;
        *value = is_string(name, "value") ? member : *value;
    }
    return type->size > 0;
}

/* Base64 as it stands in URLs, without padding. */
static bool put_bytes(struct deno *deno, struct slice raw) {
    struct buffer text = {0};
    for (size_t i = 1; i + 1 < raw.size; i++) {
        uint8_t c = raw.data[i];
        buffer_put_u8(&text, c == '-' ? '+' : c == '_' ? '/' : c);
    }
    while (text.size % 4 != 0) {
        buffer_put_u8(&text, '=');
    }
    bool is_good =
        raw.size >= 2 && raw.data[0] == '"' && base64_decode(buffer_slice(&text), deno->out);
    buffer_free(&text);
    return is_good || fail(deno, "bytes of Deno KV are no base64");
}

/* --- keys ------------------------------------------------------------------------------------- */

static bool put_part(struct deno *deno, struct slice type, struct slice raw) {
    if (is_string(type, "Uint8Array")) {
        return put_bytes(deno, raw);
    }
    if (raw.size == 0 || strchr("{[n", raw.data[0]) != NULL) {
        return fail(deno, "a part of the key is no text, number or boolean");
    }
    if (raw.data[0] != '"') {
        buffer_append_slice(deno->out, raw);
        return true;
    }
    return json_decode_string(raw, deno->out) ||
           fail(deno, "half of a surrogate pair is no character");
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
        if (!put_part(deno, type, has_type ? value : raw)) {
            return false;
        }
    }
    return true;
}

/* --- values ----------------------------------------------------------------------------------- */

static bool put_value(struct deno *deno, struct slice typed);

static bool is_undefined(struct slice typed) {
    struct slice type, value;
    return read_typed(typed, &type, &value) && is_string(type, "undefined");
}

/* Objects, and arrays of any kind; no deeper than JSON itself may be. */
static bool put_all(struct deno *deno, struct slice raw, char bracket) {
    struct json_cursor cursor = json_cursor_make(raw, true);
    struct slice name, value;
    const char *between = "";
    if (raw.size == 0 || raw.data[0] != (uint8_t)bracket) {
        return fail(deno, "a value of Deno KV is not of its type");
    }
    buffer_put_u8(deno->out, (uint8_t)bracket);
    while (next(&cursor, bracket, &name, &value)) {
        if (bracket == '{' && is_undefined(value)) {
            continue;
        }
        json_append_text(deno->out, between);
        between = ",";
        if (bracket == '{') {
            buffer_append_slice(deno->out, name);
            buffer_put_u8(deno->out, ':');
        }
        if (!put_value(deno, value)) {
            return false;
        }
    }
    buffer_put_u8(deno->out, bracket == '{' ? '}' : ']');
    return true;
}

/* [[key, value], ...] */
static bool put_map(struct deno *deno, struct slice raw) {
    struct json_cursor cursor = json_cursor_make(raw, true);
    struct slice name, pair;
    const char *between = "[";
    bool is_good = raw.size > 0 && raw.data[0] == '[';
    while (is_good && next(&cursor, '[', &name, &pair)) {
        json_append_text(deno->out, between);
        between = ",";
        is_good = put_all(deno, pair, '[');
    }
    json_append_text(deno->out, between[0] == '[' ? "[]" : "]");
    return is_good || fail(deno, "a map of Deno KV is none");
}

/* Digits in quotes, or the name of a number that JSON lacks. */
static bool put_number(struct deno *deno, struct slice raw) {
    bool is_text = raw.size > 2 && raw.data[0] == '"';
    struct slice digits = is_text ? slice_make(raw.data + 1, raw.size - 2) : raw;
    bool is_number = digits.size > 0 && json_is_value(digits) &&
                     (digits.data[0] == '-' || (digits.data[0] >= '0' && digits.data[0] <= '9'));
    deno->is_changed = deno->is_changed || !is_number;
    buffer_append_slice(deno->out, is_number ? digits : slice_of("null"));
    return true;
}

static bool is_among(struct slice type, const char *const *names) {
    while (*names != NULL && !is_string(type, *names)) {
        names++;
    }
    return *names != NULL;
}

static bool put_value(struct deno *deno, struct slice typed) {
    static const char *const as_it_is[] = {"string", "boolean", "null", "object", "Array", NULL};
    static const char *const numbers[] = {"number", "KvU64", "bigint", NULL};
    struct slice type, value;
    if (!read_typed(typed, &type, &value)) {
        return fail(deno, "a value of Deno KV has no type");
    }
    if (is_among(type, numbers)) {
        deno->is_changed = deno->is_changed || is_string(type, "bigint");
        return put_number(deno, value);
    }
    if (is_string(type, "json_object") || is_string(type, "json_array")) {
        return put_all(deno, value, is_string(type, "json_object") ? '{' : '[');
    }
    if (!is_among(type, as_it_is)) {
        deno->is_changed = true;
    }
    if (is_string(type, "json_set")) {
        return put_all(deno, value, '[');
    }
    if (is_string(type, "json_map")) {
        return put_map(deno, value);
    }
    /* Texts of dates, bytes and patterns among them. */
    buffer_append_slice(deno->out, value.size > 0 ? value : slice_of("null"));
    return true;
}

bool deno_value_of_json(struct deno *deno, struct slice typed) {
    static const char *const bytes[] = {"Uint8Array", "ArrayBuffer", "Uint8ClampedArray", NULL};
    struct slice type, value;
    return read_typed(typed, &type, &value) && is_among(type, bytes) ? put_bytes(deno, value)
                                                                     : put_value(deno, typed);
}
