#include "formats/entries_internal.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/json.h"
#include "base/nearest.h"
#include "base/number.h"
#include "base/plural.h"
#include "formats/input/field.h"

enum { DETECT_BYTES = 64 * 1024 };

void entries_init(struct entries *entries, enum entries_format format, window_read read,
                  void *data) {
    *entries = (struct entries){.format = format};
    entries->table.sql.table = "keyv";
    window_init(&entries->window, ENTRIES_TEXT_MAX, read, data);
}

void entries_free(struct entries *entries) {
    window_free(&entries->window);
    table_free(&entries->table);
    buffer_free(&entries->key);
    buffer_free(&entries->value);
    buffer_free(&entries->inner);
    buffer_free(&entries->chunk_key);
}

bool entry_resolve_expiry(struct entry *entry, int64_t now_ms) {
    if (entry->expires_ms == 0) {
        return true;
    }
    entry->ttl_ms = entry->expires_ms - now_ms;
    entry->expires_ms = 0;
    return entry->ttl_ms > 0; /* a TTL of 0 would mean no expiry */
}

size_t entry_largest_value(const struct entry *entry) {
    return entry->chunk.type != NULL ? elements_measure(entry->value).largest_cell
                                     : entry->value.size;
}

size_t entry_charged_bytes(const struct entry *entry) {
    return (entry->chunk.number == 0 ? entry->key.size : 0) +
           (entry->chunk.type != NULL ? elements_measure(entry->value).bytes : entry->value.size);
}

uint64_t entries_consumed(const struct entries *entries) {
    return entries->window.discarded_bytes + entries->window.at;
}

static enum error_code refuse(const struct entries *entries, const char *reason,
                              struct error *error) {
    return window_refuse(&entries->window, reason, error);
}

/* Refuses an entry of a known size, after which reading can continue. */
static enum error_code refuse_entry(struct entries *entries, size_t size, const char *reason,
                                    struct error *error) {
    enum error_code code = refuse(entries, reason, error);
    window_consume(&entries->window, size);
    entries->window.resume = RESUME_NEXT_ENTRY;
    return code;
}

/* Skips white space, and sets *c to the next byte, or to -1 at the end. */
static enum error_code skip_space(struct entries *entries, int *c, struct error *error) {
    for (;;) {
        struct json_cursor cursor =
            json_cursor_make(window_rest(&entries->window), entries->window.ended);
        json_skip_space(&cursor);
        *c = json_peek(&cursor);
        window_consume(&entries->window, cursor.at);
        if (*c >= 0 || entries->window.ended) {
            return ERROR_NONE;
        }
        enum error_code code = window_fill(&entries->window, error);
        if (code != ERROR_NONE) {
            return code;
        }
    }
}

static enum error_code finish_entry(struct entries *entries, struct entry *entry, bool *found,
                                    struct error *error) {
    char label[ENTRIES_LABEL_SIZE];
    entry->line = entries->window.line;
    entries->window.resume = RESUME_NEXT_ENTRY;
    if (entry->key.size == 0 || entry->key.size > LIMIT_KEY_SIZE) {
        return error_set(error, ERROR_TOOBIG,
                         "line %" PRIu64 ": a key must have 1 to %d bytes, not %zu",
                         entries->window.line, LIMIT_KEY_SIZE, entry->key.size);
    }
    if (entry_largest_value(entry) > LIMIT_VALUE_SIZE_MAX) {
        return error_set(error, ERROR_TOOBIG,
                         "line %" PRIu64
                         ": the value of %s has %zu bytes, more than any server accepts",
                         entries->window.line, entries_label(entry->key, label), entry->value.size);
    }
    entries->window.resume = RESUME_NEVER;
    entries->count++;
    *found = true;
    return ERROR_NONE;
}

/* --- the object form -------------------------------------------------------------------------- */

