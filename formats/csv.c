#include "formats/csv.h"

static const char separators[] = ",;\t|";

static bool ends_line(uint8_t c) {
    return c == '\n' || c == '\r';
}

char csv_separator(struct slice text) {
    bool is_quoted = false;
    char found = 0;
    for (size_t i = 0; i < text.size && (is_quoted || !ends_line(text.data[i])); i++) {
        char c = (char)text.data[i];
        is_quoted = is_quoted != (c == '"');
        if (is_quoted || c == '\0' || strchr(separators, c) == NULL || c == found) {
            continue;
        }
        if (found != 0) {
            return 0;
        }
        found = c;
    }
    return found;
}

static enum row_status bad(struct row *row, const char *reason) {
    row->reason = reason;
    return ROW_BAD;
}

/* A cell in quotes, of which *at is the first. */
static enum row_status read_quoted(struct slice text, bool is_whole, size_t *at, struct row *row) {
    for ((*at)++;;) {
        const uint8_t *start = text.data + *at;
        const uint8_t *end = memchr(start, '"', text.size - *at);
        size_t size = end != NULL ? (size_t)(end - start) : text.size - *at;
        buffer_append(&row->text, start, size);
        *at += size + 1;
        if (end == NULL || (*at == text.size && !is_whole)) {
            return is_whole ? bad(row, "a cell begins with a quote that nothing ends") : ROW_MORE;
        }
        if (*at == text.size || text.data[*at] != '"') {
            return ROW_OK;
        }
        buffer_put_u8(&row->text, '"');
        (*at)++;
    }
}

static enum row_status read_plain(struct slice text, char separator, size_t *at, struct row *row) {
    size_t start = *at;
    while (*at < text.size && text.data[*at] != (uint8_t)separator && !ends_line(text.data[*at])) {
        if (text.data[*at] == '"') {
            return bad(row, "a quote within a cell that does not begin with one; put the cell in "
                            "quotes, and write each quote in it twice");
        }
        (*at)++;
    }
    buffer_append(&row->text, text.data + start, *at - start);
    return ROW_OK;
}

enum row_status csv_read(struct slice text, bool is_whole, char separator, struct row *row,
                         size_t *used) {
    size_t at = 0;
    row_clear(row);
    for (;;) {
        bool is_quoted = at < text.size && text.data[at] == '"';
        enum row_status status = is_quoted ? read_quoted(text, is_whole, &at, row)
                                           : read_plain(text, separator, &at, row);
        if (status != ROW_OK) {
            return status;
        }
        if (at == text.size && !is_whole) {
            return ROW_MORE;
        }
        if (!row_end_cell(row, false)) {
            return ROW_BAD;
        }
        row->is_quoted[row->count - 1] = is_quoted;
        if (at == text.size || ends_line(text.data[at])) {
            break;
        }
        if (text.data[at] != (uint8_t)separator) {
            return bad(row, "something follows the quote that ends a cell");
        }
        at++;
    }
    /* CR LF is one end; whether LF follows is not known at the end of what was read. */
    if (at < text.size && text.data[at] == '\r') {
        if (at + 1 == text.size && !is_whole) {
            return ROW_MORE;
        }
        at += at + 1 < text.size && text.data[at + 1] == '\n';
    }
    *used = at + (at < text.size);
    return ROW_OK;
}

void csv_write(struct buffer *out, struct slice cell) {
    buffer_put_u8(out, '"');
    for (size_t i = 0; i < cell.size; i++) {
        if (cell.data[i] == '"') {
            buffer_put_u8(out, '"');
        }
        buffer_put_u8(out, cell.data[i]);
    }
    buffer_put_u8(out, '"');
}
