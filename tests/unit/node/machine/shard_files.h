/* Corrupts or converts the files of a closed shard. */
#pragma once

#include <sqlite3.h>

#include "tests/unit/node/machine/machine_fixture.h"

/* Runs SQL on a closed database. */
static inline void run_sql(const char *path, const char *sql) {
    sqlite3 *handle = NULL;
    assert_int_equal(sqlite3_open(path, &handle), SQLITE_OK);
    if (sqlite3_exec(handle, sql, NULL, NULL, NULL) != SQLITE_OK) {
        fail_msg("%s: %s", sql, sqlite3_errmsg(handle));
    }
    assert_int_equal(sqlite3_close(handle), SQLITE_OK);
}

/* Runs SQL on each of the shard's files with this prefix, and returns their number. */
static inline unsigned run_sql_on_files(const struct fixture *fixture, const char *prefix,
                                        const char *sql) {
    DIR *directory = opendir(fixture->directory);
    const struct dirent *entry;
    unsigned n = 0;
    assert_non_null(directory);
    while ((entry = readdir(directory)) != NULL) {
        if (strncmp(entry->d_name, prefix, strlen(prefix)) == 0) {
            char path[sizeof(fixture->directory) + sizeof(entry->d_name) + 1];
            snprintf(path, sizeof path, "%s/%s", fixture->directory, entry->d_name);
            run_sql(path, sql);
            n++;
        }
    }
    closedir(directory);
    return n;
}

/* Statements that corrupt SSTables and blob files. */
#define DAMAGE_ROWS "UPDATE blocks SET data = substr(data, 1, length(data) - 1) || x'a7'"
#define DAMAGE_VALUES "UPDATE large SET value = zeroblob(length(value))"

/* Closes the shard and converts it to the legacy single-file format. */
static inline void make_old_form(struct fixture *fixture) {
    enum error_code code = machine_close_to_file(fixture->machine, &fixture->error);
    fixture->machine = NULL;
    if (code != ERROR_NONE) {
        fail_msg("close to a file: %s", fixture->error.message);
    }
}
