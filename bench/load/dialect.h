/* What a connection of the load says to a server, and how it counts the answers. Pure.
 *
 * Answers are counted, not matched: a connection sends only SETs and GETs of existing keys,
 * and any other answer is an error. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"

enum { KEY_SIZE = 16 };

struct request {
    const char *token; /* of the project `default`, or empty */
    bool is_get;
    const char *key; /* KEY_SIZE characters */
    struct slice value;
    int64_t ttl_s;   /* of a SET; 0: none */
    uint32_t number; /* on its connection, from 0 */
};

struct dialect {
    /* Writes what a new connection sends first. Returns the number of replies to wait for. */
    unsigned (*greet)(struct buffer *out, const char *token);
    void (*ask)(struct buffer *out, const struct request *request);
    /* Takes what is whole at the front of `in`: its size goes to *used, the number of its answers
     * is added to *n. `out` gets what the protocol wants said in return. */
    enum error_code (*take)(struct slice in, size_t *used, uint64_t *n, struct buffer *out,
                            struct error *error);
};

extern const struct dialect dialect_redis; /* RESP2 */
extern const struct dialect dialect_etcd;  /* gRPC over HTTP/2; no TTL */
extern const struct dialect dialect_rest;  /* Upstash REST; no TTL */
extern const struct dialect dialect_api;   /* /api/v1/value; no TTL */
