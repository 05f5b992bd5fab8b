#include "formats/table/row.h"

void row_clear(struct row *row) {
    row->text.size = 0;
    row->count = 0;
}

bool row_end_cell(struct row *row, bool is_null) {
    if (row->count == ROW_CELLS_MAX) {
        row->reason = "a row has more than 32 columns";
        return false;
    }
    row->is_null[row->count] = is_null;
    row->is_quoted[row->count] = false;
    row->ends[row->count++] = row->text.size;
    return true;
}

void row_copy(struct row *to, const struct row *from) {
    row_clear(to);
    buffer_append_slice(&to->text, buffer_slice(&from->text));
    memcpy(to->ends, from->ends, sizeof to->ends);
    memcpy(to->is_null, from->is_null, sizeof to->is_null);
    memcpy(to->is_quoted, from->is_quoted, sizeof to->is_quoted);
    to->count = from->count;
}

struct slice row_cell(const struct row *row, size_t i) {
    size_t start = i > 0 && i < row->count ? row->ends[i - 1] : 0;
    if (i >= row->count || row->text.data == NULL) {
        return slice_make("", 0);
    }
    return slice_make(row->text.data + start, row->ends[i] - start);
}

void row_free(struct row *row) {
    buffer_free(&row->text);
}
