/* The state of an LSM tree, and the functions that its parts share. The fields of struct lsm are
 * grouped by the thread or lock that protects them. */
#pragma once

#include <pthread.h>

#include "node/lsm/iterator/gaps.h"
#include "node/lsm/lsm.h"
#include "node/lsm/manifest/clears.h"
#include "node/lsm/manifest/version.h"
#include "node/lsm/memtable/undo_log.h"

enum { RUNS_MAX = 64 }; /* at this limit, flushes wait for compaction */
/* A shard that would have more full blob files than this writes larger ones. */
enum { BLOB_FILES_TARGET = 4096 };
/* A compaction step ends after this many dead values, because the shard's thread has to insert or
 * delete a row of the manifest for each. */
enum { STEP_DEAD_VALUES = 16384 };

/* The input runs of a compaction that takes several steps. */
struct compaction_plan {
    uint64_t newest; /* 0: none */
    uint64_t oldest;
    struct buffer since;  /* the key where the next step begins */
    int64_t shrunk_bytes; /* the part of lsm.shrunk_bytes that this compaction reclaims */
    bool rewrites_oldest; /* even where no newer run overlaps it */
};

/* The state of the expiry index: see expiry_index.h. */
struct lsm_expiry {
    struct expiry_reader reader;
    uint64_t stored_ms; /* the earliest position in any SSTable; 0: not known */
    bool has_searched;  /* lsm_first_expired() was called since the savepoint. */
    unsigned last_part; /* where the previous sweep stopped */
    struct buffer key;
};

/* See iterator.c. A step lasts from one call of lsm_allow_pauses() to the next. */
struct iterator_budget {
    bool may_pause;
    bool has_budget; /* The current step has received its budget. */
    uint64_t left;
    unsigned pauses; /* in close succession, the last of them in `paused_step` */
    uint64_t paused_step;
    uint64_t visited; /* rows and tombstones that iterators have read or sorted */
    uint64_t skipped; /* see lsm_tombstones_skipped() */
};

struct lsm {
    char *path;
    struct database shard; /* borrows the owner's connection */
    struct lsm_options options;
    struct file_cache *own_files; /* used as options.files if the caller has no cache */

    /* Used by the owner. The flush thread also reads the frozen rows. */
    struct memtable memtable;
    struct undo_log undo;
    struct buffer tentative_clears; /* struct clear; they take effect at the commit */
    pthread_mutex_t sorting;        /* held while memtable.frozen is sorted */
    atomic_bool is_sorting;         /* The flush has begun to sort it. */
    atomic_bool is_sorted;
    bool may_lack_filters; /* see lsm_load_filter() */
    bool is_flushing;
    bool is_unfreezing; /* Some flushed rows are still frozen. */
    struct buffer
        flushed_values;    /* struct flushed_value, until lsm_mark_flushed_clean() has seen them */
    struct clears cleared; /* since the last flush began */
    struct sstable_cursor cursor; /* for point lookups */
    struct lsm_expiry due;
    struct gaps gaps;
    struct iterator_budget walks;
    struct work_meter *meter;     /* may be NULL */
    size_t n_changed_at_unfreeze; /* memtable.n_changed at the last lsm_mark_flushed_clean() */
    struct buffer key;
    struct buffer wanted_keys[MEMTABLE_PREFETCH_MAX];
    bool has_waited;          /* the last lsm_prefetch() appeared to wait for the disk */
    struct lsm_version *next; /* the version in the open transaction, or NULL */

    /* Used only by the compaction thread. */
    bool is_blob_turn;
    bool are_legacy_rows_verified;
    struct blob_copy *conversion;     /* in progress, or NULL; see blob_compaction.c */
    uint64_t conversion_margin_bytes; /* extra free space that the next attempt needs */

    pthread_mutex_t lock; /* Guards the rest. The owner alone sets `current`, so reads it freely. */
    struct lsm_version *current;
    struct clears clears;        /* flushed */
    struct clears frozen_clears; /* in the running flush */
    bool clears_changed;         /* not yet in the table */
    /* How much rows have shrunk since the last full compaction. The newer runs shadow this much
     * more data than their size suggests. */
    int64_t shrunk_bytes;
    struct version_edit written; /* by the running flush */
    bool has_written;
    /* The output of a flush whose transaction failed. A crash can still make that transaction
     * visible, until the next one has overwritten it in the WAL. */
    struct version_edit in_doubt_edit;
    bool has_in_doubt_edit;
    struct version_edit compacted; /* by the last step; not in the manifest yet */
    bool has_compacted;
    bool is_saving_compacted;        /* the open transaction includes `compacted` */
    struct compaction_plan plans[2]; /* partial and full compaction: see compaction.c */
    uint64_t step_bytes;             /* estimated output size of the next step */
    uint64_t compaction_bytes_per_s; /* see lsm_set_compaction_rate() */
    struct lsm_file *gone;           /* obsolete files, which a background thread closes */
    struct removal *removal;
    uint64_t blob_debt_bytes; /* growth of blob files since they exceeded their space limit */
    uint64_t reuse_run;       /* `last_run` when a reusable file was last added or taken */
    uint64_t last_file;       /* the highest numbers assigned so far */
    uint64_t last_run;
    uint64_t last_value;
    uint64_t filter_bytes; /* of open files */
    uint64_t written_bytes;
};

