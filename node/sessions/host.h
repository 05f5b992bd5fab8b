/* The state that all sessions of a node share, and their interface to the rest of the node. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/hash_table.h"
#include "base/limits.h"
#include "base/list.h"
#include "node/feed/channel_index.h"
#include "node/metrics/bounds.h"
#include "node/process/memory_blame.h"
#include "node/sessions/auth/logins.h"
#include "protocol/slot_map.h"

struct audit_log;
struct busy_keys;
struct credentials;
struct feed;
struct history_query;
struct keyring;
struct meters;
struct op;
struct project_limits;
struct requests;
struct slow_log;
struct statistics;
struct status;
struct taps;
struct waiters;

enum {
    SESSION_OUTPUT_DEFAULT = 8 * 1024 * 1024, /* max_output */
    /* The limit for bytes in flight, which one operation may exceed. */
    SESSION_OP_BYTES = 8 * 1024 * 1024,
    SESSION_COMMAND_BUDGET = 32,     /* commands that a session may start per loop iteration */
    SESSION_COMMAND_BUDGET_BUSY = 8, /* replaces SESSION_COMMAND_BUDGET in a busy iteration */
    BUSY_ITERATION_COMMANDS = 128,   /* An iteration is busy after this many commands in total. */
    SESSION_READ_WINDOW = 16,        /* the initial limit for reads in flight; see results.c */
    SESSION_READ_WINDOW_MAX = 128,
    SESSION_LARGE_REPLY = 64 * 1024, /* a reply that narrows the window */
    SESSION_INPUT_SLACK = 64 * 1024, /* bytes of input that a session may always buffer */
    /* The arguments of a command together may exceed max_value by this many bytes. */
    SESSION_REQUEST_SLACK = 512 * 1024,
    SESSION_CLIENT_NAME_MAX = 128, /* bytes of a name given by CLIENT SETNAME */
    SESSION_ADDRESS_SIZE = 64      /* "[IPv6]:port" and NUL */
};

/* The changes that an operator can request. The numbers are part of the peer protocol. */
enum cluster_change {
    CLUSTER_CHANGE_NONE = 0,
    CLUSTER_ADD = 1,
    CLUSTER_REMOVE = 2,
    CLUSTER_REPLACE = 3,
    CLUSTER_TRANSFER = 4,
    CLUSTER_REBALANCE = 5,
    CLUSTER_DRAIN = 7 /* Peers use 6 for a change that operators cannot request. */
};

enum backup_task { BACKUP_TASK_BACKUP, BACKUP_TASK_ARCHIVE };

struct backup_listing;

/* CLUSTER BACKUP. */
struct backup_request {
    enum {
        BACKUP_BEGIN,
        BACKUP_FILES, /* like BEGIN, but exports the shard's files unconverted if possible */
        BACKUP_STATE,
        BACKUP_READ,
        BACKUP_END,
        BACKUP_VERIFIED,
        BACKUP_PLAN,
        BACKUP_FAILURE,
        BACKUP_FORGET,
        BACKUP_LIST,
        BACKUP_SHOW /* CLUSTER BACKUPS */
    } kind;
    unsigned shard;  /* BEGIN, FILES */
    uint64_t ticket; /* the ID that BEGIN returned */
    uint64_t offset; /* READ */
    /* VERIFIED describes the latest backup that has passed a test restore. */
    uint64_t begun_s; /* Unix time, or 0 if there is no backup */
    uint64_t size;
    uint64_t duration_ms;
    /* PLAN: when the next backup is due. `begun_s` refers to the latest complete backup, verified
     * or not. */
    uint64_t next_s;
    /* FAILURE */
    enum backup_task task;
    struct slice host;
    struct slice reason;                  /* empty once the failure is resolved */
    const struct backup_listing *listing; /* LIST */
};

/* The consecutive reports of one connection that omitted a shard. */
struct incomplete_reports {
    unsigned count;
    unsigned n_shards; /* the number of shards in each of these reports */
    uint64_t first_ms;
    uint64_t last_ms;
};