/* Parses one "key": value member at the current position. */
static enum json_status scan_member(struct entries *entries, struct json_cursor *cursor,
                                    struct entry *entry) {
    struct slice key;
    enum json_status status = json_skip_string(cursor, &key);
    if (status == JSON_OK) {
        status = json_expect(cursor, ':');
    }
    if (status == JSON_OK) {
        status = json_skip_value(cursor, &entry->value);
    }
    if (status != JSON_OK) {
        return status;
    }
    entries->key.size = 0;
    if (!json_decode_string(key, &entries->key)) {
        cursor->reason = "a key contains an unpaired surrogate";
        return JSON_BAD;
    }
    entry->key = buffer_slice(&entries->key);
    return JSON_OK;
}

static enum error_code read_member(struct entries *entries, struct entry *entry, bool *found,
                                   struct error *error) {
    for (;;) {
        struct json_cursor cursor =
            json_cursor_make(window_rest(&entries->window), entries->window.ended);
        enum json_status status = scan_member(entries, &cursor, entry);
        if (status == JSON_OK) {
            enum error_code code = finish_entry(entries, entry, found, error);
            window_consume(&entries->window, cursor.at);
            return code;
        }
        if (status == JSON_BAD) {
            window_consume(&entries->window, cursor.at);
            return refuse(entries, cursor.reason, error);
        }
        enum error_code code = window_fill(&entries->window, error);
        if (code != ERROR_NONE) {
            return code;
        }
    }
}

/* Finds the next non-blank line, without its line ending. *found is false at the end of the
 * input. */
static enum error_code find_line(struct entries *entries, struct slice *text, bool *found,
                                 struct error *error) {
    int c;
    size_t scanned = 0;
    enum error_code code = skip_space(entries, &c, error);
    *found = false;
    while (code == ERROR_NONE && c >= 0) {
        struct slice left = window_rest(&entries->window);
        const uint8_t *end = memchr(left.data + scanned, '\n', left.size - scanned);
        if (end != NULL || entries->window.ended) {
            *text = slice_make(left.data, end != NULL ? (size_t)(end - left.data) : left.size);
            *found = true;
            break;
        }
        scanned = left.size;
        code = window_fill(&entries->window, error);
    }
    return code;
}

/* Skips lines of prose, such as those around wrangler's JSON. *c is the next byte. */
static enum error_code skip_trailer_text(struct entries *entries, int *c, struct error *error) {
    enum error_code code = skip_space(entries, c, error);
    while (code == ERROR_NONE && *c >= 0 && *c != '{' && *c != '[') {
        struct slice line;
        bool found;
        code = find_line(entries, &line, &found, error);
        window_consume(&entries->window, found ? line.size : 0);
        code = code == ERROR_NONE ? skip_space(entries, c, error) : code;
    }
    return code;
}

static enum error_code end_object(struct entries *entries, struct error *error) {
    int c;
    window_consume(&entries->window, 1);
    bool may_have_trailer = entries->format == ENTRIES_WRANGLER;
    enum error_code code =
        may_have_trailer ? skip_trailer_text(entries, &c, error) : skip_space(entries, &c, error);
    if (code == ERROR_NONE && c == 'S' && wrangler_has_trailer(window_rest(&entries->window))) {
        return refuse(entries, "this is output of wrangler; import it with --format wrangler",
                      error);
    }
    if (code == ERROR_NONE && c >= 0) {
        return refuse(
            entries,
            may_have_trailer
                ? "more JSON follows the first object; import the output of each wrangler command "
                  "separately"
                : "unexpected data after the object; for one object per line use --format lines",
            error);
    }
    entries->is_done = true;
    entries->is_whole = true;
    return code;
}

