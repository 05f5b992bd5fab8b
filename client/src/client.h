/* The state of a client. Unless noted otherwise, only the thread that runs the event loop may
 * access it. Other threads submit work through the inbox, or borrow the loop (see loop.h).
 *
 * A request passes through these files:
 *
 *   operations.c   validates the arguments, on the caller's thread
 *   request.c      creates the request and adds it to the inbox
 *   route.c        selects a node and a connection, or delays the request
 *   order.c        delays a request until it can follow the earlier ones on its keys
 *   once.c         assigns a sequence number to a write
 *   lane.c         adds the request's context; switching.c does this for older servers
 *   pipeline.c     encodes the request and records that it awaits a reply
 *   turns.c        decides which lane sends next
 *   connection.c   sends the output and reads the reply
 *   route.c        completes or retries the request
 *
 * Only route.c routes and completes requests. The lower layers pass requests back to it through the
 * `to_route` list, which the loop drains before it sleeps. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "base/hash_table.h"
#include "base/limits.h"
#include "base/list.h"
#include "base/prng.h"
#include "client/include/invoke_kv.h"
#include "client/src/options.h"
#include "client/src/order_state.h"
#include "client/src/wheel.h"
#include "protocol/slot_map.h"

struct connection;

enum {
    CLIENT_SHARDS_MAX = LIMIT_SHARDS,
    CLIENT_NODES_MAX = 164, /* 132 members, plus 32 seeds that use other addresses */
    CLIENT_WATCHES_MAX = 16000,
    CLIENT_PROJECT_WATCHES_MAX = 1000,
    CLIENT_ADDRESS_SIZE = 272, /* buffer size for "host:port" */
    CLIENT_KEY_SIZE_MAX = 64 * 1024,
    CLIENT_ARGUMENTS_MAX = 65536 - 16, /* the server's argument limit, minus room for ONCE */
    /* An internal request that many projects need is sent in the name of one, whose shard or limits
     * may delay it. After this time, it is also sent in the name of another. */
    CLIENT_SHARED_REQUEST_PATIENCE_MS = 250,
    CLIENT_TEXT_SIZE = 256,
    CLIENT_PATH_SIZE = 256, /* space for a file path in an error message */
    CLIENT_READ_BUFFER_SIZE = 64 * 1024
};
/* Limits the total size of a request's arguments. The largest value fits with its key and
 * options. */
#define CLIENT_REQUEST_SIZE_MAX ((size_t)65 * 1024 * 1024)

/* The classes of traffic. They separate requests that would block each other (the server starts a
 * write only after it has answered the preceding reads) and requests that need different settings.
 * A project has one lane for each class. The control connection carries the lanes of all classes
 * except follower reads. A server without lanes needs one connection for each class. */
enum purpose {
    PURPOSE_WRITE,    /* writes; uses redirects instead of forwarding if the leader is known */
    PURPOSE_READ,     /* linearizable reads */
    PURPOSE_BULK,     /* large writes */
    PURPOSE_SESSION,  /* reads and writes of IKV_SESSION handles */
    PURPOSE_EVENTUAL, /* reads of IKV_EVENTUAL handles */
    PURPOSE_CONTROL,  /* topology queries, probes and node commands */
    PURPOSE_COUNT
};

/* The parsed reply to CLUSTER TOPOLOGY. */
struct topology {
    bool known;
    bool unsupported; /* the server lacks the command, so the client uses only its seeds */
    char cluster[CLIENT_TEXT_SIZE];
    unsigned n_shards;                   /* includes shards created by splits */
    struct slot_map slots;               /* topology_free() frees its `splits` array */
    uint32_t leaders[CLIENT_SHARDS_MAX]; /* each shard's leader ID, or 0 if unknown */
};

/* Identifies the thread that currently runs the event loop. See loop.h. */
enum loop_owner {
    LOOP_OWNER_THREAD, /* the client's background thread */
    LOOP_OWNER_NONE,   /* no thread; the next one that has work takes the loop */
    LOOP_OWNER_CALLER  /* an application thread inside an API function */
};

/* The client's idempotency session for one shard. */
struct shard_writes {
    ikv_client *client;       /* NULL until the first write to this shard */
    struct once *once;        /* the current session, or NULL */
    struct list_node waiting; /* writes that wait for a session or a sequence number */
    unsigned n_openings;      /* ONCE OPEN requests in flight */
    struct timer slow_opening_timer;
};

struct ikv_client {
    atomic_uint refs; /* one for ikv_open(), and one for each project handle and watch */

    /* These fields do not change after ikv_open(). */
    struct ikv_options options;
    char *default_name;  /* the project name in the seed URLs, or NULL */
    char *default_token; /* the project token in the seed URLs, or NULL */
    bool tls;
    struct tls_context *tls_context;
    unsigned char *fork_guard; /* points to a 1 in a page that the kernel zeroes after fork() */
    pthread_t thread;          /* unused if options.thread is 0 */

