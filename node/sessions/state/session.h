/* The state of a client connection, shared by the dispatcher and the command handlers. */
#pragma once

#include "node/router/op.h"
#include "node/sessions/auth/access.h"
#include "node/sessions/auth/token_cache.h"
#include "node/sessions/client_quirks.h"
#include "node/sessions/host.h"
#include "node/sessions/in_flight.h"
#include "node/sessions/input.h"
#include "node/sessions/replies/reply_queue.h"
#include "node/sessions/shared/level.h"
#include "node/sessions/state/transaction.h"
#include "protocol/resp.h"

struct consumer;
struct meter;
struct monitor;
struct subscriptions;
struct tracking;
struct verb;
struct waiter;

/* See reply_memory.h. */
struct reply_memory {
    struct list_node backlog; /* in host->backlogged while `charged` is not 0 */
    size_t charged;           /* as MEMORY_REPLY_BACKLOG */
    size_t small;             /* as MEMORY_REPLIES; one of the two is 0 */
    size_t converted;         /* what the HTTP thread holds for a client that is not reading */
    bool is_evicted;

    struct list_node waiting; /* in host->reply_waiters, or unlinked */
    bool has_pending_write;   /* A write is waiting, or has just been admitted. */
    unsigned n_writes;        /* in flight that return values */
    bool is_wait_reported;
    size_t wanted;
    size_t reserved;
    uint64_t until_ms; /* when the wait fails; 0 before it begins */
};

/* See observe/monitors.h. */
struct monitoring {
    struct monitor *monitor;   /* NULL unless the client has sent MONITOR */
    uint64_t repeated_command; /* the value of session.commands when a waiting command reruns */
};

/* See memory.h. */
struct session_memory {
    struct memory_account *account; /* NULL only while the session is being freed */
    size_t connection_bytes;        /* as MEMORY_CONNECTIONS */
    size_t transport_bytes;         /* the part of it that the transport has reported */
    size_t queued_input_bytes;      /* the part of it for input that the transport holds */
    size_t subscribed_bytes;        /* its subscriptions and tracked keys, in any project */
};

/* What the session's project is charged for. */
struct session_usage {
    uint64_t project_key;      /* the selected project once it has admitted the session, or 0 */
    uint64_t connection_key;   /* the last project that admitted it, where it counts, or 0 */
    bool is_connection_exempt; /* does not count as one of its project's connections */
    bool is_one_request;       /* requests_per_second admits all of its commands or none */
    unsigned rate_charged;     /* commands of that request that were charged */
    struct meter *meter;       /* of the project that was last used, or NULL */
    bool is_metered;           /* The current command counts as a request. */
    size_t request_bytes;      /* the size of its arguments */
};

/* What the lanes of a connection share. See node/connections/multiplexer.h. */
struct multiplexing {
    uint32_t window; /* see protocol/frame.h */
    unsigned n_lanes;
    bool has_login; /* a lane has authenticated */
    struct token_cache tokens;
};

struct session {
    struct list_node link; /* in host->sessions */
    struct session_host *host;
    void (*wake)(void *data);
    void *wake_data;

    struct multiplexing *multiplexing; /* NULL unless the session has run CLIENT MULTIPLEX */
    struct session *parent;            /* for a lane, the session of its connection; else NULL */
    struct buffer context_error;       /* the reply of a lane's last CLIENT CONTEXT, if it failed */

