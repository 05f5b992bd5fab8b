/* The state of a client. Everything here belongs to the client's thread (loop.c) unless it says
 * otherwise; other threads reach it through the inbox only, or take that thread's place (loop.h).
 *
 * A request's way:  operations.c   (caller's thread) checks what is asked for
 *                   request.c      makes the request, puts it into the inbox
 *                   route.c        picks node and purpose; parks it when there is none
 *                   once.c         numbers a write
 *                   pipeline.c     authorises its project, writes it
 *                   connection.c   reads its reply
 *                   route.c        looks at the reply: the request is over, or goes again
 *
 * Only route.c decides what becomes of a request. The files below it hand requests back in
 * `returned`, which the thread looks through before it sleeps. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "base/limits.h"
#include "base/list.h"
#include "base/prng.h"
#include "client/include/invoke_kv.h"
#include "client/src/options.h"
#include "client/src/wheel.h"
#include "protocol/slot_map.h"

enum {
    CLIENT_SHARDS = LIMIT_SHARDS,
    CLIENT_NODES = 164, /* known at a time: 132 members, and 32 seeds by other names */
    CLIENT_WATCHES = 1000,
    CLIENT_NAME_SIZE = 272, /* "host:port" */
    CLIENT_KEY_SIZE = 64 * 1024,
    CLIENT_ARGUMENTS = 65536 - 16, /* of a command; the server's limit less what ONCE adds */
    CLIENT_TEXT_SIZE = 256,
    CLIENT_PATH_SIZE = 256, /* of a file that a text names */
    CLIENT_SCRATCH = 64 * 1024
};
/* All arguments of a request together: the largest value with names and options. */
#define CLIENT_REQUEST_SIZE ((size_t)65 * 1024 * 1024)

/* A node has up to one connection for each purpose. They keep apart what would wait for each other
 * on one connection (the server begins a write once the reads before it are answered), and what
 * needs another state of the connection. */
enum purpose {
    PURPOSE_WRITE,    /* writes, with redirects instead of forwarding where the leader is known */
    PURPOSE_READ,     /* linearizable reads */
    PURPOSE_BULK,     /* large writes */
    PURPOSE_SESSION,  /* reads and writes of handles at level session */
    PURPOSE_EVENTUAL, /* reads of handles at level eventual */
    PURPOSE_CONTROL,  /* topology, probes, node commands */
    PURPOSE_COUNT
};

/* What CLUSTER TOPOLOGY told. */
struct topology {
    bool known;
    bool unsupported; /* the server does not have it: seeds are all there is */
    char cluster[CLIENT_TEXT_SIZE];
    unsigned n_shards;               /* of the founding, and from splits */
    struct slot_map slots;           /* its splits are from malloc(): topology_free() */
    uint32_t leaders[CLIENT_SHARDS]; /* node ids, 0: none known */
};

/* Who runs the loop; loop.h. */
enum turn {
    TURN_THREAD, /* the client's thread */
    TURN_FREE,   /* nobody: who has something to do takes it */
    TURN_CALLER  /* a thread that called a function of the API */
};

struct shard_writes {
    ikv_client *client;       /* NULL: nothing was written to this shard yet */
    struct once *once;        /* newest session, or NULL */
    struct list_node waiting; /* writes that wait for it */
    bool opening;
};

struct ikv_client {
    atomic_uint refs; /* the opener's, and one for each project handle and watch */

    /* Constant. */
    struct ikv_options options;
    char *default_name;  /* from the seeds' URL, or NULL */
    char *default_token; /* or NULL */
    bool tls;
    struct tls_context *tls_context;
    unsigned char *fork_guard; /* a page that the kernel zeroes in a child; holds 1 */
    pthread_t thread;          /* unless options.thread is 0 */

