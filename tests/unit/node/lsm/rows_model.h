/* A reference model of the LSM tree, and random operations on both. The including file defines
 * CHECK(), so that unit tests and the simulator can share it. */
#pragma once

#include <stdio.h>
#include <string.h>

#include "base/limits.h"
#include "base/prng.h"
#include "node/lsm/expiry_index.h"
#include "node/lsm/file/file_cache.h"
#include "node/lsm/lsm_internal.h"
#include "node/lsm/row/digest.h"

enum { MODEL_PROJECTS = 3, MODEL_KEYS = 400, MODEL_KEY_SIZE = 24 };

struct model_row {
    bool exists;
    uint8_t type;
    uint32_t size;
    uint64_t version;
    uint64_t expires_at_ms;
    uint64_t seed; /* determines the value */
    uint64_t hash;
};

struct model {
    uint64_t entry;
    uint64_t clock_ms;
    uint64_t epochs[MODEL_PROJECTS];
    struct model_row rows[MODEL_PROJECTS][MODEL_KEYS]; /* in the order of their keys */
};

struct model_test {
    sqlite3 *shard;
    struct lsm *rows;
    struct file_cache *files; /* may be NULL */
    struct prng prng;
    uint32_t most_value;
    struct model now;
    struct buffer value;
    uint64_t interrupted_bytes; /* the size of the partly compacted files at the last open */
};

static inline void model_check_code(enum error_code code, const struct error *error) {
    if (code != ERROR_NONE) {
        fprintf(stderr, "%s\n", error->message);
    }
    CHECK(code == ERROR_NONE);
}

static inline void model_sql(struct model_test *test, const char *sql) {
    CHECK(sqlite3_exec(test->shard, sql, NULL, NULL, NULL) == SQLITE_OK);
}

/* Returns the size of the files that a compaction has begun and not finished. */
static inline uint64_t model_partly_compacted_bytes(const struct model_test *test) {
    const struct lsm_version *version = test->rows->current;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct run_part *part = &version->parts[i];
        bytes += run_part_is_whole(part) ? 0 : part->file->sstable.meta.bytes;
    }
    return bytes;
}

/* Opens the shard's database at `path`, and the LSM files with that prefix. */
static inline void model_open(struct model_test *test, const char *path) {
    struct error error = {0};
    CHECK(sqlite3_open(path, &test->shard) == SQLITE_OK);
    model_sql(test, "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
                    "CREATE TABLE IF NOT EXISTS applied (id INTEGER PRIMARY KEY, entry INTEGER)");
    struct lsm_options options = {.path = path,
                                  .shard = test->shard,
                                  .filter_bytes = 100 * KIB,
                                  .file_bytes = 64 * KIB,
                                  .files = test->files};
    model_check_code(lsm_open(&test->rows, &options, &error), &error);
    test->interrupted_bytes = model_partly_compacted_bytes(test);
}

static inline void model_close(struct model_test *test) {
    lsm_close(test->rows);
    CHECK(sqlite3_close(test->shard) == SQLITE_OK);
}

/* Commits the manifest for a flush, or for a compaction if no flush has begun. Returns false if the
 * disk is full. */
static inline bool model_end_flush(struct model_test *test, uint64_t entry) {
    char sql[100];
    struct error error = {0};
    snprintf(sql, sizeof sql, "BEGIN IMMEDIATE; INSERT OR REPLACE INTO applied VALUES (1, %llu)",
             (unsigned long long)entry);
    int rc = sqlite3_exec(test->shard, entry != 0 ? sql : "BEGIN IMMEDIATE", NULL, NULL, NULL);
    enum error_code code = ERROR_NOSPACE;
    if (rc == SQLITE_OK) {
        code = lsm_manifest_write(test->rows, &error);
        rc = code == ERROR_NONE ? sqlite3_exec(test->shard, "COMMIT", NULL, NULL, NULL) : rc;
    }
    bool is_flushed = rc == SQLITE_OK && code == ERROR_NONE;
    CHECK(is_flushed || code == ERROR_NOSPACE || rc == SQLITE_FULL);
    if (!is_flushed) {
        (void)sqlite3_exec(test->shard, "ROLLBACK", NULL, NULL, NULL);
    }
    lsm_manifest_end(test->rows, is_flushed);
    return is_flushed;
}

