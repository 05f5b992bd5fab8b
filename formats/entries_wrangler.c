#include <string.h>

#include "base/json.h"
#include "base/settings_text.h"
#include "formats/entries_internal.h"

bool is_wrangler_format(struct slice text) {
    static const char name[] = "wrangler ";
    const uint8_t *json = text.size > 0 ? memchr(text.data, '{', text.size) : NULL;
    size_t size = json != NULL ? (size_t)(json - text.data) : text.size;
    return size < 1024 && memmem(text.data, size, name, sizeof name - 1) != NULL &&
           text.data[0] >= 0x80;
}

bool wrangler_has_trailer(struct slice text) {
    const struct slice trailer = slice_of("Success!");
    text = settings_text_trim(text);
    return text.size >= trailer.size &&
           memcmp(text.data + text.size - trailer.size, trailer.data, trailer.size) == 0;
}

/* {"values": {"value": ...}} is a single entry named "values", not a container of entries. */
bool wrangler_open_inner(struct entries *entries, const struct entry *member) {
    struct json_cursor cursor = json_cursor_make(member->value, true);
    struct slice name, value;
    bool is_first = entries->count == 1;
    if (!is_first || !slice_equal(member->key, slice_of("values")) ||
        member->value.data[0] != '{' ||
        (json_next_member(&cursor, &name, &value) && slice_equal(name, slice_of("\"value\"")))) {
        return false;
    }
    entries->inner.size = 0;
    entries->inner_offset = 0;
    buffer_append_slice(&entries->inner, member->value);
    return true;
}

bool wrangler_next_inner(struct entries *entries, struct entry *entry) {
    struct json_cursor cursor = json_cursor_make(buffer_slice(&entries->inner), true);
    struct slice name;
    cursor.at = entries->inner_offset;
    if (entries->inner.size == 0 || !json_next_member(&cursor, &name, &entry->value)) {
        entries->inner.size = 0;
        return false;
    }
    entries->inner_offset = cursor.at;
    entries->key.size = 0;
    (void)json_decode_string(name, &entries->key); /* an unpaired surrogate gives an empty key */
    entry->key = buffer_slice(&entries->key);
    return true;
}

const char *wrangler_parse_value(struct entries *entries, struct entry *entry, bool *found) {
    struct slice raw = entry->value;
    struct slice name, member;
    if (raw.data[0] == '{') {
        struct json_cursor cursor = json_cursor_make(raw, true);
        raw = slice_of("");
        while (json_next_member(&cursor, &name, &member)) {
            bool is_value = slice_equal(name, slice_of("\"value\""));
            bool is_metadata = slice_equal(name, slice_of("\"metadata\""));
            if (!is_value && !is_metadata) {
                return "this is not output of `wrangler kv bulk get`; to import arbitrary JSON "
                       "values use --format object";
            }
            raw = is_value ? member : raw;
            if (is_metadata && !slice_equal(member, slice_of("null"))) {
                key_set_add(&entries->table.columns.others, slice_of("metadata"));
            }
        }
    }
    *found = raw.size > 0 && !slice_equal(raw, slice_of("null"));
    if (!*found) {
        entries->n_absent++;
        return NULL; /* the requested key does not exist */
    }
    entries->value.size = 0;
    if (raw.data[0] != '"') {
        buffer_append_slice(&entries->value, raw); /* --type json */
    } else if (!json_decode_string(raw, &entries->value)) {
        return "a string is not valid Unicode: it contains an unpaired surrogate";
    }
    entries->n_lossy += memmem(raw.data, raw.size, "\xEF\xBF\xBD", 3) != NULL;
    entry->value = buffer_slice(&entries->value);
    return NULL;
}
