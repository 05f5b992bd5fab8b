/* Declarations shared by the files of the S3 backend. */
#pragma once

#include "backup/store/http.h"
#include "backup/store/s3_sign.h"
#include "backup/store/store_internal.h"
#include "base/error.h"

struct s3 {
    struct http *http;
    struct s3_keys keys;
    const char *host;              /* the endpoint without its scheme */
    size_t host_size;              /* length of the host and port, which a path may follow */
    bool has_succeeded;            /* a request has succeeded, so failures may be transient */
    bool keeps_versions;           /* the bucket has versioning enabled */
    bool cannot_delete_versions;   /* deleting old versions was refused */
    char unreclaimed_warning[512]; /* the message for store_unreclaimed_warning() */
};

/* One request on a file, or on the bucket. */
struct s3_call {
    const char *method;
    const char *name; /* NULL for a request on the bucket */
    const char *query;
    struct slice body;
    struct sink *to;
    uint64_t from;           /* GET: offset */
    const char *etag;        /* GET: required ETag (If-Match), or NULL */
    const char *mark;        /* value of the HTTP_UPLOAD_MARKER header, or NULL */
    const char *copy_source; /* PUT: encoded /BUCKET/NAME to copy, or NULL */
    unsigned idle_timeout_s; /* idle timeout, or 0 for the default */
    bool is_cleanup;         /* a cleanup request, which signals do not interrupt */
    const char *end;         /* closing tag that a complete response contains, or NULL */
};

/* Sends a request. On success, the caller frees the response body. Failures caused by throttling,
 * lost connections or credential rotation are retried for a limited time, so the request must be
 * safe to repeat. */
enum error_code s3_send(const struct store *store, const struct s3_call *call,
                        struct http_answer *answer, struct error *error);
/* Like s3_send(), but discards the response. */
enum error_code s3_send_ignoring_body(const struct store *store, const struct s3_call *call,
                                      struct error *error);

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

/* Stores a file with a multipart upload. */
enum error_code s3_put_multipart(const struct store *store, const char *name, struct source *source,
                                 struct error *error);
/* Aborts abandoned multipart uploads under `prefix`. */
enum error_code s3_abort_stale_uploads(struct store *store, const char *prefix,
                                       struct error *error);

/* --- s3_remove.c ------------------------------------------------------------------------------ */

enum error_code s3_remove(struct store *store, const struct store_list *files, struct error *error);
/* Deletes noncurrent object versions under `prefix`. Does nothing unless an earlier response showed
 * that the bucket is versioned. */
enum error_code s3_delete_old_versions(struct store *store, const char *prefix,
                                       struct error *error);

/* The access keys of an S3 store: from a file with the lines of ~/.aws/credentials, or from the
 * variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN. */

/* Reads the keys from `path`, or from the environment if it is NULL. The caller must free them,
 * even on failure. */
enum error_code s3_keys_read(const char *path, struct s3_keys *keys, struct error *error);
bool s3_keys_equal(const struct s3_keys *a, const struct s3_keys *b);
void s3_keys_free(struct s3_keys *keys);
