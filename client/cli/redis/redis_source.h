/* Scans and reads the keys of a running Redis, Valkey or KeyDB. redis_feed.h reports their changes.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/key_set.h"
#include "client/cli/redis/redis_client.h"
#include "formats/entries.h"

enum { SOURCE_BATCH_KEYS = 1000 };

struct redis_source {
    struct redis_client data;
    struct redis_client feed; /* open while changes are tracked */
    struct slice pattern;     /* selects keys; empty selects all */
    struct buffer cursor;     /* of the scan */
    struct key_set changed;   /* reported keys that the caller has not taken yet */
    bool was_flushed;         /* by FLUSHALL or FLUSHDB, which report no key names */
    uint64_t n_unmatched;     /* scanned keys that the pattern has excluded */
    uint64_t n_pongs;
    bool uses_notifications; /* instead of CLIENT TRACKING */
    unsigned database;       /* the last argument of redis_source_select() */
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
    REDIS_NOT_KEYV,  /* a Keyv value was expected, but this is not one */
    REDIS_CONFLICT,  /* another key has the same name in the project */
    REDIS_EXCLUDED,  /* not part of the Keyv data that the user has asked for */
    REDIS_KINDS
};

struct redis_item {
    struct entry entry; /* key: the caller's; value and ttl_ms: from redis_source_read() */
    enum redis_kind kind;
    size_t size;            /* of the value */
    redisReply *reply;      /* holds the value */
    struct buffer elements; /* holds that of a collection */
    uint64_t read_ms;       /* the monotonic time at which entry.ttl_ms was read */
    bool omits_entries;     /* of a stream, only the state and the groups are read */
    bool is_large;          /* the collection must be read in pages */
    bool is_paged;          /* it is also too large to be written with other keys */
    bool is_refused;        /* the project has not stored the value */
    bool has_copy;          /* the project's key of this name was written by this import */
};

static inline bool redis_item_is_collection(const struct redis_item *item) {
    return item->kind >= REDIS_HASH && item->kind <= REDIS_STREAM;
}

enum error_code redis_source_open(struct redis_source *source, const struct redis_url *url,
                                  const char *pattern, struct error *error);
void redis_source_close(struct redis_source *source);
enum error_code redis_source_count(struct redis_source *source, uint64_t *count,
                                   struct error *error);

struct redis_databases {
    unsigned used;                      /* a bit for each database from 1 to 15 that has keys */
    uint64_t n_keys;                    /* in these databases */
    uint64_t n_keys_in_unsupported_dbs; /* keys in databases above 15 */
    bool is_unknown;                    /* the user may neither list nor select them */
};
enum error_code redis_source_databases(struct redis_source *source,
                                       struct redis_databases *databases, struct error *error);
/* A source whose URL names a database accepts only 0, which stands for that database. */
enum error_code redis_source_select(struct redis_source *source, unsigned database,
                                    struct error *error);

bool redis_source_matches(const struct redis_source *source, struct slice key);
/* Adds the next matching keys to a set. *is_last marks the end of the scan. */
enum error_code redis_source_scan(struct redis_source *source, struct key_set *keys, bool *is_last,
                                  struct error *error);
/* Fills up to SOURCE_BATCH_KEYS items with the keys from *at on, and returns their number. */
size_t redis_items_take(struct redis_item *items, const struct key_set *keys, size_t *at);
/* Fills kind and size of up to SOURCE_BATCH_KEYS items. */
enum error_code redis_source_measure(struct redis_source *source, struct redis_item *items,
                                     size_t count, struct error *error);
/* Reads the values and TTLs of the string items, some of which may have been deleted since. Call
 * redis_items_free() afterwards, even on error. */
enum error_code redis_source_read(struct redis_source *source, struct redis_item *items,
                                  size_t count, struct error *error);
/* Returns what is left of the TTL by now, but at least 1 ms, or 0 if the key has none. */
int64_t redis_item_ttl_ms(const struct redis_item *item);
void redis_items_free(struct redis_item *items, size_t count);
