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
    uint8_t database;
    bool names_evictions;
    struct buffer prefix;
    uint64_t project_key; /* the project charged in host->projects, or 0 */
    uint64_t token;
    uint64_t incarnation;
    uint64_t checked;      /* any suspension up to this index has ended */
    uint64_t start;        /* only events after this index are delivered */
    uint64_t settled;      /* all events up to this index have been delivered */
    uint64_t last_push_ms; /* the time of the last push */
    bool needs_progress;   /* an event was delivered since the last progress report */
};

/* Memory that counts toward a project's share for a while. */
struct charge {
    uint64_t project_key;
    size_t bytes;
};

struct subscriptions {
    struct list_node subscribers;
    unsigned count[CHANNEL_KINDS];
    size_t bytes; /* the total size of all names */
    struct watch *watch;
    struct buffer channel;     /* scratch space for the current event's channel */
    uint64_t turn;             /* the loop iteration that `work` refers to */
    uint64_t work;             /* see subscriptions_have_budget() */
    struct charge message;     /* a large message in the output */
    struct charge reservation; /* see subscriptions_reserve() */
};

/* subscriptions.c */

/* Returns the session's subscription state, which is created on first use. */
struct subscriptions *subscriptions_of(struct session *session);
/* Ends the session if the revocation event is for `token`. */
void subscriptions_revoke(struct session *session, uint64_t token, uint64_t incarnation,
                          const struct machine_event *event);

/* watches.c */

void watch_free(struct watch *watch);
/* Idle watches report their progress, unless their feed is stale. */
void watches_tick(struct session_host *host, uint64_t now_ms);
