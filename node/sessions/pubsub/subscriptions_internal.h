/* Shared by subscriptions.c (channels and patterns, and the session's side) and watches.c
 * (WATCHKEYS) only. */
#pragma once

#include "node/feed/feed.h"
#include "node/sessions/pubsub/subscriptions.h"

struct watch {
    struct list_node link; /* in host->watches */
    struct session *session;
    struct feed_reader reader;
    struct feed_interest interest;
    struct buffer prefix;
    uint64_t project_key; /* for which the prefix counts in host->projects, 0: none */
    uint64_t token;
    uint64_t start;   /* events behind this index are told */
    uint64_t settled; /* everything up to this index has been told */
    uint64_t told_ms; /* when anything was told last */
    bool has_news;    /* an event was told since `settled` was */
};

/* Memory that counts toward a project's share for a while. */
struct charge {
    uint64_t project_key;
    size_t bytes;
};

struct subscriptions {
    struct list_node subscribers;
    unsigned count[CHANNEL_KINDS];
    size_t bytes; /* of all names */
    struct watch *watch;
    struct buffer channel;     /* of the event being told */
    uint64_t turn;             /* of the host, in which ... */
    uint64_t work;             /* ... this much was done */
    struct charge message;     /* a large message in the output */
    struct charge reservation; /* see subscriptions_reserve() */
};

/* subscriptions.c */

/* Made when there is none yet. */
struct subscriptions *subscriptions_of(struct session *session);
/* Whether a push may be added to the session's output. */
bool subscriptions_have_room(const struct session *session);
/* Whether the session may compare an event with one more subscription in this turn of the loop.
 * If not, its events wait in the feed's history, and the session is resumed. */
bool subscriptions_may_work(struct session *session);
/* A token is gone: ends the session if a subscription was made under it. */
void subscriptions_revoke(struct session *session, uint64_t token,
                          const struct machine_event *event);

/* watches.c */

void watch_free(struct watch *watch);
/* Idle watches report their progress, unless their feed is stale. */
void watches_tick(struct session_host *host, uint64_t now_ms);
