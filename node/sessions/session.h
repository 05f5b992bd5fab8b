/* The state of a client's connection: for dispatch and the handlers of commands. */
#pragma once

#include "node/router/op.h"
#include "node/sessions/auth/access.h"
#include "node/sessions/host.h"
#include "node/sessions/output.h"
#include "node/sessions/transaction.h"
#include "protocol/resp.h"

struct subscriptions;
struct verb;

/* See reply_memory.h. */
struct reply_memory {
    struct list_node backlog; /* in host->backlogged while `charged` is not 0 */
    uint64_t key;             /* of the project that is charged */
    size_t charged;
    size_t converted; /* what the HTTP thread holds for a client that is not reading */
    bool is_evicted;

    struct list_node waiting; /* in host->reply_waiters, or alone */
    size_t wanted;
    size_t reserved;
    uint64_t until_ms; /* when the wait fails; 0 before it begins */
};

struct session {
    struct list_node link; /* in host->sessions */
    struct session_host *host;
    void (*wake)(void *data);
    void *wake_data;

    /* What commands show and change. */
    uint64_t id;
    char peer[SESSION_ADDRESS_SIZE];
    char local[SESSION_ADDRESS_SIZE];
    bool is_http;          /* serves a request of the HTTP API */
    bool is_one_request;   /* requests_per_second admits all of its commands or none */
    unsigned rate_charged; /* commands of that request that were charged */
    bool has_read_archive; /* the audit log has recorded that */
    int version;           /* RESP 2 or 3 */
    struct session_access access;
    uint64_t project_key; /* for which it counts in host->projects, 0: none */
    char name[SESSION_CLIENT_NAME + 1];
    uint64_t since_ms;
    uint64_t reset_ms;  /* when it was as a connection begins */
    uint64_t active_ms; /* of the last command */
    uint64_t commands;
    const struct verb *last_verb;
    bool closing;        /* takes no further commands; finished once all is answered and sent */
    const char *dropped; /* finished at once, for this reason */
    struct subscriptions *subscriptions; /* NULL before the first one */

    /* What reads of this connection ask for; see docs/guarantees.md. */
    enum read_level consistency;
    uint64_t max_stale_ms; /* READ_EVENTUAL: 0: any age will do */
    uint64_t *seen;        /* see session_seen(); for so many shards: */
    unsigned n_seen;

    bool redirect;   /* what only the leader can do is answered with -MOVED elsewhere */
    bool is_ioredis; /* according to CLIENT SETINFO */
    bool has_sent_readonly;
    bool has_slot_map;              /* the client has sent CLUSTER SLOTS or CLUSTER SHARDS */
    struct transaction transaction; /* MULTI and WATCH */
    struct incomplete_reports incomplete_reports; /* CLUSTER ARCHIVE */

    /* Input. */
    struct resp_parser *parser;
    struct resp_command pending; /* parsed, not yet carried out, when has_pending */
    const struct verb *pending_verb;
    const struct verb *pending_leaf; /* the same, or its subcommand that is named */
    uint64_t pending_us;             /* when the pending command was found */
    bool has_pending;
    bool input_ended;
    bool running;        /* inside session_resume() ... */
    uint64_t run_us;     /* ... which began then, the newest if it is over */
    size_t input_memory; /* counted in host->input_bytes */

    /* Operations under way. */
    struct list_node reply_slots; /* replies not yet in `output`, in order of the commands */
    unsigned reads;
    unsigned writes;
    unsigned scripts;     /* of these, calls of scripts */
    unsigned read_window; /* reads that may be under way */
    size_t op_bytes;      /* of the operations under way */
    bool blocked;         /* by a step that must be done before the next command; see call_step */
    struct reply_slot *again; /* whose step goes on with another operation */
    unsigned deferred;        /* reads that have to run again; see reply_memory.h */
    struct reply_slot *rerun; /* the one of them that is running */

    /* Replies. */
    struct output output;
    size_t unsent;        /* in `output` and at the shell */
    size_t queued;        /* in reply_slots */
    size_t reply_bytes;   /* of these two, as counted in the host's sum */
    struct buffer *reply; /* where the current command writes, NULL before it did */
    size_t reply_start;
    bool answered;       /* the current command has replied or submitted */
    struct buffer *push; /* where a push is being written, else NULL */
    size_t push_start;
    struct reply_memory reply_memory;
};

/* What a client can change is as it was when the connection began; subscriptions apart. */
void session_set_defaults(struct session *session);
/* Something is new for the connection. */
void session_notify(struct session *session);
/* Finishes the session at once; `reason` must stay valid. */
void session_drop(struct session *session, const char *reason);
/* Counts, and tells the node when a line is due. `text` may be NULL. */
void session_limits_reached(struct session_host *host, enum bound bound, const char *peer,
                            struct slice project, const char *text);
/* By the port's clock. */
uint64_t session_host_now_ms(const struct session_host *host);
uint64_t session_host_now_us(const struct session_host *host);
/* What the node tells of itself now; valid until the next call. */
const struct status *session_status(const struct session *session);
/* The cluster uses this feature level, or a later one. Cheap once it does. */
bool session_has_level(const struct session *session, unsigned level);
/* Fails unless the cluster uses the feature level that the command `name` requires. */
enum error_code session_host_require_level(struct session_host *host, unsigned level,
                                           const char *name, struct error *error);
/* The shard of the connection's project. */
unsigned session_shard(const struct session *session);
const struct slot_map *session_slots(const struct session *session);
/* The highest log index of a shard that was written or read. SESSION_SEEN_UNKNOWN: the session has
 * seen its projects in a shard that has split since, or came from a split; so the leader has to
 * answer until it has once. */
#define SESSION_SEEN_UNKNOWN UINT64_MAX
uint64_t session_seen(const struct session *session, unsigned shard);
/* `is_newest`: nothing that was acknowledged before lies behind that. */
void session_note_seen(struct session *session, unsigned shard, uint64_t index, bool is_newest);

static inline struct slice session_project(const struct session *session) {
    return slice_make(session->access.project, session->access.project_size);
}
