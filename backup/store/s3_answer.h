/* Parses and classifies S3 responses. */
#pragma once

#include "backup/store/store.h"
#include "base/bytes.h"
#include "base/error.h"

enum s3_verdict {
    S3_SUCCESS,
    S3_TRANSIENT, /* a retry may succeed */
    S3_DENIED,    /* the credentials lack permission */
    S3_EXPIRED,   /* the credentials are invalid or have expired */
    S3_PERMANENT
};

/* Classifies a response by its status and body. A 2xx response can contain an error, because S3 may
 * send the status before the work is done. */
enum s3_verdict s3_classify_response(long status, struct slice text);

/* The position at which a paginated listing continues. */
struct s3_page_cursor {
    bool is_cut;         /* more pages follow */
    struct buffer token; /* continuation token; some stores omit it */
    struct buffer last;  /* the last key, including its prefix */
};

/* Adds the objects of a ListObjectsV2 page to `list`, without the first `skipped` bytes of their
 * keys, and updates `more`. Fails with ERROR_IO if the page is incomplete or malformed. */
enum error_code s3_parse_object_list(struct slice xml, size_t skipped, struct store_list *list,
                                     struct s3_page_cursor *more, struct error *error);

/* A queue of keys, each with a version id or an upload id. The owner frees `text`. */
struct s3_ids {
    struct buffer text;
    size_t offset;
};

/* Returns false at the end. The strings point into the queue. */
bool s3_ids_next(struct s3_ids *ids, const char **key, const char **id);

/* Queues the noncurrent versions and the delete markers of a ListObjectVersions page. Returns how
 * many it queued. */
size_t s3_parse_version_list(struct slice xml, struct s3_ids *noncurrent, struct s3_ids *markers);

/* Queues the uploads of a ListMultipartUploads page that began before a time such as
 * 2026-12-20T03:00:00, without the first `skipped` bytes of their keys. Returns how many. */
size_t s3_parse_upload_list(struct slice xml, size_t skipped, const char *before,
                            struct s3_ids *uploads);
