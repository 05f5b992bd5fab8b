/* Reading an SSTable. */
#include "node/lsm/sstable/sstable.h"

#include "base/assert.h"
#include "node/lsm/sstable/sstable_internal.h"

enum { READ_AHEAD_BLOCKS = 16 }; /* blocks, for sequential scans */

/* ---- the file ---- */

/* Returns false if the metadata is corrupt or belongs to another file. */
static bool read_meta(struct sstable_meta *meta, uint64_t salt, struct slice bytes,
                      uint64_t *filter_bytes, uint32_t *filter_checksum) {
    struct reader reader = reader_make(bytes);
    uint32_t sum = reader_u32(&reader);
    if (reader.failed || sum != sstable_checksum(salt, 0, bytes)) {
        return false;
    }
    meta->salt = reader_u64(&reader);
    meta->blocks = reader_u64(&reader);
    meta->rows = reader_u64(&reader);
    meta->tombstones = reader_u64(&reader);
    meta->n_expiry_entries = reader_u64(&reader);
    meta->blob_bytes = reader_u64(&reader);
    *filter_bytes = reader_u64(&reader);
    *filter_checksum = reader_u32(&reader);
    buffer_append_slice(&meta->first, reader_bytes(&reader));
    buffer_append_slice(&meta->last, reader_bytes(&reader));
    return reader_done(&reader) && meta->blocks > 0;
}

static enum error_code read_filter(struct sstable *file, uint64_t bytes, uint32_t sum,
                                   struct error *error) {
    sqlite3_stmt *get =
        immutable_db_prepare(&file->file, "SELECT data FROM filter WHERE id = ?1", error);
    struct slice data = {0};
    enum error_code code =
        get != NULL ? immutable_db_get(&file->file, get, 0, &data, error) : file->file.failed;
    if (code != ERROR_NONE) {
        return code;
    }
    if (data.data == NULL || data.size != bytes || bytes % 8 != 0 ||
        crc32c(0, data.data, data.size) != sum) {
        return immutable_db_corrupt_error(&file->file, "filter", 0, error);
    }
    bloom_copy(&file->filter, data);
    sqlite3_finalize(get);
    return ERROR_NONE;
}

static enum error_code connect_file(struct sstable *file, struct error *error) {
    enum error_code code = immutable_db_connect(&file->file, error);
    if (code != ERROR_NONE) {
        return code;
    }
    file->next_block = 0;
    file->find = immutable_db_prepare(
        &file->file, "SELECT block FROM firsts WHERE key <= ?1 ORDER BY key DESC LIMIT 1", error);
    file->get_block = immutable_db_prepare(
        &file->file, "SELECT data FROM blocks WHERE id >= ?1 ORDER BY id", error);
    file->get_expiry_page =
        immutable_db_prepare(&file->file, "SELECT data FROM due WHERE id = ?1", error);
    bool is_prepared =
        file->find != NULL && file->get_block != NULL && file->get_expiry_page != NULL;
    return is_prepared ? ERROR_NONE : file->file.failed;
}

static void disconnect_file(struct cached_file *entry) {
    database_disconnect(&LIST_ENTRY(entry, struct sstable, cached)->file);
}

/* Pins file->cached on success. Every checksum includes the salt, so a different file under the
 * same name is detected by the read that follows. */
static enum error_code pin_connection(struct sstable *file, struct error *error) {
    if (cached_file_try_pin(&file->cached)) {
        return ERROR_NONE;
    }
    cached_file_admit(&file->cached);
    enum error_code code = connect_file(file, error);
    if (code != ERROR_NONE) {
        cached_file_close(&file->cached);
    }
    return code;
}

/* Most reads of an indexed file bypass SQLite, so its connection would only occupy the cache. */
static void cache_index(struct sstable *file) {
    if (file->cached.cache != NULL && file->index.n > 0) {
        cached_file_close(&file->cached);
        block_index_use_cache(&file->index, file->cached.cache);
    }
}

void sstable_use_cache(struct sstable *file, struct file_cache *cache) {
    ASSERT(!file->is_legacy);
    file_cache_add(cache, &file->cached, disconnect_file, file->file.handle != NULL);
    cache_index(file);
}

