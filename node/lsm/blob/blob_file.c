#include "node/lsm/blob/blob_file.h"

#include "base/assert.h"
#include "base/crc32c.h"

enum error_code blob_file_writer_begin(struct blob_file_writer *writer, const char *path,
                                       struct error *error) {
    *writer = (struct blob_file_writer){0};
    do {
        sqlite3_randomness(sizeof writer->meta.salt, &writer->meta.salt);
    } while (writer->meta.salt == 0);
    return btree_writer_begin(&writer->file, path, error);
}

enum error_code blob_file_writer_add(struct blob_file_writer *writer, uint64_t number,
                                     struct slice value, struct error *error) {
    struct blob_file_meta *meta = &writer->meta;
    ASSERT(number > meta->last);
    meta->first = meta->first == 0 ? number : meta->first;
    meta->last = number;
    meta->value_bytes += value.size;
    const struct column columns[] = {
        {.kind = COLUMN_NULL},
        {.kind = COLUMN_BLOB, .bytes = value},
        {.kind = COLUMN_INTEGER, .integer = crc32c_salted(meta->salt, number, value)}};
    /* A 6 KiB value would take two whole pages. Small pages waste less but are slower to read, so
     * a file uses them only if its first value needs them. */
    if (number == meta->first &&
        table_row_space(number, columns, 3) > value.size + value.size / BLOB_OVERHEAD_DIVISOR) {
        btree_writer_use_small_pages(&writer->file);
    }
    btree_writer_add(&writer->file, number, columns, 3);
    return page_writer_check(&writer->file.pages, error);
}

enum error_code blob_file_writer_end(struct blob_file_writer *writer, struct blob_file_meta *meta,
                                     struct error *error) {
    ASSERT(writer->meta.last != 0); /* A file without a range would be taken for an SSTable. */
    uint64_t bytes;
    *meta = writer->meta;
    btree_writer_end_table(&writer->file, "large",
                           "(id INTEGER PRIMARY KEY, value BLOB NOT NULL, sum INTEGER NOT NULL)");
    return btree_writer_end(&writer->file, &bytes, error);
}

void blob_file_writer_abandon(struct blob_file_writer *writer) {
    btree_writer_abandon(&writer->file);
}

/* SQLite would assemble a large value in a buffer of its own, so the query omits it. */
#define SELECT_VALUE "SELECT CASE WHEN length(value) <= 65536 THEN value END, length(value), "

static enum error_code prepare_statements(struct blob_file *file, struct error *error) {
    file->get = immutable_db_prepare(&file->file,
                                     file->salt != 0 ? SELECT_VALUE "sum FROM large WHERE id = ?1"
                                                     : SELECT_VALUE "0 FROM large WHERE id = ?1",
                                     error);
    file->next = immutable_db_prepare(
        &file->file, "SELECT id FROM large WHERE id >= ?1 ORDER BY id LIMIT 1", error);
    return file->get != NULL && file->next != NULL ? ERROR_NONE : file->file.failed;
}

enum error_code blob_file_open(struct blob_file *file, const char *path, uint64_t salt,
                               struct error *error) {
    *file = (struct blob_file){.file.path = salt != 0 ? mem_strdup(path) : NULL, .salt = salt};
    enum error_code code = salt != 0 ? immutable_db_connect(&file->file, error)
                                     : database_open_immutable(&file->file, path, NULL, error);
    code = code == ERROR_NONE ? prepare_statements(file, error) : code;
    if (code != ERROR_NONE) {
        blob_file_close(file);
    }
    return code;
}

static void disconnect_file(struct cached_file *entry) {
    database_disconnect(&LIST_ENTRY(entry, struct blob_file, cached)->file);
}

void blob_file_use_cache(struct blob_file *file, struct file_cache *cache) {
    if (file->salt != 0) {
        file_cache_add(cache, &file->cached, disconnect_file, file->file.handle != NULL);
    }
}

void blob_file_open_lazily(struct blob_file *file, const char *path, uint64_t salt,
                           struct file_cache *cache) {
    ASSERT(salt != 0);
    *file = (struct blob_file){.file.path = mem_strdup(path), .salt = salt};
    blob_file_use_cache(file, cache);
}

/* Pins file->cached on success. */
static enum error_code pin_connection(struct blob_file *file, struct error *error) {
    if (cached_file_try_pin(&file->cached)) {
        return ERROR_NONE;
    }
    cached_file_admit(&file->cached);
    enum error_code code = immutable_db_connect(&file->file, error);
    code = code == ERROR_NONE ? prepare_statements(file, error) : code;
    if (code != ERROR_NONE) {
        cached_file_close(&file->cached);
    }
    return code;
}

void blob_file_close(struct blob_file *file) {
    cached_file_close(&file->cached);
    database_close(&file->file);
    *file = (struct blob_file){0};
}

