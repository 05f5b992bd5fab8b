/* The state of one connection to a node. After the handshake, it is either multiplexed (lane.h), or
 * all projects share its one pipeline (switching.h). */
#pragma once

#include "client/src/identity_map.h"
#include "client/src/node.h"
#include "client/src/pipeline.h"
#include "client/src/turns.h"
#include "protocol/frame.h"

enum connection_state {
    CONNECTION_RESOLVING,
    CONNECTION_CONNECTING,
    CONNECTION_TLS,
    CONNECTION_HANDSHAKE,
    CONNECTION_READY,
    CONNECTION_CLOSED
};

struct lanes {
    uint32_t window; /* see protocol/frame.h; 0 unless the connection is multiplexed */
    uint32_t last_id;
    struct hash_table by_id;
    struct hash_table by_key;
    struct turns senders;  /* lanes that have output and credit */
    struct list_node idle; /* lanes without requests, least recently used first */
    unsigned n_idle;
    size_t budget;                /* limits the server's memory that requests in flight may use */
    size_t charged;               /* the part of the budget that is in use */
    struct list_node over_budget; /* lanes that wait for the budget, oldest first */
    struct frame_decoder decoder;
    struct lane *reading; /* the lane that received the last data, or NULL */
    bool lacks_memory;    /* a frame could not be written, so the connection must be closed */
};

/* See health.h. */
struct health {
    uint64_t progress_ms;
    uint64_t heard_at_age_ms; /* the client's age_ms when the last input can have arrived */
    size_t backlog_bytes;     /* written but unacknowledged, at the last check */
    int64_t delivered_bytes;  /* acknowledged, at the last check */
    bool is_suspect;          /* the connection was idle, and has not answered its PING yet */
};

struct connection {
    struct list_node link;       /* in client->connections or client->closed_connections */
    struct list_node dirty_link; /* in client->dirty */
    ikv_client *client;
    struct node *node;
    enum purpose purpose;
    enum connection_state state;
    int error; /* why the connection was closed */
    char error_text[CLIENT_TEXT_SIZE];
    int fd;
    bool wants_output; /* the socket is registered for EPOLLOUT */
    unsigned address;  /* the index in node->addresses */
    unsigned addresses_left;
    bool is_refused; /* connect() failed with ECONNREFUSED */
    uint64_t handshake_deadline_ms;
    uint64_t handshake_sent_ms;
    uint64_t round_trip_ms; /* of the handshake */
    bool has_project;       /* a switch may have selected a project */
    bool requires_login;    /* the node answered the handshake with -NOAUTH */
    struct timer timer;     /* drives the handshake timeout, and later the health checks */
    struct tls *tls;        /* NULL without TLS */
    struct text ciphertext; /* encrypted output; the bytes from ciphertext_offset on are unsent */
    size_t ciphertext_offset;

    unsigned reads_left;    /* socket reads still allowed for the current event */
    bool next_read_blocks;  /* the next read blocks for up to SOCKET_READ_TIMEOUT_MS */
    struct slice unread;    /* received bytes that no parser has seen yet */
    uint64_t written_bytes; /* that the socket has accepted */
    struct health health;
    struct list_node awaiting_sign_of_life; /* writes that wait while health.is_suspect */

    struct pipeline pipeline;  /* On a multiplexed connection, its output holds the frames. */
    struct list_node answered; /* unsent requests to which the pipeline's last reply applies */
    struct lanes lanes;
    bool resumes_session; /* the session's reads must not be older than an earlier connection's */

    /* Only switching.c uses the remaining fields. They describe the state that the server will have
     * once it has processed all output so far. */
    uint64_t current_identity; /* ID of the selected identity, or 0 if unknown */
    uint64_t authorising;      /* the identity ID of the AUTH or PROJECT USE in flight, or 0 */
    struct identity_map authorised;
    struct list_node awaiting_auth; /* requests that wait for their project's authorization */
    bool lacks_project_use;         /* the server does not support PROJECT USE */
    int redirect; /* CLUSTER REDIRECT setting: 1 is on, 0 is off, -1 is the node's default */
    int database; /* -1 if unknown */
    enum { DATABASES_UNTESTED, DATABASES_TESTING, DATABASES_SUPPORTED } databases;
    struct list_node awaiting_select; /* requests that wait for the reply to ENTRY_SELECT */
    bool is_consistency_set;
    uint32_t max_stale_ms;
    /* The slots whose priming read has completed or is in flight. The keys are slot + 1. */
    struct identity_map primed;
    struct identity_map priming;
    struct list_node awaiting_priming_read; /* requests that wait for a priming read */
};

static inline bool connection_is_multiplexed(const struct connection *connection) {
    return connection->lanes.window > 0;
}

/* Schedules a flush of the connection in the current loop iteration. */
static inline void connection_mark_dirty(struct connection *connection) {
    if (list_empty(&connection->dirty_link) && connection->state != CONNECTION_CLOSED) {
        list_push(&connection->client->dirty, &connection->dirty_link);
    }
}
