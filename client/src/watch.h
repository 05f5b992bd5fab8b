/* The state of a key watch, from ikv_watch_open() to ikv_watch_close(). */
#pragma once

#include "client/src/connection_state.h"

enum watch_state {
    WATCH_IDLE, /* waiting for the next connection attempt */
    WATCH_CONNECTING,
    WATCH_AUTHORISING, /* waiting for the reply to AUTH or PROJECT USE */
    WATCH_SELECTING,   /* waiting for the reply to SELECT */
    WATCH_STARTING,    /* waiting for the reply to WATCHKEYS */
    WATCH_RUNNING,
    WATCH_ENDED
};

struct ikv_watch {
    atomic_uint refs;   /* one for the application, and one for the loop until it detaches */
    ikv_client *client; /* holds a reference */
    struct ikv_project *project; /* holds a reference */
    ikv_bytes prefix;            /* the bytes follow the struct */
    ikv_watch_callback callback;
    void *data;

    /* The client's mutex protects these fields. */
    struct list_node pending_link; /* in client->pending_watches */
    bool is_closing;               /* ikv_watch_close() was called */
    bool is_detached;              /* the loop no longer uses the watch */
    pthread_cond_t detached;

    /* Only the thread that runs the loop may access the remaining fields. */
    struct list_node link; /* in client->watches */
    bool is_attached;
    enum watch_state state;
    struct pipeline *pipeline;  /* of its lane or its own connection, or NULL */
    struct node *excluded_node; /* the node that failed last; never dereferenced */
    struct timer timer;
    unsigned failures;          /* number of consecutive failures */
    unsigned n_without_history; /* consecutive nodes that no longer had the required history */
    bool resumes;            /* resume after `complete_index` instead of starting at the present */
    bool lacks_eviction;     /* this connection's node has refused the option EVICTED */
    bool lacks_project_use;  /* the server does not support PROJECT USE */
    uint64_t complete_index; /* all events up to this log index have been delivered */
    uint64_t partial_index;  /* log index of the last delivered event */
    uint64_t n_delivered;    /* number of events delivered for the index `partial_index` */
    uint64_t n_to_skip;      /* number of duplicate events to skip after a reconnect */
};

void watch_unref(struct ikv_watch *watch);

/* Only the thread that runs the loop may call the functions below. */
void watch_process_pending(ikv_client *client);
/* Continues a watch whose own connection has completed its handshake. */
void watch_on_connected(struct ikv_watch *watch);
/* Processes a reply or an event. */
void watch_on_reply(struct ikv_watch *watch, const ikv_value *value);
/* Restarts or ends a watch whose lane or connection was closed. */
void watch_lost(struct ikv_watch *watch);
/* Ends all watches with IKV_ERR_CLOSED. */
void watch_end_all(ikv_client *client);