/* Flushes the memtable and empties the row cache. */
static inline void model_flush(struct model_test *test) {
    lsm_flush_begin(test->rows);
    CHECK(lsm_flush_write(test->rows, NULL) == ERROR_NONE);
    CHECK(model_end_flush(test, test->now.entry));
    while (lsm_mark_flushed_clean(test->rows)) {
    }
    lsm_shrink(test->rows, 0);
}

/* Runs all compactions that are due. */
static inline void model_compact(struct model_test *test, bool is_idle) {
    for (bool did_work = true; did_work;) {
        CHECK(lsm_compact(test->rows, is_idle, &did_work, NULL) == ERROR_NONE);
        CHECK(!lsm_manifest_is_stale(test->rows) || model_end_flush(test, 0));
    }
}

static inline struct slice model_key(unsigned i, char text[MODEL_KEY_SIZE]) {
    static const char *const stems[] = {"a", "b:", "b:c", "\xff"};
    int size = snprintf(text, MODEL_KEY_SIZE, "%s%04u", stems[i * 4 / MODEL_KEYS], i);
    return slice_make(text, i == 0 ? 0 : (size_t)size); /* The empty key is valid too. */
}

static inline struct internal_key model_place(const struct model *model, unsigned project,
                                              unsigned i, char text[MODEL_KEY_SIZE]) {
    return (struct internal_key){
        .project = project + 1, .epoch = model->epochs[project], .key = model_key(i, text)};
}

static inline struct slice model_value(struct model_test *test, const struct model_row *row) {
    buffer_reserve(&test->value, row->size + 8);
    for (size_t i = 0; i < row->size; i += 8) {
        bytes_put_u64(test->value.data + i, (row->seed + i) * UINT64_C(0x9E3779B97F4A7C15));
    }
    return slice_make(test->value.data, row->size);
}

static inline struct row model_row_as_stored(const struct model_row *row) {
    return (struct row){.exists = row->exists,
                        .type = row->type,
                        .version = row->version,
                        .hash = row->hash,
                        .size = row->size,
                        .expires_at_ms = row->expires_at_ms};
}

static inline void model_assert_row(const struct model_row *wanted, const struct row *row) {
    CHECK(row->exists == wanted->exists);
    if (wanted->exists) {
        CHECK(row->type == wanted->type);
        CHECK(row->version == wanted->version);
        CHECK(row->hash == wanted->hash);
        CHECK(row->size == wanted->size);
        CHECK(row->expires_at_ms == wanted->expires_at_ms);
    }
}

static inline uint32_t model_random_size(struct model_test *test) {
    uint64_t pick = prng_below(&test->prng, 100);
    uint32_t most = pick < 80 ? 200 : pick < 95 ? 5000 : test->most_value;
    return (uint32_t)prng_below(&test->prng, most);
}

static inline uint64_t model_random_expiry(struct model_test *test) {
    return prng_below(&test->prng, 4) == 0 ? test->now.clock_ms + 1 + prng_below(&test->prng, 300)
                                           : 0;
}

/* Usually reads a row before it changes, and always if it is large enough to affect space
 * accounting. */
static inline void model_look(struct model_test *test, struct internal_key place,
                              const struct model_row *row) {
    struct memtable_row *kept;
    if (row->size > 200 || prng_below(&test->prng, 4) > 0) {
        CHECK(lsm_get(test->rows, place, false, &kept, NULL) == ERROR_NONE);
    }
}

static inline uint64_t model_bytes(const struct model *model, unsigned project) {
    uint64_t bytes = 0;
    for (unsigned i = 0; i < MODEL_KEYS; i++) {
        bytes += model->rows[project][i].size;
    }
    return bytes;
}

