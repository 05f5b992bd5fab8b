/* Encodes requests and counts replies for each protocol. Pure.
 *
 * Replies are counted but not matched to requests. A connection sends only SETs and GETs of
 * existing keys, so any other reply is an error. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"

enum { KEY_SIZE = 16 };

struct request {
    const char *token; /* token of the project `default` or of an etcd user, or empty */
    bool is_get;
    const char *key; /* KEY_SIZE characters */
    struct slice value;
    int64_t ttl_s;   /* TTL of a SET, or 0 */
    uint32_t number; /* position on its connection, from 0 */
};

struct dialect {
    const char *tls_protocol; /* for ALPN, preceded by its length, or NULL */
    /* Writes what a new connection sends first. Returns the number of replies to wait for. */
    unsigned (*greet)(struct buffer *out, const char *token);
    void (*ask)(struct buffer *out, const struct request *request);
    /* Consumes the complete replies at the front of `in`. Stores their size in *used, adds their
     * count to *n, and appends any required protocol response to `out`. */
    enum error_code (*take)(struct slice in, size_t *used, uint64_t *n, struct buffer *out,
                            struct error *error);
};

extern const struct dialect dialect_redis; /* RESP2 */
extern const struct dialect dialect_etcd;  /* gRPC over HTTP/2; no TTL */
extern const struct dialect dialect_rest;  /* Upstash REST; no TTL */
extern const struct dialect dialect_api;   /* /api/v1/value; no TTL */
