/* What the parts of node/rows share. */
#pragma once

#include <pthread.h>

#include "node/lsm/iterator/gaps.h"
#include "node/lsm/lsm.h"
#include "node/lsm/manifest/clears.h"
#include "node/lsm/manifest/version.h"
#include "node/lsm/memtable/memtable.h"

enum { RUNS_MAX = 64 }; /* then commits wait for merges */
/* A shard that would have more full blob files than this writes larger ones. */
enum { BLOB_FILES_TARGET = 4096 };
/* A compaction step ends after this many dead values, because the shard's thread has to insert or
 * delete a row of the manifest for each. */
enum { STEP_DEAD_VALUES = 16384 };

/* Runs that several merges take up, one step after the other. */
struct merge_plan {
    uint64_t newest; /* 0: none */
    uint64_t oldest;
    struct buffer since;  /* the key where the next step begins */
    int64_t shrunk_bytes; /* what it takes care of, of those of struct rows */
    bool rewrites_oldest; /* also where no newer run overlaps it */
};

/* The state of the expiry index: see due.h. */
struct rows_due {
    struct due_reader reader;
    uint64_t stored_ms; /* the earliest position in any SSTable; 0: not known */
    unsigned last_part; /* where the previous sweep stopped */
    struct buffer key;
};

/* See walk.c. A step lasts from one call of rows_allow_pauses() to the next. */
struct walk_budget {
    bool may_pause;
    bool has_budget; /* The current step has received its budget. */
    uint64_t left;
    unsigned pauses; /* in close succession, the last of them in `paused_step` */
    uint64_t paused_step;
    uint64_t visited; /* rows and tombstones that walks have read or sorted */
    uint64_t skipped; /* see rows_tombstones_skipped() */
};

struct rows {
    char *path;
    struct database shard; /* the handle is the owner's */
    struct rows_options options;
    struct file_cache *own_files; /* used as options.files if the caller has no cache */

    /* The owner's; but who writes a commit reads the rows that leave. */
    struct row_cache cache;
    pthread_mutex_t sorting; /* held while cache.leaving is sorted */
    atomic_bool is_sorting;  /* The flush has begun to sort it. */
    atomic_bool is_sorted;
    bool may_lack_filters; /* see rows_load_filter() */
    bool is_committing;
    bool is_settling;             /* rows that a commit wrote are still set aside */
    struct buffer flushed_values; /* struct flushed_value, until rows_settle() has seen them */
    struct clears cleared;        /* since the last commit began */
    struct sorted_cursor cursor;  /* of single rows */
    struct rows_due due;
    struct gaps gaps;
    struct walk_budget walks;
    size_t settled_for; /* cache.n_changed at the last rows_settle() */
    struct buffer key;
    struct buffer wanted_keys[ROW_CACHE_FETCH_MAX];
    bool has_waited;       /* the last rows_fetch() did for the disk, as it seems */
    struct row_list *next; /* what the open transaction has; NULL: none */

    /* Used only by the compaction thread. */
    bool is_blob_turn;
    struct blob_copy *conversion;     /* in progress, or NULL; see blob_compaction.c */
    uint64_t conversion_margin_bytes; /* extra free space that the next attempt needs */

    pthread_mutex_t
        lock; /* for all below, but that the owner reads `list` without: it alone sets it */
    struct row_list *list;
    struct clears clears;         /* committed */
    struct clears leaving_clears; /* of the commit under way */
    bool clears_changed;          /* not yet in the table */
    /* By so much commits have made rows smaller since all runs were merged. Newer runs hide that
     * much more than they weigh. */
    int64_t shrunk_bytes;
    struct list_change written; /* by the commit under way */
    bool has_written;
    /* Files of a commit whose transaction failed. It may be there after a crash all the same, until
     * the next one has taken its place in the WAL. */
    struct list_change doubtful;
    bool has_doubt;
    struct list_change merged; /* by the last step, and waits for a commit */
    bool has_merged;
    bool takes_merged;          /* the open transaction has it */
    struct merge_plan plans[2]; /* for some runs, and for all: see merge.c */
    uint64_t step_bytes;        /* about what the next step writes */
    uint64_t merge_bytes_per_s; /* see rows_pace_merges() */
    struct row_file *gone;      /* files to close, which is not for the owner to wait for */
    struct removal *removal;
    uint64_t blob_debt_bytes; /* growth of blob files since they exceeded their allowance */
    uint64_t reuse_run;       /* last_run when a reusable file came, or was taken */
    uint64_t last_file;       /* numbers that were given */
    uint64_t last_run;
    uint64_t last_value;
    uint64_t filter_bytes; /* of open files */
    uint64_t written_bytes;
};