static enum error_code next_member(struct entries *entries, struct entry *entry, bool *found,
                                   struct error *error) {
    int c;
    enum error_code code = skip_space(entries, &c, error);
    if (code != ERROR_NONE) {
        return code;
    }
    bool is_first = !entries->is_open;
    if (is_first) {
        if (c != '{') {
            return refuse(entries,
                          c < 0 ? "the file is empty"
                                : "expected a JSON object that maps keys to values",
                          error);
        }
        entries->is_open = true;
        window_consume(&entries->window, 1);
        code = skip_space(entries, &c, error);
        if (code != ERROR_NONE) {
            return code;
        }
    }
    if (c == '}') {
        return end_object(entries, error);
    }
    if (!is_first) {
        if (c != ',') {
            return refuse(entries,
                          c < 0 ? "the file ends within the object"
                                : "expected a comma or the end of the object",
                          error);
        }
        window_consume(&entries->window, 1);
        code = skip_space(entries, &c, error);
    }
    return code == ERROR_NONE ? read_member(entries, entry, found, error) : code;
}

/* --- the lines form --------------------------------------------------------------------------- */

enum line_kind { LINE_ENTRY, LINE_HEADER, LINE_END };

struct line {
    enum line_kind kind;
    bool has_key;
    bool has_value;
    int64_t number; /* of a header or end */
    int64_t ttl_ms;
    int64_t expires_ms;
    struct slice parts; /* of a key of Deno KV */
    struct slice value; /* raw JSON */
    bool is_base64;     /* applies to the value */
    bool has_expiry_field;
    uint32_t key_form;
    struct typed_line typed;
};

static bool is_name(struct slice raw, const char *name) {
    size_t size = strlen(name);
    return raw.size == size + 2 && memcmp(raw.data + 1, name, size) == 0;
}

/* Decodes a string member into `out`. Returns NULL or an error message. */
static const char *parse_text(struct slice raw, bool is_base64, struct buffer *out) {
    out->size = 0;
    /* sqlite3 -json writes the cells of a numeric column without quotes. */
    if (!is_base64 && (raw.data[0] == '-' || isdigit(raw.data[0]))) {
        buffer_append_slice(out, raw);
        return NULL;
    }
    if (raw.data[0] != '"') {
        return "key and value must be strings; to import arbitrary JSON values, use --format "
               "object";
    }
    if (!is_base64) {
        return json_decode_string(raw, out)
                   ? NULL
                   : "a string is not valid Unicode: it contains an unpaired surrogate";
    }
    return field_decode_base64(raw, out) ? NULL : "malformed base64";
}

static const char *refuse_member(struct entries *entries, struct slice name) {
    static const char *const names[] = {"key", "value", "ttl_ms", "key_base64", "value_base64"};
    struct nearest nearest = {.word = slice_make(name.data + 1, name.size - 2)};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        nearest_try(&nearest, slice_of(names[i]));
    }
    const char *hint = nearest_hint(&nearest);
    snprintf(entries->reason, sizeof entries->reason, "unknown field %.*s%s",
             (int)(name.size < ENTRIES_LABEL_BYTES ? name.size : ENTRIES_LABEL_BYTES),
             (const char *)name.data,
             *hint != '\0'
                 ? hint
                 : "; the valid fields are key or key_base64, value or value_base64, and ttl_ms");
    return entries->reason;
}

/* Many tools write 64-bit numbers as strings. */
static bool parse_expiry(struct line *line, struct slice raw, int64_t unit_ms, int64_t *ms) {
    line->has_expiry_field = true;
    return field_parse_expiry(raw.data[0] == '"' ? slice_make(raw.data + 1, raw.size - 2) : raw,
                              unit_ms, ms);
}

