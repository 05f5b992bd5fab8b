/* What a kind of place does. Names are checked before, and contents are sealed above this. */
#pragma once

#include <stdbool.h>

#include "backup/store/store.h"
#include "backup/store/stream.h"
#include "base/error.h"

/* Words that name a place, see backup/store/store.h. Pure, but for settings files. */

/* A zeroed struct is valid. All texts are owned, and NULL when nothing says them. */
struct place {
    bool is_s3;
    bool must_exist; /* nobody makes the directory but the operator: see backup/store/settings.h */
    char *path;      /* the directory; of an S3 store the prefix, empty or with a / at its end */
    char *bucket;
    char *endpoint; /* such as https://host:9000, without a / at its end */
    char *region;
    char *ca_file;
    char *key_file;
    char *credentials;
};

/* The caller frees the place, after a failure too. */
enum error_code place_parse(const char *text, struct place *place, struct error *error);
void place_free(struct place *place);

struct store_kind {
    enum error_code (*put)(struct store *store, const char *name, struct source *source,
                           struct error *error);
    enum error_code (*copy)(struct store *store, const char *from, const char *to,
                            struct error *error);
    enum error_code (*get)(struct store *store, const char *name, struct sink *sink,
                           struct error *error);
    /* In any order. */
    enum error_code (*list)(struct store *store, const char *prefix, struct store_list *list,
                            struct error *error);
    /* Those that are not there count as removed. */
    enum error_code (*remove)(struct store *store, const struct store_list *files,
                              struct error *error);
    enum error_code (*tidy)(struct store *store, const char *prefix,
                            struct error *error);   /* may be NULL */
    const char *(*kept)(const struct store *store); /* may be NULL */
    void (*close)(struct store *store);             /* what `data` holds; may be NULL */
};

struct store {
    const struct store_kind *kind;
    struct place place;
    struct buffer key;   /* the file and, decoded, the secret that encrypts */
    struct slice secret; /* size 0: nothing is encrypted */
    struct pace pace;
    uint64_t patience_ms;
    void *data; /* the kind's */
    struct {
        uint64_t device;
        uint64_t inode; /* 0: not known */
    } directory;
};

extern const struct store_kind store_directory;

/* Makes store->data of an S3 store, with its kind. */
enum error_code store_s3_open(struct store *store, struct error *error);

/* Directories of a place hold what is not finished yet under such names. */
#define STORE_UNFINISHED ".unfinished-"
enum { STORE_ABANDONED_S = 86400 }; /* what was not finished for so long never will be */