/* CLUSTER ARCHIVE. */
struct archive_request {
    struct incomplete_reports *incomplete; /* of the client's connection */
    const char *peer;                      /* the client's address */
    enum { ARCHIVE_STATE, ARCHIVE_READ, ARCHIVE_REPORT } kind;
    unsigned shard;     /* READ */
    uint64_t index;     /* READ: the first entry */
    uint64_t writer;    /* REPORT: the archiver's random ID */
    uint64_t age_ms;    /* REPORT: everything that was committed this long ago is archived */
    uint64_t gaps;      /* REPORT: how often entries were truncated before they were archived */
    uint64_t target_id; /* REPORT: identifies the target directory; 0 for S3 */
    unsigned n;         /* REPORT: the number of shards, whose last archived indexes follow */
    uint64_t archived[LIMIT_SHARDS];
};

/* CLUSTER RECOVER. */
struct recover_request {
    enum { RECOVER_PLAN, RECOVER_CONFIRM, RECOVER_STATUS, RECOVER_PROJECTS } kind;
    bool allows_empty;   /* PLAN */
    bool allows_discard; /* PLAN and CONFIRM */
    uint64_t plan;       /* CONFIRM */
    /* PROJECTS lists the projects of `shard` in this node's replica or staged copy of `holder`. */
    uint64_t shard;
    uint64_t holder;
    bool is_staged;
    uint64_t cursor;
};

/* CLUSTER LEVEL. */
struct level_request {
    enum { LEVEL_SHOW, LEVEL_RAISE, LEVEL_AFTER } kind;
    uint64_t level; /* RAISE */
    /* AFTER: the delay after the last member's upgrade, or INT64_MAX for never. */
    uint64_t after_ms;
};

struct session_limits {
    const char *cluster;              /* the cluster's name */
    const char *http_url;             /* where clients reach HTTP; may be NULL */
    unsigned n_shards;                /* at bootstrap */
    const struct slot_map *slots;     /* changes with splits; may be NULL without splits */
    uint64_t max_value;               /* bytes */
    uint64_t default_quota;           /* bytes; only reported here, and applied by the leader */
    unsigned max_pipeline;            /* operations in flight per session */
    size_t max_output;                /* bytes of unsent replies, plus one reply */
    uint64_t max_input;               /* bytes of partial commands in all sessions */
    uint64_t max_replies;             /* bytes of unsent replies that projects share; 0: no limit */
    bool cluster_enabled;             /* for projects without that setting */
    bool redirect;                    /* connections begin with CLUSTER REDIRECT ON */
    bool has_plain_passwords;         /* without authentication, a password never names a project */
    uint64_t slow_us;                 /* the threshold for on_slow, or 0 to disable it */
    uint64_t slowlog_us;              /* the threshold for SLOWLOG */
    unsigned max_project_connections; /* for projects without a limit of their own */
    unsigned requests_per_second;     /* likewise */
};

/* Describes a slow operation, without its keys or values. */
struct session_slow_op {
    const char *command;  /* as in struct requests */
    struct slice project; /* empty when it is not known */
    unsigned shard;
    uint64_t duration_us;
    bool failed; /* it was answered with an error */
};

/* Describes a refused login, without its secret. */
struct session_refused_login {
    const char *peer; /* the client's address */
    enum login_kind kind;
    bool is_http;
    uint64_t id;       /* of the token or named credential that was presented, or 0 */
    struct slice user; /* empty if the name may be a secret */
    uint64_t wait_ms;  /* the retry delay of a throttled login, or 0 if the secret was wrong */
};

#define LIMITS_VERSION_UNKNOWN UINT64_MAX

