/* Lists of the files that rows stand in. A list does not change: a commit or a merge makes a new
 * one, and whoever reads keeps the list that it began with, and so its files.
 *
 * References are counted under the lock of struct rows. Pure: knows no disk. */
#pragma once

#include "node/lsm/blob/blob_file.h"
#include "node/lsm/sstable/expiry_position.h"
#include "node/lsm/sstable/sstable.h"

/* The number of a database of the old form, which is a file of rows and one of values at once. */
enum { OLD_FORM = 0 };

/* A file with rows, or with values that stand apart. */
struct row_file {
    uint64_t number;
    unsigned refs;
    bool is_dropped;         /* no list on disk names it: it goes with the last reference */
    struct row_file *next;   /* of those that go */
    struct sorted_file rows; /* open for the owner; `about` never changes and is for all */
    bool lacks_filter;       /* see rows_load_filter(); the owner's */
    uint64_t clears;         /* clears up to this number have no rows in it */

    struct due_positions due;

    struct value_about values;    /* never changes */
    struct value_file value_file; /* open for the owner, once it wants a value */
    struct buffer dead;           /* struct dead_value; changed under the lock */
    uint64_t dead_bytes;
};

/* A file of a run, whose rows count from the key `from` on. */
struct row_part {
    struct row_file *file;
    uint64_t run;
    struct buffer from;
};

/* The keys from where a part begins to where the next one does, of whichever run. */
struct row_stretch {
    struct slice from;
    struct row_file *const *files; /* that may have such keys, the newest first; ... */
    unsigned n_files;              /* ... but they may end amid the stretch */
};

struct row_list {
    unsigned refs;
    unsigned n_parts;
    unsigned n_values;
    unsigned n_runs;
    uint64_t tombstones;           /* in all files */
    struct row_part *parts;        /* the newest run first; in a run by key */
    struct row_file **values;      /* by numbers of their values */
    unsigned *runs;                /* where each begins among the parts, and behind the last one */
    struct row_stretch *stretches; /* one for each part, by key */
    struct row_file **stretch_files; /* what they point into */
    struct slice common;             /* what the first keys of all stretches begin with, ... */
    uint64_t *heads;                 /* ... and how they go on */
};

/* Value numbers, inclusive. */
struct value_range {
    uint64_t first;
    uint64_t last;
};

/* What a commit or a merge makes of a list. Zeroed: nothing. */
struct list_change {
    bool has_merged; /* these runs ... */
    uint64_t newest;
    uint64_t oldest;
    bool is_whole;       /* ... wholly, or ... */
    struct buffer until; /* ... up to this key; ... */
    struct buffer since; /* but what the oldest has before this one stays as it is */
    uint64_t run;        /* of the new files */
    struct row_file **files;
    unsigned n_files;
    struct value_range *replaced; /* The blob files in these ranges are dropped. */
    unsigned n_replaced;
    struct row_file **values;
    unsigned n_values;
    struct buffer dead; /* struct dead_value of each that lost its row */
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

void list_change_replace_values(struct list_change *change, struct value_range range);
bool list_change_replaces(const struct list_change *change, const struct row_file *file);
void list_change_add_file(struct list_change *change, struct row_file *file);
void list_change_add_values(struct list_change *change, struct row_file *file);
/* The change has a reference to each of its files, which goes here; as with row_list_unref(). */
void list_change_free(struct list_change *change, struct row_file **gone);

/* A new list with one reference; it has references to its files. */
struct row_list *row_list_change(const struct row_list *list, const struct list_change *change);
/* For who reads a list from disk: the list takes over the file's first reference. */
void row_list_add_part(struct row_list *list, struct row_file *file, uint64_t run,
                       struct slice from);
void row_list_add_values(struct row_list *list, struct row_file *file);
/* The order of list->parts, for qsort() and bsearch(). */
int row_part_compare(const void *a, const void *b);
/* Ends adding. */
void row_list_settle(struct row_list *list);
/* Drops a reference. Files without any are put before *gone. */
void row_list_unref(struct row_list *list, struct row_file **gone);
void row_file_unref(struct row_file *file, struct row_file **gone);

/* Neighbours to merge: at least `least` of them whose weights are not far apart, and at most `most`
 * together. The weights go from the newest to the oldest. */
bool row_list_alike(const uint64_t *weights, unsigned n, unsigned least, uint64_t most,
                    unsigned *from, unsigned *to);

/* One search for all runs. */
struct row_stretch row_list_stretch(const struct row_list *list, struct slice key);
/* The first of its files from `at` on that may have the key, or their number; `hash` is that of
 * key_filter_hash(). */
unsigned row_stretch_next(struct row_stretch stretch, unsigned at, struct slice key, uint64_t hash);
/* The part of a run that may have the key; NULL when none does. */
const struct row_part *row_list_find(const struct row_list *list, unsigned run, struct slice key);
/* The first part of a run whose rows may be at or behind the key; the run's end when there is
 * none. */
unsigned row_list_seek(const struct row_list *list, unsigned run, struct slice key);
/* The file that a value belongs to; NULL: none. */
struct row_file *row_list_value_file(const struct row_list *list, uint64_t number);
/* Returns the position of that file in list->values, or list->n_values. */
unsigned row_list_value_index(const struct row_list *list, uint64_t number);
bool row_list_has_legacy_rows(const struct row_list *list);

/* Counts a value as garbage in its blob file, if there is one. */
void row_list_add_dead(const struct row_list *list, struct dead_value value);
/* Returns the size of the file's values that are not known to be dead. */
uint64_t blob_live_bytes(const struct row_file *file);

struct blob_totals {
    uint64_t bytes;
    uint64_t live_bytes;
};
struct blob_totals row_list_blob_totals(const struct row_list *list);
