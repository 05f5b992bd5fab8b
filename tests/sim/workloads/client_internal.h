/* Shared by the client files. client.c handles connections and replies, client_model.c runs the
 * model clients, client_ops.c generates their operations, and client_owner.c runs the owners. */
#pragma once

#include "base/bytes.h"
#include "chaos/check/collection_commands.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/workloads/line.h"

enum {
    PENDING_MAX = 8,
    PROJECT_KEYS = 4, /* keys in a project of the model clients */
    OWNED_KEYS = 3,
    SHORT_TEXT_SIZE = 40 /* size of a model value or a session ID */
};

enum pending_kind {
    PENDING_META,
    PENDING_PROJECT, /* PROJECT CREATE, if authentication is required */
    PENDING_SESSION,
    PENDING_MODEL,
    PENDING_WRITE,
    PENDING_READ,
    PENDING_TOKEN
};

/* One incarnation of a project. When its history gets long, the clients move to an empty project
 * with a new name. */
struct generation {
    char name[32];
    struct history history;
    enum workload workload; /* key, store or collections */
    unsigned type;          /* of its collections */
    unsigned users;         /* operations in flight */
    bool exists;            /* The project has been created. */
    bool closed;
};

struct project {
    unsigned number;
    unsigned n_generations;
    bool multi_key;
    struct generation *now;
};

/* A write of an owner to one of its keys. */
struct attempt {
    bool is_delete;
    uint32_t size;
    uint64_t acknowledged; /* time of the acknowledgment, or 0 */
    bool refused;          /* The write certainly had no effect. */
};

struct owned {
    struct attempt *attempts; /* by sequence number; 0 is the initial, absent state */
    uint64_t n;
    uint64_t capacity;
};

enum level { LEVEL_LINEARIZABLE, LEVEL_SESSION, LEVEL_EVENTUAL, LEVEL_BOUNDED };

struct pending {
    enum pending_kind kind;
    struct op op;
    struct collection_command command; /* in a project with collections */
    bool uses_alias;                   /* sent as an equivalent command */
    bool by_script;                    /* sent as a script of tests/sim/platform/sandboxes.c */
    struct generation *generation;
    unsigned key;                /* index of the owner's key */
    uint64_t sequence;           /* index of the owner's write attempt */
    uint64_t number;             /* ONCE sequence number, or 0 */
    bool acknowledges;           /* sent with DONE, because a refusal has asked for it */
    uint64_t must_see_before_ns; /* The read must see all writes acknowledged before this time. */
};

struct client {
    unsigned number;
    bool is_owner;
    struct project *project;
    struct generation *bound; /* the project that the connection has selected */
    struct line *line;
    uint64_t epoch;    /* counts connections, to detect stale timers */
    struct buffer out; /* commands that are not sent yet */
    struct pending pending[PENDING_MAX];
    unsigned n_pending;
    bool is_step_scheduled;
    uint64_t n_done;
    uint64_t n_recent_ops;
    uint64_t counter;

    /* Uses idempotent writes, one at a time, and retries each until it gets a reply. */
    bool uses_idempotent_writes;
    bool only_reads; /* Never blocks on a write, so it keeps reading from a partitioned leader. */
    bool follows_redirects;        /* uses CLUSTER REDIRECT */
    unsigned redirect_node;        /* the node named by the last -MOVED, or 0 */
    char session[SHORT_TEXT_SIZE]; /* empty if no session is open */
    uint64_t session_asked_at;
    unsigned session_slot; /* slot of the project that opened the session */
    uint64_t n_idempotent_writes;
    bool has_retry;
    struct pending retry;

    /* Owners. */
    struct owned owned[OWNED_KEYS];
    enum level level;
    uint64_t stale_ms;
    uint64_t session_since; /* Session reads must see all writes acknowledged before this time. */
    char token[100];
    uint64_t token_since;
    bool leaving; /* moves to another node once the pending replies have arrived */
};

struct client_counts {
    uint64_t operations;
    uint64_t checked;
    uint64_t unchecked;
};

extern struct client_counts client_counts;
const struct client_options *clients_options(void);

/* ---- connections (client.c) ---- */

/* Queues a command of space-separated arguments, and returns the slot for its reply. */
struct pending *client_send_command(struct client *client, enum pending_kind kind,
                                    const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Like client_send_command(), with a binary value as the last argument. */
struct pending *client_send_command_with(struct client *client, enum pending_kind kind,
                                         struct slice value, const char *text);
/* Selects a project. If authentication is required, the client signs in as `service`, which can
 * access every existing project. */
void client_log_in(struct client *client, const char *project);
/* Creates a project. `generation` is NULL for the owners' project. */
void client_make_project(struct client *client, struct generation *generation);
/* Stops all clients from starting operations in this generation. */
void clients_leave_generation(const struct generation *generation);

_Noreturn void client_fail(const struct client *client, const char *what,
                           const struct reply_value *reply);
/* Whether the error guarantees that the command had no effect. */
bool reply_is_refusal(const struct reply_value *reply);
/* Returns true for -MOVED, and makes the client reconnect to the named node. */
bool client_is_redirected(struct client *client, const struct reply_value *reply);

/* ---- model clients ---- */

/* Picks a random operation that the client may start in its current project. */
void op_draw(struct client *client, struct pending *pending);
/* Formats the operation as a command with space-separated arguments. */
enum { OP_TEXT_SIZE = 512 };
void op_text(const struct pending *pending, char text[OP_TEXT_SIZE]);

/* Converts the reply to a command on collections to a history value. */
struct value collection_result(struct history *history, enum op_kind kind,
                               const struct reply_value *reply);

void model_start(void);
void model_finish(void);
struct project *model_project(unsigned number);
void model_send(struct client *client);
void model_answered(struct client *client, struct pending *pending,
                    const struct reply_value *reply);
/* Records the operation with an unknown outcome. */
void model_lost(struct pending *pending);
void generation_release(struct generation *generation);

/* ---- owners ---- */

/* The name of the owners' project. */
#define OWNERS_PROJECT "owners"

void owner_start(struct client *client);
void owner_send(struct client *client);
void owner_set_level(struct client *client);
void owner_answered(struct client *client, struct pending *pending,
                    const struct reply_value *reply);
void owner_project_exists(void);
