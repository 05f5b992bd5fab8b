/* The state of one connection to a node.
 *
 * A request waits in `pending` until it is written to the output buffer, and then in the ring until
 * its reply arrives. Between requests, the client inserts commands that change the connection's
 * state: PROJECT USE, SELECT, CLUSTER REDIRECT and CONSISTENCY.
 *
 * The first requests of a project wait for the reply to AUTH or PROJECT USE. If they were pipelined
 * and that command failed, they would run in the previously selected project. The same holds for
 * the first SELECT, which a server without databases refuses.
 *
 * Later requests are pipelined behind PROJECT USE only if the server reports safe-switch=1, which
 * means that it leaves no project selected when the command fails. Other servers refuse it at a
 * connection limit and stay in the previous project, so nothing is sent to them until it has
 * succeeded. */
#pragma once

#include "client/src/identity_map.h"
#include "client/src/node.h"
#include "client/src/text.h"
#include "client/src/value.h"

enum connection_state {
    CONNECTION_RESOLVING,
    CONNECTION_CONNECTING,
    CONNECTION_TLS,
    CONNECTION_HANDSHAKE,
    CONNECTION_READY,
    CONNECTION_CLOSED
};

enum entry_kind {
    ENTRY_REQUEST,
    ENTRY_HANDSHAKE_AUTH, /* the AUTH of the handshake; an error closes the connection */
    ENTRY_PING,           /* the PING that completes the handshake */
    ENTRY_AUTHORISE,      /* an AUTH or PROJECT USE whose requests wait for its reply */
    ENTRY_CLIENT_INFO,    /* finds out whether the server switches projects safely */
    ENTRY_USE,     /* selects an authorized project or a supported database, so it must succeed */
    ENTRY_SELECT,  /* finds out whether the server supports databases */
    ENTRY_SETTING, /* changes a setting; errors are ignored because they only cost speed */
    ENTRY_PRIMING_READ /* a linearizable read that advances the session token; see
                          put_priming_read() */
};

/* A command or transaction that is waiting for its reply. */
struct entry {
    enum entry_kind kind;
    uint32_t replies;        /* number of replies still expected */
    uint64_t start;          /* offset of the command in the connection's output stream */
    struct request *request; /* for ENTRY_REQUEST; NULL if the request was abandoned */
    /* The name ID for ENTRY_AUTHORISE and ENTRY_SELECT, or the slot + 1 for ENTRY_PRIMING_READ. */
    uint64_t subject;
};

struct connection {
    struct list_node link;       /* in client->connections or client->closed_connections */
    struct list_node dirty_link; /* in client->dirty */
    ikv_client *client;
    struct node *node;
    enum purpose purpose;
    struct ikv_watch *watch; /* the watch that owns this connection, or NULL */
    enum connection_state state;
    int error; /* why the connection was closed */
    char error_text[CLIENT_TEXT_SIZE];
    int fd;
    bool wants_output; /* the socket is registered for EPOLLOUT */
    unsigned addresses_left;
    bool is_refused; /* connect() failed with ECONNREFUSED */
    uint64_t handshake_deadline_ms;
    bool sent_http_probe;   /* an empty line was sent to detect an HTTP server */
    struct timer timer;     /* drives the handshake timeout, and later the health checks */
    struct tls *tls;        /* NULL without TLS */
    struct text ciphertext; /* encrypted output; the bytes from ciphertext_offset on are unsent */
    size_t ciphertext_offset;

    redisReader *reader;
    struct value_builder builder;
    unsigned reads_left;   /* socket reads still allowed for the current event */
    bool next_read_blocks; /* the next read blocks for up to SOCKET_READ_TIMEOUT_MS */
    const char *unread;    /* received bytes that the parser has not seen yet */
    size_t unread_size;
    uint64_t last_received_ms;
    uint64_t awaiting_reply_since_ms; /* when the wait for the next reply began */

    /* `out` is sent first, followed by `large_body`, a request body that is sent without copying.
     */
    struct text out;
    size_t out_offset;
    const char *large_body;
    size_t large_size;
    struct request *large_request; /* the request that owns `large_body` */
    char *large_memory;            /* owns the body if its request was abandoned */
    uint64_t written;              /* total bytes added to the output */
    uint64_t sent;                 /* total bytes passed to the socket or to TLS */

    struct list_node pending;
    struct entry *ring; /* commands that await replies; the capacity is a power of two */
    size_t ring_capacity;
    uint64_t ring_head;       /* sequence number of the oldest entry */
    uint64_t ring_tail;       /* sequence number of the next entry to add */
    char *transaction_error;  /* the first error among the replies to the current transaction */
    char *reported_error;     /* keeps the last reported transaction_error allocated */
    struct list_node refused; /* requests to which the error in `builder` applies */

    /* The state that the server will have once it has processed all output so far. */
    uint64_t current_identity;        /* ID of the selected identity, or 0 if unknown */
    uint64_t last_requested_identity; /* identity ID of the last AUTH or PROJECT USE */
    struct identity_map authorised;
    struct identity_map authorising; /* projects with an AUTH or PROJECT USE in flight */
    struct list_node awaiting_auth;  /* requests that wait for their project's authorization */
    bool used_token;                 /* AUTH with a project's token was sent */
    bool needs_no_token;    /* the server accepted a project without a token, so it accepts all */
    bool lacks_project_use; /* the server does not support PROJECT USE */
    enum { SWITCH_UNTESTED, SWITCH_TESTING, SWITCH_UNSAFE, SWITCH_SAFE } switching;
    int redirect; /* CLUSTER REDIRECT setting: 1 is on, 0 is off, -1 is the node's default */
    int database; /* -1 if unknown */
    enum { DATABASES_UNTESTED, DATABASES_TESTING, DATABASES_SUPPORTED } databases;
    struct list_node awaiting_select; /* requests that wait for the reply to ENTRY_SELECT */
    bool is_consistency_set;
    uint32_t max_stale_ms;
    bool needs_priming;
    /* The slots whose priming read has completed or is in flight. The keys are slot + 1. */
    struct identity_map primed;
    struct identity_map priming;
    struct list_node awaiting_priming_read; /* requests that wait for a priming read */
};