    /* Shared, under the mutex. */
    pthread_mutex_t mutex;
    enum turn turn;
    pthread_cond_t turn_changed;
    unsigned turns_taken;      /* by callers */
    unsigned calls_in_a_row;   /* that waited, while nothing else was under way */
    bool urgent;               /* somebody waits for a request in the inbox: corks do not count */
    struct list_node inbox;    /* requests, by their `link` */
    struct list_node orders;   /* watches that begin or end: struct ikv_watch */
    struct list_node resolved; /* struct resolution */
    bool awake;                /* who runs the loop will look into the inbox before it sleeps */
    unsigned corked;
    bool closing;
    unsigned n_watches;
    struct identity **identities; /* hash table */
    size_t n_identities;
    size_t identity_slots; /* a power of two, or 0 */
    uint64_t next_identity;
    int wake_fd;

    /* Atomic. */
    atomic_size_t n_requests;
    atomic_size_t n_bytes;

    /* The thread's own. */
    int epoll_fd;
    int alarm_fd;      /* a timer, for who polls epoll_fd; -1 where a thread does */
    uint64_t alarm_ms; /* when it rings; 0: not set */
    uint64_t now_ms;
    struct wheel wheel;
    struct prng prng;
    struct list_node live;     /* all requests it has taken */
    struct list_node returned; /* requests that route.c has to look at */
    struct list_node unrouted; /* requests that wait for the first topology */
    struct node *nodes[CLIENT_NODES];
    unsigned n_nodes;
    unsigned next_node; /* round robin */
    struct topology topology;
    uint64_t slots_changes; /* times that a topology brought other slots than the one before */
    uint64_t leaderless_since_ms[CLIENT_SHARDS]; /* by the topologies in a row; 0: has a leader */
    bool topology_wanted;                        /* it may have changed: to be asked for, soon */
    unsigned topology_asking;                    /* questions under way */
    unsigned topology_failures;
    bool topology_needs_auth;             /* the server answers only those who are authorised */
    struct ikv_project *topology_project; /* one that is, or NULL; one reference */
    uint64_t topology_at_ms;              /* of the newest answer */
    uint64_t topology_next_ms;            /* no question before */
    struct timer topology_timer;
    struct node
        *nearest[PURPOSE_COUNT]; /* for PURPOSE_SESSION, PURPOSE_EVENTUAL; NULL: not chosen */
    struct list_node near_waiting[PURPOSE_COUNT];
    bool session_used; /* a connection of PURPOSE_SESSION has been ready before */
    bool once_unsupported;
    struct shard_writes shards[CLIENT_SHARDS];
    struct list_node connections;
    struct list_node dirty;     /* connections with something to write */
    struct list_node graveyard; /* closed connections, freed at the end of the iteration */
    struct list_node watches;
    bool stopping;
    bool called_back; /* in this iteration */
    int last_error;   /* of a connection that could not be made or used */
    char last_text[CLIENT_TEXT_SIZE];
    char *scratch; /* CLIENT_SCRATCH bytes for reading */
};

void client_ref(ikv_client *client);
void client_unref(ikv_client *client);
/* True in a process that forked from the client's. Any thread. */
bool client_is_forked(const ikv_client *client);
/* A stretch of time in which a thread runs the client's loop. */
struct client_run {
    const ikv_client *client;
    struct client_run *outer; /* of another client, one of whose callbacks called this one */
};
void client_begin_run(struct client_run *run, const ikv_client *client);
void client_end_run(const struct client_run *run);
/* True on the thread that runs the client's loop: in callbacks. */
bool client_is_own_thread(const ikv_client *client);
/* Has the loop run. Under the mutex. */
void client_wake(ikv_client *client);
uint64_t clock_now_ms(void);
/* A line for IKV_LOG_*, if anybody wants it. */
void client_log(const ikv_client *client, enum ikv_log_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Tells the program of a node that comes or goes, or of a leader, if it wants to know. */
void client_notify(ikv_client *client, enum ikv_notice_type type, const char *node, uint32_t shard,
                   const char *message);
/* Remembers why connections fail, for requests that find no node by their deadline. */
void client_note_failure(ikv_client *client, int error, const char *text);

/* Threads of the library: signals are for the threads of the process that it is a guest in. */

/* Starts a thread that blocks all signals, so that each one reaches a thread that wants it, or
 * waits for signalfd() or sigwait(). `thread` NULL: a detached one. False without memory. */
bool thread_start(pthread_t *thread, void *(*run)(void *data), void *data);
