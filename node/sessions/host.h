/* What all sessions of a node share, and what they need from it. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/list.h"
#include "node/feed/channel_index.h"
#include "node/metrics/bounds.h"
#include "node/process/memory_ceiling.h"
#include "node/sessions/auth/logins.h"
#include "protocol/slot_map.h"

struct audit_log;
struct busy_keys;
struct credentials;
struct feed;
struct history_question;
struct keyring;
struct op;
struct project_limits;
struct requests;
struct slow_log;
struct status;

enum {
    SESSION_OUTPUT_DEFAULT = 8 * 1024 * 1024, /* max_output */
    SESSION_OP_BYTES = 8 * 1024 * 1024,       /* bytes of operations under way, plus one */
    SESSION_RUN = 32,                         /* commands that a session begins at a time ... */
    SESSION_RUN_BUSY = 8,     /* ... once all of the node's sessions have begun ... */
    SESSION_TURN_ALL = 128,   /* ... this many in the same turn of the loop */
    SESSION_READ_WINDOW = 16, /* reads under way at first; see call.c */
    SESSION_READ_WINDOW_MAX = 128,
    SESSION_LARGE_REPLY = 64 * 1024, /* a reply that narrows the window */
    SESSION_INPUT_SLACK = 64 * 1024, /* input that a session may always hold, bytes */
    /* All arguments of a command together may have max_value and this many bytes. */
    SESSION_REQUEST_SLACK = 512 * 1024,
    SESSION_CLIENT_NAME = 128, /* bytes of a name given by CLIENT SETNAME */
    SESSION_ADDRESS_SIZE = 64  /* "[IPv6]:port" and NUL */
};

/* What operators can ask of a cluster; the numbers travel between nodes. */
enum cluster_change {
    CLUSTER_CHANGE_NONE = 0,
    CLUSTER_ADD = 1,
    CLUSTER_REMOVE = 2,
    CLUSTER_REPLACE = 3,
    CLUSTER_TRANSFER = 4,
    CLUSTER_REBALANCE = 5,
    CLUSTER_DRAIN = 7 /* these go to other nodes, with a 6 that nobody asks for */
};

enum backup_task { BACKUP_TASK_BACKUP, BACKUP_TASK_ARCHIVE };

/* CLUSTER BACKUP. */
struct backup_request {
    enum {
        BACKUP_BEGIN,
        BACKUP_FILES, /* the same, of the shard's files as they are where that can be */
        BACKUP_STATE,
        BACKUP_READ,
        BACKUP_END,
        BACKUP_PROVED,
        BACKUP_PLAN,
        BACKUP_TROUBLE,
        BACKUP_FORGET
    } kind;
    unsigned shard;  /* BEGIN, FILES */
    uint64_t ticket; /* what BEGIN answered */
    uint64_t offset; /* READ */
    /* PROVED: the newest backup that was restored and recounted. */
    uint64_t begun_s; /* Unix time, 0: there is none */
    uint64_t size;
    uint64_t duration_ms;
    /* PLAN: begun_s of the newest that is whole, proved or not, and when the next one is due. */
    uint64_t next_s;
    /* TROUBLE */
    enum backup_task task;
    struct slice host;
    struct slice reason; /* empty: it is over */
};

/* The consecutive reports of one connection that omitted a shard. */
struct incomplete_reports {
    unsigned count;
    unsigned n_shards; /* that each of them had */
    uint64_t first_ms;
    uint64_t last_ms;
};

/* CLUSTER ARCHIVE. */
struct archive_request {
    struct incomplete_reports *incomplete; /* of the client's connection */
    const char *peer;                      /* the client's address */
    enum { ARCHIVE_STATE, ARCHIVE_READ, ARCHIVE_REPORT } kind;
    unsigned shard;  /* READ */
    uint64_t index;  /* READ: the first entry */
    uint64_t writer; /* REPORT: a number that the archiver has drawn */
    uint64_t age_ms; /* ... since this moment everything that was committed by then is archived */
    uint64_t gaps;   /* ... how often entries were gone before it had them */
    uint64_t place;  /* ... a number that stands for the directory; 0: it is an S3 store */
    unsigned n;      /* ... shards, all up to these entries */
    uint64_t archived[LIMIT_SHARDS];
};