/* Parses a member of another store's export format. *is_known is false for any other name. */
static const char *parse_foreign_member(struct entries *entries, struct line *line,
                                        struct slice name, struct slice value, bool *is_known) {
    *is_known = true;
    if (is_name(name, "expiration") || is_name(name, "expiration_ttl")) {
        int64_t *ms = is_name(name, "expiration") ? &line->expires_ms : &line->ttl_ms;
        return parse_expiry(line, value, 1000, ms)
                   ? NULL
                   : "expiration and expiration_ttl must be positive numbers of seconds";
    }
    if (is_name(name, "base64")) {
        bool is_true = slice_equal(value, slice_of("true"));
        line->is_base64 = line->is_base64 || is_true;
        return is_true || slice_equal(value, slice_of("false")) ||
                       slice_equal(value, slice_of("null"))
                   ? NULL
                   : "base64 must be true or false";
    }
    if (is_name(name, "metadata")) {
        if (!slice_equal(value, slice_of("null"))) {
            key_set_add(&entries->table.columns.others, slice_of("metadata"));
        }
        return NULL;
    }
    if (is_name(name, "name")) {
        return "the file contains only key names from `wrangler kv key list`: fetch the values "
               "with `wrangler kv bulk get FILE`, and import the output with --format wrangler";
    }
    /* Deno KV, the HTTP API and `get --json` add members that describe the source's copy. */
    *is_known = is_name(name, "versionstamp") || is_name(name, "version") ||
                is_name(name, "size") || is_name(name, "found");
    return NULL;
}

/* Returns false for any metadata but that of entries_write_policy_header(). */
static bool parse_policies(struct entries *entries, struct slice metadata) {
    struct json_cursor cursor = json_cursor_make(metadata, true);
    struct slice name, list;
    if (json_expect(&cursor, '{') != JSON_OK || json_skip_string(&cursor, &name) != JSON_OK ||
        !is_name(name, "maxmemory_policy") || json_expect(&cursor, ':') != JSON_OK ||
        json_skip_string(&cursor, &list) != JSON_OK) {
        return false;
    }
    slice_to_text(slice_make(list.data + 1, list.size - 2), entries->eviction_policies,
                  sizeof entries->eviction_policies);
    return true;
}

static const char *parse_member(struct entries *entries, struct line *line, struct slice name,
                                struct slice value) {
    static const char twice[] = "duplicate field";
    bool is_known;
    /* Tools that treat the lines as a table fill absent members with null. A null "value" is kept
     * until value_base64 replaces it, because it is a valid value of Deno KV. */
    if (slice_equal(value, slice_of("null")) &&
        (is_name(name, "key") || is_name(name, "key_base64") || is_name(name, "value_base64") ||
         (is_name(name, "value") && line->has_value))) {
        return NULL;
    }
    if (is_name(name, "key") || is_name(name, "key_base64")) {
        bool has_parts = value.data[0] == '[' && is_name(name, "key");
        if (line->has_key) {
            return twice;
        }
        line->has_key = true;
        line->parts = has_parts ? value : line->parts;
        return has_parts ? NULL : parse_text(value, is_name(name, "key_base64"), &entries->key);
    }
    if (is_name(name, "value") || is_name(name, "value_base64")) {
        line->is_base64 = line->is_base64 || is_name(name, "value_base64");
        if (line->has_value && !slice_equal(line->value, slice_of("null"))) {
            return twice;
        }
        line->value = value;
        line->has_value = true;
        return NULL;
    }
    if (is_name(name, "ttl_ms")) {
        return parse_expiry(line, value, 1, &line->ttl_ms)
                   ? NULL
                   : "ttl_ms must be a positive number of milliseconds, or null";
    }
    if (is_name(name, ENTRIES_HEADER) || is_name(name, ENTRIES_END)) {
        line->kind = is_name(name, ENTRIES_END) ? LINE_END : LINE_HEADER;
        return number_parse_integer(value, &line->number)
                   ? NULL
                   : "invoke_kv_lines and invoke_kv_end must be integers";
    }
    if (line->kind == LINE_HEADER && is_name(name, "metadata") && parse_policies(entries, value)) {
        return NULL;
    }
    const char *reason = typed_line_parse_member(&line->typed, name, value, &is_known);
    reason = is_known ? reason : parse_foreign_member(entries, line, name, value, &is_known);
    return is_known ? reason : refuse_member(entries, name);
}

