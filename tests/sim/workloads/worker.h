/* The base of the clients in workloads.h. It provides a connection to some node, think time,
 * timeouts, and idempotent writes that are retried until they get a reply. */
#pragma once

#include "tests/sim/platform/kernel.h"
#include "tests/sim/workloads/line.h"

enum { WORKER_NAME_SIZE = 32, WORKER_COMMAND_SIZE = 4096, WORKER_SESSION_ID_SIZE = 40 };

struct worker;

/* How a connection signs in if authentication is required. */
enum worker_login {
    WORKER_IN_PROJECT, /* for its project, which is created if it is missing */
    WORKER_AS_ADMIN,   /* as an administrator */
    WORKER_BY_TOKENS   /* The workload signs in by itself. */
};

struct worker_kind {
    size_t size; /* size of the struct that embeds the worker as its first member */
    enum worker_login login;
    bool is_patient; /* ignores a short reply timeout, with which its requests would pile up */
    void (*init)(struct worker *worker, unsigned number);
    /* Sends one or more commands. Called when none is in flight and `must_send_again` is false. */
    void (*act)(struct worker *worker);
    /* Handles the reply to command `at` (from 0) of the last call of `act`. */
    void (*reply)(struct worker *worker, unsigned at, const struct reply_value *value);
    /* Handles the final reply to an idempotent write. `value` is NULL if the session was lost and
     * the outcome is unknown. */
    void (*answered)(struct worker *worker, const struct reply_value *value);
    /* Called when the connection breaks. Idempotent writes are retried automatically. May be
     * NULL. */
    void (*down)(struct worker *worker);
    /* Handles a push message. May be NULL. */
    void (*pushed)(struct worker *worker, const struct reply_value *value);
    /* If this is NULL, the worker is done as soon as nothing is in flight. */
    bool (*is_done)(struct worker *worker);
};

struct worker {
    const struct worker_kind *kind;
    struct line *line;
    char project[WORKER_NAME_SIZE];
    bool listens; /* keeps running after the others have stopped, until is_done() */
    bool bound;   /* The connection has selected the project. */
    unsigned node;
    uint64_t epoch;
    unsigned n_asked;
    unsigned n_answered;
    unsigned n_setup_commands; /* setup commands sent before the first command of `act` */
    bool is_step_scheduled;
    uint64_t n_recent_ops;
    uint64_t last_reply_ns;

    char session[WORKER_SESSION_ID_SIZE]; /* empty if no session is open */
    uint64_t number;
    char idempotent_command[WORKER_COMMAND_SIZE]; /* the idempotent write in flight, or empty */
    bool must_send_again;
};

void worker_send(struct worker *worker, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Sends an idempotent write, whose reply goes to `answered`. It must be the last command of
 * `act`. */
void worker_send_idempotent(struct worker *worker, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Reconnects to another node, as if the connection had broken. */
void worker_switch_node(struct worker *worker);
/* Whether the error means that the command had no effect or has an unknown outcome. */
bool worker_is_refusal(const struct reply_value *value);
_Noreturn void worker_fail(const struct worker *worker, const char *what,
                           const struct reply_value *value);
extern const struct worker_kind worker_eviction, worker_generated, worker_orderer;

extern const struct worker_kind worker_pipeliner, worker_bank, worker_bulk, worker_full_queue,
    worker_quota, worker_scan, worker_feed_writer, worker_feed_reader, worker_publisher,
    worker_subscriber, worker_projects, worker_tokens, worker_collections, worker_producer,
    worker_consumer, worker_cache_writer, worker_cache_reader;