    /* The state that commands report and change. */
    uint64_t id;
    char peer[SESSION_ADDRESS_SIZE];
    char local[SESSION_ADDRESS_SIZE];
    bool is_http;          /* serves a request of the HTTP API */
    bool has_read_archive; /* the first archive read has been audited */
    int version;           /* RESP 2 or 3 */
    struct session_access access;
    struct session_usage usage;
    struct session_memory memory;
    char name[SESSION_CLIENT_NAME_MAX + 1];
    char queued_name[SESSION_CLIENT_NAME_MAX + 1]; /* see transaction.sets_name */
    uint64_t since_ms;
    uint64_t reset_ms;  /* when the connection was opened or last reset */
    uint64_t active_ms; /* of the last command */
    uint64_t commands;
    const struct verb *last_verb;
    bool closing;        /* accepts no more commands, and ends once all replies are sent */
    const char *dropped; /* the reason given to session_drop(), or NULL */
    struct subscriptions *subscriptions; /* NULL before the first one */
    struct tracking *tracking;           /* NULL unless CLIENT TRACKING is on */
    struct monitoring monitoring;

    struct session_consistency consistency;

    bool redirect;            /* reply with -MOVED instead of forwarding to the leader */
    bool has_chosen_redirect; /* `redirect` is from CLUSTER REDIRECT, not the configuration */
    struct client_quirks quirks;
    bool has_slot_map;              /* the client has sent CLUSTER SLOTS or CLUSTER SHARDS */
    struct transaction transaction; /* MULTI and WATCH */
    struct incomplete_reports incomplete_reports; /* CLUSTER ARCHIVE */

    struct session_input input;
    struct pending_command pending;
    bool running;    /* session_resume() is running */
    uint64_t run_us; /* when its latest call began */

    struct session_ops ops;
    struct waiter *waiter;     /* the blocking command in progress, or NULL */
    struct consumer *consumer; /* NULL before the first blocking command */

    struct session_replies replies;
    struct reply_memory reply_memory;
};

/* Resets everything that a client can change, except its subscriptions. */
void session_set_defaults(struct session *session);
/* Wakes the transport, unless the session is already running. */
void session_notify(struct session *session);
/* Finishes the session at once; `reason` must stay valid, and is logged unless it is empty. */
void session_drop(struct session *session, const char *reason);
/* Counts that a limit was reached, and logs it at a limited rate. `text` may be NULL. */
void session_limits_reached(struct session_host *host, enum client_limit client_limit,
                            const char *peer, struct slice project, const char *text);
/* Returns the node's current status, which is valid until the next call. */
const struct status *session_status(const struct session *session);
bool session_has_level(const struct session *session, unsigned level);
void session_set_name(struct session *session, struct slice name);
/* The shard of the connection's project. */
unsigned session_shard(const struct session *session);
const struct slot_map *session_slots(const struct session *session);
/* session_seen_index() returns the highest index of a shard that the session has written or read.
 * This value means that the session may have seen the shard's projects on the other side of a
 * split, or on an earlier connection, so reads go to the leader until it has replied once. The
 * lanes of a connection share these indexes. */
#define SESSION_SEEN_UNKNOWN UINT64_MAX
uint64_t session_seen_index(const struct session *session, unsigned shard);
/* `is_newest` means that `index` covers every write that was acknowledged before the operation. */
void session_note_seen(struct session *session, unsigned shard, uint64_t index, bool is_newest);

/* Whether the pending command has not been executed, and will be dispatched again later. */
static inline bool session_command_waits(const struct session *session) {
    return (session->pending.awaited_level | session->pending.settings_deadline_ms |
            session->pending.is_draining) != 0;
}

/* Returns the reply of the command that is being dispatched, which is empty if the command has
 * submitted an operation. */
static inline struct slice session_local_reply(const struct session *session) {
    const struct buffer *out = session->replies.current;
    size_t start = session->replies.current_start;
    return out != NULL ? slice_make(out->data + start, out->size - start) : (struct slice){0};
}

static inline struct slice session_project(const struct session *session) {
    return slice_make(session->access.project, session->access.project_size);
}

/* Returns the project name for operations on keys: that of the selected database. */
static inline struct slice session_database(const struct session *session) {
    const struct session_access *access = &session->access;
    return access->database == 0 ? session_project(session)
                                 : slice_make(access->database_name, 2U + access->project_size);
}
