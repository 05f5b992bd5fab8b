/* The XML that S3 stores answer with, as far as it is of use here. Pure. */
#pragma once

#include "backup/store/store.h"
#include "base/bytes.h"
#include "base/error.h"

/* Appends what stands in the first element of this name within `xml`; false: there is none. */
bool s3_answer_text(struct slice xml, const char *name, struct buffer *out);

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

/* Takes the next version from a list (ListObjectVersions): of that kind, "Version" or
 * "DeleteMarker", its whole name and its id, with a NUL each. False: there is none. */
bool s3_answer_version(struct slice *xml, const char *kind, struct buffer *name, struct buffer *id,
                       bool *is_latest);

/* Takes the next upload from a list (ListMultipartUploads) that was begun before that time, such as
 * 2026-12-20T03:00:00. Name, without its first `skipped` bytes, and id end with a NUL. False: there
 * is none. */
bool s3_answer_upload(struct slice *xml, size_t skipped, const char *before, struct buffer *name,
                      struct buffer *id);