static inline void model_change(struct model_test *test) {
    struct lsm *rows = test->rows;
    char text[MODEL_KEY_SIZE];
    unsigned project = (unsigned)prng_below(&test->prng, MODEL_PROJECTS);
    unsigned i = (unsigned)prng_below(&test->prng, MODEL_KEYS);
    struct model_row *row = &test->now.rows[project][i];
    struct internal_key place = model_place(&test->now, project, i, text);
    uint64_t pick = prng_below(&test->prng, 1000);
    uint64_t version = ++test->now.entry;
    model_look(test, place, row);
    if (pick < 3) {
        lsm_clear(rows, place.project, place.epoch, 1 + model_bytes(&test->now, project));
        test->now.epochs[project]++;
        memset(test->now.rows[project], 0, sizeof test->now.rows[project]);
    } else if (pick < 200) {
        lsm_delete(rows, place, true);
        *row = (struct model_row){0};
    } else if (pick < 300 && row->exists) {
        row->version = version;
        row->expires_at_ms = model_random_expiry(test);
        row->hash =
            digest_row(project, place.key, row->type, model_value(test, row), row->expires_at_ms);
        struct row changed = model_row_as_stored(row);
        struct memtable_row *kept;
        CHECK(lsm_get(rows, place, false, &kept, NULL) == ERROR_NONE && kept != NULL);
        lsm_update_metadata(rows, kept, &changed);
    } else {
        *row = (struct model_row){.exists = true,
                                  .type = (uint8_t)(version % (ROW_TYPE_MAX + 1)),
                                  .version = version,
                                  .seed = version,
                                  .size = model_random_size(test),
                                  .expires_at_ms = model_random_expiry(test)};
        row->hash =
            digest_row(project, place.key, row->type, model_value(test, row), row->expires_at_ms);
        struct row put = model_row_as_stored(row);
        lsm_put(rows, place, true, &put, model_value(test, row));
    }
}

/* Prefetches this row and the next few, one of them twice. */
static inline void model_fetch(struct model_test *test, unsigned project, unsigned i) {
    enum { FETCHED = 6 };
    char texts[FETCHED][MODEL_KEY_SIZE];
    struct internal_key places[FETCHED];
    uint64_t seeds[FETCHED];
    for (unsigned k = 0; k < FETCHED; k++) {
        places[k] =
            model_place(&test->now, project, (i + k % (FETCHED - 1)) % MODEL_KEYS, texts[k]);
        seeds[k] = project;
    }
    lsm_prefetch(test->rows, places, seeds, FETCHED, prng_below(&test->prng, 2) == 0);
}

static inline void model_check_one(struct model_test *test, unsigned project, unsigned i) {
    char text[MODEL_KEY_SIZE];
    struct buffer value = {0};
    struct memtable_row *kept;
    struct error error = {0};
    const struct model_row *wanted = &test->now.rows[project][i];
    struct internal_key place = model_place(&test->now, project, i, text);
    bool caches_absence = prng_below(&test->prng, 2) == 0;
    if (prng_below(&test->prng, 16) == 0) { /* This forces reads from files. */
        (void)lsm_mark_flushed_clean(test->rows);
        lsm_shrink(test->rows, prng_below(&test->prng, 2) * 64 * KIB);
    }
    if (prng_below(&test->prng, 8) == 0) {
        model_fetch(test, project, i);
    }
    model_check_code(lsm_get(test->rows, place, caches_absence, &kept, &error), &error);
    model_assert_row(wanted, kept != NULL ? &kept->row : &(struct row){0});
    if (wanted->exists) {
        model_check_code(lsm_get_value(test->rows, &kept, &value, &error), &error);
        CHECK(slice_equal(buffer_slice(&value), model_value(test, wanted)));
    }
    buffer_free(&value);
}