/* Appends a value in pieces, which are still in the processor's cache when `sum` is extended. */
static enum error_code read_large(struct blob_file *file, uint64_t number, size_t size,
                                  struct buffer *value, uint32_t *sum, struct error *error) {
    enum { PIECE_BYTES = 128 << 10 };
    sqlite3_blob *blob = NULL;
    int rc =
        sqlite3_blob_open(file->file.handle, "main", "large", "value", (int64_t)number, 0, &blob);
    buffer_reserve(value, size);
    for (size_t at = 0; rc == SQLITE_OK && at < size; at += PIECE_BYTES) {
        size_t piece = size - at < PIECE_BYTES ? size - at : PIECE_BYTES;
        rc = sqlite3_blob_read(blob, value->data + value->size, (int)piece, (int)at);
        *sum = rc == SQLITE_OK ? crc32c(*sum, value->data + value->size, piece) : 0;
        value->size += piece;
    }
    enum error_code code = rc == SQLITE_OK ? ERROR_NONE : database_error(&file->file, rc, error);
    (void)sqlite3_blob_close(blob);
    return code;
}

/* The copy is what gets verified, because a mapped page can change between two reads. */
static enum error_code read_pinned(struct blob_file *file, uint64_t number, struct buffer *value,
                                   struct error *error) {
    struct slice data;
    enum error_code code = immutable_db_get(&file->file, file->get, number, &data, error);
    if (code != ERROR_NONE) {
        return code;
    }
    size_t before = value->size, size = (size_t)sqlite3_column_int64(file->get, 1);
    uint32_t sum = crc32c_salted(file->salt, number, slice_of(""));
    if (data.size > 0) {
        buffer_append_slice(value, data);
        sum = crc32c(sum, value->data + before, data.size);
    } else if (size > 0) {
        code = read_large(file, number, size, value, &sum, error);
    }
    if (code == ERROR_NONE && file->salt != 0 &&
        sum != (uint32_t)sqlite3_column_int64(file->get, 2)) {
        code = immutable_db_corrupt_error(&file->file, "value", number, error);
    }
    value->size = code == ERROR_NONE ? value->size : before;
    (void)sqlite3_reset(file->get);
    return code;
}

enum error_code blob_file_read(struct blob_file *file, uint64_t number, struct buffer *value,
                               struct error *error) {
    enum error_code code = pin_connection(file, error);
    if (code == ERROR_NONE) {
        code = read_pinned(file, number, value, error);
        cached_file_unpin(&file->cached);
    }
    return code;
}

enum error_code blob_file_next(struct blob_file *file, uint64_t *number, struct error *error) {
    enum error_code code = pin_connection(file, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const int64_t from = (int64_t)*number;
    (void)sqlite3_bind_int64(file->next, 1, from);
    int rc = sqlite3_step(file->next);
    *number = rc == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(file->next, 0) : 0;
    /* In a corrupt tree, a search can end before its key, and a scan would then never end. */
    rc = rc == SQLITE_ROW && (int64_t)*number < from ? SQLITE_CORRUPT : rc;
    code =
        rc == SQLITE_ROW || rc == SQLITE_DONE ? ERROR_NONE : database_error(&file->file, rc, error);
    (void)sqlite3_reset(file->next);
    cached_file_unpin(&file->cached);
    return code;
}

enum error_code blob_missing_values_error(const struct blob_file *file, struct error *error) {
    return error_set(error, ERROR_CORRUPT,
                     "%s is corrupt: some of its values are missing; see docs/corruption.md",
                     file->file.path);
}

enum error_code blob_file_check(const char *path, uint64_t salt, uint64_t value_bytes,
                                uint64_t *n_values, struct error *error) {
    struct blob_file file;
    struct buffer value = {0};
    uint64_t number = 1;
    uint64_t found_bytes = 0;
    int64_t n_rows = 0;
    /* Most pages of a legacy file hold obsolete rows, and the manifest records the size of that
     * whole file instead of the size of its values. */
    const bool is_legacy = salt == 0;
    enum error_code code = blob_file_open(&file, path, salt, error);
    if (code == ERROR_NONE) {
        code = is_legacy ? database_query(&file.file, "SELECT count(*) FROM large", &n_rows, error)
                         : database_check_pages(&file.file, error);
    }
    code = code == ERROR_NONE ? blob_file_next(&file, &number, error) : code;
    for (*n_values = 0; code == ERROR_NONE && number != 0; ++*n_values) {
        value.size = 0;
        code = blob_file_read(&file, number++, &value, error);
        code = code == ERROR_NONE ? blob_file_next(&file, &number, error) : code;
        found_bytes += value.size;
    }
    bool is_complete = is_legacy ? *n_values == (uint64_t)n_rows : found_bytes == value_bytes;
    code = code == ERROR_NONE && !is_complete ? blob_missing_values_error(&file, error) : code;
    buffer_free(&value);
    blob_file_close(&file);
    return code;
}
