#include "formats/table/csv.h"

#include "base/json.h"
#include "base/limits.h"
#include "base/settings_text.h"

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

/* Reads a quoted cell whose opening quote is at *at. */
static enum row_status read_quoted(struct slice text, bool is_whole, size_t *at, struct row *row) {
    for ((*at)++;;) {
        const uint8_t *start = text.data + *at;
        const uint8_t *end = memchr(start, '"', text.size - *at);
        size_t size = end != NULL ? (size_t)(end - start) : text.size - *at;
        if (row->text.size + size > LIMIT_VALUE_SIZE_MAX + MIB) {
            return bad(row, "a quoted cell is longer than the largest value, 64 MiB; check for a "
                            "missing closing quote");
        }
        buffer_append(&row->text, start, end != NULL ? size : 0);
        *at += size + 1;
        if (end == NULL || (*at == text.size && !is_whole)) {
            return is_whole ? bad(row, "a quoted cell has no closing quote") : ROW_INCOMPLETE;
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
            return bad(row, "an unquoted cell contains a quote; enclose the cell in quotes, and "
                            "double each quote inside it");
        }
        (*at)++;
    }
    if (*at - start > LIMIT_VALUE_SIZE_MAX + MIB) {
        return bad(row, "a cell is longer than the largest value, 64 MiB");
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
            return ROW_INCOMPLETE;
        }
        if (!row_end_cell(row, false)) {
            return ROW_BAD;
        }
        row->is_quoted[row->count - 1] = is_quoted;
        if (at == text.size || ends_line(text.data[at])) {
            break;
        }
        if (text.data[at] != (uint8_t)separator) {
            return bad(row, "unexpected text after the closing quote of a cell");
        }
        at++;
    }
    /* CR LF is one line ending, so a CR at the end of the buffer needs more input. */
    if (at < text.size && text.data[at] == '\r') {
        if (at + 1 == text.size && !is_whole) {
            return ROW_INCOMPLETE;
        }
        at += at + 1 < text.size && text.data[at + 1] == '\n';
    }
    *used = at + (at < text.size);
    return ROW_OK;
}

bool csv_is_formula(struct slice cell) {
    size_t i = 0;
    while (i < cell.size && cell.data[i] <= ' ') { /* spreadsheets may trim these */
        i++;
    }
    if (i == cell.size || strchr("=+-@", cell.data[i]) == NULL) {
        return false;
    }
    return !json_is_value(cell); /* a negative number is not a formula */
}

struct slice csv_unescape(struct slice cell) {
    return cell.size > 0 && cell.data[0] == '\'' ? slice_make(cell.data + 1, cell.size - 1) : cell;
}

bool csv_take_escape_marker(struct slice *ttl) {
    size_t size = sizeof CSV_ESCAPE_MARKER - 1;
    if (ttl->size < size || memcmp(ttl->data + ttl->size - size, CSV_ESCAPE_MARKER, size) != 0) {
        return false;
    }
    *ttl = settings_text_trim(slice_make(ttl->data, ttl->size - size));
    return true;
}

void csv_write(struct buffer *out, struct slice cell, bool is_row_escaped) {
    buffer_put_u8(out, '"');
    if (is_row_escaped && cell.size > 0 && (cell.data[0] == '\'' || csv_is_formula(cell))) {
        buffer_put_u8(out, '\'');
    }
    for (size_t i = 0; i < cell.size; i++) {
        if (cell.data[i] == '"') {
            buffer_put_u8(out, '"');
        }
        buffer_put_u8(out, cell.data[i]);
    }
    buffer_put_u8(out, '"');
}