static inline void model_check_all(struct model_test *test) {
    for (unsigned project = 0; project < MODEL_PROJECTS; project++) {
        for (unsigned i = 0; i < MODEL_KEYS; i++) {
            model_check_one(test, project, i);
        }
    }
}

/* Iterates forward or backward from a random key of a project. */
static inline void model_check_walk(struct model_test *test) {
    char text[MODEL_KEY_SIZE];
    unsigned project = (unsigned)prng_below(&test->prng, MODEL_PROJECTS);
    int i = (int)prng_below(&test->prng, MODEL_KEYS);
    bool is_descending = prng_below(&test->prng, 2) == 0;
    struct internal_key from = model_place(&test->now, project, (unsigned)i, text);
    struct internal_key limit = {.project = from.project, .epoch = from.epoch + !is_descending};
    struct lsm_iterator *walk = i % 4 == 0 ? lsm_iterator_begin(test->rows, from)
                                           : lsm_iterator_range(test->rows, from, limit);
    i -= is_descending;
    for (uint64_t n = prng_below(&test->prng, 30); n > 0; n--) {
        bool found;
        struct internal_key place;
        struct row row;
        while (i >= 0 && i < MODEL_KEYS && !test->now.rows[project][i].exists) {
            i += is_descending ? -1 : 1;
        }
        enum error_code code = is_descending
                                   ? lsm_iterator_previous(walk, &found, &place, &row, NULL)
                                   : lsm_iterator_next(walk, &found, &place, &row, NULL);
        CHECK(code == ERROR_NONE);
        if (i < 0 || i >= MODEL_KEYS) {
            CHECK(!found || place.project != project + 1);
            break;
        }
        CHECK(found);
        CHECK(place.project == project + 1);
        CHECK(place.epoch == test->now.epochs[project]);
        CHECK(slice_equal(place.key, model_key((unsigned)i, text)));
        model_assert_row(&test->now.rows[project][i], &row);
        i += is_descending ? -1 : 1;
    }
    lsm_iterator_end(walk);
}

/* Advances the clock and removes rows in order of expiry. */
static inline void model_expire(struct model_test *test) {
    uint64_t until_ms = test->now.clock_ms + prng_below(&test->prng, 60);
    for (;;) {
        const struct model_row *first = NULL;
        unsigned first_project = 0;
        unsigned first_key = 0;
        for (unsigned i = 0; i < MODEL_PROJECTS * MODEL_KEYS; i++) {
            const struct model_row *row = &test->now.rows[i / MODEL_KEYS][i % MODEL_KEYS];
            if (row->expires_at_ms != 0 &&
                (first == NULL || row->expires_at_ms < first->expires_at_ms)) {
                first = row;
                first_project = i / MODEL_KEYS;
                first_key = i % MODEL_KEYS;
            }
        }
        const struct expiry_search_range range = {.purged_ms = test->now.clock_ms,
                                                  .until_ms = until_ms};
        struct expired_row due;
        uint64_t next_ms;
        char text[MODEL_KEY_SIZE];
        CHECK(lsm_first_expired(test->rows, range, &due, NULL) == ERROR_NONE);
        CHECK(lsm_next_expiry(test->rows, range.purged_ms, &next_ms, NULL) == ERROR_NONE);
        CHECK(first == NULL || (next_ms != 0 && next_ms <= first->expires_at_ms));
        if (first == NULL || first->expires_at_ms > until_ms) {
            CHECK(due.expires_at_ms == 0 && (next_ms == 0 || next_ms > until_ms));
            break;
        }
        CHECK(due.expires_at_ms == first->expires_at_ms);
        CHECK(due.place.project == first_project + 1);
        CHECK(slice_equal(due.place.key, model_key(first_key, text)));
        struct internal_key place = model_place(&test->now, first_project, first_key, text);
        model_look(test, place, first);
        lsm_delete(test->rows, place, true);
        test->now.rows[first_project][first_key] = (struct model_row){0};
    }
    test->now.clock_ms = until_ms;
}
