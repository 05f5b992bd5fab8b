/* The interface of the directory and S3 backends. store.c validates names and handles encryption
 * for both. */
#pragma once

#include <stdbool.h>

#include "backup/store/store.h"
#include "backup/store/stream.h"
#include "base/error.h"

/* A parsed backup target; backup/store/store.h describes the syntax. A zeroed struct is valid. The
 * strings are owned, and are NULL if not set. */
struct target {
    bool is_s3;
    /* Set for targets from a settings file, whose directory the operator must create. */
    bool must_exist;
    bool is_read_only;
    char *path; /* the directory, or the S3 prefix, which is empty or ends with a slash */
    char *bucket;
    char *endpoint; /* such as https://host:9000, without a / at its end */
    char *region;
    char *ca_file;
    char *key_file;
    char *credentials;
};

/* The caller must free the result, even on failure. */
enum error_code target_parse(const char *text, struct target *target, struct error *error);
void target_free(struct target *target);

struct store_backend {
    enum error_code (*put)(struct store *store, const char *name, struct source *source,
                           struct error *error);
    enum error_code (*copy)(struct store *store, const char *from, const char *to,
                            struct error *error);
    enum error_code (*get)(struct store *store, const char *name, struct sink *sink,
                           struct error *error);
    /* May return the files in any order. */
    enum error_code (*list)(struct store *store, const char *prefix, struct store_list *list,
                            struct error *error);
    /* Must ignore missing files. */
    enum error_code (*remove)(struct store *store, const struct store_list *files,
                              struct error *error);
    enum error_code (*reclaim_space)(struct store *store, const char *prefix,
                                     struct error *error);         /* may be NULL */
    const char *(*unreclaimed_warning)(const struct store *store); /* may be NULL */
    void (*close)(struct store *store); /* frees store->data; may be NULL */
};

struct store {
    const struct store_backend *kind;
    struct target target;
    struct buffer key;   /* the decoded key file, which `secret` points into */
    struct slice secret; /* empty if encryption is disabled */
    struct pace pace;
    uint64_t retry_timeout_ms;
    void *data; /* backend state */
    struct {
        uint64_t device;
        uint64_t inode; /* 0: not known */
    } directory;
};

extern const struct store_backend store_directory;

/* Sets store->kind and store->data for the S3 backend. */
enum error_code store_s3_open(struct store *store, struct error *error);

/* The name prefix of temporary files in a target directory. */
#define STORE_TEMPORARY_PREFIX ".unfinished-"
enum { STORE_ABANDONED_S = 86400 }; /* age at which an unfinished write is cleaned up */