struct sstable sstable_copy_metadata(const struct sstable *from) {
    struct sstable file = {.meta = from->meta,
                           .filter_size = from->filter_size,
                           .filter_checksum = from->filter_checksum};
    file.meta.first = file.meta.last = (struct buffer){0};
    buffer_append_slice(&file.meta.first, buffer_slice(&from->meta.first));
    buffer_append_slice(&file.meta.last, buffer_slice(&from->meta.last));
    return file;
}

static enum error_code load_metadata(struct sstable *file, uint64_t salt, struct error *error) {
    sqlite3_stmt *get =
        immutable_db_prepare(&file->file, "SELECT data FROM about WHERE id = ?1", error);
    if (get == NULL) {
        return file->file.failed;
    }
    struct slice data = {0};
    enum error_code code = immutable_db_get(&file->file, get, 0, &data, error);
    if (code == ERROR_NONE &&
        !read_meta(&file->meta, salt, data, &file->filter_size, &file->filter_checksum)) {
        code = immutable_db_corrupt_error(&file->file, "head", 0, error);
    }
    sqlite3_finalize(get);
    file->meta.bytes = database_file_bytes(&file->file);
    return code;
}

enum error_code sstable_load_filter(struct sstable *file, struct sstable_budget room,
                                    struct error *error) {
    enum error_code code = pin_connection(file, error);
    if (code != ERROR_NONE) {
        return code;
    }
    uint64_t index_bytes = file->meta.blocks * INDEX_BYTES_PER_BLOCK;
    if (file->filter_size + index_bytes <= room.all_bytes) {
        code = read_filter(file, file->filter_size, file->filter_checksum, error);
    }
    if (code == ERROR_NONE && index_bytes <= room.index_bytes) {
        code = block_index_open(&file->index, &file->file, file->meta.blocks,
                                buffer_slice(&file->meta.first), buffer_slice(&file->meta.last),
                                error);
    }
    if (block_index_memory(&file->index) > room.index_bytes) { /* its keys are long */
        block_index_close(&file->index);
    }
    cached_file_unpin(&file->cached);
    cache_index(file);
    return code;
}

enum error_code sstable_open(struct sstable *file, const char *path, uint64_t salt,
                             struct sstable_budget room, struct error *error) {
    *file = (struct sstable){.file.path = mem_strdup(path)};
    enum error_code code = connect_file(file, error);
    code = code == ERROR_NONE ? load_metadata(file, salt, error) : code;
    code = code == ERROR_NONE ? sstable_load_filter(file, room, error) : code;
    if (code != ERROR_NONE) {
        sstable_close(file);
    }
    return code;
}

uint64_t sstable_memory(const struct sstable *file) {
    return file->filter.n_words * sizeof(uint64_t) + block_index_memory(&file->index) +
           file->page_checksums.size;
}

void sstable_close(struct sstable *file) {
    block_index_close(&file->index);
    cached_file_close(&file->cached);
    database_close(&file->file);
    buffer_free(&file->page_checksums);
    bloom_free(&file->filter);
    sstable_meta_free(&file->meta);
    *file = (struct sstable){0};
}

