/* One connection to a node: greeting, authorisation of projects, the pipeline.
 *
 * Requests stand in `pending` until their bytes are put into the output, then in the ring until
 * their replies come. Between them the connection puts what changes its state: PROJECT USE when the
 * next request is of another project, CLUSTER REDIRECT, CONSISTENCY. A project that the connection
 * has not authorised yet is never assumed to be: its requests wait for the answer to AUTH or
 * PROJECT USE, since were that refused, the commands behind it would hit the project that was in
 * use before. */
#pragma once

#include "client/src/identity_map.h"
#include "client/src/node.h"
#include "client/src/text.h"
#include "client/src/value.h"

enum connection_state {
    CONNECTION_RESOLVING,
    CONNECTION_CONNECTING,
    CONNECTION_TLS,
    CONNECTION_GREETING,
    CONNECTION_READY,
    CONNECTION_CLOSED
};

enum entry_kind {
    ENTRY_REQUEST,
    ENTRY_GREETING, /* must succeed */
    ENTRY_PING,     /* ends the greeting, whatever it says */
    ENTRY_AUTHORISE,
    ENTRY_USE,     /* must succeed: it is sure to */
    ENTRY_SETTING, /* without it the answers are as good, only slower */
    ENTRY_PRIME    /* a read that raises what the session has seen */
};

/* An answer that the node owes. */
struct entry {
    enum entry_kind kind;
    uint32_t replies;        /* still to come */
    uint64_t start;          /* where its bytes begin in all that was written */
    struct request *request; /* ENTRY_REQUEST; NULL: nobody waits any more */
    uint64_t subject;        /* ENTRY_AUTHORISE: name; ENTRY_PRIME: slot + 1 */
};

struct connection {
    struct list_node link;       /* client->connections or client->graveyard */
    struct list_node dirty_link; /* client->dirty */
    ikv_client *client;
    struct node *node;
    enum purpose purpose;
    struct ikv_watch *watch; /* NULL, or whose it is */
    enum connection_state state;
    int error; /* CONNECTION_CLOSED: why */
    char error_text[CLIENT_TEXT_SIZE];
    int fd;
    bool wants_output; /* epoll tells when the socket takes more */
    unsigned addresses_left;
    bool is_refused;       /* nobody listens there */
    uint64_t greets_by_ms; /* deadline of the greeting */
    bool nudged;           /* the node was silent: it got an empty line */
    struct timer timer;    /* while it greets, later the health check */
    struct tls *tls;       /* NULL: plain */
    struct text cipher;    /* what TLS has made of the output, from cipher_offset on not yet sent */
    size_t cipher_offset;

    redisReader *reader;
    struct value_builder builder;
    unsigned reads_left;  /* from the socket, in this turn */
    bool reads_patiently; /* the next read waits, for up to SOCKET_PATIENCE_MS */
    const char *unread;   /* read, and not yet given to the reader */
    size_t unread_size;
    uint64_t heard_at_ms;
    uint64_t owing_since_ms; /* the ring has not been empty since */

    /* Output: first `out`, then `large`. */
    struct text out;
    size_t out_offset;
    const char *large;
    size_t large_size;
    struct request *large_request; /* whose body it is */
    char *large_memory;            /* the body of one that is over */
    uint64_t written;              /* bytes put into the output ever */
    uint64_t sent;                 /* bytes that have left */

    struct list_node pending;
    struct entry *ring; /* capacity is a power of two */
    size_t ring_capacity;
    uint64_t ring_head;       /* number of the oldest entry */
    uint64_t ring_tail;       /* number of the next one */
    char *queue_error;        /* first refusal within the transaction that is being answered */
    char *told_error;         /* the last one that was told */
    struct list_node refused; /* requests that the reply in the builder refuses */

    /* State of the connection as of what is in the output. */
    uint64_t current;       /* identity in use, 0: unknown */
    uint64_t newest_switch; /* identity of the newest AUTH or USE */
    struct identity_map authorised;
    struct identity_map authorising; /* AUTH or PROJECT USE is under way for the name */
    struct list_node unauthorised;   /* requests that wait for that */
    bool used_token;                 /* AUTH with a project's token was sent */
    bool open_to_all;                /* a project without a token was taken: then every one is */
    bool no_use;                     /* the server has no PROJECT USE */
    int redirect;                    /* asked for: 1 or 0; -1: as the node has it configured */
    bool level_set;
    uint32_t max_stale_ms;
    bool needs_priming;
    struct identity_map primed; /* sets of slots, each plus one */
    struct identity_map priming;
    struct list_node unprimed; /* requests that wait for that */
};
