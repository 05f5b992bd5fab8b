/* Decides which invalidations a connection gets, from its requests and the events of its keys.
 *
 * Replies and events arrive by different routes, so log indexes decide their order. A key is
 * registered when its read is submitted. A reply that is older than the key's last event, or whose
 * key is no longer registered, is directly followed by an invalidation. An invalidation therefore
 * neither overtakes the reply that it cancels nor waits for unrelated replies, and it is always
 * safe to forget a key after invalidating it.
 *
 * As in Redis, keys of the same name in different databases count as one. */
#pragma once

#include "node/sessions/tracking/footprint.h"
#include "node/sessions/tracking/key_table.h"
#include "node/sessions/tracking/redirect.h"

struct invalidator {
    struct session *session;
    struct redirect *redirect; /* owned; NULL if the session gets its own invalidations */
    struct key_table keys;
    struct trie prefixes;      /* empty except in broadcast mode */
    struct list_node requests; /* without a reply, oldest first */
    uint64_t n_submitted;
    uint64_t n_replied;
    bool awaits_reply; /* An event was declined until the next reply. */
    bool is_flushed;   /* The last invalidation was for everything, and no reply has followed. */
};

void invalidator_init(struct invalidator *invalidator, struct session *session,
                      struct feed_reader *reader);
void invalidator_free(struct invalidator *invalidator);

void invalidator_add_prefix(struct invalidator *invalidator, struct slice name);
/* Registers the prefixes with the reader, after either has changed. */
void invalidator_follow_prefixes(struct invalidator *invalidator);

/* Whether the client may hold values. In broadcast mode, it may have read them elsewhere. */
bool invalidator_is_needed(const struct invalidator *invalidator);
/* Invalidates everything. Redis omits the keys only after FLUSHDB, and some clients ignore such a
 * push. This therefore names the keys, and adds that push only if it cannot name all at once. */
void invalidator_flush(struct invalidator *invalidator);
/* Invalidates everything without naming keys, as FLUSHDB does in Redis. */
void invalidator_clear(struct invalidator *invalidator);
/* Whether invalidator_resume() can name more keys of an earlier flush. */
bool invalidator_is_due(const struct invalidator *invalidator);
void invalidator_resume(struct invalidator *invalidator);
/* If this returns false, events have to wait in the feed's history. */
bool invalidator_accepts_events(const struct invalidator *invalidator);

/* Takes the footprint of a submitted request. The reader will be offered all events after
 * `feed_index`, which is 0 if it is closed. With a `proof`, the write's events are suppressed. */
void invalidator_on_request(struct invalidator *invalidator, struct footprint *footprint,
                            enum change_proof proof, uint64_t feed_index);
/* Follows the reply to the oldest request. All events up to `delivered_index` have been handled. */
void invalidator_on_reply(struct invalidator *invalidator, const struct result *result,
                          uint64_t index, uint64_t delivered_index);
/* Returns false if the event has to be offered again. */
bool invalidator_on_event(struct invalidator *invalidator, struct slice name, uint64_t index);
