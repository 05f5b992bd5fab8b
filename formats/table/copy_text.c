#include "formats/table/copy_text.h"

#include "base/json.h"

static const char bad_escape_message[] =
    "invalid backslash escape for PostgreSQL's COPY format; for other "
    "tab-separated files use --format csv";

/* Decodes the byte after a backslash. Returns 0 for an escape that COPY never writes. */
static uint8_t unescape(uint8_t c) {
    static const char from[] = "bfnrtv\\";
    static const char to[] = "\b\f\n\r\t\v\\";
    const char *at = c != 0 ? strchr(from, c) : NULL;
    return at != NULL ? (uint8_t)to[at - from] : 0;
}

static bool parse_cell(struct slice cell, struct row *row) {
    bool has_escape = false;
    if (slice_equal(cell, slice_of("\\N"))) {
        return row_end_cell(row, true);
    }
    for (size_t i = 0; i < cell.size; i++) {
        uint8_t c = cell.data[i];
        if (c == '\\') {
            c = ++i < cell.size ? unescape(cell.data[i]) : 0;
            has_escape = true;
            if (c == 0) {
                row->reason = bad_escape_message;
                return false;
            }
        }
        buffer_put_u8(&row->text, c);
    }
    if (!row_end_cell(row, false)) {
        return false;
    }
    /* JSON that is valid only before unescaping was not written by COPY. */
    if (has_escape && json_is_value(cell) && !json_is_value(row_cell(row, row->count - 1))) {
        row->reason = bad_escape_message;
        return false;
    }
    return true;
}

enum row_status copy_text_read(struct slice text, bool is_whole, struct row *row, size_t *used) {
    const uint8_t *end = text.size > 0 ? memchr(text.data, '\n', text.size) : NULL;
    if (end == NULL && !is_whole) {
        return ROW_INCOMPLETE;
    }
    size_t size = end != NULL ? (size_t)(end - text.data) : text.size;
    *used = size + (end != NULL);
    size -= size > 0 && text.data[size - 1] == '\r';
    row_clear(row);
    if (size == 2 && memcmp(text.data, "\\.", 2) == 0) {
        return ROW_NONE;
    }
    for (size_t at = 0;;) {
        const uint8_t *start = text.data + at;
        const uint8_t *tab = size > at ? memchr(start, '\t', size - at) : NULL;
        size_t cell = tab != NULL ? (size_t)(tab - start) : size - at;
        if (!parse_cell(slice_make(start, cell), row)) {
            return ROW_BAD;
        }
        if (tab == NULL) {
            return ROW_OK;
        }
        at += cell + 1;
    }
}