/* ---- files: live_files.c ---- */

/* mem_free() it. */
char *rows_file_path(const struct rows *rows, enum file_kind kind, uint64_t number);
uint64_t rows_next_file(struct rows *rows);
/* Opens a file of the list, or one just written, with index and filter if there is memory for them.
 * On error *file is NULL. */
enum error_code rows_open_file(struct rows *rows, uint64_t number, uint64_t salt, bool is_oldest,
                               struct row_file **file, struct error *error);
void rows_note_written(struct rows *rows, uint64_t bytes);
struct row_file *rows_value_file_new(uint64_t number, struct value_about about);
/* Opens file->value_file through the file cache. */
enum error_code rows_open_values(struct rows *rows, struct row_file *file, struct error *error);
/* Closes files without references, and begins to remove those that are dropped. */
void rows_bury(struct rows *rows, struct row_file *gone);
/* Has files removed that the list does not name. */
enum error_code rows_remove_unlisted(struct rows *rows, struct error *error);
/* Drops files that were written in vain. */
void rows_drop_change(struct rows *rows, struct list_change *change);
/* Closes files that were replaced. */
void rows_close_gone(struct rows *rows);

/* ---- files that no list names any more: removals.c ---- */

/* Takes the path. `reusable_bytes`: the file's size; 0: nothing else is to be written into it. */
void rows_remove_later(struct rows *rows, char *path, uint64_t reusable_bytes);
/* Removes a piece of what is to go; false when there is nothing but reusable files of up to
 * `keep_bytes`. One thread at a time. */
bool rows_remove_piece(struct rows *rows, uint64_t keep_bytes);
/* Gives `path` to one of them, for a new file of about so many bytes. Returns its size; 0: none
 * fits. */
uint64_t rows_reuse_file(struct rows *rows, const char *path, uint64_t bytes);
void rows_forget_removals(struct rows *rows);

/* spares.c: fills in `file` without I/O if options.spares has the metadata of this SSTable. */
bool rows_take_spare(const struct rows *rows, const char *path, uint64_t salt,
                     struct sorted_file *file);

/* ---- the list on disk: manifest.c ---- */

enum error_code list_table_load(struct rows *rows, struct error *error);
/* Within the open transaction. */
enum error_code list_table_save(struct rows *rows, const struct row_list *list,
                                struct list_change *merged, struct error *error);

/* Merges have dropped what was cleared up to this number. */
uint64_t rows_clears_done(const struct row_list *list);

/* ---- compaction of blob files: blob_compaction.c ---- */

/* Runs one step. No result of an earlier step may be waiting for the manifest. */
enum error_code value_merge(struct rows *rows, bool is_idle, bool *did, struct error *error);
/* Called under the lock after a change of the manifest, with the former size of all values. */
void value_merge_note_manifest(struct rows *rows, uint64_t previous_bytes);
/* Returns whether writes outpace garbage collection. The caller holds the lock. */
bool value_merge_is_behind(const struct rows *rows);

/* legacy/adopt.c: makes a legacy file the only run of an empty in-memory tree. */
enum error_code legacy_attach(struct rows *rows, const char *path, struct error *error);

/* ---- rows ---- */

/* A row wherever it stands, without keeping it in memory. */
enum error_code rows_look(struct rows *rows, struct row_place place, struct row *row,
                          struct error *error);
/* Keeps in memory the row at rows->cursor, or that files have none. */
struct kept_row *rows_learn(struct rows *rows, struct row_place place, bool is_found);
/* Appends a value that stands apart. */
enum error_code rows_read_apart(struct rows *rows, uint64_t number, struct buffer *value,
                                struct error *error);
bool rows_is_cleared(const struct rows *rows, uint64_t project, uint64_t epoch);
