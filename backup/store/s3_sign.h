/* Signatures of requests to S3, version 4 (AWS: "Authenticating Requests: Using the Authorization
 * Header"). Pure. libcurl signs, too, but each release of it reads queries and odd characters in
 * another way. */
#pragma once

#include "base/bytes.h"

struct s3_keys {
    char *access;
    char *secret;
    char *session; /* of temporary keys, else NULL */
};

enum { S3_HASH_SIZE = 65, S3_TIME_SIZE = 17 };

struct s3_request {
    const char *method;
    const char *host;  /* as the header has it, with a port that is not the usual one */
    const char *path;  /* encoded, with its / */
    const char *query; /* encoded, sorted by name, each name with a =; "" */
    const char *region;
    const char *time;        /* 20261220T030000Z */
    const char *range;       /* headers to be signed with the others; NULL */
    const char *mark;        /* x-amz-meta-upload */
    const char *copy_source; /* x-amz-copy-source */
    char body_hash[S3_HASH_SIZE];
};

void s3_hash(struct slice body, char hash[S3_HASH_SIZE]);
/* Appends the value of the header Authorization. */
void s3_sign(const struct s3_request *request, const struct s3_keys *keys, struct buffer *out);
