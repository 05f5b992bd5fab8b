/* The table `kv` of a database in the legacy format, read as an SSTable. */
#include "node/lsm/sstable/sstable.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "node/lsm/file/page_checksums.h"
#include "os/files.h"

enum { ROW_BYTES = 64 /* approximate minimum */ };

#define COLUMNS(type)                                                                              \
    "SELECT project, epoch, key, version, expires_at, hash, size, large, value, " type " FROM kv "
#define SELECT_ROWS(has_types, rest) ((has_types) ? COLUMNS("type") rest : COLUMNS("0") rest)
#define ORDERED "ORDER BY project, epoch, key "
#define BACKWARDS "ORDER BY project DESC, epoch DESC, key DESC "

static void bind_internal_key(sqlite3_stmt *statement, struct internal_key place) {
    (void)sqlite3_bind_int64(statement, 1, (int64_t)place.project);
    (void)sqlite3_bind_int64(statement, 2, (int64_t)place.epoch);
    (void)sqlite3_bind_blob64(statement, 3, place.key.size > 0 ? (const void *)place.key.data : "",
                              place.key.size, SQLITE_STATIC);
}

/* Packs the rows that the statement returns, as far as they fit into a block, and resets it. Rows
 * that are out of order are corrupt, and could make a scan repeat forever. */
static enum error_code read_rows(struct sstable_cursor *cursor, sqlite3_stmt *statement,
                                 struct error *error) {
    struct block_writer writer = {0};
    struct buffer packed = {0};
    struct buffer key = {0};
    struct buffer lowest = {0}; /* the lowest key that may come next */
    const bool is_descending = statement == cursor->file->get_block;
    buffer_assign(&lowest, buffer_slice(&cursor->key));
    bool fits = true;
    bool is_sound = true;
    int rc = SQLITE_ROW;
    while (fits && is_sound && (rc = sqlite3_step(statement)) == SQLITE_ROW) {
        internal_key_encode(&key,
                            (struct internal_key){.project = database_column_u64(statement, 0),
                                                  .epoch = database_column_u64(statement, 1),
                                                  .key = database_column(statement, 2)});
        uint64_t type = database_column_u64(statement, 9);
        struct sstable_row row = {.key = buffer_slice(&key),
                                  .row = {.exists = true,
                                          .type = (uint8_t)type,
                                          .version = database_column_u64(statement, 3),
                                          .expires_at_ms = database_column_u64(statement, 4),
                                          .hash = database_column_u64(statement, 5),
                                          .size = database_column_u64(statement, 6),
                                          .large = database_column_u64(statement, 7)}};
        row.value = row.row.large == 0 ? database_column(statement, 8) : row.value;
        is_sound = type <= ROW_TYPE_MAX && (row.row.large != 0 || row.row.size == row.value.size) &&
                   (slice_compare(row.key, buffer_slice(&lowest)) < 0) == is_descending;
        buffer_assign(&lowest, row.key);
        buffer_put_u8(&lowest, 0);
        fits = is_sound && block_add(&writer, &row, 0);
    }
    (void)sqlite3_reset(statement);
    enum error_code code = rc == SQLITE_ROW || rc == SQLITE_DONE
                               ? ERROR_NONE
                               : database_error(&cursor->file->file, rc, error);
    if (!is_sound) {
        code =
            error_set(error, ERROR_CORRUPT,
                      "%s is corrupt: a key is out of order, a type is invalid, or the size of a "
                      "value differs from its recorded size",
                      cursor->file->file.path);
    }
    cursor->at = 0;
    cursor->block.n = 0;
    cursor->number = 0;
    if (code == ERROR_NONE && writer.n > 0) {
        block_finish(&writer, 0, &packed);
        bool is_whole = block_read(&cursor->block, 0, 0, buffer_slice(&packed));
        ASSERT(is_whole);
    }
    block_writer_free(&writer);
    buffer_free(&packed);
    buffer_free(&lowest);
    buffer_free(&key);
    return code;
}

/* If there is no row, cursor->key holds the position. */
static void load_cursor_row(struct sstable_cursor *cursor) {
    cursor->has_row = cursor->at < cursor->block.n;
    if (cursor->has_row) {
        bool is_whole = block_row(&cursor->block, cursor->at, &cursor->key, &cursor->row);
        ASSERT(is_whole);
    }
}

static enum error_code seek(struct sstable_cursor *cursor, struct error *error) {
    sqlite3_stmt *from = cursor->file->find;
    bind_internal_key(from, internal_key_decode(buffer_slice(&cursor->key)));
    enum error_code code = read_rows(cursor, from, error);
    load_cursor_row(cursor);
    return code;
}

