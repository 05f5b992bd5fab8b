/* The keys that one connection has cached, or has requests in flight for.
 *
 * Feed callbacks must not change interests, and a whole table is too much to free in one step. A
 * key that is no longer needed is therefore first retired, and freed later. When all keys
 * become invalid at once, they are *abandoned* until the client has been sent their names. */
#pragma once

#include "node/feed/feed.h"
#include "node/sessions/state/session.h"

/* A connection numbers its requests from 1. */
struct tracked_key {
    uint64_t changed_index; /* A reply from before this log index may be outdated. */
    uint64_t cached_index;  /* of the oldest reply that the client may hold, or 0 for none */
    uint64_t first_request;
    uint64_t last_request;
    uint64_t last_quiet_write; /* the last request whose event NOLOOP may have to suppress */

    /* Private to the table. */
    struct trie_member member;
    struct list_node link; /* in one of the table's lists */
    struct list_node own_writes;
    struct feed_interest interest;
    uint64_t epoch;       /* equals table->epoch while the key is active */
    uint64_t project_key; /* the project charged in host->projects, or 0 */
};

struct key_table {
    struct session *session;
    struct feed_reader *reader;
    struct trie names;
    struct list_node active; /* least recently used first */
    struct list_node abandoned;
    struct list_node retired;
    uint64_t epoch;
    uint64_t retired_epoch; /* The keys of all epochs up to this one are retired. */
    size_t bytes;
};

void key_table_init(struct key_table *table, struct session *session, struct feed_reader *reader);
/* These two return an active key, or NULL. */
struct tracked_key *key_table_find(const struct key_table *table, struct slice name);
struct tracked_key *key_table_oldest(const struct key_table *table);
/* Returns whether the limits of the connection and its project allow another key. */
bool key_table_has_room(const struct key_table *table);
/* Adds a key that is not active. Its public fields are zero, except that an abandoned key keeps its
 * `cached_index`. The reader must be open. */
struct tracked_key *key_table_add(struct key_table *table, struct slice name);
void key_table_touch(struct key_table *table, struct tracked_key *key);
void key_table_retire(struct key_table *table, struct tracked_key *key);
void key_table_abandon_all(struct key_table *table);
/* Returns NULL if no key is abandoned. */
struct tracked_key *key_table_first_abandoned(const struct key_table *table);
/* Includes the abandoned keys. */
void key_table_retire_all(struct key_table *table);
/* Frees up to `limit` retired keys. */
void key_table_collect(struct key_table *table, size_t limit);

/* Records that one of the key's events at `index` is from this request. */
void key_table_add_own_write(struct key_table *table, struct tracked_key *key, uint64_t request,
                             uint64_t index);
/* Consumes such a record, if there is one for `index`, and discards the earlier ones. */
bool key_table_take_own_write(struct key_table *table, struct tracked_key *key, uint64_t index);

static inline bool tracked_key_has_own_writes(const struct tracked_key *key) {
    return !list_empty(&key->own_writes);
}

static inline struct slice tracked_key_name(const struct tracked_key *key) {
    return key->member.node->name;
}
