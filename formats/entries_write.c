/* Writes the export formats. */
#include <inttypes.h>
#include <stdio.h>

#include "base/json.h"
#include "formats/entries_internal.h"
#include "formats/table/csv.h"

const char *entries_label(struct slice key, char text[ENTRIES_LABEL_SIZE]) {
    size_t size = 0;
    size_t n = key.size < ENTRIES_LABEL_BYTES ? key.size : ENTRIES_LABEL_BYTES;
    text[size++] = '"';
    for (size_t i = 0; i < n && size < ENTRIES_LABEL_SIZE - 8; i++) {
        uint8_t c = key.data[i];
        if (c >= 0x20 && c < 0x7F && c != '"' && c != '\\') {
            text[size++] = (char)c;
        } else {
            size += (size_t)snprintf(text + size, 8, "\\x%02x", (unsigned)c);
        }
    }
    snprintf(text + size, ENTRIES_LABEL_SIZE - size, "%s", n < key.size ? "\"..." : "\"");
    return text;
}

bool entries_is_internal_key(struct slice key) {
    static const char prefix[] = ENTRIES_INTERNAL_PREFIX;
    return key.size >= sizeof prefix - 1 && memcmp(key.data, prefix, sizeof prefix - 1) == 0;
}

void entries_write_header(struct buffer *out, enum entries_format format) {
    if (format == ENTRIES_LINES) {
        buffer_put_text(out, "{\"" ENTRIES_HEADER "\":1}\n");
    } else if (format == ENTRIES_TABLE) {
        buffer_put_text(out, "key,value,ttl_ms\n");
    } else {
        buffer_put_text(out, "{");
    }
}

/* Earlier releases refuse unknown fields, but skip "metadata". */
void entries_write_policy_header(struct buffer *out, struct slice policies) {
    buffer_put_text(out, "{\"" ENTRIES_HEADER "\":1,\"metadata\":{\"maxmemory_policy\":");
    json_append_string(out, policies);
    buffer_put_text(out, "}}\n");
}

void entries_write_end(struct buffer *out, enum entries_format format, uint64_t count) {
    if (format == ENTRIES_LINES) {
        buffer_printf(out, "{\"" ENTRIES_END "\":%" PRIu64 "}\n", count);
    } else if (format != ENTRIES_TABLE) {
        buffer_put_text(out, count > 0 ? "\n}\n" : "}\n");
    }
}

static enum error_code write_member(struct buffer *out, const struct entry *entry, bool is_first,
                                    struct error *error) {
    char label[ENTRIES_LABEL_SIZE];
    if (!utf8_is_valid(entry->key)) {
        return error_set(error, ERROR_INVALID, "the key %s is not UTF-8; use --format lines",
                         entries_label(entry->key, label));
    }
    if (!json_is_value(entry->value)) {
        return error_set(error, ERROR_INVALID, "the value of %s is not JSON; use --format lines",
                         entries_label(entry->key, label));
    }
    buffer_put_text(out, is_first ? "\n  " : ",\n  ");
    json_append_string(out, entry->key);
    buffer_put_text(out, ": ");
    buffer_append_slice(out, entry->value);
    return ERROR_NONE;
}

static enum error_code write_row(struct buffer *out, const struct entry *entry,
                                 struct error *error) {
    char label[ENTRIES_LABEL_SIZE];
    if (!utf8_is_valid(entry->key) || !utf8_is_valid(entry->value)) {
        return error_set(error, ERROR_INVALID,
                         "the key %s or its value is not UTF-8; use --format lines",
                         entries_label(entry->key, label));
    }
    bool is_escaped = csv_is_formula(entry->key) || csv_is_formula(entry->value);
    csv_write(out, entry->key, is_escaped);
    buffer_put_text(out, ",");
    csv_write(out, entry->value, is_escaped);
    buffer_put_text(out, ",");
    if (entry->ttl_ms > 0) {
        json_append_integer(out, entry->ttl_ms);
    }
    if (is_escaped) {
        buffer_put_text(out, entry->ttl_ms > 0 ? " " CSV_ESCAPE_MARKER : CSV_ESCAPE_MARKER);
    }
    buffer_put_text(out, "\n");
    return ERROR_NONE;
}

static void put_chunk(struct buffer *out, const struct entry *entry) {
    const struct chunk *chunk = &entry->chunk;
    json_put_text(out, "type", chunk->type->name);
    if (!chunk_is_whole(chunk)) {
        json_put_unsigned(out, "chunk", chunk->number);
        json_put_bool(out, "more", chunk->has_more);
    }
    if (chunk->is_discarded) {
        json_put_bool(out, "discard", true);
    }
    if (chunk->is_torn) {
        json_put_bool(out, "torn", true);
    }
    elements_put_json(out, chunk->type, entry->value);
}

static enum error_code refuse_format(const struct entry *entry, struct error *error) {
    char label[ENTRIES_LABEL_SIZE];
    if (entry->chunk.type != NULL) {
        return error_set(
            error, ERROR_INVALID,
            "the key %s is a %s, but this format holds only strings; use --format lines",
            entries_label(entry->key, label), entry->chunk.type->name);
    }
    return error_set(error, ERROR_INVALID,
                     "database %u has keys, but this format holds only one database; use --format "
                     "lines, or choose one with --db",
                     entry->database);
}

enum error_code entries_write(struct buffer *out, enum entries_format format,
                              const struct entry *entry, bool is_first, struct error *error) {
    if (format != ENTRIES_LINES && (entry->chunk.type != NULL || entry->database > 0)) {
        return refuse_format(entry, error);
    }
    if (format == ENTRIES_TABLE) {
        return write_row(out, entry, error);
    }
    if (format != ENTRIES_LINES) {
        return write_member(out, entry, is_first, error);
    }
    buffer_put_text(out, "{");
    json_put_bytes(out, "key", entry->key);
    if (entry->database > 0) {
        json_put_unsigned(out, "db", entry->database);
    }
    if (entry->chunk.type != NULL) {
        put_chunk(out, entry);
    } else {
        json_put_bytes(out, "value", entry->value);
    }
    if (entry->ttl_ms > 0) {
        json_put_integer(out, "ttl_ms", entry->ttl_ms);
    }
    buffer_put_text(out, "}\n");
    return ERROR_NONE;
}