    /* These fields are shared between threads and protected by `mutex`. */
    pthread_mutex_t mutex;
    enum loop_owner loop_owner;
    pthread_cond_t loop_owner_changed;
    unsigned n_loop_borrows;    /* how often callers have borrowed the loop */
    unsigned consecutive_calls; /* consecutive blocking calls with no other request in flight */
    bool has_blocking_call;     /* the inbox holds a blocking call, which overrides ikv_cork() */
    struct list_node inbox;     /* submitted requests that the loop has not seen yet */
    struct list_node pending_watches; /* watches that the loop must start or stop */
    struct list_node resolved;        /* completed DNS lookups (struct resolution) */
    bool awake;                       /* the loop will check the inbox before it sleeps */
    unsigned corked;
    bool closing;
    unsigned n_watches;
    struct hash_table identities;
    uint64_t next_identity;
    int wake_fd;

    /* The number and total size of the requests in flight. Any thread may update them. */
    atomic_size_t n_requests;
    atomic_size_t n_bytes;

    /* Only the thread that runs the loop may access the remaining fields. */
    int epoll_fd;
    int alarm_fd;      /* a timerfd that wakes the application's loop; -1 with a thread */
    uint64_t alarm_ms; /* when alarm_fd expires, or 0 if it is not armed */
    uint64_t now_ms;
    /* The client's age, including the time for which its machine was suspended. The monotonic clock
     * omits that time, during which the servers go on. The age can be too high. */
    uint64_t age_ms;
    uint64_t previous_age_ms; /* before the last client_update_clock() */
    uint64_t wall_ms;
    struct wheel wheel;
    unsigned catch_up_polls; /* Timers wait for up to this many more polls; see loop.c. */
    struct prng prng;
    struct list_node
        active_requests;       /* all requests that the loop has accepted and not completed */
    struct list_node to_route; /* requests that route.c must route or complete */
    struct list_node awaiting_topology; /* requests that wait for the first topology */
    struct node *nodes[CLIENT_NODES_MAX];
    unsigned n_nodes;
    unsigned next_node; /* start position for round-robin node selection */
    struct topology topology;
    uint64_t slot_map_version; /* incremented whenever the slot map changes */
    /* When each shard was first reported to have no leader, or 0 if it has one. */
    uint64_t leaderless_since_ms[CLIENT_SHARDS_MAX];
    bool needs_topology_refresh; /* the topology may be outdated and needs a refresh */
    unsigned n_topology_queries; /* number of topology queries in flight */
    bool tries_next_token; /* new queries need not wait for those, whose token is refused or slow */
    unsigned topology_failures;
    /* The project that authenticates topology queries, or NULL. Holds a reference. */
    struct ikv_project *topology_project;
    bool has_topology_project_failed; /* the next project that is offered replaces it */
    uint64_t topology_received_ms;    /* when the last topology arrived */
    uint64_t topology_next_ms;        /* earliest time for the next topology query */
    struct timer topology_timer;
    struct timer slow_query_timer;
    void (*check_health)(struct connection *connection); /* health.h, a higher layer */
    /* The node for PURPOSE_SESSION or PURPOSE_EVENTUAL, or NULL if none is chosen yet. */
    struct node *nearest[PURPOSE_COUNT];
    struct list_node awaiting_nearest[PURPOSE_COUNT];
    bool session_used; /* a PURPOSE_SESSION connection has been established before */
    bool once_unsupported;
    struct client_order order;
    struct shard_writes shards[CLIENT_SHARDS_MAX];
    struct list_node connections;
    struct list_node dirty;              /* connections that have output to flush */
    struct list_node closed_connections; /* closed connections, freed at the end of the iteration */
    struct list_node closed_lanes;       /* likewise */
    struct list_node watches;
    bool stopping;
    bool has_run_callback; /* an application callback ran in this iteration */
    int last_error;        /* the most recent connection error */
    char last_error_text[CLIENT_TEXT_SIZE];
    char *read_buffer; /* a read buffer of CLIENT_READ_BUFFER_SIZE bytes */
};

void client_ref(ikv_client *client);
void client_unref(ikv_client *client);
/* Returns true if this process inherited the client through fork(). Thread-safe. */
bool client_is_forked(const ikv_client *client);
/* Records that the current thread is running a client's loop. The records form a per-thread
 * stack. */
struct client_run {
    const ikv_client *client;
    struct client_run *outer; /* set if a callback of another client called into this client */
};
void client_begin_run(struct client_run *run, const ikv_client *client);
void client_end_run(const struct client_run *run);
/* Returns true if the current thread is running the client's loop, as it is in a callback. */
bool client_is_loop_thread(const ikv_client *client);
/* Wakes the event loop. The caller must hold the client's mutex. */
void client_wake(ikv_client *client);
uint64_t clock_now_ms(void);
/* Advances now_ms and age_ms. */
void client_update_clock(ikv_client *client);
/* Passes a message to the application's log callback, if one is set. */
void client_log(const ikv_client *client, enum ikv_log_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Reports a connect, disconnect or leader change to the notice callback, if one is set. */
void client_notify(ikv_client *client, enum ikv_notice_type type, const char *node, uint32_t shard,
                   const char *message);
/* Records a connection error, to be reported by requests that time out without reaching a node. */
void client_note_failure(ikv_client *client, int error, const char *text);

/* Starts a thread with all signals blocked, so that signals reach the application's threads or stay
 * pending for signalfd() or sigwait(). If `thread` is NULL, the thread is detached. Returns false
 * if the thread cannot be created. */
bool thread_start(pthread_t *thread, void *(*run)(void *data), void *data);
