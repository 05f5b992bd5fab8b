/* Requests to an S3-compatible store, which s3_request.c sends, and what is made of them. */
#pragma once

#include "backup/store/http.h"
#include "backup/store/s3_sign.h"
#include "backup/store/store_internal.h"
#include "base/error.h"

struct s3 {
    struct http *http;
    struct s3_keys keys;
    const char *host;    /* of the endpoint, with its port */
    size_t host_size;    /* what follows is a path */
    bool has_answered;   /* well: what fails from now on may pass */
    bool keeps_versions; /* the bucket has them of what is removed */
    bool versions_stay;  /* ... and does not let them be removed */
    char kept[512];      /* why they stay, see store_kept() */
};

/* One request on a file, or on the bucket. */
struct s3_call {
    const char *method;
    const char *name; /* NULL: the bucket */
    const char *query;
    struct slice body;
    struct sink *to;
    uint64_t from;           /* GET: offset */
    const char *etag;        /* GET: of this version, or nothing; NULL: of any */
    const char *mark;        /* what the file will say of its upload; NULL */
    const char *copy_source; /* PUT: /BUCKET/NAME, encoded, of which it is a copy; NULL */
    unsigned silence_s;      /* for so long the store may say nothing; 0: as usual */
    bool tidies;             /* is done even after a signal */
    const char *end;         /* what a whole answer has at its end; NULL: it may be anything */
};

/* A good answer, whose text the caller frees, or an error. What a busy store, a lost connection or
 * keys that are being replaced spoil is tried again for a while: each request may be repeated. */
enum error_code s3_ask(const struct store *store, const struct s3_call *call,
                       struct http_answer *answer, struct error *error);
/* The same when nothing of the answer matters. */
enum error_code s3_tell(const struct store *store, const struct s3_call *call, struct error *error);

/* --- s3_list.c -------------------------------------------------------------------------------- */

/* Appends all objects with this prefix, in the store's order and possibly with duplicates. Returns
 * ERROR_IO if the listing does not end or may be incomplete. */
enum error_code s3_list_objects(struct store *store, const char *prefix, struct store_list *list,
                                struct error *error);

enum s3_listing { S3_VERSIONS, S3_UPLOADS };

/* Receives the XML of one page and returns the number of entries that it collected. It must not
 * delete them yet: a store that does not sort its keys may be unable to resume at a deleted one. */
typedef size_t s3_collect_fn(void *data, struct slice xml);

/* Calls `collect` for each page. Returns ERROR_IO if the listing does not end. */
enum error_code s3_list_pages(const struct store *store, enum s3_listing listing,
                              const char *prefix, s3_collect_fn *collect, void *data,
                              struct error *error);

/* --- s3_upload.c ------------------------------------------------------------------------------ */

/* Puts a file in parts, which become one when all are there. */
enum error_code s3_put_large(const struct store *store, const char *name, struct source *source,
                             struct error *error);
/* Removes the parts of those that were given up. */
enum error_code s3_drop_uploads(struct store *store, const char *prefix, struct error *error);

/* --- s3_remove.c ------------------------------------------------------------------------------ */

enum error_code s3_remove(struct store *store, const struct store_list *files, struct error *error);
/* Removes versions that are no file any more, if the bucket is known to keep them: any answer on a
 * file tells. */
enum error_code s3_drop_versions(struct store *store, const char *prefix, struct error *error);

/* The access keys of an S3 store: from a file with the lines of ~/.aws/credentials, or from the
 * variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN. */

/* `path` NULL: the environment. The caller frees the keys, after a failure too. */
enum error_code s3_keys_read(const char *path, struct s3_keys *keys, struct error *error);
bool s3_keys_equal(const struct s3_keys *a, const struct s3_keys *b);
void s3_keys_free(struct s3_keys *keys);
