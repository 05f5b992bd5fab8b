/* The keys of a running Redis, Valkey or KeyDB: all of them, and which ones change meanwhile.
 *
 * Changes come from the server's invalidation messages for client-side caches (CLIENT TRACKING in
 * broadcast mode), which need no configuration and tell the name of every key that is written,
 * expires or is evicted. They arrive on a connection of their own, and say nothing of values: a
 * name that came is read anew. Whoever reads all keys behind redis_source_follow(), and every
 * changed key after its name came, ends up with what the server has. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "client/cli/redis_link.h"
#include "formats/entries.h"
#include "formats/key_set.h"

enum { SOURCE_PORTION = 1000 };

struct redis_source {
    struct redis_link data;
    struct redis_link feed; /* open while changes are told */
    struct slice pattern;   /* of keys; size 0: all */
    struct buffer cursor;   /* of the scan */
    struct key_set changed; /* told, and not taken by the caller yet */
    bool was_emptied;       /* FLUSHALL or FLUSHDB: no names came */
    uint64_t n_pongs;
};

/* What a key holds. */
enum redis_kind {
    REDIS_STRING,
    REDIS_MISSING,
    REDIS_HASH,
    REDIS_LIST,
    REDIS_SET,
    REDIS_ZSET,
    REDIS_STREAM,
    REDIS_OTHER,
    REDIS_BAD_KEY,   /* empty, or longer than LIMIT_KEY_SIZE */
    REDIS_BAD_VALUE, /* longer than a server takes */
    REDIS_NOT_KEYV,  /* expected, and the value is something else */
    REDIS_KINDS
};

struct redis_item {
    struct entry entry; /* key: the caller's; value and ttl_ms: from redis_source_read() */
    enum redis_kind kind;
    size_t size;       /* of the value */
    redisReply *reply; /* holds the value */
};

enum error_code redis_source_open(struct redis_source *source, const struct redis_url *url,
                                  const char *pattern, struct error *error);
void redis_source_close(struct redis_source *source);
enum error_code redis_source_count(struct redis_source *source, uint64_t *count,
                                   struct error *error);

/* What one should know of the server: NULL, or a text for people. */
const char *redis_source_warning(struct redis_source *source);

/* From here on changes are told. ERROR_GENERIC: the server cannot, or must not. */
enum error_code redis_source_follow(struct redis_source *source, const struct redis_url *url,
                                    struct error *error);
/* Notes names that came; waits for the first of them for `wait_ms` at most. */
enum error_code redis_source_listen(struct redis_source *source, int wait_ms, struct error *error);
/* Changes are told as long as the connection for data is the same: this fails when it is gone. Also
 * keeps it, since servers close connections that say nothing. */
enum error_code redis_source_ping(struct redis_source *source, struct error *error);
/* Notes the names of all that was written before this call. */
enum error_code redis_source_settle(struct redis_source *source, struct error *error);

/* The next keys, an array that the caller frees. *is_last: there are no more. */
enum error_code redis_source_scan(struct redis_source *source, redisReply **keys, bool *is_last,
                                  struct error *error);
/* Fills kind and size of up to SOURCE_PORTION items. */
enum error_code redis_source_measure(struct redis_source *source, struct redis_item *items,
                                     size_t count, struct error *error);
/* Reads values and expiries of those that are strings; some may be missing by now. What they hold
 * is freed by redis_items_free(), also after an error. */
enum error_code redis_source_read(struct redis_source *source, struct redis_item *items,
                                  size_t count, struct error *error);
void redis_items_free(struct redis_item *items, size_t count);
