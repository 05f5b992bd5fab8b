#include "formats/keyv.h"

#include "base/json.h"
#include "base/number.h"
#include "formats/input/field.h"

/* A later "::" is part of the key. This limits the number of Redis keys that share a name. */
enum { NAMESPACE_BYTES_MAX = LIMIT_PROJECT_NAME };

static const char old_prefix[] = "sets:namespace:";

void keyv_free(struct keyv_converter *keyv_converter) {
    buffer_free(&keyv_converter->name);
    buffer_free(&keyv_converter->value);
}

static bool starts_with(struct slice text, struct slice start) {
    return start.size == 0 ||
           (text.size >= start.size && memcmp(text.data, start.data, start.size) == 0);
}

static struct slice skip_prefix(struct slice text, size_t size) {
    return slice_make(text.data + size, text.size - size);
}

/* --- names ------------------------------------------------------------------------------------ */

/* Returns the offset of the "::" after a namespace, or the key's size if there is none. */
static size_t find_colons(struct slice key) {
    for (size_t at = 0; at < key.size && at <= NAMESPACE_BYTES_MAX; at++) {
        if (starts_with(skip_prefix(key, at), slice_of("::"))) {
            return at;
        }
    }
    return key.size;
}

/* Returns the key up to and including its first colon, or an empty slice. */
static struct slice first_segment(struct slice key) {
    const uint8_t *end = key.size > 0 ? memchr(key.data, ':', key.size) : NULL;
    return slice_make(key.data, end != NULL ? (size_t)(end - key.data) + 1 : 0);
}

void keyv_from_redis(struct keyv_converter *keyv_converter, struct slice *key) {
    struct slice old = slice_of(old_prefix);
    struct buffer *name = &keyv_converter->name;
    size_t colons = find_colons(*key);
    if (starts_with(*key, old)) {
        /* The rest may be NAMESPACE:NAMESPACE:KEY, because Keyv adds its own prefix too. */
        *key = skip_prefix(*key, old.size);
        struct slice prefix = first_segment(*key);
        struct slice rest = skip_prefix(*key, prefix.size);
        *key = starts_with(rest, prefix) ? rest : *key;
        return;
    }
    /* In PROJECT:a::b, which has no store prefix, the double colon belongs to the key. */
    struct slice bare = slice_make(key->data, colons);
    bool is_in_key =
        keyv_converter->kind != KEYV_PREFIXES && keyv_convert_name(keyv_converter, &bare);
    if (colons == key->size || is_in_key) {
        return;
    }
    struct slice rest = skip_prefix(*key, colons + 2);
    name->size = 0;
    buffer_append(name, key->data, colons + 1);
    if (!starts_with(rest, buffer_slice(name))) {
        buffer_append_slice(name, rest);
        rest = buffer_slice(name);
    }
    *key = rest;
}

struct slice keyv_namespace(const struct entry *entry) {
    const uint8_t *colon = memchr(entry->key.data, ':', entry->key.size);
    size_t size = colon != NULL ? (size_t)(colon - entry->key.data) : 0;
    return slice_make(entry->key.data, entry->namespace_size > 0 ? entry->namespace_size : size);
}

bool keyv_convert_name(struct keyv_converter *keyv_converter, struct slice *key) {
    if (keyv_converter->kind != KEYV_PROJECTS && keyv_converter->kind != KEYV_KV) {
        return true;
    }
    struct slice project = slice_of(keyv_converter->project);
    if (!starts_with(*key, project) ||
        !starts_with(skip_prefix(*key, project.size), slice_of(":"))) {
        return false;
    }
    *key = skip_prefix(*key, project.size + 1);
    return true;
}

bool keyv_name_from_redis(struct keyv_converter *keyv_converter, struct slice *key) {
    if (keyv_converter->kind != KEYV_NONE) {
        keyv_from_redis(keyv_converter, key);
    }
    return keyv_convert_name(keyv_converter, key);
}

struct key_search {
    struct keyv_converter *converter;
    struct slice name;
    struct key_set *keys;
    struct buffer key;
};

/* Adds the concatenation of the parts, if the conversion confirms that it has the wanted name. */
static void try_key(struct key_search *search, struct slice a, struct slice b, struct slice c) {
    buffer_assign(&search->key, a);
    buffer_append_slice(&search->key, b);
    buffer_append_slice(&search->key, c);
    struct slice name = buffer_slice(&search->key);
    if (name.size > 0 && keyv_name_from_redis(search->converter, &name) &&
        slice_equal(name, search->name)) {
        key_set_add(search->keys, buffer_slice(&search->key));
    }
}

void keyv_list_redis_keys(struct keyv_converter *keyv_converter, struct slice name,
                          struct key_set *keys) {
    struct key_search search = {.converter = keyv_converter, .name = name, .keys = keys};
    struct buffer text = {0};
    if (keyv_converter->kind == KEYV_PROJECTS || keyv_converter->kind == KEYV_KV) {
        buffer_printf(&text, "%s:", keyv_converter->project);
    }
    buffer_append_slice(&text, name);
    const struct slice full = text.size > 0 ? buffer_slice(&text) : slice_of("");
    try_key(&search, slice_of(""), slice_of(""), full);
    try_key(&search, slice_of(old_prefix), slice_of(""), full);
    try_key(&search, slice_of(old_prefix), first_segment(full), full);
    for (size_t at = 0; at < full.size && at <= NAMESPACE_BYTES_MAX; at++) {
        if (full.data[at] == ':') { /* A namespace may contain colons, so it could end at each. */
            struct slice namespace = slice_make(full.data, at);
            try_key(&search, namespace, slice_of("::"), skip_prefix(full, at + 1));
            try_key(&search, namespace, slice_of("::"), full);
        }
    }
    buffer_free(&search.key);
    buffer_free(&text);
}