enum error_code legacy_table_seek(struct sstable_cursor *cursor, struct slice key,
                                  struct error *error) {
    static const uint8_t first[INTERNAL_KEY_PREFIX_SIZE];
    struct buffer sought = {0}; /* the key may be the cursor's own */
    buffer_append_slice(&sought, key.size > 0 ? key : slice_make(first, sizeof first));
    buffer_free(&cursor->key);
    cursor->key = sought;
    return seek(cursor, error);
}

enum error_code legacy_table_next(struct sstable_cursor *cursor, struct error *error) {
    if (cursor->at + 1 < cursor->block.n) {
        cursor->at++;
        load_cursor_row(cursor);
        return ERROR_NONE;
    }
    buffer_put_u8(&cursor->key, 0); /* no key lies between the two */
    return seek(cursor, error);
}

enum error_code legacy_table_previous(struct sstable_cursor *cursor, struct error *error) {
    sqlite3_stmt *before = cursor->file->get_block;
    bind_internal_key(before, internal_key_decode(buffer_slice(&cursor->key)));
    enum error_code code = read_rows(cursor, before, error);
    load_cursor_row(cursor);
    return code;
}

/* ---- expiry ---- */

struct expiring_key {
    uint64_t ms;
    struct buffer key;
};

/* A search in a corrupt tree can end before its key, and a corrupt column can sort higher than the
 * number that it converts to. Either would make a scan repeat forever, so the searches below check
 * that they have advanced. */
static bool is_later_epoch(struct internal_key a, struct internal_key b) {
    return a.project != b.project ? (int64_t)a.project > (int64_t)b.project
                                  : (int64_t)a.epoch > (int64_t)b.epoch;
}

/* Updates `first` if this epoch has an earlier row that expires after `after`. */
static enum error_code look_in_epoch(struct sstable *file, struct internal_key epoch,
                                     const struct expiring_key *after, struct expiring_key *first,
                                     struct error *error) {
    struct internal_key place = internal_key_decode(buffer_slice(&after->key));
    struct buffer from = {0};
    struct buffer key = {0};
    bool is_before =
        epoch.project != place.project ? epoch.project < place.project : epoch.epoch < place.epoch;
    if (epoch.project == place.project && epoch.epoch == place.epoch) {
        buffer_append_slice(&from, place.key);
        buffer_put_u8(&from, 0);
    }
    epoch.key = buffer_slice(&from);
    bind_internal_key(file->get_expiry_page, epoch);
    const int64_t from_ms = (int64_t)(after->ms + is_before);
    (void)sqlite3_bind_int64(file->get_expiry_page, 4, from_ms);
    int rc = sqlite3_step(file->get_expiry_page);
    if (rc == SQLITE_ROW) {
        uint64_t ms = database_column_u64(file->get_expiry_page, 0);
        epoch.key = database_column(file->get_expiry_page, 1);
        internal_key_encode(&key, epoch);
        if ((int64_t)ms <= 0 || (int64_t)ms < from_ms ||
            ((int64_t)ms == from_ms && slice_compare(epoch.key, buffer_slice(&from)) < 0)) {
            rc = SQLITE_CORRUPT;
        } else if (ms < first->ms ||
                   (ms == first->ms &&
                    slice_compare(buffer_slice(&key), buffer_slice(&first->key)) < 0)) {
            first->ms = ms;
            buffer_assign(&first->key, buffer_slice(&key));
        }
    }
    (void)sqlite3_reset(file->get_expiry_page);
    buffer_free(&from);
    buffer_free(&key);
    return rc == SQLITE_ROW || rc == SQLITE_DONE ? ERROR_NONE
                                                 : database_error(&file->file, rc, error);
}

enum error_code legacy_table_next_expiring(struct sstable *file, struct internal_key only,
                                           uint64_t *expires_at_ms, struct buffer *key,
                                           uint64_t *lookups, struct error *error) {
    struct expiring_key after = {.ms = *expires_at_ms, .key = *key};
    struct expiring_key first = {.ms = UINT64_MAX};
    struct internal_key epoch = {0};
    enum error_code code = ERROR_NONE;
    int rc = only.project == 0 ? SQLITE_ROW : SQLITE_DONE;
    if (only.project != 0) {
        ++*lookups;
        code = look_in_epoch(file, only, &after, &first, error);
    }
    while (code == ERROR_NONE && rc == SQLITE_ROW) {
        const struct internal_key previous = epoch;
        ++*lookups;
        bind_internal_key(file->next_epoch, epoch);
        rc = sqlite3_step(file->next_epoch);
        epoch = (struct internal_key){.project = database_column_u64(file->next_epoch, 0),
                                      .epoch = database_column_u64(file->next_epoch, 1)};
        (void)sqlite3_reset(file->next_epoch);
        rc = rc == SQLITE_ROW && !is_later_epoch(epoch, previous) ? SQLITE_CORRUPT : rc;
        if (rc == SQLITE_ROW) {
            code = look_in_epoch(file, epoch, &after, &first, error);
        }
    }
    *expires_at_ms = first.ms;
    buffer_assign(key, buffer_slice(&first.key));
    buffer_free(&first.key);
    return code == ERROR_NONE && rc != SQLITE_DONE ? database_error(&file->file, rc, error) : code;
}

