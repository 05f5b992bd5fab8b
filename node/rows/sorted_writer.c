/* Writing a file of rows. */
#include <stdlib.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/limits.h"
#include "node/rows/sorted_file_internal.h"

enum { FILTER_BITS = 10, WORD_BITS = 64, SPARSE_BITS = 2 * FILTER_BITS };

static const char schema[] =
    "CREATE TABLE about (id INTEGER PRIMARY KEY, data BLOB NOT NULL);"
    "CREATE TABLE blocks (id INTEGER PRIMARY KEY, data BLOB NOT NULL);"
    "CREATE TABLE firsts (key BLOB PRIMARY KEY, block INTEGER NOT NULL) WITHOUT ROWID;"
    "CREATE TABLE due (id INTEGER PRIMARY KEY, data BLOB NOT NULL);"
    "CREATE TABLE filter (id INTEGER PRIMARY KEY, data BLOB NOT NULL);";

void sorted_about_free(struct sorted_about *about) {
    buffer_free(&about->first);
    buffer_free(&about->last);
}

/* A power of two times a few words, so that it can be folded. */
static size_t filter_words(uint64_t rows) {
    size_t words = (size_t)(rows * FILTER_BITS / WORD_BITS) + 1;
    size_t unit = 1;
    while (words / unit >= 16) {
        unit *= 2;
    }
    return (words + unit - 1) / unit * unit;
}

enum error_code sorted_writer_begin(struct sorted_writer *writer, const char *path, uint64_t rows,
                                    struct error *error) {
    *writer = (struct sorted_writer){0};
    enum error_code code = sealed_create(&writer->file, path, schema, error);
    if (code != ERROR_NONE) {
        return code;
    }
    writer->put_block =
        sealed_prepare(&writer->file, "INSERT INTO blocks (id, data) VALUES (?1, ?2)", error);
    if (writer->put_block == NULL) {
        code = writer->file.failed;
        sorted_writer_abandon(writer);
        return code;
    }
    sqlite3_randomness(sizeof writer->about.salt, &writer->about.salt);
    key_filter_make(&writer->filter, filter_words(rows) * sizeof(uint64_t));
    return ERROR_NONE;
}

static enum error_code end_block(struct sorted_writer *writer, struct error *error) {
    if (writer->block.n == 0) {
        return ERROR_NONE;
    }
    uint64_t number = ++writer->about.blocks;
    buffer_put_bytes(&writer->firsts, block_first(&writer->block));
    writer->packed.size = 0;
    block_finish(&writer->block, writer->about.salt, number, &writer->packed);
    writer->about.bytes += writer->packed.size;
    writer->written += writer->packed.size;
    enum error_code code =
        sealed_put(&writer->file, writer->put_block, number, buffer_slice(&writer->packed), error);
    if (writer->written >= SEALED_PIECE) {
        writer->written = 0;
        sealed_write_back(&writer->file, writer->gives_way);
    }
    return code;
}

static void note_due(struct sorted_writer *writer, const struct row *row) {
    if (row->expires_at_ms != 0) {
        uint64_t entry[2] = {row->expires_at_ms, writer->about.blocks + 1};
        buffer_append(&writer->due, entry, sizeof entry);
    }
}

enum error_code sorted_writer_add(struct sorted_writer *writer, const struct packed_row *row,
                                  bool *fits, struct error *error) {
    enum error_code code = ERROR_NONE;
    *fits = key_filter_add(&writer->filter, place_decode(row->key));
    if (!*fits) {
        return code;
    }
    if (!block_add(&writer->block, row)) {
        code = end_block(writer, error);
        bool is_first = block_add(&writer->block, row);
        ASSERT(is_first);
    }
    struct sorted_about *about = &writer->about;
    if (about->rows++ == 0) {
        buffer_append_slice(&about->first, row->key);
    }
    about->last.size = 0;
    buffer_append_slice(&about->last, row->key);
    about->apart_bytes += row->row.large != 0 ? row->row.size : 0;
    about->marks += !row->row.exists;
    note_due(writer, &row->row);
    return code;
}

uint64_t sorted_writer_bytes(const struct sorted_writer *writer) {
    return writer->about.bytes + writer->firsts.size;
}

static enum error_code put_firsts(struct sorted_writer *writer, struct error *error) {
    sqlite3_stmt *put =
        sealed_prepare(&writer->file, "INSERT INTO firsts (block, key) VALUES (?1, ?2)", error);
    struct reader firsts = reader_make(buffer_slice(&writer->firsts));
    enum error_code code = put != NULL ? ERROR_NONE : writer->file.failed;
    for (uint64_t number = 1; code == ERROR_NONE && !reader_done(&firsts); number++) {
        code = sealed_put(&writer->file, put, number, reader_bytes(&firsts), error);
    }
    return code;
}

static int compare_due(const void *a, const void *b) {
    const uint64_t *x = a;
    const uint64_t *y = b;
    return x[0] != y[0] ? (x[0] > y[0]) - (x[0] < y[0]) : (x[1] > y[1]) - (x[1] < y[1]);
}

