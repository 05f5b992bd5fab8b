/* The shared code of logical clients.
 *
 * A logical client is a thread that runs one operation at a time and records it in the history.
 * After an unknown outcome it takes a new client number, because that operation may still take
 * effect concurrently with the next. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/prng.h"
#include "chaos/workload/link.h"
#include "chaos/workload/record.h"

enum via { VIA_LIBRARY, VIA_RESP, VIA_MIXED };

enum { CLIENTS_MAX = 1024, ARENA_SLOTS = 16, PROJECTS_OF_WORKLOAD = 4 };

struct client;

/* The definition of a workload. */
struct workload_kind {
    const char *name;
    unsigned weight; /* relative share of the clients */
    unsigned least;  /* minimum number of clients */
    double pace;     /* relative operation rate of each client */
    uint32_t rotate; /* operations after which a key or project is replaced; 0 for never */
    unsigned slots;  /* keys or projects in use at a time; at most ARENA_SLOTS */
    /* All run on the client's thread. */
    void (*begin)(struct client *client); /* opens client->link; may set client->own */
    void (*step)(struct client *client);  /* runs one step */
    /* Makes the final reads after all of the workload's clients have stopped. May be NULL. */
    void (*finish)(struct client *client);
    void (*end)(struct client *client); /* frees client->own; or NULL */
};

extern const struct workload_kind workload_register;
extern const struct workload_kind workload_large;
extern const struct workload_kind workload_counter;
extern const struct workload_kind workload_cas;
extern const struct workload_kind workload_bank;
extern const struct workload_kind workload_clear;
extern const struct workload_kind workload_quota;
extern const struct workload_kind workload_ttl;
extern const struct workload_kind workload_session;
extern const struct workload_kind workload_eventual;
extern const struct workload_kind workload_watch;
extern const struct workload_kind workload_collections;

/* The keys or projects in use, each with a unique number. They are replaced after `rotate`
 * operations, so that their histories stay short enough to search. The first slot is hot and gets
 * over a third of the operations. */
struct arena {
    pthread_mutex_t lock;
    uint32_t next;
    struct {
        uint32_t unit;
        uint32_t operations;
        bool is_open;
        bool is_being_opened;
    } slots[ARENA_SLOTS];
};

/* A workload in this run. */
struct group {
    const struct workload_kind *kind;
    struct load *load;
    ikv_client *library; /* shared by the group's clients */
    struct arena arena;
    unsigned n_clients;
    atomic_uint stepping; /* clients that have not ended */
    atomic_ullong ok;
    atomic_ullong failed;
    atomic_ullong unknown;
    void *shared; /* workload-specific state */
};

struct load {
    struct link_nodes nodes;
    const char *seeds;
    struct record *record;
    enum via via;
    uint64_t seed;
    double rate; /* total operations per second; 0 for unlimited */
    unsigned n_clients;
    uint32_t timeout_ms;
    uint64_t finish_by; /* deadline for the final reads in ns; 0 until the clients are stopped */
    atomic_bool stopping;
    atomic_ullong next_operation;
    atomic_uint next_client;
};

struct client {
    struct group *group;
    struct load *load;
    unsigned index; /* in its group */
    uint32_t id;
    struct prng prng;
    struct link *link;
    struct answer answer; /* result of the current operation */
    uint64_t operation;   /* number of the current operation */
    struct buffer line;
    void *own;
    pthread_t thread;
};

/* To record an operation, call op_begin(), add fields and call op_invoke(). After running it, call
 * op_end(), add the result's fields and call op_done(). */

void op_begin(struct client *client, const char *op);
void op_text(struct client *client, const char *field, const char *text);
void op_bytes(struct client *client, const char *field, struct slice text);
void op_integer(struct client *client, const char *field, int64_t number);
void op_nil(struct client *client, const char *field);
void op_list(struct client *client, const char *field, const int64_t *numbers, size_t n);
/* Writes the invocation, including the target node. */
void op_invoke(struct client *client);
/* Begins the completion line with the outcome of client->answer. */
void op_end(struct client *client);
/* Writes the completion and counts its outcome. */
void op_done(struct client *client);
/* Begins the line of a watch event, which op_told() writes. */
void op_event(struct client *client, const char *op);
void op_told(struct client *client);

/* --- clients ---------------------------------------------------------------------------------- */

/* Whether the client should keep running. */
bool client_goes_on(const struct client *client);
/* Whether to retry a failed final read. Waits briefly first. */
bool client_tries_again(struct client *client);
/* Opens a link as --via says. */
struct link *client_open_link(struct client *client);
uint64_t client_below(struct client *client, uint64_t bound);
/* chaos-WORKLOAD-N */
void project_name(const struct group *group, uint32_t number, char *name, size_t size);
/* Generates a value that no other operation writes. */
void unique_value(struct client *client, char *text, size_t size);
/* Picks a key or project, and counts an operation towards `kind->rotate`. */
uint32_t arena_take(struct client *client);
/* Like arena_take(), for projects that need setup. If *must_open is set, the caller must open the
 * project and call arena_opened(). Returns false if another client is opening it. */
bool arena_take_open(struct client *client, uint32_t *unit, bool *must_open);
/* Abandons the unit if `is_open` is false. */
void arena_opened(struct client *client, uint32_t unit, bool is_open);
/* Returns the number of units created so far. They are numbered from 0. */
uint32_t arena_units(struct group *group);

/* The main function of a client's thread. `data` is the client. */
void *client_run(void *data);
void group_open(struct group *group);
void group_close(struct group *group);