/* Members up to the closing brace. */
static const char *read_members(struct entries *entries, struct json_cursor *cursor,
                                struct line *line) {
    const char *reason = NULL;
    json_skip_space(cursor);
    if (json_expect(cursor, '{') != JSON_OK) {
        return cursor->reason;
    }
    json_skip_space(cursor);
    if (json_peek(cursor) == '}') {
        cursor->at++;
        return NULL;
    }
    for (;;) {
        struct slice name;
        struct slice value;
        if (json_skip_string(cursor, &name) != JSON_OK || json_expect(cursor, ':') != JSON_OK ||
            json_skip_value(cursor, &value) != JSON_OK) {
            return cursor->reason;
        }
        reason = parse_member(entries, line, name, value);
        json_skip_space(cursor);
        if (reason != NULL || json_peek(cursor) == '}') {
            cursor->at += reason == NULL;
            return reason;
        }
        if (json_expect(cursor, ',') != JSON_OK) {
            return cursor->reason;
        }
    }
}

/* Converts a Deno KV entry. The value is typed if the key's parts are, and plain JSON otherwise. */
static const char *parse_deno(struct entries *entries, struct line *line) {
    struct deno deno = {
        .out = &entries->key, .members = entries->deno_members, .yield = entries->window.yield};
    bool is_typed;
    entries->key.size = 0;
    entries->value.size = 0;
    if (!deno_key_of_json(&deno, line->parts, &is_typed)) {
        return deno.reason;
    }
    line->key_form = deno.key_form;
    deno.out = &entries->value;
    if (!is_typed) {
        buffer_append_slice(&entries->value, line->value);
    } else if (!deno_value_of_json(&deno, line->value)) {
        return deno.reason;
    }
    entries->deno_members = deno.members;
    entries->n_non_json_values += deno.had_non_json_type;
    return NULL;
}

static const char *parse_collection(struct entries *entries, const struct line *line) {
    bool has_value = line->has_value && !slice_equal(line->value, slice_of("null"));
    if (!line->has_key || line->parts.size > 0 || has_value || line->is_base64 ||
        line->expires_ms != 0) {
        return "a collection needs a key, and cannot have value, base64 or expiration";
    }
    return typed_line_decode(entries, &line->typed);
}

static const char *read_line(struct entries *entries, struct slice text, struct line *line) {
    struct json_cursor cursor = json_cursor_make(text, true);
    const char *reason = read_members(entries, &cursor, line);
    if (reason != NULL) {
        return reason;
    }
    json_skip_space(&cursor);
    if (cursor.at != text.size) {
        return "unexpected data after the object; each object must be on its own line";
    }
    bool has_any = line->has_key || line->has_value || line->ttl_ms > 0;
    if (line->kind != LINE_ENTRY) {
        return has_any ? "a line with invoke_kv_lines or invoke_kv_end must not have a key, value "
                         "or TTL"
                       : NULL;
    }
    if (typed_line_is_collection(&line->typed)) {
        return parse_collection(entries, line);
    }
    if (!line->has_key || !line->has_value) {
        return "a key or a value is missing";
    }
    return line->parts.size > 0 ? parse_deno(entries, line)
                                : parse_text(line->value, line->is_base64, &entries->value);
}

static enum error_code end_lines(struct entries *entries, const struct line *line,
                                 struct error *error) {
    if (line->number < 0 || (uint64_t)line->number != entries->count + entries->n_refused) {
        return error_set(error, ERROR_INVALID,
                         "line %" PRIu64 ": the file says that it has %" PRId64 " %s, but %" PRIu64
                         " %s found: a part of it is missing",
                         entries->window.line, line->number,
                         plural((uint64_t)line->number, "key", "keys"),
                         entries->count + entries->n_refused,
                         plural(entries->count + entries->n_refused, "was", "were"));
    }
    entries->is_done = true;
    entries->is_whole = true;
    return ERROR_NONE;
}