/* ---- files: live_files.c ---- */

/* The caller frees the path with mem_free(). */
char *lsm_file_path(const struct lsm *lsm, enum file_kind kind, uint64_t number);
uint64_t lsm_next_file(struct lsm *lsm);
/* Opens an SSTable, with its index and filter if they fit in memory. On error *file is NULL. */
enum error_code lsm_open_sstable(struct lsm *lsm, uint64_t number, uint64_t salt, bool is_oldest,
                                 struct lsm_file **file, struct error *error);
void lsm_note_written(struct lsm *lsm, uint64_t bytes);
struct lsm_file *lsm_blob_file_new(uint64_t number, struct blob_file_meta meta);
/* Opens file->blob_file through the file cache. */
enum error_code lsm_open_blob_file(struct lsm *lsm, struct lsm_file *file, struct error *error);
/* Closes files without references, and begins to remove those that are dropped. */
void lsm_release_files(struct lsm *lsm, struct lsm_file *gone);
/* Schedules the removal of files that are not in the manifest. */
enum error_code lsm_remove_unlisted(struct lsm *lsm, struct error *error);
/* Deletes the new files of an edit that will not be applied. */
void lsm_discard_edit(struct lsm *lsm, struct version_edit *edit);
/* Closes files that were replaced. */
void lsm_close_obsolete(struct lsm *lsm);

/* ---- obsolete_files.c ---- */

/* Schedules a file's removal, and takes ownership of `path`. `reusable_bytes` is the file's size,
 * or 0 if it must not be recycled. */
void lsm_remove_later(struct lsm *lsm, char *path, uint64_t reusable_bytes);
/* Deletes part of an obsolete file. Returns false if only reusable files remain, with at most
 * `keep_bytes` in total. Only one thread at a time may call it. */
bool lsm_remove_obsolete_step(struct lsm *lsm, uint64_t keep_bytes);
/* Renames a reusable file of about `bytes` to `path`. Returns its size, or 0 if none fits. */
uint64_t lsm_reuse_file(struct lsm *lsm, const char *path, uint64_t bytes);
void lsm_forget_removals(struct lsm *lsm);

/* Fills in `file` without I/O if options.spares has the metadata of this SSTable. */
bool lsm_take_metadata(const struct lsm *lsm, const char *path, uint64_t salt,
                       struct sstable *file);
/* The same for the legacy file with this checksum, whose metadata is the checksums of its pages. */
bool lsm_take_page_checksums(const struct lsm *lsm, uint64_t checksum, struct buffer *pages);

/* ---- manifest_check.c ---- */

/* Aborts unless `next` is a valid successor of lsm->current. The caller holds lsm->lock. */
void manifest_check(const struct lsm *lsm, const struct lsm_version *next);

/* ---- manifest.c ---- */

enum error_code manifest_load(struct lsm *lsm, struct error *error);
/* Must be called inside the open transaction. */
enum error_code manifest_save(struct lsm *lsm, const struct lsm_version *version,
                              struct version_edit *compacted, struct error *error);

/* Returns the number of the last clear whose rows compaction has dropped from all files. */
uint64_t lsm_last_compacted_clear(const struct lsm_version *version);

/* ---- compaction of blob files: blob_compaction.c ---- */

/* Runs one step. No result of an earlier step may be waiting for the manifest. */
enum error_code blob_compact(struct lsm *lsm, bool is_idle, bool *did_work, struct error *error);
/* Called under the lock after a change of the manifest, with the former size of all values. */
void blob_compaction_note_manifest(struct lsm *lsm, uint64_t previous_bytes);
/* Returns whether writes outpace garbage collection. The caller holds the lock. */
bool blob_compaction_is_behind(const struct lsm *lsm);

/* legacy/adopt.c: makes a legacy file the only run of an empty in-memory tree. */
enum error_code legacy_attach(struct lsm *lsm, const char *path, struct error *error);

/* ---- rows ---- */

/* Must be called for every key that may have come into existence. */
static inline void lsm_split_gap(struct lsm *lsm, struct internal_key place) {
    if (lsm->gaps.n > 0) {
        internal_key_encode(&lsm->key, place);
        gaps_split(&lsm->gaps, buffer_slice(&lsm->key));
    }
}

/* Looks a row up without caching it. */
enum error_code lsm_get_uncached(struct lsm *lsm, struct internal_key place, struct row *row,
                                 struct error *error);
/* Caches the row at lsm->cursor, or the absence of the key. */
struct memtable_row *lsm_cache_result(struct lsm *lsm, struct internal_key place, bool is_found);
/* Appends a value that is in a blob file. */
enum error_code lsm_read_blob(struct lsm *lsm, uint64_t number, struct buffer *value,
                              struct error *error);
bool lsm_is_cleared(const struct lsm *lsm, uint64_t project, uint64_t epoch);