/* CLUSTER RECOVER. */
struct recover_request {
    enum { RECOVER_PLAN, RECOVER_CONFIRM, RECOVER_STATUS, RECOVER_PROJECTS } kind;
    bool allows_empty; /* PLAN */
    uint64_t plan;     /* CONFIRM */
    /* PROJECTS lists those of `shard` in this node's replica or staged copy of `holder`. */
    uint64_t shard;
    uint64_t holder;
    bool is_staged;
    uint64_t cursor;
};

/* CLUSTER LEVEL. */
struct level_request {
    enum { LEVEL_SHOW, LEVEL_RAISE, LEVEL_AFTER } kind;
    uint64_t level;    /* RAISE */
    uint64_t after_ms; /* AFTER: so long after the last member's upgrade; INT64_MAX: never */
};

struct session_limits {
    const char *cluster;          /* its name */
    const char *http_url;         /* where clients reach HTTP; may be NULL */
    unsigned n_shards;            /* of the founding */
    const struct slot_map *slots; /* changes with splits; NULL: there are none */
    uint64_t max_value;           /* bytes */
    uint64_t default_quota;       /* bytes; only reported here, and applied by the leader */
    unsigned max_pipeline;        /* operations of a session under way */
    size_t max_output;            /* bytes of unsent replies, plus one reply */
    uint64_t max_input;           /* bytes of half-received commands, all sessions together */
    uint64_t max_replies;         /* bytes of unsent replies that projects share; 0: no limit */
    bool redirect;                /* connections begin with CLUSTER REDIRECT ON */
    uint64_t slow_us;    /* operations that take as long are told to on_slow; 0: none are */
    uint64_t slowlog_us; /* ... and these stand in SLOWLOG */
    unsigned max_project_connections; /* as in `projects` of the host, for messages */
    unsigned requests_per_second;     /* as in `projects` of the host, for messages */
};

/* An operation that took long. Never tells keys or values. */
struct session_slow {
    const char *command;  /* as in struct requests */
    struct slice project; /* empty when it is not known */
    unsigned shard;
    uint64_t duration_us;
    bool failed; /* it was answered with an error */
};

/* A login that was refused. Never tells what was shown. */
struct session_login {
    const char *peer; /* where it came from */
    enum login_kind kind;
    bool is_http;
    uint64_t id;       /* of the token or named credential that was presented, or 0 */
    struct slice user; /* who was tried; empty when that may have been a secret */
    uint64_t wait_ms;  /* refused unseen: it may be tried again after so long; 0: it was wrong */
};