/* Sorts the list and drops what stands there twice: rows of a block that expire together. */
static uint64_t sort_due(struct buffer *due) {
    uint64_t *entries = (uint64_t *)(void *)due->data;
    size_t n = due->size / (2 * sizeof *entries);
    size_t kept = 0;
    if (n > 0) {
        qsort(entries, n, 2 * sizeof *entries, compare_due);
    }
    for (size_t i = 0; i < n; i++) {
        if (kept == 0 || compare_due(&entries[2 * i], &entries[2 * (kept - 1)]) != 0) {
            memmove(&entries[2 * kept++], &entries[2 * i], 2 * sizeof *entries);
        }
    }
    return kept;
}

static enum error_code put_due(struct sorted_writer *writer, struct error *error) {
    sqlite3_stmt *put =
        sealed_prepare(&writer->file, "INSERT INTO due (id, data) VALUES (?1, ?2)", error);
    enum error_code code = put != NULL ? ERROR_NONE : writer->file.failed;
    uint64_t n = sort_due(&writer->due);
    const uint64_t *entry = (const uint64_t *)(const void *)writer->due.data;
    for (uint64_t i = 0; code == ERROR_NONE && i < n;) {
        uint64_t piece = i / DUE_PIECE;
        writer->packed.size = 0;
        buffer_put_u32(&writer->packed, 0);
        do {
            buffer_put_u64(&writer->packed, entry[2 * i]);
            buffer_put_u32(&writer->packed, (uint32_t)entry[2 * i + 1]);
        } while (++i < n && i % DUE_PIECE != 0);
        bytes_put_u32(writer->packed.data,
                      sorted_sum(writer->about.salt, piece, buffer_slice(&writer->packed)));
        code = sealed_put(&writer->file, put, piece, buffer_slice(&writer->packed), error);
    }
    writer->about.n_due = n;
    return code;
}

/* A filter with much room for few keys is folded: the bits of two neighbouring words serve as
 * well. */
static void fold_filter(struct key_filter *filter) {
    while (filter->n_words % 2 == 0 && filter->count * SPARSE_BITS < filter->n_words * WORD_BITS) {
        filter->n_words /= 2;
        for (size_t i = 0; i < filter->n_words; i++) {
            filter->words[i] = filter->words[2 * i] | filter->words[2 * i + 1];
        }
    }
}

static enum error_code put_filter_and_about(struct sorted_writer *writer, struct error *error) {
    fold_filter(&writer->filter);
    const struct sorted_about *about = &writer->about;
    struct slice filter = slice_make(writer->filter.words, writer->filter.n_words * 8);
    sqlite3_stmt *put =
        sealed_prepare(&writer->file, "INSERT INTO filter (id, data) VALUES (?1, ?2)", error);
    enum error_code code =
        put != NULL ? sealed_put(&writer->file, put, 0, filter, error) : writer->file.failed;
    if (code != ERROR_NONE) {
        return code;
    }
    struct buffer *out = &writer->packed;
    out->size = 0;
    buffer_put_u32(out, 0);
    buffer_put_u64(out, about->salt);
    buffer_put_u64(out, about->blocks);
    buffer_put_u64(out, about->rows);
    buffer_put_u64(out, about->marks);
    buffer_put_u64(out, about->n_due);
    buffer_put_u64(out, about->apart_bytes);
    buffer_put_u64(out, filter.size);
    buffer_put_u32(out, crc32c(0, filter.data, filter.size));
    buffer_put_bytes(out, buffer_slice(&about->first));
    buffer_put_bytes(out, buffer_slice(&about->last));
    bytes_put_u32(out->data, sorted_sum(about->salt, 0, buffer_slice(out)));
    put = sealed_prepare(&writer->file, "INSERT INTO about (id, data) VALUES (?1, ?2)", error);
    return put != NULL ? sealed_put(&writer->file, put, 0, buffer_slice(out), error)
                       : writer->file.failed;
}

/* All but the file and what is known about it. */
static void free_writer(struct sorted_writer *writer) {
    block_writer_free(&writer->block);
    buffer_free(&writer->packed);
    buffer_free(&writer->firsts);
    buffer_free(&writer->due);
    key_filter_free(&writer->filter);
}

enum error_code sorted_writer_end(struct sorted_writer *writer, struct sorted_about *about,
                                  struct error *error) {
    ASSERT(writer->about.rows > 0);
    enum error_code code = end_block(writer, error);
    code = code == ERROR_NONE ? put_firsts(writer, error) : code;
    code = code == ERROR_NONE ? put_due(writer, error) : code;
    code = code == ERROR_NONE ? put_filter_and_about(writer, error) : code;
    if (code == ERROR_NONE) {
        code = sealed_finish(&writer->file, &writer->about.bytes, error);
    } else {
        sealed_abandon(&writer->file);
    }
    free_writer(writer);
    if (code == ERROR_NONE) {
        *about = writer->about;
    } else {
        sorted_about_free(&writer->about);
    }
    return code;
}

void sorted_writer_abandon(struct sorted_writer *writer) {
    sealed_abandon(&writer->file);
    free_writer(writer);
    sorted_about_free(&writer->about);
}