static enum error_code parse_line(struct entries *entries, const struct line *line, size_t size,
                                  struct entry *entry, bool *found, struct error *error) {
    enum error_code code = ERROR_NONE;
    switch (line->kind) {
    case LINE_HEADER:
        if (line->number != 1) {
            return refuse(entries,
                          "the file was written by a newer release in an unsupported format; "
                          "import it with that release",
                          error);
        }
        if (entries->count > 0 || entries->has_header) {
            return refuse(entries, "unexpected header line: were two files concatenated?", error);
        }
        entries->has_header = true;
        break;
    case LINE_END:
        code = end_lines(entries, line, error);
        break;
    case LINE_ENTRY:
        *entry = (struct entry){.key = buffer_slice(&entries->key),
                                .value = buffer_slice(&entries->value),
                                .chunk = line->typed.chunk,
                                .database = (unsigned)line->typed.database,
                                .key_form = line->key_form,
                                .ttl_ms = line->ttl_ms,
                                .has_expiry_field = line->has_expiry_field || line->parts.size > 0,
                                .expires_ms = line->ttl_ms > 0 ? 0 : line->expires_ms};
        code = finish_entry(entries, entry, found, error);
        break;
    }
    window_consume(&entries->window, size);
    return code;
}

/* Checks that nothing follows the trailer. */
static enum error_code expect_end(struct entries *entries, struct error *error) {
    int c;
    enum error_code code = skip_space(entries, &c, error);
    if (code == ERROR_NONE && c >= 0) {
        return refuse(entries, "unexpected data after the last line: were two files concatenated?",
                      error);
    }
    return code;
}

static enum error_code next_line(struct entries *entries, struct entry *entry, bool *found,
                                 struct error *error) {
    while (!*found && !entries->is_done) {
        struct slice text;
        bool has_line;
        struct line line = {.kind = LINE_ENTRY};
        enum error_code code = find_line(entries, &text, &has_line, error);
        if (code != ERROR_NONE) {
            return code;
        }
        if (!has_line) {
            entries->is_done = true;
            return entries->has_header
                       ? refuse(entries, "the export is truncated: its last line is missing", error)
                       : ERROR_NONE;
        }
        const char *reason = read_line(entries, text, &line);
        if (reason != NULL) {
            return refuse_entry(entries, text.size, reason, error);
        }
        code = parse_line(entries, &line, text.size, entry, found, error);
        if (code != ERROR_NONE) {
            return code;
        }
    }
    return entries->is_done ? expect_end(entries, error) : ERROR_NONE;
}

/* --- the array form --------------------------------------------------------------------------- */

/* Reads the array element at the current position. */
static enum error_code read_element(struct entries *entries, struct entry *entry, bool *found,
                                    struct error *error) {
    for (;;) {
        struct slice text;
        struct line line = {.kind = LINE_ENTRY};
        struct json_cursor cursor =
            json_cursor_make(window_rest(&entries->window), entries->window.ended);
        enum json_status status = json_skip_value(&cursor, &text);
        if (status == JSON_MORE) {
            enum error_code code = window_fill(&entries->window, error);
            if (code != ERROR_NONE) {
                return code;
            }
            continue;
        }
        if (status == JSON_BAD) {
            return refuse(entries, cursor.reason, error);
        }
        const char *reason = read_line(entries, text, &line);
        if (reason != NULL || line.kind != LINE_ENTRY) {
            return refuse_entry(entries, cursor.at,
                                reason != NULL ? reason : "expected a key and a value", error);
        }
        return parse_line(entries, &line, cursor.at, entry, found, error);
    }
}

