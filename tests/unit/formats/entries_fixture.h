/* Reads a text as import reads a file, piece by piece. */
#pragma once

#include <stdio.h>
#include <string.h>

#include "formats/entries.h"
#include "formats/input/text_input.h"
#include "tests/source.h"
#include "tests/unit/test.h"

enum { OUT = 2048 };

/* How a file is read. */
struct way {
    enum table_format table; /* TABLE_NONE detects the format */
    const char *encoding;
    size_t piece;
};

/* "key=value@ttl;" for each entry, then the error's text. */
static void read_file(struct slice file, const struct way *way, char *out) {
    struct source source = {file, way->piece};
    struct text_input text;
    struct entries entries;
    struct entry entry;
    struct error error = {0};
    bool found = true;
    size_t used = 0;
    assert_true(text_input_init(&text, way->encoding, read_source, &source));
    entries_init(&entries, way->table != TABLE_NONE ? ENTRIES_TABLE : ENTRIES_AUTO, text_input_read,
                 &text);
    entries.table.format = way->table;
    out[0] = '\0';
    while (found) {
        if (entries_next(&entries, &entry, &found, &error) != ERROR_NONE) {
            const char *cause = text.error.code != ERROR_NONE ? text.error.message : error.message;
            snprintf(out + used, OUT - used, "%s", cause);
            break;
        }
        if (found) {
            used += (size_t)snprintf(out + used, OUT - used, "%.*s=%.*s@%d;", (int)entry.key.size,
                                     (const char *)entry.key.data, (int)entry.value.size,
                                     (const char *)entry.value.data, (int)entry.ttl_ms);
        }
    }
    entries_free(&entries);
    text_input_free(&text);
}

/* `expected` may be a prefix of the output. */
static void check_bytes(struct slice file, struct way way, const char *expected) {
    char out[OUT];
    for (way.piece = 1; way.piece < 100; way.piece = way.piece * 3 + 1) {
        read_file(file, &way, out);
        if (strncmp(out, expected, strlen(expected)) != 0 || expected[0] == '\0') {
            assert_string_equal(out, expected);
        }
    }
}

static void check(const char *text, enum table_format table, const char *expected) {
    check_bytes(slice_of(text), (struct way){.table = table}, expected);
}
