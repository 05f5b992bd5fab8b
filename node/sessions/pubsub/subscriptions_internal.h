/* Shared by the files of this directory only. */
#pragma once

#include "node/feed/feed.h"
#include "node/router/op.h"
#include "node/sessions/pubsub/grant.h"
#include "node/sessions/pubsub/subscriptions.h"

/* A session's subscriptions in one project. */
struct subscriber {
    struct list_node link; /* in subscriptions->subscribers */
    struct session *session;
    struct feed_reader reader; /* closed while the feed is off */
    struct grant grant;
    uint64_t start;            /* only events after this index are delivered */
    uint64_t delivered_index;  /* a lower bound, for a reader that is behind */
    struct list_node draining; /* see drain.c */
    struct buffer project;
    uint64_t project_key; /* the project charged in host->projects, or 0 */
    size_t charged_bytes; /* the memory charged to that project */
    uint64_t created_ms;
    unsigned n_names;
    struct trie names[CHANNEL_KINDS];
    struct trie prefixes;          /* the patterns, by their literal prefixes */
    struct feed_interest all_keys; /* see feed_prefix_covers_all_keys() */
    unsigned n_all_keys_patterns;  /* patterns that need `all_keys` */
    /* Where to resume an event that was delivered in part: the number of its finished messages, and
     * the next pattern to compare if the exact channel is done. */
    unsigned n_delivered;
    bool is_channel_done;
    const struct name *next_pattern;
    bool has_messages;            /* it has received a published message */
    bool is_throttled;            /* an event waits for memory, a confirmation or the grant */
    struct op *barrier_read;      /* in flight, or NULL */
    struct list_node requested;   /* names that get their barrier from that read */
    struct list_node unrequested; /* names that need another read */
};

struct watch {
    struct list_node link; /* in host->watches */
    struct session *session;
    struct feed_reader reader;
    struct feed_interest interest;
    uint8_t database;
    bool names_evictions;
    struct buffer prefix;
    uint64_t project_key; /* the project charged in host->projects, or 0 */
    struct grant grant;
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
    struct drain *drain;       /* NULL unless a command waits for events */
    uint64_t n_confirmations;  /* calls of subscriptions_confirm() */
    bool is_first_unconfirmed; /* The client has not been told of any of its subscriptions. */
    struct buffer channel;     /* scratch space for the current event's channel */
    uint64_t turn;             /* the loop iteration that `work` refers to */
    uint64_t work;             /* see subscriptions_have_budget() */
    struct charge message;     /* a large message in the output */
    struct charge reservation; /* see subscriptions_reserve() */
};

/* subscriptions.c */

/* Returns the session's subscription state, which is created on first use. */
struct subscriptions *subscriptions_of(struct session *session);

/* Submits a linearizable read of the subscriber's project. `done` must free it. */
struct op *subscriber_read_index(const struct subscriber *subscriber, op_done done, void *data);

/* watches.c */

void watch_free(struct watch *watch);
/* Idle watches report their progress, unless their feed is stale. */
void watches_tick(struct session_host *host, uint64_t now_ms);
