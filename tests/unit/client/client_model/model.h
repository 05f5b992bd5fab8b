/* The shared state of the client's random test. One thread runs the client and three fake nodes in
 * simulated time, so the seed determines every step. */
#pragma once

#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "client/include/invoke_kv.h"
#include "protocol/resp.h"
#include "protocol/slot_map.h"

enum { NODES = 3, PROJECTS = 3, HANDLES = 12, FIRST_PORT = 7101 };
enum { PROJECTS_MAX = 1300, CALLS_MAX = 72000, FIRST_SHARDS = 2, MODEL_SPLITS_MAX = 6 };
enum { SERVER_TOKENS_MAX = 1024, SERVER_ONCE_WINDOW = 65536, REPLY_BYTES_MAX = 400000 };
enum { DEFAULT_TIMEOUT_MS = 3000, SLOW_MS = 1000 };

/* Exits instead of failing the test, because cmocka must not jump out of the client's loop. */
#define REQUIRE(condition, subject)                                                                \
    ((condition) ? (void)0 : model_fail(__FILE__, __LINE__, #condition, subject))

struct context {
    unsigned project; /* 1 to PROJECTS_MAX, or 0 for none */
    char token;       /* 'a' and 'b' are valid, 'x' is wrong, and 0 is none */
    unsigned database;
    enum ikv_level level;
    unsigned max_stale_ms;
    bool creates;
};

struct handle {
    struct context context;
    ikv_project *project;
};

/* A call of the API. Its arguments contain "#ID", by which the nodes recognize it. */
struct model_call {
    unsigned id;
    struct context context;
    struct buffer request; /* the expected arguments, each followed by a space */
    struct buffer reply;
    char label[96];
    unsigned node; /* the ID of the node that must receive it, or 0 for any */
    bool writes;
    bool is_idempotent;
    bool needs_leader;
    bool exceeds_quota;
    bool found_no_project;
    bool is_calm;  /* It started after the client had time to recover. */
    bool is_alone; /* No other call is pending while it runs. */
    uint64_t deadline_ms;
    uint64_t min_position; /* what the session had seen when the call started */
    uint64_t position;
    const char *replica_error; /* the reply to every eventual read of it, or NULL */
    unsigned executions;
    unsigned arrivals;
    unsigned refused_context; /* the latest context whose error it has received */
    unsigned refusals;        /* how often it has received that error */
    bool is_held;             /* The nodes tell it to try again for as long as this is set. */
    const void *session;      /* the ONCE session in which it was executed */
    bool is_complete;
    uint64_t completed_ms;
    int error;
};

/* The state that the lanes of a connection share. */
struct peer {
    unsigned node;
    bool has_credential;
    bool is_multiplexed;
    uint64_t positions[PROJECTS_MAX + 1];
};

/* A node's side of a lane or of an ordinary connection. */
struct stream {
    struct peer *peer;
    struct buffer out;
    bool is_abandoned; /* The client has closed it, but its commands may still be executed. */
    struct context context;
    const char *context_error;
    unsigned context_id;
    char logins[PROJECTS_MAX + 1];
    unsigned n_logins;
    const struct model_call *latest[PROJECTS][4]; /* see check_order() */
    bool is_resumed;
    bool redirects;
    bool has_selected;
    bool is_in_transaction;
    bool is_aborted;
    struct buffer request;
    uint64_t next_event; /* 0 unless the stream is a watch */
    uint64_t progress_ms;
    uint64_t silent_until_ms;
};

struct model_node {
    bool has_lanes;
    enum { NODE_UP, NODE_DOWN, NODE_SILENT } state;
};

struct model {
    uint64_t seed;
    struct prng prng;
    ikv_client *client;
    enum { LOGIN_NONE, LOGIN_TOKENS, LOGIN_CREDENTIAL } login;
    bool uses_once;
    enum { LACKS_NOTHING, LACKS_ONCE, LACKS_TOPOLOGY, LACKS_PROJECT_USE } lacks;
    bool sends_garbage;
    bool
        has_short_writes; /* During faults, the client's sockets accept only parts of its output. */
    bool refreshes_often;
    bool has_default_limits;
    bool has_large_values;
    bool wants_large_part; /* One transaction is offered a command that exceeds its size limit. */
    bool is_settled;       /* The client has the current topology. */
    bool is_calm;
    unsigned fault_period; /* The mean number of opportunities per fault, or 0 for no faults. */
    struct model_node nodes[NODES + 1];
    unsigned leader; /* of shard 0, which determines the other leaders */
    unsigned n_members;
    unsigned n_stable_nodes; /* The client always knows the nodes up to this ID. */
    struct split splits[MODEL_SPLITS_MAX];
    unsigned n_splits;
    bool loses_replies;
    unsigned ordered_call_ms;     /* how long a lane needs for each call of order.c */
    const char *ordered_key;      /* If this is set, the new calls of order.c use only this key. */
    bool is_key_a_stuck;          /* The nodes refuse the calls of order.c that use the key "a". */
    const char *outage_error;     /* If this is set, the nodes refuse everything with it. */
    unsigned slow_project;        /* the project whose requests take SLOW_MS, or 0 */
    unsigned slow_login;          /* the project whose token takes SLOW_MS to check, or 0 */
    unsigned upload_bytes_per_ms; /* of each connection, or 0 for no limit */
    bool is_missing[PROJECTS_MAX + 1];
    bool was_found_missing[PROJECTS_MAX + 1];
    struct handle handles[HANDLES];
    struct model_call *calls;
    unsigned n_calls;
    unsigned n_pending;
    uint64_t position;
    uint64_t seen[PROJECTS_MAX + 1]; /* the positions that session handles have observed */
};

extern struct model model;

static inline _Noreturn void model_fail(const char *file, int line, const char *condition,
                                        const char *subject) {
    fprintf(stderr, "%s:%d: IKV_TEST_SEED=%llu violates %s: %s\n", file, line,
            (unsigned long long)model.seed, condition, subject);
    _Exit(1);
}

static inline unsigned draw(unsigned bound) {
    return (unsigned)prng_below(&model.prng, bound);
}

static inline bool draw_fault(void) {
    return model.fault_period > 0 && draw(model.fault_period) == 0;
}

static inline bool draw_garbage(void) {
    return model.sends_garbage && draw_fault() && draw(3) == 0;
}

/* Returns the first decimal number in the text, or 0. */
static inline unsigned number_in(struct slice text) {
    char start[24] = "";
    memcpy(start, text.data, text.size < sizeof start ? text.size : sizeof start - 1);
    return (unsigned)strtoul(start + strcspn(start, "0123456789"), NULL, 10);
}

static inline void require_context(const struct context *actual, const struct context *expected,
                                   const char *subject) {
    REQUIRE(actual->project == expected->project, subject);
    REQUIRE(actual->token == expected->token, subject);
    REQUIRE(actual->database == expected->database, subject);
}

/* network.c */
void network_start(void);
/* Advances the clock, and lets the nodes receive, execute and send. */
void network_step(unsigned elapsed_ms);
/* The existing connections carry nothing more, but neither side is told. */
void network_drop_silently(void);
/* Lets time pass without a step. If the client's machine is suspended, its monotonic clock stops.
 */
void network_pause(unsigned duration_s, bool is_suspended);
/* The time of the nodes, which includes those pauses. */
uint64_t network_now_ms(void);
unsigned network_count_connects(void);
unsigned network_count_connections(void);
unsigned network_count_lanes(void);

/* cluster.c */
unsigned cluster_slot_of(unsigned project);
unsigned cluster_leader_of(unsigned project);
/* May split a shard, and may add or remove the last node. */
void cluster_change(void);
void cluster_put_topology(struct buffer *out);
void cluster_require_known(void);

/* nodes.c */
void nodes_stop(void);
/* Ends every ONCE session, as a restore does. */
void nodes_expire_sessions(void);
void nodes_execute(struct stream *stream, unsigned argc, const struct slice *argv);

/* calls.c */
void calls_start_one(bool may_block);
void calls_start_on(const struct handle *handle, bool may_block);
struct model_call *calls_start_write(const struct handle *handle, uint32_t timeout_ms);
struct model_call *calls_start_upload(const struct handle *handle, size_t size,
                                      uint32_t timeout_ms);
struct model_call *calls_start_read(const struct handle *handle);

/* order.c */
/* The ONCE prefix of a request. */
struct once_prefix {
    struct once_session *session; /* NULL without a prefix */
    unsigned sequence;
    unsigned done;
    struct slice after; /* empty without AFTER */
};

/* Forgets the calls of the previous round. */
void order_model_start(void);
/* Starts a random call on a handle that keeps the order. */
void order_model_call(ikv_project *project, unsigned handle, uint32_t timeout_ms);
/* Executes a request that its session has accepted. `done` is the session's highest DONE. */
void order_model_execute(struct stream *stream, const struct once_prefix *once, unsigned done);
/* Requires that no call has failed while the calls that it waits for were making progress. */
void order_model_require_due_timeouts(void);
/* Checks the order of all calls, and returns how many have failed since the last check. */
unsigned order_model_check(void);

/* watches.c */
void watches_start(void);
void watches_step(void);
void watches_accept(struct stream *stream, unsigned argc, const struct slice *argv);
void watches_send(struct stream *stream);
void watches_require_current(void);
void watches_require_limits(void);
void watches_close(bool is_client_closed);