/* What a session needs from the node. */
struct session_port {
    void *data;
    /* Takes the op until op->done; see router_submit(). */
    void (*submit)(void *data, struct op *op);
    /* Monotonic milliseconds. */
    uint64_t (*now_ms)(void *data);
    /* The same since the Unix epoch; only with session_host.slow_log. */
    uint64_t (*wall_ms)(void *data);
    /* What the node tells of itself now; valid until the next call. */
    const struct status *(*status)(void *data);
    /* Client address of the shard's leader; false when this node leads or knows of no leader that
     * it can reach. The host stays valid until the callback's caller returns to the event loop. */
    bool (*find_leader)(void *data, unsigned shard, const char **host, uint16_t *port);
    /* Fills in bytes that nobody can guess. */
    enum error_code (*random)(void *data, void *bytes, size_t size, struct error *error);
    /* CLUSTER ADD, REMOVE, REPLACE, DRAIN, TRANSFER (`shard`; node 0: any), REBALANCE. On refusal
     * the error tells why. */
    enum error_code (*change_cluster)(void *data, enum cluster_change change, uint64_t node,
                                      unsigned shard, struct error *error);
    /* CLUSTER BACKUP: appends the RESP value, or refuses. */
    enum error_code (*backup)(void *data, const struct backup_request *request, struct buffer *out,
                              int version, struct error *error);
    /* CLUSTER ARCHIVE: the same. */
    enum error_code (*archive)(void *data, const struct archive_request *request,
                               struct buffer *out, int version, struct error *error);
    /* CLUSTER LEVEL: the same. */
    enum error_code (*order_level)(void *data, const struct level_request *request,
                                   struct buffer *out, int version, struct error *error);
    /* CLUSTER RECOVER: the same. */
    enum error_code (*recover)(void *data, const struct recover_request *request,
                               struct buffer *out, int version, struct error *error);
    /* CLUSTER HEALTH: appends the RESP value. */
    void (*write_health)(void *data, struct buffer *out, int version);
    /* CLUSTER PLAN: the same. */
    void (*write_plan)(void *data, struct buffer *out, int version);
    /* CLUSTER HISTORY: the same. Times as in struct history_question; to_ms 0: now. */
    void (*write_history)(void *data, const struct history_question *question, struct buffer *out,
                          int version);
    /* The change feed; NULL: there is none. Must outlive the sessions. */
    struct feed *feed;
    /* This node's replica of the shard has the state of one: not so before its node was added to a
     * cluster, nor while a snapshot takes its place. May be NULL: always. */
    bool (*replica_is_whole)(void *data, unsigned shard);
    /* It has none, and the shard's feed has to be fetched first: see op.needs_feed. May be NULL. */
    bool (*feed_is_far)(void *data, unsigned shard);
    /* For session_host.requests, else NULL. Microseconds of the same clock as now_ms. */
    uint64_t (*now_us)(void *data);
    /* Slices are valid during the call. */
    void (*on_slow)(void *data, const struct session_slow *slow);
    /* Only with session_host.logins. The struct is valid during the call. */
    void (*on_login_refused)(void *data, const struct session_login *login);
    /* A client spoke another protocol and is refused; may be NULL. */
    void (*on_foreign)(void *data, const char *peer);
    /* How near memory is to its ceiling; may be NULL: there is none. */
    enum memory_level (*memory)(void *data, uint64_t *used, uint64_t *max);
    /* A bound was reached, and a line about it is due; may be NULL. `project` may be empty. */
    void (*on_bound)(void *data, enum bound bound, const char *peer, struct slice project,
                     const char *text);
};

struct reply_slot;

/* What all sessions of a node share. Must outlive the sessions and their operations. */
struct session_host {
    /* The cluster id if the cluster came from a restore or a forced recovery, else 0. Positions and
     * cursors carry it, so that those of an earlier cluster are refused. */
    uint64_t restored_id;
    bool is_departing; /* this node is about to leave the cluster, or has left it */
    struct session_limits limits;
    struct slot_map unsplit; /* for limits without slots */
    struct session_port port;
    const struct credentials *credentials; /* NULL: auth = off; set it before the first session */
    struct keyring *keyring;               /* NULL: there are no named credentials */
    struct audit_log *audit;               /* NULL: commands are not audited */
    struct logins *logins; /* NULL: not bounded, not counted; set it before the first session */
    /* Where commands are counted, NULL: they are not; set it before the first session. */
    struct requests *requests;
    struct slow_log *slow_log;   /* NULL: not kept */
    struct busy_keys *busy_keys; /* NULL: the same */
    uint32_t until_sample;     /* requests until the next whose keys count there; 0: none do ... */
    uint32_t sample_weight;    /* ... and for how many it stands */
    unsigned level;            /* see session_has_level() */
    struct list_node sessions; /* of struct session */
    struct list_node watches;  /* for node/sessions/pubsub/subscriptions.c */
    struct channel_index channels;
    bool subscribers_need_tick; /* see subscriptions_tick() */
    unsigned n_sessions;
    unsigned n_operations; /* operations of live and of dead sessions that are not completed */
    struct reply_slot *spare_slots; /* see call.c */
    unsigned n_spare_slots;
    unsigned turn_commands;  /* begun in this turn of the loop */
    uint64_t turn;           /* counts those turns */
    uint64_t turn_feed_work; /* see subscriptions_may_work() */
    uint64_t last_id;
    uint64_t input_bytes; /* held by the parsers */
    uint64_t reply_bytes; /* replies not sent yet, of all sessions */
    /* See reply_memory.h. Both lists hold sessions, oldest first. */
    uint64_t charged_reply_bytes;
    struct list_node backlogged;
    struct list_node reply_waiters;
    uint64_t grant_at_ms;
    struct bounds bounds;
    struct project_limits *projects; /* NULL: projects are not limited; set it before the first */
    struct session_stats stats;
};