/* What a session needs from the node. */
struct session_port {
    void *data;
    /* See router_submit(). */
    void (*submit)(void *data, struct op *op);
    /* Monotonic milliseconds. */
    uint64_t (*now_ms)(void *data);
    /* Milliseconds since the Unix epoch. Tests of sessions without a store may omit it. */
    uint64_t (*wall_ms)(void *data);
    /* Returns the node's current status, which is valid until the next call. */
    const struct status *(*status)(void *data);
    /* Looks up the client address of the shard's leader. Returns false if this node leads or knows
     * no reachable leader. The host is valid until control returns to the event loop. */
    bool (*find_leader)(void *data, unsigned shard, const char **host, uint16_t *port);
    /* Whether this node leads the shard or is in contact with its leader. May be NULL. */
    bool (*reaches_leader)(void *data, unsigned shard);
    /* Generates cryptographically secure random bytes. */
    enum error_code (*random)(void *data, void *bytes, size_t size, struct error *error);
    /* Requests a change of membership or leadership. Only CLUSTER_TRANSFER uses `shard`, and
     * accepts node 0 for any node. */
    enum error_code (*change_cluster)(void *data, enum cluster_change change, uint64_t node,
                                      unsigned shard, struct error *error);
    /* These implement CLUSTER BACKUP, ARCHIVE, LEVEL and RECOVER. Each appends a RESP value or
     * fails. */
    enum error_code (*backup)(void *data, const struct backup_request *request, struct buffer *out,
                              int version, struct error *error);
    enum error_code (*archive)(void *data, const struct archive_request *request,
                               struct buffer *out, int version, struct error *error);
    enum error_code (*change_level)(void *data, const struct level_request *request,
                                    struct buffer *out, int version, struct error *error);
    enum error_code (*recover)(void *data, const struct recover_request *request,
                               struct buffer *out, int version, struct error *error);
    /* These append the RESP replies to CLUSTER HEALTH, PLAN and HISTORY. */
    void (*write_health)(void *data, struct buffer *out, int version);
    void (*write_plan)(void *data, struct buffer *out, int version);
    /* A `to_ms` of 0 means the current time. */
    void (*write_history)(void *data, const struct history_query *question, struct buffer *out,
                          int version);
    /* The change feed, or NULL. It must outlive the sessions. */
    struct feed *feed;
    /* See router_replica_is_readable(). If this is NULL, every replica is readable. */
    bool (*replica_is_readable)(void *data, unsigned shard);
    /* Whether the shard's feed must first be fetched from another node (see op.needs_feed). May be
     * NULL. */
    bool (*feed_is_remote)(void *data, unsigned shard);
    /* Returns machine_state.limits, which is 0 if no project has settings of its own, or
     * LIMITS_VERSION_UNKNOWN without a local replica. Required only with session_host.meters. */
    uint64_t (*limits_version)(void *data, unsigned shard);
    /* Calls `work` on another thread, and then `done` on the event loop. Required only with
     * session_host.meters. */
    void (*offload)(void *data, void (*work)(void *), void (*done)(void *), void *job);
    /* The clock of now_ms in microseconds. Required only with session_host.requests. */
    uint64_t (*now_us)(void *data);
    /* Slices are valid during the call. */
    void (*on_slow)(void *data, const struct session_slow_op *slow);
    /* Required only with session_host.logins. The struct is valid during the call. */
    void (*on_login_refused)(void *data, const struct session_refused_login *login);
    /* Reports a client that was refused for using another protocol. May be NULL. */
    void (*on_wrong_protocol)(void *data, const char *peer);
    /* Returns the memory pressure. May be NULL if memory is unlimited. */
    enum memory_level (*memory)(void *data, uint64_t *used, uint64_t *max);
    /* Logs that a client has reached a limit. May be NULL, and `project` may be empty. */
    void (*on_limit_reached)(void *data, enum client_limit client_limit, const char *peer,
                             struct slice project, const char *text);
};

struct reply_slot;

enum { RENDERING_QUEUES = 4 };

/* The host must outlive its sessions and their operations. Set its optional modules before creating
 * the first session. Only the event loop uses it.
 *
 * Freeing a session subtracts its part from `n_sessions`, `n_lanes` and `memory`. Operations can
 * outlive their session, so `n_operations` can be positive without any session. Without a session,
 * `spare_slots` is empty.
 *
 * `backlogged` and `reply_waiters` are subsets of `sessions`. The fields `iteration_*` are valid
 * for the current `turn` only. */
