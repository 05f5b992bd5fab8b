/* Whatever a table holds, reading it ends; and its rows are the same when the reader sees only a
 * part of the text at first, and more whenever it asks. */
#include <stdlib.h>

#include "base/json.h"
#include "formats/input/text_input.h"
#include "formats/keyv.h"
#include "formats/table/copy_text.h"
#include "formats/table/csv.h"
#include "formats/table/sql_dump.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool truth) {
    if (!truth) {
        abort();
    }
}

enum kind { CSV, COPY, SQL, KINDS };

static enum row_status read_row(enum kind kind, struct sql_dump *sql, struct slice text,
                                bool is_whole, struct row *row, size_t *used) {
    enum sql_row_kind names;
    switch (kind) {
    case CSV:
        return csv_read(text, is_whole, ',', row, used);
    case COPY:
        return copy_text_read(text, is_whole, row, used);
    default:
        return sql_dump_read(sql, text, is_whole, row, &names, used);
    }
}

/* Appends all cells and declarations to `out`; false: something in the text is refused. */
static bool read_all(enum kind kind, struct slice text, size_t step, struct buffer *out) {
    struct sql_dump sql = {.table = "keyv"};
    struct row row = {.count = 0};
    size_t seen = step < text.size ? step : text.size;
    enum row_status status = ROW_OK;
    for (size_t at = 0; at < text.size && status != ROW_BAD;) {
        size_t used = 0;
        struct slice part = slice_make(text.data + at, seen - at);
        status = part.size == 0 ? ROW_INCOMPLETE
                                : read_row(kind, &sql, part, seen == text.size, &row, &used);
        require(status != ROW_INCOMPLETE || seen < text.size);
        if (status == ROW_INCOMPLETE) {
            seen = seen + step < text.size ? seen + step : text.size;
            continue;
        }
        require(status == ROW_BAD || (used > 0 && used <= part.size) || row.count > 0);
        for (size_t i = 0; status == ROW_OK && i < row.count; i++) {
            buffer_put_bytes(out, row_cell(&row, i));
        }
        at += used;
    }
    /* These decide whether an import is refused. */
    buffer_put_bytes(out, buffer_slice(&sql.key_parts.names));
    buffer_put_u64(out, sql.catalog.size_bytes);
    row_free(&row);
    sql_dump_free(&sql);
    return status != ROW_BAD;
}

static void convert(struct slice value) {
    for (enum keyv_kind kind = KEYV_NONE; kind <= KEYV_KV; kind++) {
        struct keyv_converter keyv_converter = {.kind = kind, .project = "a"};
        struct entry entry = {.key = slice_of("a:b"), .value = value};
        require(keyv_convert(&keyv_converter, &entry, 1000) != KEYV_CONVERTED || entry.ttl_ms >= 0);
        struct slice key = value;
        keyv_from_redis(&keyv_converter, &key);
        keyv_free(&keyv_converter);
    }
}

static ssize_t read_slice(void *data, void *buffer, size_t size) {
    struct slice *rest = data;
    size_t n = size < rest->size ? size : rest->size;
    n = n < 3 ? n : 3;
    memcpy(buffer, rest->data, n);
    *rest = slice_make(rest->data + n, rest->size - n);
    return (ssize_t)n;
}

/* What comes out is UTF-8. */
static void decode(struct slice file, const char *encoding) {
    struct text_input input;
    struct buffer text = {0};
    ssize_t n = 1;
    require(text_input_init(&input, encoding, read_slice, &file));
    while (n > 0) {
        buffer_reserve(&text, 64);
        n = text_input_read(&input, text.data + text.size, 64);
        text.size += n > 0 ? (size_t)n : 0;
    }
    require(n < 0 || utf8_is_valid(buffer_slice(&text)));
    require(n == 0 || input.error.code != ERROR_NONE);
    buffer_free(&text);
    text_input_free(&input);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buffer whole = {0};
    struct buffer parts = {0};
    if (size == 0) {
        return 0;
    }
    enum kind kind = (enum kind)(data[0] % KINDS);
    struct slice text = slice_make(data + 1, size - 1);
    bool is_good = read_all(kind, text, SIZE_MAX / 2, &whole);
    if (is_good) {
        require(read_all(kind, text, 1 + data[0] / KINDS, &parts));
        require(slice_equal(buffer_slice(&whole), buffer_slice(&parts)));
    }
    convert(text);
    decode(text, data[0] % 64 == 63 ? "WINDOWS-1252" : NULL); /* loading a code page takes long */
    buffer_free(&whole);
    buffer_free(&parts);
    return 0;
}