/* ---- the checksum of the whole file ---- */

enum error_code legacy_table_check(const char *path, uint64_t *checksum, struct buffer *pages,
                                   struct error *error) {
    enum { PIECE_BYTES = 128 << 10 };
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return files_read_error(path, errno, error);
    }
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    uint32_t crc = 0;
    uint64_t size = 0;
    ssize_t n;
    while ((n = read(fd, piece, PIECE_BYTES)) > 0) {
        crc = crc32c(crc, piece, (size_t)n);
        if (pages != NULL) {
            page_checksums_add(pages, size, slice_make(piece, (size_t)n));
        }
        size += (uint64_t)n;
    }
    enum error_code code = n == 0 ? ERROR_NONE : files_read_error(path, errno, error);
    if (pages != NULL) {
        page_checksums_finish(pages, size);
    }
    mem_free(piece);
    (void)close(fd);
    uint64_t found = UINT64_C(1) << 32 | crc; /* The extra bit keeps it from being 0. */
    if (code == ERROR_NONE && *checksum != 0 && *checksum != found) {
        return error_set(
            error, ERROR_CORRUPT,
            "%s is corrupt: the file does not match its checksum; see docs/corruption.md", path);
    }
    *checksum = found;
    return code;
}

/* ---- opening ---- */

static enum error_code read_bounds(struct sstable *file, struct error *error) {
    struct sstable_meta *meta = &file->meta;
    struct sstable_cursor cursor = {.file = file};
    enum error_code code = legacy_table_seek(&cursor, (struct slice){0}, error);
    if (code == ERROR_NONE && cursor.has_row) {
        buffer_append_slice(&meta->first, cursor.row.key);
        internal_key_encode(&cursor.key, (struct internal_key){.project = INT64_MAX});
        code = legacy_table_previous(&cursor, error);
        buffer_append_slice(&meta->last, cursor.row.key);
    }
    meta->bytes = database_file_bytes(&file->file);
    meta->rows = meta->bytes / ROW_BYTES;
    sstable_cursor_free(&cursor);
    return code;
}

enum error_code legacy_table_has_types(const struct database *database, bool *has_types,
                                       struct error *error) {
    int64_t n = 0;
    enum error_code code = database_query(
        database, "SELECT count(*) FROM pragma_table_info('kv') WHERE name = 'type'", &n, error);
    *has_types = n > 0;
    return code;
}

enum error_code legacy_table_open(struct sstable *file, const char *path, struct error *error) {
    *file = (struct sstable){.is_legacy = true};
    bool has_types = false;
    enum error_code code = database_open_immutable(&file->file, path, NULL, error);
    code = code == ERROR_NONE ? legacy_table_has_types(&file->file, &has_types, error) : code;
    if (code != ERROR_NONE) {
        database_close(&file->file);
        return code;
    }
    file->find = immutable_db_prepare(
        &file->file,
        SELECT_ROWS(has_types, "WHERE (project, epoch, key) >= (?1, ?2, ?3) " ORDERED "LIMIT 32"),
        error);
    file->get_block = immutable_db_prepare(
        &file->file,
        SELECT_ROWS(has_types, "WHERE (project, epoch, key) < (?1, ?2, ?3) " BACKWARDS "LIMIT 1"),
        error);
    file->next_epoch =
        immutable_db_prepare(&file->file,
                             "SELECT project, epoch FROM kv WHERE (project, epoch) > (?1, ?2) "
                             "AND ?3 IS NOT NULL " ORDERED "LIMIT 1",
                             error);
    file->get_expiry_page =
        immutable_db_prepare(&file->file,
                             "SELECT expires_at, key FROM kv INDEXED BY kv_expiry "
                             "WHERE project = ?1 AND epoch = ?2 AND "
                             "(expires_at, key) >= (?4, ?3) AND expires_at > 0 "
                             "ORDER BY expires_at, key LIMIT 1",
                             error);
    bool is_prepared = file->find != NULL && file->get_block != NULL && file->next_epoch != NULL &&
                       file->get_expiry_page != NULL;
    code = is_prepared ? read_bounds(file, error) : file->file.failed;
    if (code != ERROR_NONE) {
        sstable_close(file);
    }
    return code;
}
