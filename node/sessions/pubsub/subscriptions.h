/* What a connection is subscribed to: channels and patterns, for messages and keyspace
 * notifications, and at most one WATCHKEYS. Pushes go to the session's output between its replies.
 *
 * Each subscription belongs to the project that was current when it was made. While the client does
 * not read, at most SUBSCRIPTIONS_UNSENT_BYTES bytes of pushes wait; the rest waits in the feed's
 * history or falls out of it, which ends a WATCHKEYS with -GONE and drops a subscriber's
 * connection.
 *
 * Threads: the loop thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "node/feed/channel_index.h"
#include "node/sessions/pubsub/grant.h"

struct session;
struct session_host;

enum {
    SUBSCRIPTIONS_MAX = 100000,              /* channels and patterns of a connection */
    SUBSCRIPTIONS_BYTES = 32 << 20,          /* the total size of their names */
    SUBSCRIPTIONS_UNSENT_BYTES = 128 * 1024, /* pushes wait once this much output is unsent */
    SUBSCRIPTIONS_GRACE_MS = 4000,   /* a new subscriber outlasts a stale feed for this long */
    SUBSCRIPTIONS_PAUSE_MS = 2000,   /* a longer gap between ticks is a pause of the node */
    SUBSCRIPTIONS_PROGRESS_MS = 4000 /* an idle watch reports its progress this often */
};

uint64_t subscriptions_feed_index(const struct session *session);
/* Returns false if this node's replica cannot supply the events of the session's project. */
bool subscriptions_are_served(const struct session *session);
/* Returns whether the events come from another node, after an operation with `needs_feed`. */
bool subscriptions_feed_is_remote(const struct session *session);
/* See feed_is_stale(). */
bool subscriptions_are_stale(const struct session *session);
/* Closes the connection without a reply. Every client library then reconnects and subscribes again,
 * whereas an error would end the subscription for good. */
void subscriptions_drop_stale(struct session *session);

/* A replica that lags, or replays its log after a restart, applies messages that a reconnecting
 * client has already received elsewhere. A subscription therefore gets only the events after its
 * barrier, the index of a linearizable read. With SUBSCRIPTIONS_NO_BARRIER, that read is repeated
 * in the background. Earlier messages are dropped, whereas keyspace notifications are kept. */
bool subscriptions_need_barrier(const struct session *session);

/* Charges the project for the names of a command that has yet to add them, so that concurrent
 * commands cannot exceed its share together. Returns false, and charges nothing, if the names
 * exceed the limits of a connection. A session has at most one reservation. */
bool subscriptions_reserve(struct session *session, enum channel_kind kind,
                           const struct slice *names, unsigned n);
void subscriptions_end_reservation(struct session *session);
/* Subscribing twice is harmless. Returns false if the history no longer reaches back to `since`. */
bool subscriptions_add(struct session *session, enum channel_kind kind, struct slice name,
                       const struct access_check *check);
/* The events of added names wait for this call, so that they do not overtake the command's reply.
 */
void subscriptions_confirm(struct session *session);
/* Returns whether the client knows that it has a channel or pattern, and so expects messages. */
bool subscriptions_are_confirmed(const struct session *session);
void subscriptions_remove(struct session *session, enum channel_kind kind, struct slice name);
/* Gets an arbitrary subscribed name, which is valid until names are added or removed. Returns false
 * if there is none. */
bool subscriptions_pick_name(const struct session *session, enum channel_kind kind,
                             struct slice *name);
unsigned subscriptions_count(const struct session *session, enum channel_kind kind);

enum watch_start { WATCH_STARTED, WATCH_OFF, WATCH_GONE };
/* Starts watching the keys with `prefix`, either after *index or `from_now`. Sets *index to the
 * starting point or, with WATCH_GONE, to the oldest possible one. */
enum watch_start subscriptions_watch(struct session *session, struct slice prefix, bool from_now,
                                     uint64_t *index, const struct access_check *check);
/* Makes the started watch report an eviction as `evicted` instead of `del`. */
void subscriptions_name_evictions(struct session *session);
bool subscriptions_is_watching(const struct session *session);
/* These return the watched prefix, and the index up to which the ended watch has delivered
 * events. */
struct slice subscriptions_watched_prefix(const struct session *session);
uint64_t subscriptions_unwatch(struct session *session);

/* Whether a push may be added to the session's output. */
bool subscriptions_may_push(const struct session *session);
/* Whether the session may compare an event with one more subscription in this turn of the loop.
 * If not, its events wait in the feed's history, and the session is resumed. */
bool subscriptions_have_budget(struct session *session);

/* For connections/dispatch.c. */

/* While this is true, a RESP2 connection accepts only subscription commands. */
bool subscriptions_exist(const struct session *session);
/* Returns whether events are waiting and the output has space for them. */
bool subscriptions_are_due(const struct session *session);
void subscriptions_run(struct session *session);
/* Some output was sent. Only for a session whose `subscriptions` is set. */
void subscriptions_on_sent(struct session *session);
/* Ends all of the session's subscriptions and its watch. */
void subscriptions_free(struct session *session);
/* Reports the progress of watches, retries barriers, resumes throttled subscribers, and
 * disconnects the clients of stale feeds. */
void subscriptions_tick(struct session_host *host, uint64_t now_ms);
