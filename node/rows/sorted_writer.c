/* Writing a file of rows. */
#include <sched.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/limits.h"
#include "node/rows/sorted_file_internal.h"

enum { FILTER_BITS = 16, OLDEST_FILTER_BITS = 10 };
/* After so many blocks, whoever waits for this processor gets it. A write passes through several
 * threads on each node, and would wait for a whole turn of the scheduler at each of them. */
enum { TURN_BLOCKS = SORTED_TURN_BYTES / BLOCK_PAGE };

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

enum error_code sorted_writer_begin(struct sorted_writer *writer, const char *path,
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
    writer->block.salt = writer->about.salt;
    return ERROR_NONE;
}

static enum error_code end_block(struct sorted_writer *writer, struct error *error) {
    if (writer->block.n == 0) {
        return ERROR_NONE;
    }
    uint64_t number = ++writer->about.blocks;
    buffer_put_bytes(&writer->firsts, block_first(&writer->block));
    writer->about.last.size = 0;
    buffer_append_slice(&writer->about.last, block_last(&writer->block));
    writer->packed.size = 0;
    block_finish(&writer->block, number, &writer->packed);
    writer->about.bytes += writer->packed.size;
    writer->written += writer->packed.size;
    enum error_code code =
        sealed_put(&writer->file, writer->put_block, number, buffer_slice(&writer->packed), error);
    if (number % TURN_BLOCKS == 0) {
        (void)(writer->rest_us > 0 ? usleep(writer->rest_us) : sched_yield());
    }
    if (writer->written >= SEALED_PIECE) {
        writer->written = 0;
        sealed_write_back(&writer->file, writer->rest_us > 0);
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
                                  struct error *error) {
    enum error_code code = ERROR_NONE;
    uint64_t hash = key_filter_hash(place_decode(row->key));
    buffer_append(&writer->hashes, &hash, sizeof hash);
    if (!block_add(&writer->block, row, block_tag(hash))) {
        code = end_block(writer, error);
        bool is_first = block_add(&writer->block, row, block_tag(hash));
        ASSERT(is_first);
    }
    struct sorted_about *about = &writer->about;
    if (about->rows++ == 0) {
        buffer_append_slice(&about->first, row->key);
    }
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

static enum error_code put_about(struct sorted_writer *writer, struct slice filter,
                                 struct error *error) {
    const struct sorted_about *about = &writer->about;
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
    sqlite3_stmt *put =
        sealed_prepare(&writer->file, "INSERT INTO about (id, data) VALUES (?1, ?2)", error);
    return put != NULL ? sealed_put(&writer->file, put, 0, buffer_slice(out), error)
                       : writer->file.failed;
}

static enum error_code put_filter_and_about(struct sorted_writer *writer, struct error *error) {
    struct key_filter filter;
    key_filter_make(&filter, (const uint64_t *)(const void *)writer->hashes.data,
                    writer->about.rows, writer->is_oldest ? OLDEST_FILTER_BITS : FILTER_BITS);
    struct slice bytes = slice_make(filter.words, filter.n_words * sizeof filter.words[0]);
    sqlite3_stmt *put =
        sealed_prepare(&writer->file, "INSERT INTO filter (id, data) VALUES (?1, ?2)", error);
    enum error_code code =
        put != NULL ? sealed_put(&writer->file, put, 0, bytes, error) : writer->file.failed;
    code = code == ERROR_NONE ? put_about(writer, bytes, error) : code;
    key_filter_free(&filter);
    return code;
}

/* All but the file and what is known about it. */
static void free_writer(struct sorted_writer *writer) {
    block_writer_free(&writer->block);
    buffer_free(&writer->packed);
    buffer_free(&writer->firsts);
    buffer_free(&writer->due);
    buffer_free(&writer->hashes);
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