struct session_host {
    /* The cluster id if the cluster came from a restore or a forced recovery, else 0. Positions and
     * cursors carry it, so that those of an earlier cluster are refused. */
    uint64_t restored_id;
    bool is_departing; /* this node is about to leave the cluster, or has left it */
    struct session_limits limits;
    struct slot_map unsplit; /* used if limits.slots is NULL */
    struct session_port port;
    const struct credentials *credentials; /* NULL if authentication is off */
    struct keyring *keyring;               /* NULL without named credentials */
    struct audit_log *audit;               /* NULL if commands are not audited */
    struct logins *logins;                 /* NULL if logins are neither throttled nor counted */
    /* Request metrics. Each of these three may be NULL. */
    struct requests *requests;
    struct slow_log *slow_log;
    struct busy_keys *busy_keys;
    struct requests *requests_at_reset; /* a copy from the last CONFIG RESETSTAT, or NULL */
    uint32_t requests_until_sample; /* requests until the next sample for `busy_keys`; 0 disables
                                       sampling */
    uint32_t sample_weight;         /* the number of requests that this sample represents */
    unsigned level;                 /* see session_has_level() */
    uint64_t old_level_until_ms;    /* see level_wait.c */
    bool is_level_rising;           /* a new cluster is passing through the older levels */
    bool has_settings_waiters;      /* see standalone.h */
    bool has_logged_split_password;
    bool has_level_waiters;    /* see level_wait.h */
    struct list_node sessions; /* of struct session */
    struct list_node watches;  /* for node/sessions/pubsub/subscriptions.c */
    struct list_node drains;   /* see pubsub/drain.h */
    struct channel_index channels;
    struct channel_index remote_channels; /* the mirror of the other nodes */
    struct trie freshness_probes;         /* by project; see tracking/freshness.h */
    struct trie redirect_sources;         /* see tracking/redirect_target.h */
    struct waiters *waiters;              /* NULL where commands never block, as in scripts */
    bool subscribers_need_tick;           /* see subscriptions_tick() */
    uint64_t subscriptions_tick_ms;       /* the time of that function's last call */
    uint64_t stale_grace_until_ms;        /* a stale feed disconnects nobody before this time */
    unsigned n_sessions;
    unsigned n_lanes;               /* how many of the sessions are lanes rather than connections */
    unsigned n_operations;          /* in flight, including those of closed sessions */
    struct reply_slot *spare_slots; /* see replies.c */
    unsigned n_spare_slots;
    unsigned iteration_commands;  /* commands started in this loop iteration */
    uint64_t turn;                /* counts loop iterations */
    uint64_t iteration_feed_work; /* see subscriptions_have_budget() */
    uint64_t last_id;
    struct memory_ledger memory;
    struct memory_blame blame; /* port.memory() updates this */
    /* The large input of the sessions that were not closing when they last reported it. */
    uint64_t reclaimable_input;
    /* See reply_memory.h. Both lists hold sessions, oldest first. */
    uint64_t largest_reply_bytes; /* of the arrays rendered since nothing was last charged */
    struct list_node backlogged;
    struct list_node reply_waiters;
    uint64_t grant_at_ms;
    struct list_node renderings[RENDERING_QUEUES]; /* see rendering.h */
    /* Returns the bytes that a RESP connection has written, and that the client's host has not
     * acknowledged. The listener sets this. */
    size_t (*unacknowledged_bytes)(void *wake_data);
    struct bounds bounds;
    struct project_limits *projects; /* NULL if projects have no limits */
    struct meters *meters;           /* NULL if usage is not counted; requires `projects` */
    struct statistics *statistics;   /* may be NULL; requires `meters` and `requests` */
    struct taps *taps;               /* NULL unless the cluster has a monitor */
    struct list_node monitors;       /* see observe/monitors.h */
    struct session_stats stats;
};

/* Each node has its own range of client IDs, so that any node can find a client. All ranges are
 * below 2^53, the largest exact integer in JavaScript. */
#define CLIENT_IDS_PER_NODE UINT64_C(100000000000)

static inline uint64_t first_client_id(uint64_t node) {
    return (node - 1) % 90001 * CLIENT_IDS_PER_NODE + 1;
}

static inline bool client_ids_share_node(uint64_t a, uint64_t b) {
    return (a - 1) / CLIENT_IDS_PER_NODE == (b - 1) / CLIENT_IDS_PER_NODE;
}

/* These read the port's monotonic clock. */
static inline uint64_t session_host_now_ms(const struct session_host *host) {
    return host->port.now_ms(host->port.data);
}

static inline uint64_t session_host_now_us(const struct session_host *host) {
    return host->requests != NULL ? host->port.now_us(host->port.data)
                                  : 1000 * session_host_now_ms(host);
}

static inline const struct slot_map *session_host_slots(const struct session_host *host) {
    return host->limits.slots != NULL ? host->limits.slots : &host->unsplit;
}
