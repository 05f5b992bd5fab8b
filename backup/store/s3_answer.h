/* The XML that S3 stores answer with, as far as it is of use here. Pure. */
#pragma once

#include "backup/store/store.h"
#include "base/bytes.h"
#include "base/error.h"

enum s3_verdict {
    S3_GOOD,
    S3_PASSING, /* the same request may succeed in a moment */
    S3_DENIED,  /* with these keys */
    S3_EXPIRED, /* these keys are none, or none any more */
    S3_FINAL
};

/* What an answer to any request means, by its status and text. Some failures come behind a good
 * status, which was sent before the work was done. */
enum s3_verdict s3_answer_judge(long status, struct slice text);

/* Where a list goes on. */
struct s3_more {
    bool is_cut;         /* there is more */
    struct buffer token; /* what the next request says for it; some stores forget it */
    struct buffer last;  /* the last name, whole */
};

/* Adds the files of a list (ListObjectsV2) without the first `skipped` bytes of their names, and
 * replaces `more`. ERROR_IO: that is no whole list. */
enum error_code s3_answer_list(struct slice xml, size_t skipped, struct store_list *list,
                               struct s3_more *more, struct error *error);

/* A queue of keys, each with a version id or an upload id. The owner frees `text`. */
struct s3_ids {
    struct buffer text;
    size_t offset;
};

/* Returns false at the end. The strings point into the queue. */
bool s3_ids_next(struct s3_ids *ids, const char **key, const char **id);

/* Queues the noncurrent versions and the delete markers of a ListObjectVersions page. Returns how
 * many it queued. */
size_t s3_answer_versions(struct slice xml, struct s3_ids *noncurrent, struct s3_ids *markers);

/* Queues the uploads of a ListMultipartUploads page that began before a time such as
 * 2026-12-20T03:00:00, without the first `skipped` bytes of their keys. Returns how many. */
size_t s3_answer_uploads(struct slice xml, size_t skipped, const char *before,
                         struct s3_ids *uploads);
