/* Checks the tables in docs/ that are generated from the product's tables. A mismatch fails the
 * test, or rewrites the page with UPDATE_DOCS=1. */
#pragma once

#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "tests/unit/test.h"

static FILE *docs_open(const char *page, const char *mode) {
    char path[256];
    snprintf(path, sizeof path, "%s/docs/%s", SOURCE_DIR, page);
    FILE *file = fopen(path, mode);
    assert_non_null(file);
    return file;
}

/* The page as a string, which the caller frees. */
static struct buffer docs_read(const char *page) {
    struct buffer text = {0};
    char piece[4096];
    size_t size;
    FILE *file = docs_open(page, "r");
    while ((size = fread(piece, 1, sizeof piece, file)) > 0) {
        buffer_append(&text, piece, size);
    }
    fclose(file);
    buffer_put_u8(&text, '\0');
    return text;
}

/* `heading` includes the separator line below the column names. */
static void docs_check_table(const char *page, const char *heading, struct slice rows) {
    struct buffer text = docs_read(page);
    const char *start = (const char *)text.data;
    const char *begin = strstr(start, heading);
    assert_non_null(begin);
    begin += strlen(heading);
    const char *end = strstr(begin, "\n\n");
    assert_non_null(end);
    end++;
    if (!slice_equal(slice_make(begin, (size_t)(end - begin)), rows)) {
        if (getenv("UPDATE_DOCS") == NULL) {
            fail_msg("docs/%s has other rows than the table: run this with UPDATE_DOCS=1", page);
        }
        FILE *file = docs_open(page, "w");
        assert_true(fwrite(start, 1, (size_t)(begin - start), file) == (size_t)(begin - start) &&
                    fwrite(rows.data, 1, rows.size, file) == rows.size && fputs(end, file) >= 0);
        assert_int_equal(fclose(file), 0);
    }
    buffer_free(&text);
}