static enum error_code next_element(struct entries *entries, struct entry *entry, bool *found,
                                    struct error *error) {
    int c;
    enum error_code code = skip_space(entries, &c, error);
    bool is_first = !entries->is_open;
    if (code == ERROR_NONE && c != ']') {
        if (c != (is_first ? '[' : ',')) {
            return refuse(entries,
                          c < 0 ? "the file ends within the array"
                                : "expected a comma or the end of the array",
                          error);
        }
        entries->is_open = true;
        window_consume(&entries->window, 1);
        code = skip_space(entries, &c, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    return c == ']' ? end_object(entries, error) : read_element(entries, entry, found, error);
}

/* --- what wrangler prints --------------------------------------------------------------------- */

/* Skips the name and version that wrangler prints before the JSON. */
static enum error_code skip_banner(struct entries *entries, int *c, struct error *error) {
    enum error_code code = skip_trailer_text(entries, c, error);
    return code == ERROR_NONE && *c < 0 ? refuse(entries, "there is no JSON in the file", error)
                                        : code;
}

static enum error_code next_wrangler_entry(struct entries *entries, struct entry *entry,
                                           bool *found, struct error *error) {
    enum error_code code = ERROR_NONE;
    int c = '{';
    if (!entries->is_open) {
        code = skip_banner(entries, &c, error);
    }
    if (code == ERROR_NONE && c == '[') {
        entries->format = ENTRIES_ARRAY;
        return next_element(entries, entry, found, error);
    }
    while (code == ERROR_NONE && !*found && !entries->is_done) {
        if (!wrangler_next_inner(entries, entry)) {
            code = next_member(entries, entry, found, error);
            if (code != ERROR_NONE || !*found || wrangler_open_inner(entries, entry)) {
                entries->count -= *found;
                *found = false;
                continue;
            }
            entries->count--;
        }
        const char *reason = wrangler_parse_value(entries, entry, found);
        code = reason != NULL ? refuse_entry(entries, 0, reason, error)
               : *found       ? finish_entry(entries, entry, found, error)
                              : ERROR_NONE;
    }
    return code;
}

/* --- detecting and reading any format --------------------------------------------------------- */

static bool is_json_lines(struct slice text) {
    struct json_cursor cursor = json_cursor_make(text, true);
    struct slice name;
    return json_expect(&cursor, '{') == JSON_OK && json_skip_string(&cursor, &name) == JSON_OK &&
           is_name(name, ENTRIES_HEADER);
}

static bool is_array(struct slice text) {
    struct json_cursor cursor = json_cursor_make(text, true);
    if (json_expect(&cursor, '[') != JSON_OK) {
        return false;
    }
    json_skip_space(&cursor);
    return json_peek(&cursor) == '{';
}

/* A line with the members "key" and "value" is ambiguous: it could be one entry, or an object with
 * two keys. Export puts each key of an object on its own line. */
static bool is_ambiguous(struct slice text, bool *is_deno) {
    struct json_cursor cursor = json_cursor_make(text, true);
    struct slice name, value;
    bool has_key = false;
    bool has_value = false;
    const uint8_t *end = text.size > 0 ? memchr(text.data, '\n', text.size) : NULL;
    cursor.text.size = end != NULL ? (size_t)(end - text.data) : text.size;
    char before = '{';
    while (json_expect(&cursor, before) == JSON_OK && json_skip_string(&cursor, &name) == JSON_OK) {
        has_key = has_key || is_name(name, "key") || is_name(name, "key_base64");
        has_value = has_value || is_name(name, "value") || is_name(name, "value_base64");
        if (json_expect(&cursor, ':') != JSON_OK || json_skip_value(&cursor, &value) != JSON_OK) {
            break;
        }
        has_value =
            has_value || (is_name(name, "type") && value.data[0] == '"' &&
                          element_type_find(slice_make(value.data + 1, value.size - 2)) != NULL);
        *is_deno = *is_deno || (is_name(name, "key") && value.data[0] == '[');
        before = ',';
    }
    return has_key && has_value;
}

static enum error_code detect(struct entries *entries, struct error *error) {
    int c;
    struct window *window = &entries->window;
    enum error_code code = skip_space(entries, &c, error);
    if (code == ERROR_NONE && window_rest(window).size < DETECT_BYTES && !window->ended) {
        code = window_fill(window, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    struct slice text = window_rest(window);
    const char *advice = entries_response_advice(text);
    if (advice != NULL) {
        return refuse(entries, advice, error);
    }
    entries->format = is_json_lines(text) ? ENTRIES_LINES
                      : is_array(text)    ? ENTRIES_ARRAY
                                          : ENTRIES_OBJECT;
    bool is_deno = false;
    if (entries->format == ENTRIES_OBJECT && c == '{' && is_ambiguous(text, &is_deno)) {
        entries->format = is_deno ? ENTRIES_LINES : ENTRIES_OBJECT;
        return is_deno ? ERROR_NONE
                       : refuse(entries,
                                "the format is ambiguous: use --format lines if this is one entry, "
                                "or --format object if 'key' and 'value' are two keys to import",
                                error);
    }
    if (entries->format == ENTRIES_OBJECT && c >= 0 &&
        (is_wrangler_format(text) || (c == '{' && window->ended && wrangler_has_trailer(text)))) {
        entries->format = ENTRIES_WRANGLER;
        return ERROR_NONE;
    }
    if (entries->format == ENTRIES_OBJECT && c >= 0 && c != '{' && c != '[') {
        entries->table.format = table_detect(text, window->ended);
        entries->table.is_detected = true;
        entries->format = ENTRIES_TABLE;
    }
    return entries->format != ENTRIES_TABLE || entries->table.format != TABLE_NONE
               ? ERROR_NONE
               : refuse(entries,
                        "expected JSON, or a table whose first row is key,value; for a table "
                        "without it use --format csv",
                        error);
}

static enum error_code next_row(struct entries *entries, struct entry *entry, bool *found,
                                struct error *error) {
    enum error_code code = table_next(&entries->table, &entries->window, &entry->key, &entry->value,
                                      &entry->ttl_ms, found, error);
    if (code == ERROR_NONE && *found) {
        const size_t *positions = entries->table.columns.positions;
        entry->has_expiry_field =
            positions[COLUMN_TTL] != ROW_CELLS_MAX || positions[COLUMN_ENCODING] != ROW_CELLS_MAX;
        entry->namespace_size = row_cell(&entries->table.row, positions[COLUMN_NAMESPACE]).size;
        entry->key_form = entries->table.key_form;
        entry->is_form_uncertain = entries->table.is_form_uncertain;
        entry->skipped_form = entries->table.skipped_form;
        entry->expires_ms = entries->table.expires_ms;
        entries->n_non_json_values += entries->table.had_non_json_value;
        return finish_entry(entries, entry, found, error);
    }
    entries->is_done = entries->window.resume == RESUME_NEVER;
    const struct sql_markers *markers = &entries->table.sql.dialect.markers;
    entries->is_whole = code == ERROR_NONE && markers->opened != 0 && markers->unclosed == 0;
    return code;
}

static enum error_code next_in_any_format(struct entries *entries, struct entry *entry, bool *found,
                                          struct error *error) {
    enum error_code code = ERROR_NONE;
    *found = false;
    *entry = (struct entry){.ttl_ms = 0};
    if (entries->is_done) {
        return ERROR_NONE;
    }
    if (entries->format == ENTRIES_AUTO) {
        code = detect(entries, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    switch (entries->format) {
    case ENTRIES_LINES:
        return next_line(entries, entry, found, error);
    case ENTRIES_ARRAY:
        return next_element(entries, entry, found, error);
    case ENTRIES_TABLE:
        return next_row(entries, entry, found, error);
    case ENTRIES_WRANGLER:
        return next_wrangler_entry(entries, entry, found, error);
    default:
        return next_member(entries, entry, found, error);
    }
}

enum error_code entries_next(struct entries *entries, struct entry *entry, bool *found,
                             struct error *error) {
    entries->window.resume = RESUME_NEVER;
    enum error_code code = next_in_any_format(entries, entry, found, error);
    code = code == ERROR_NONE ? entries_track_chunk(entries, entry, error) : code;
    entries->chunk.has_more &= code == ERROR_NONE; /* The remaining chunks are refused as well. */
    entries->n_refused += code != ERROR_NONE;
    return code;
}
