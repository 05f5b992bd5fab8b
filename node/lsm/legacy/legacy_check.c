#include "node/lsm/legacy/legacy_check.h"

#include "node/lsm/row/digest.h"

enum { NAME, KEY, VALUE, EXPIRES_AT, HASH, NUMBER, SIZE };
enum { ROW_WORK = 256 };

/* The query returns every row, so that no single sqlite3_step() passes many. The name is NULL for a
 * row that was cleared. */
static const char QUERY[] =
    "SELECT projects.name, kv.key, large.value, kv.expires_at, kv.hash, kv.large, kv.size FROM kv"
    " LEFT JOIN projects ON projects.id = kv.project AND projects.epoch = kv.epoch"
    " LEFT JOIN large ON large.id = kv.large";

static bool is_corrupt(sqlite3_stmt *row) {
    return database_number(row, NUMBER) != 0 && sqlite3_column_type(row, NAME) != SQLITE_NULL &&
           digest_row(digest_seed(database_column(row, NAME)), database_column(row, KEY),
                      database_column(row, VALUE),
                      database_number(row, EXPIRES_AT)) != database_number(row, HASH);
}

static enum error_code begin(struct legacy_check *check, const char *path, struct error *error) {
    enum error_code code = database_open_as_it_is(&check->file, path, NULL, error);
    if (code != ERROR_NONE) {
        return code;
    }
    check->rows = immutable_db_prepare(&check->file, QUERY, error);
    return check->rows != NULL ? ERROR_NONE : check->file.failed;
}

enum error_code legacy_check_step(struct legacy_check *check, const char *path, uint64_t most_bytes,
                                  bool *is_done, struct error *error) {
    enum error_code code = check->rows == NULL ? begin(check, path, error) : ERROR_NONE;
    *is_done = false;
    for (uint64_t work = 0; code == ERROR_NONE && work < most_bytes;) {
        int rc = sqlite3_step(check->rows);
        if (rc != SQLITE_ROW) {
            *is_done = rc == SQLITE_DONE;
            return *is_done ? ERROR_NONE : database_error(&check->file, rc, error);
        }
        if (is_corrupt(check->rows)) {
            code = immutable_db_damaged(&check->file, "value", database_number(check->rows, NUMBER),
                                        error);
        }
        work += ROW_WORK + database_number(check->rows, SIZE);
    }
    return code;
}

void legacy_check_close(struct legacy_check *check) {
    database_close(&check->file);
}