/* --- values ----------------------------------------------------------------------------------- */

struct envelope {
    struct slice value; /* raw JSON; empty for undefined */
    int64_t expires;    /* Unix time in milliseconds, 0: never */
};

/* A fractional TTL makes Keyv write a fractional expiry time. */
static bool parse_time(struct slice raw, int64_t *ms) {
    long double number;
    if (number_parse_integer(raw, ms)) {
        return true;
    }
    if (!number_parse_float(raw, &number) || number < 0) {
        return false;
    }
    *ms = number < (long double)INT64_MAX / 2 ? (int64_t)number : INT64_MAX;
    return true;
}

static bool parse_member(struct slice name, struct slice raw, struct envelope *envelope) {
    if (slice_equal(name, slice_of("\"value\""))) {
        envelope->value = raw;
        return true;
    }
    return slice_equal(name, slice_of("\"expires\"")) &&
           (slice_equal(raw, slice_of("null")) || parse_time(raw, &envelope->expires));
}

/* Returns false if the text is not Keyv's {"value", "expires"} wrapper. */
static bool read_envelope(struct slice text, struct envelope *envelope) {
    struct json_cursor cursor = json_cursor_make(text, true);
    *envelope = (struct envelope){.expires = 0};
    if (slice_equal(text, slice_of("{}"))) {
        return true;
    }
    if (json_expect(&cursor, '{') != JSON_OK) {
        return false;
    }
    do {
        struct slice name;
        struct slice raw;
        if (json_skip_string(&cursor, &name) != JSON_OK || json_expect(&cursor, ':') != JSON_OK ||
            json_skip_value(&cursor, &raw) != JSON_OK || !parse_member(name, raw, envelope)) {
            return false;
        }
    } while (json_expect(&cursor, ',') == JSON_OK);
    if (json_expect(&cursor, '}') != JSON_OK) {
        return false;
    }
    json_skip_space(&cursor);
    return cursor.at == text.size;
}

/* Keyv writes a Buffer as ":base64:..." and a BigInt as ":bigint:...", and doubles the leading
 * colon of ordinary strings. Copies the value without that escape. Returns false if the value
 * contains a Buffer or a BigInt, which JSON cannot represent. */
static bool copy_plain(struct slice raw, struct buffer *out) {
    struct json_cursor cursor = json_cursor_make(raw, true);
    out->size = 0;
    while (cursor.at < raw.size) {
        struct slice text;
        if (raw.data[cursor.at] != '"') {
            buffer_put_u8(out, raw.data[cursor.at++]);
            continue;
        }
        if (json_skip_string(&cursor, &text) != JSON_OK) {
            return false;
        }
        bool is_name = json_peek(&cursor) == ':'; /* member names are not escaped */
        bool has_colon = !is_name && starts_with(text, slice_of("\":"));
        if (has_colon && (starts_with(text, slice_of("\":base64:")) ||
                          starts_with(text, slice_of("\":bigint:")))) {
            return false;
        }
        buffer_put_u8(out, '"');
        buffer_append_slice(out, skip_prefix(text, has_colon ? 2 : 1));
    }
    return true;
}

enum keyv_result keyv_convert(struct keyv_converter *keyv_converter, struct entry *entry,
                              int64_t now_ms) {
    struct envelope envelope;
    bool is_per_project = keyv_converter->kind == KEYV_PROJECTS || keyv_converter->kind == KEYV_KV;
    /* The namespace "shop:eu" is not part of the project "shop". */
    if ((is_per_project && entry->namespace_size > 0 &&
         entry->namespace_size != strlen(keyv_converter->project)) ||
        !keyv_convert_name(keyv_converter, &entry->key)) {
        return KEYV_OTHER_NAMESPACE;
    }
    /* An application's own {"value", "expires"} object must not override the file's expiry. */
    bool is_assumed = !is_per_project && !keyv_converter->is_requested;
    if (keyv_converter->kind == KEYV_NONE || entry->chunk.type != NULL ||
        (is_assumed && entry->has_expiry_field)) {
        return KEYV_CONVERTED;
    }
    if (!read_envelope(entry->value, &envelope) || (is_assumed && envelope.value.size == 0)) {
        /* A custom serializer wrote this value, and the adapter will read it with that one. */
        return keyv_converter->kind == KEYV_KV ? KEYV_BAD : KEYV_CONVERTED;
    }
    if ((envelope.expires != 0 && envelope.expires <= now_ms) ||
        (keyv_converter->kind == KEYV_KV && envelope.value.size == 0)) {
        return KEYV_EXPIRED;
    }
    entry->ttl_ms =
        envelope.expires != 0 ? field_clamp_ttl(envelope.expires - now_ms) : entry->ttl_ms;
    if (keyv_converter->kind == KEYV_KV) {
        if (!copy_plain(envelope.value, &keyv_converter->value)) {
            return KEYV_BAD;
        }
        entry->value = buffer_slice(&keyv_converter->value);
    }
    return KEYV_CONVERTED;
}
