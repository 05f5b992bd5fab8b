/* What the parts of the clients share: client.c has their connections and replies, client_model.c
 * those whose histories are checked, client_ops.c what these do, client_owner.c those that have
 * keys for themselves. */
#pragma once

#include "base/bytes.h"
#include "chaos/check/history.h"
#include "tests/sim/client.h"
#include "tests/sim/line.h"

enum {
    PENDING_MAX = 8,
    PROJECT_KEYS = 4, /* of a project whose history is checked */
    OWNED_KEYS = 3,
    SHORT_TEXT = 40 /* a value of such a project, a session */
};

enum pending_kind {
    PENDING_META,
    PENDING_PROJECT, /* PROJECT CREATE, where tokens are asked for */
    PENDING_SESSION,
    PENDING_MODEL,
    PENDING_WRITE,
    PENDING_READ,
    PENDING_TOKEN
};

/* A project at a time: it gets a new name, and an empty store, when its history is long. */
struct generation {
    char name[32];
    struct history history;
    bool multi_key; /* operations on several keys occur: it is checked as a whole */
    unsigned users; /* operations under way */
    bool exists;    /* its project can be worked in */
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
    uint64_t acknowledged; /* when, 0: not */
    bool refused;          /* certainly not carried out */
};

struct owned {
    struct attempt *attempts; /* by sequence number; 0 is the empty beginning */
    uint64_t n;
    uint64_t capacity;
};

enum level { LEVEL_LINEARIZABLE, LEVEL_SESSION, LEVEL_EVENTUAL, LEVEL_BOUNDED };

struct pending {
    enum pending_kind kind;
    struct op op;
    bool other_name; /* asked for by another command that means the same */
    bool by_script;  /* and by a script of tests/sim/sandboxes.c */
    struct generation *generation;
    unsigned key;      /* of an owner */
    uint64_t sequence; /* of its write */
    uint64_t number;   /* of a numbered write, 0: not one */
    uint64_t reflects; /* its read must reflect what was acknowledged before this time */
};

struct client {
    unsigned number;
    bool is_owner;
    struct project *project;
    struct generation *bound; /* the connection is bound to this one's project */
    struct line *line;
    uint64_t epoch;    /* of the connection, so that late timers are recognised */
    struct buffer out; /* commands that are not sent yet */
    struct pending pending[PENDING_MAX];
    unsigned n_pending;
    bool idle_planned;
    uint64_t n_done;
    uint64_t n_since;
    uint64_t counter;

    /* Those that number their writes: one at a time, sent again until it is answered. */
    bool numbers_writes;
    bool only_reads;          /* goes on where a writer would wait: at a leader that is cut off */
    bool follows;             /* wants to be sent to the leader (CLUSTER REDIRECT) */
    unsigned sent_to;         /* by a node that does not lead; 0: nowhere */
    char session[SHORT_TEXT]; /* empty: none */
    uint64_t session_asked_at;
    unsigned session_slot; /* of the project in which it was opened */
    uint64_t n_numbered;
    bool has_retry;
    struct pending retry;

    /* Owners. */
    struct owned owned[OWNED_KEYS];
    enum level level;
    uint64_t stale_ms;
    uint64_t session_since; /* its session, at any level, reflects what was acknowledged before */
    char token[100];
    uint64_t token_since;
    bool leaving; /* goes to another node when the token is there */
};

struct client_counts {
    uint64_t operations;
    uint64_t checked;
    uint64_t unchecked;
};

extern struct client_counts client_counts;
const struct client_options *clients_options(void);

/* ---- connections (client.c) ---- */

/* Adds a command to the next ones to be sent, as words between blanks, and a place for its reply.
 */
struct pending *client_ask(struct client *client, enum pending_kind kind, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* The same with a value of any bytes as the last word. */
struct pending *client_ask_with(struct client *client, enum pending_kind kind, struct slice value,
                                const char *text);
/* Logs in for a project. Where a token is asked for they are a service, which may work in every
 * project that exists. */
void client_log_in(struct client *client, const char *project);
/* Makes a project; `generation`: NULL for the one of the owners. */
void client_make_project(struct client *client, struct generation *generation);
/* Nobody begins anything new in it. */
void client_forget(const struct generation *generation);

_Noreturn void client_fail(const struct client *client, const char *what,
                           const struct line_value *reply);
/* The server says that nothing was done. */
bool reply_is_refusal(const struct line_value *reply);
/* Nothing was done, and the client is led to another node. */
bool client_is_redirected(struct client *client, const struct line_value *reply);

/* ---- model clients ---- */

/* Draws an operation that the client may begin now, in the project that it is bound to. */
void op_draw(struct client *client, struct pending *pending);
/* The command, as words between blanks. */
enum { OP_TEXT = 512 };
void op_text(const struct pending *pending, char text[OP_TEXT]);

void model_start(void);
void model_finish(void);
struct project *model_project(unsigned number);
void model_send(struct client *client);
void model_answered(struct client *client, struct pending *pending, const struct line_value *reply);
/* The outcome stays unknown. */
void model_lost(struct pending *pending);
void generation_release(struct generation *generation);

/* ---- owners ---- */

/* Their project. */
#define OWNERS "owners"

void owner_start(struct client *client);
void owner_send(struct client *client);
void owner_set_level(struct client *client);
void owner_answered(struct client *client, struct pending *pending, const struct line_value *reply);
void owner_project_exists(void);
