/* AWS Signature Version 4 ("Authenticating Requests: Using the Authorization Header"). libcurl's
 * own signing is not used, because its releases differ in how they treat queries and special
 * characters. */
#pragma once

#include "base/bytes.h"

struct s3_keys {
    char *access;
    char *secret;
    char *session; /* session token of temporary credentials, or NULL */
};

enum { S3_HASH_SIZE = 65, S3_TIME_SIZE = 17 };

struct s3_request {
    const char *method;
    const char *host;  /* the Host header, including any non-default port */
    const char *path;  /* percent-encoded, with a leading slash */
    const char *query; /* encoded NAME=VALUE pairs sorted by name, or "" */
    const char *region;
    const char *time;        /* 20261220T030000Z */
    const char *range;       /* this and the next two headers are signed unless NULL */
    const char *mark;        /* x-amz-meta-upload */
    const char *copy_source; /* x-amz-copy-source */
    char body_hash[S3_HASH_SIZE];
};

void s3_hash(struct slice body, char hash[S3_HASH_SIZE]);
/* Appends the value of the header Authorization. */
void s3_sign(const struct s3_request *request, const struct s3_keys *keys, struct buffer *out);