enum error_code sstable_read_expiry_page(struct sstable *file, uint64_t number,
                                         struct expiry_page *piece, struct error *error) {
    struct slice data = {0};
    ASSERT(number * EXPIRY_PAGE_ENTRIES < file->meta.n_expiry_entries);
    uint64_t left = file->meta.n_expiry_entries - number * EXPIRY_PAGE_ENTRIES;
    size_t n = left < EXPIRY_PAGE_ENTRIES ? (size_t)left : EXPIRY_PAGE_ENTRIES;
    enum error_code code = pin_connection(file, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = immutable_db_get(&file->file, file->get_expiry_page, number, &data, error);
    if (code != ERROR_NONE) {
        cached_file_unpin(&file->cached);
        return code;
    }
    if (data.size < 4 + n * EXPIRY_ENTRY_SIZE ||
        bytes_get_u32(data.data) != sstable_checksum(file->meta.salt, number, data)) {
        code = immutable_db_corrupt_error(&file->file, "expiry index block", number, error);
        n = 0;
    }
    piece->number = number;
    for (size_t i = 0; i < n; i++) {
        piece->expires_at_ms[i] = bytes_get_u64(data.data + 4 + i * EXPIRY_ENTRY_SIZE);
        piece->blocks[i] = bytes_get_u32(data.data + 4 + i * EXPIRY_ENTRY_SIZE + 8);
    }
    (void)sqlite3_reset(file->get_expiry_page);
    cached_file_unpin(&file->cached);
    return code;
}

/* ---- cursors ---- */

static enum error_code corrupt_block_error(const struct sstable_cursor *cursor, uint64_t number,
                                           struct error *error) {
    return immutable_db_corrupt_error(&cursor->file->file, "block", number, error);
}

static enum error_code would_wait(struct error *error) {
    return error_set(error, ERROR_BUSY, "the block is not cached and requires a disk read");
}

/* The statement is not reset, because compactions read consecutive blocks. The checksum confirms
 * that it returned the right one. */
static enum error_code select_block(struct sstable *file, uint64_t number, struct slice *data,
                                    struct error *error) {
    if (file->next_block == 0 || number != file->next_block) {
        (void)sqlite3_reset(file->get_block);
        (void)sqlite3_bind_int64(file->get_block, 1, (int64_t)number);
    }
    enum error_code code = immutable_db_next(&file->file, file->get_block, number, data, error);
    file->next_block = code == ERROR_NONE ? number + 1 : 0;
    return code;
}

static enum error_code copy_block(struct sstable_cursor *cursor, uint64_t number, struct slice data,
                                  struct error *error) {
    cursor->number = block_read(&cursor->block, cursor->file->meta.salt, number, data) ? number : 0;
    return cursor->number != 0 ? ERROR_NONE : corrupt_block_error(cursor, number, error);
}

static enum error_code read_block(struct sstable_cursor *cursor, uint64_t number,
                                  struct error *error) {
    struct sstable *file = cursor->file;
    struct slice data = {0};
    uint8_t page[BLOCK_PAGE_SIZE];
    if (cursor->number == number) {
        return ERROR_NONE;
    }
    cursor->number = 0;
    bool may_wait = !cursor->must_not_wait;
    if (block_index_pin(&file->index, file->file.path, may_wait)) {
        bool is_read = block_index_read(&file->index, number, may_wait, page, &data) == BLOCK_READ;
        enum error_code copied = is_read ? copy_block(cursor, number, data, error) : ERROR_NONE;
        cached_file_unpin(&file->index.cached);
        if (is_read) {
            return copied;
        }
    }
    enum error_code code = may_wait ? pin_connection(file, error) : would_wait(error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = select_block(file, number, &data, error);
    code = code == ERROR_NONE ? copy_block(cursor, number, data, error) : code;
    cached_file_unpin(&file->cached);
    return code;
}

/* Decodes the row at the cursor's position. */
static enum error_code decode_cursor_row(struct sstable_cursor *cursor, struct error *error) {
    cursor->has_row = block_row(&cursor->block, cursor->at, &cursor->key, &cursor->row);
    return cursor->has_row ? ERROR_NONE : corrupt_block_error(cursor, cursor->number, error);
}

/* Resolves equal heads by reading the blocks. */
static enum error_code find_by_index(struct sstable_cursor *cursor, struct slice key,
                                     uint64_t *number, struct error *error) {
    const struct sstable *file = cursor->file;
    if (slice_compare(key, buffer_slice(&file->meta.first)) < 0) {
        *number = 0;
        return ERROR_NONE;
    }
    if (slice_compare(key, buffer_slice(&file->meta.last)) >= 0) {
        *number = file->meta.blocks;
        return ERROR_NONE;
    }
    struct block_search search = {.index = &file->index, .key = key};
    block_index_find(&search, 1);
    struct block_range range = search.found;
    while (range.low < range.high) {
        uint64_t middle = range.high - (range.high - range.low) / 2;
        enum error_code code = sstable_seek_position(cursor, middle, 0, error);
        if (code != ERROR_NONE) {
            return code;
        }
        if (slice_compare(cursor->row.key, key) <= 0) {
            range.low = middle;
        } else {
            range.high = middle - 1;
        }
    }
    *number = range.low;
    return ERROR_NONE;
}

/* Finds the last block that starts at or before the key. *number is 0 if there is none. */
static enum error_code find_block(struct sstable_cursor *cursor, struct slice key, uint64_t *number,
                                  struct error *error) {
    struct sstable *file = cursor->file;
    if (file->index.n > 0) {
        return find_by_index(cursor, key, number, error);
    }
    enum error_code code = cursor->must_not_wait ? would_wait(error) : pin_connection(file, error);
    if (code != ERROR_NONE) {
        return code;
    }
    (void)sqlite3_bind_blob64(file->find, 1, key.data, key.size, SQLITE_STATIC);
    int rc = sqlite3_step(file->find);
    *number = rc == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(file->find, 0) : 0;
    code =
        rc == SQLITE_ROW || rc == SQLITE_DONE ? ERROR_NONE : database_error(&file->file, rc, error);
    (void)sqlite3_reset(file->find);
    cached_file_unpin(&file->cached);
    return code;
}

/* Moves to the start of the first block after the key. Comparing that block's first row with the
 * key verifies the search. */
static enum error_code seek_block_after(struct sstable_cursor *cursor, struct slice key,
                                        uint64_t number, struct error *error) {
    enum error_code code = read_block(cursor, number, error);
    cursor->at = 0;
    if (code == ERROR_NONE) {
        code = decode_cursor_row(cursor, error);
    }
    if (code == ERROR_NONE && slice_compare(cursor->row.key, key) <= 0) {
        code = corrupt_block_error(cursor, number, error);
    }
    return code;
}

void sstable_cursor_set_file(struct sstable_cursor *cursor, struct sstable *file) {
    if (cursor->file != file) {
        cursor->file = file;
        cursor->number = 0;
    }
}

enum error_code sstable_seek(struct sstable_cursor *cursor, struct slice key, struct error *error) {
    uint64_t number = 0;
    bool is_equal;
    if (cursor->file->is_legacy) {
        return cursor->must_not_wait ? would_wait(error) : legacy_table_seek(cursor, key, error);
    }
    enum error_code code = find_block(cursor, key, &number, error);
    cursor->has_row = false;
    if (code != ERROR_NONE || number == 0) {
        return code != ERROR_NONE ? code : seek_block_after(cursor, key, 1, error);
    }
    code = read_block(cursor, number, error);
    if (code != ERROR_NONE) {
        return code;
    }
    cursor->at = block_find(&cursor->block, key, &is_equal);
    if (cursor->at == 0 && !is_equal) {
        return corrupt_block_error(cursor, number, error);
    }
    if (cursor->at < cursor->block.n) {
        return decode_cursor_row(cursor, error);
    }
    return number < cursor->file->meta.blocks ? seek_block_after(cursor, key, number + 1, error)
                                              : ERROR_NONE;
}

enum error_code sstable_find(struct sstable_cursor *cursor, struct slice key, struct error *error) {
    enum error_code code = sstable_seek(cursor, key, error);
    cursor->has_row = code == ERROR_NONE && cursor->has_row && slice_equal(cursor->row.key, key);
    return code;
}

enum error_code sstable_seek_position(struct sstable_cursor *cursor, uint64_t block, unsigned at,
                                      struct error *error) {
    cursor->has_row = false;
    enum error_code code = read_block(cursor, block, error);
    cursor->at = at;
    return code == ERROR_NONE && at < cursor->block.n ? decode_cursor_row(cursor, error) : code;
}

enum error_code sstable_seek_expiring(struct sstable_cursor *cursor, uint64_t block, unsigned at,
                                      uint64_t expires_at_ms, struct error *error) {
    cursor->has_row = false;
    enum error_code code = read_block(cursor, block, error);
    return code == ERROR_NONE
               ? sstable_seek_position(
                     cursor, block, block_find_expiring(&cursor->block, at, expires_at_ms), error)
               : code;
}

enum error_code sstable_next(struct sstable_cursor *cursor, struct error *error) {
    ASSERT(cursor->has_row);
    if (cursor->file->is_legacy) {
        return legacy_table_next(cursor, error);
    }
    if (cursor->at + 1 < cursor->block.n) {
        cursor->has_row =
            block_row_reusing_prefix(&cursor->block, ++cursor->at, &cursor->key, &cursor->row);
        return cursor->has_row ? ERROR_NONE : corrupt_block_error(cursor, cursor->number, error);
    }
    cursor->has_row = false;
    if (cursor->number == cursor->file->meta.blocks) {
        cursor->at++;
        return ERROR_NONE;
    }
    struct block_index *index = &cursor->file->index;
    if (cursor->number % READ_AHEAD_BLOCKS == 0 && cached_file_try_pin(&index->cached)) {
        block_index_read_ahead(index, cursor->number + 1, 2 * READ_AHEAD_BLOCKS);
        cached_file_unpin(&index->cached);
    }
    return sstable_seek_position(cursor, cursor->number + 1, 0, error);
}

enum error_code sstable_previous(struct sstable_cursor *cursor, struct error *error) {
    if (cursor->file->is_legacy) {
        return legacy_table_previous(cursor, error);
    }
    cursor->has_row = false;
    if (cursor->at > 0) {
        cursor->at--;
        return decode_cursor_row(cursor, error);
    }
    if (cursor->number <= 1) {
        return ERROR_NONE;
    }
    enum error_code code = read_block(cursor, cursor->number - 1, error);
    cursor->at = cursor->block.n - 1;
    return code == ERROR_NONE ? decode_cursor_row(cursor, error) : code;
}

void sstable_cursor_free(struct sstable_cursor *cursor) {
    buffer_free(&cursor->block.bytes);
    buffer_free(&cursor->key);
    *cursor = (struct sstable_cursor){0};
}

/* ---- checking ---- */

/* Verifies each block and its entry in `first_keys`. */
static enum error_code check_blocks(struct sstable_cursor *cursor, struct error *error) {
    struct sstable *file = cursor->file;
    sqlite3_stmt *first_keys =
        immutable_db_prepare(&file->file, "SELECT key, block FROM firsts ORDER BY key", error);
    enum error_code code = first_keys != NULL ? ERROR_NONE : file->file.failed;
    for (uint64_t number = 1; number <= file->meta.blocks && code == ERROR_NONE; number++) {
        code = sstable_seek_position(cursor, number, 0, error);
        int rc = sqlite3_step(first_keys);
        if (code == ERROR_NONE && rc != SQLITE_ROW && rc != SQLITE_DONE) {
            return database_error(&file->file, rc, error);
        }
        const void *key = rc == SQLITE_ROW ? sqlite3_column_blob(first_keys, 0) : NULL;
        bool is_right = code == ERROR_NONE && key != NULL &&
                        (uint64_t)sqlite3_column_int64(first_keys, 1) == number &&
                        slice_equal(slice_make(key, (size_t)sqlite3_column_bytes(first_keys, 0)),
                                    cursor->row.key);
        code = code == ERROR_NONE && !is_right ? corrupt_block_error(cursor, number, error) : code;
    }
    return code;
}

enum error_code sstable_check(const char *path, uint64_t salt, struct error *error) {
    struct sstable file;
    struct sstable_cursor cursor = {.file = &file};
    /* Skip the index, because its mapping would make the kernel read one page at a time. */
    const struct sstable_budget room = {.all_bytes = UINT64_MAX, .index_bytes = 0};
    enum error_code code = sstable_open(&file, path, salt, room, error);
    if (code != ERROR_NONE) {
        return code;
    }
    /* A scan does not use the keys in the interior pages of a B-tree, but a point lookup does. */
    code = database_check_pages(&file.file, error);
    code = code == ERROR_NONE ? check_blocks(&cursor, error) : code;
    for (uint64_t at = 0; at < file.meta.n_expiry_entries && code == ERROR_NONE;
         at += EXPIRY_PAGE_ENTRIES) {
        struct expiry_page piece;
        code = sstable_read_expiry_page(&file, at / EXPIRY_PAGE_ENTRIES, &piece, error);
    }
    sstable_cursor_free(&cursor);
    sstable_close(&file);
    return code;
}
