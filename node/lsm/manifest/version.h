/* A version is the set of live SSTables and blob files, as the manifest records it.
 *
 * Versions are immutable. A flush or a compaction produces an edit, and applying the edit
 * creates a new version. A reader holds a reference to its version, which keeps the files alive.
 * The lock of struct lsm protects all reference counts. This module does no I/O. */
#pragma once

#include "node/lsm/blob/blob_file.h"
#include "node/lsm/file/bundle.h"
#include "node/lsm/sstable/expiry_position.h"
#include "node/lsm/sstable/sstable.h"

/* An SSTable or a blob file. */
struct lsm_file {
    uint64_t number;
    unsigned refs;
    bool is_dropped;        /* not in the manifest; deleted with its last reference */
    struct lsm_file *next;  /* in a list of unreferenced files */
    struct sstable sstable; /* for the owner thread; any thread may read the immutable `meta` */
    bool lacks_filter;      /* see lsm_load_filter(); owner thread only */
    uint64_t clears;        /* the clears up to this number are applied to the file */

    struct expiry_positions due;

    struct blob_file_meta values; /* never changes */
    struct blob_file blob_file;   /* opened by the owner thread on first use */
    struct buffer dead;           /* struct dead_value; changed under the lock */
    uint64_t dead_bytes;
};

/* An SSTable of a run. Its keys before `from` have already been compacted into other files. */
struct run_part {
    struct lsm_file *file;
    uint64_t run;
    struct buffer from;
};

/* The key range from the start of one part to the start of the next part of any run. */
struct key_interval {
    struct slice from;
    struct lsm_file *const *files; /* files that may contain these keys, newest first */
    unsigned n_files;              /* includes files that end within the range */
};

struct lsm_version {
    unsigned refs;
    unsigned n_parts;
    unsigned n_values;
    unsigned n_runs;
    uint64_t tombstones;              /* in all files */
    struct run_part *parts;           /* the newest run first; in a run by key */
    struct lsm_file **values;         /* by numbers of their values */
    unsigned *runs;                   /* the index of each run's first part, followed by n_parts */
    struct key_interval *intervals;   /* one for each part, by key */
    struct lsm_file **interval_files; /* storage for the stretches' `files` */
    struct slice common;              /* the common prefix of the stretches' first keys */
    uint64_t *heads;                  /* the head of each such key (key_prefix.h) */
};

/* Value numbers, inclusive. */
struct value_range {
    uint64_t first;
    uint64_t last;
};

/* The result of a flush or a compaction step. A zero-initialized edit changes nothing. */
struct version_edit {
    bool has_compacted; /* The runs from `newest` to `oldest` are replaced. */
    uint64_t newest;
    uint64_t oldest;
    bool is_whole;       /* `until` does not apply. */
    struct buffer until; /* The inputs remain live from this key on. */
    struct buffer since; /* The oldest run remains live before this key. */
    uint64_t run;        /* of the new files */
    struct lsm_file **files;
    unsigned n_files;
    struct value_range *replaced; /* The blob files in these ranges are dropped. */
    unsigned n_replaced;
    struct lsm_file **values;
    unsigned n_values;
    struct buffer dead; /* a struct dead_value for each value whose row was dropped */
};

struct dead_value {
    uint64_t number;
    uint64_t bytes;
};

static inline struct dead_value *dead_values(const struct buffer *dead) {
    return (struct dead_value *)(void *)dead->data;
}

static inline size_t dead_count(const struct buffer *dead) {
    return dead->size / sizeof(struct dead_value);
}

void version_edit_replace_blobs(struct version_edit *edit, struct value_range range);
bool version_edit_replaces(const struct version_edit *edit, const struct lsm_file *file);
void version_edit_add_sstable(struct version_edit *edit, struct lsm_file *file);
void version_edit_add_blob_file(struct version_edit *edit, struct lsm_file *file);
/* Drops the edit's references to its files, like version_unref(). */
void version_edit_free(struct version_edit *edit, struct lsm_file **gone);

/* Returns a new version with one reference. */
struct lsm_version *version_apply(const struct lsm_version *version,
                                  const struct version_edit *edit);
/* These build a version from the manifest. It takes over the file's first reference. */
void version_add_part(struct lsm_version *version, struct lsm_file *file, uint64_t run,
                      struct slice from);
void version_add_blob_file(struct lsm_version *version, struct lsm_file *file);
/* Returns false if a compaction has consumed the beginning of the file, which still takes space. */
bool run_part_is_whole(const struct run_part *part);
/* The order of version->parts, for qsort() and bsearch(). */
int run_part_compare(const void *a, const void *b);
/* Builds the search structures after the last file has been added. */
void version_finish(struct lsm_version *version);
/* Drops a reference. Files that become unreferenced are prepended to the list *gone. */
void version_unref(struct lsm_version *version, struct lsm_file **gone);
void lsm_file_unref(struct lsm_file *file, struct lsm_file **gone);

/* Picks at least `least` adjacent inputs of similar weight that total at most `most`. The
 * weights are ordered from newest to oldest. */
bool pick_similar_sizes(const uint64_t *weights, unsigned n, unsigned least, uint64_t most,
                        unsigned *from, unsigned *to);

/* Finds the key's candidate files in all runs with a single search. */
struct key_interval version_find_interval(const struct lsm_version *version, struct slice key);
/* Returns the index of the first file from `at` on that may contain the key, or n_files. `hash` is
 * the key's bloom_hash(). */
unsigned key_interval_next_file(struct key_interval interval, unsigned at, struct slice key,
                                uint64_t hash);
/* The part of a run that may have the key; NULL when none does. */
const struct run_part *version_find(const struct lsm_version *version, unsigned run,
                                    struct slice key);
/* Returns the run's first part that may have rows at or after the key, or the end of the run. */
unsigned version_seek(const struct lsm_version *version, unsigned run, struct slice key);
/* Returns the blob file whose range includes the value number, or NULL. */
struct lsm_file *version_blob_file(const struct lsm_version *version, uint64_t number);
/* Returns the position of that file in version->values, or version->n_values. */
unsigned version_blob_index(const struct lsm_version *version, uint64_t number);
bool version_has_legacy_rows(const struct lsm_version *version);

/* Counts a value as garbage in its blob file, if there is one. */
void version_add_dead(const struct lsm_version *version, struct dead_value value);
/* Returns the size of the file's values that are not known to be dead. */
uint64_t blob_live_bytes(const struct lsm_file *file);

struct blob_totals {
    uint64_t bytes;
    uint64_t live_bytes;
};
struct blob_totals version_blob_totals(const struct lsm_version *version);
