/* Shared by listener_uv.c and connection_uv.c. */
#pragma once

#include <uv.h>

#include "base/list.h"
#include "base/tls_stream.h"
#include "node/connections/acceptor_uv.h"
#include "node/connections/listener_uv.h"

struct listener {
    uv_loop_t *loop;
    struct session_host *sessions;
    struct listener_options options;
    struct acceptor *acceptor; /* NULL once it is closed */
    uint16_t port;
    uv_check_t check;
    uv_prepare_t prepare;
    uv_idle_t idle; /* active while connections are marked: keeps the loop from sleeping */
    uv_timer_t scan;
    struct list_node connections;
    struct list_node marked;  /* connections with output to send or commands to go on with */
    struct list_node shaking; /* connections without a finished TLS handshake, oldest first */
    unsigned n_shaking;
    unsigned shakes_left;   /* in this iteration */
    uint64_t turn_bytes;    /* read in it */
    unsigned n_connections; /* until their handle is closed */
    uint64_t tls_complained_ms;
    uint8_t *tls_input; /* what libuv reads before it is fed to a stream; TLS_FEED_MAX bytes */

    bool closing;
    uint64_t close_at_ms; /* end of the grace period */
    unsigned n_handles;   /* of this struct, not yet closed, and its acceptor */
    void (*closed)(void *data);
    void *closed_data;
};

struct connection {
    struct listener *listener;
    struct list_node link;
    struct list_node mark; /* in listener->marked, or alone */
    uv_tcp_t tcp;
    struct session *session;
    struct output sending; /* taken from the session, not yet accepted by the kernel */
    size_t sending_size;   /* bytes of it that the write request under way covers */
    uv_write_t write;
    bool is_writing;
    bool is_reading; /* the session wants input */
    bool is_watched; /* libuv tells when there is some */
    bool is_closing;

    bool is_known;          /* its first byte told whether it speaks TLS */
    bool has_ended;         /* the session knows that no more comes */
    struct tls_stream *tls; /* NULL: plaintext */
    struct buffer flying;   /* encrypted form of sending_size bytes, and what TLS itself says */
    struct list_node shake; /* in listener->shaking, or alone */
    uint64_t shaking_since_ms;

    uint64_t input_ms;         /* of the last input */
    uint64_t request_since_ms; /* a command is half received since, 0: none is; ... */
    uint64_t request_bytes;    /* ... so much has come since ... */
    uint64_t request_number;   /* ... and so many had come before it */
    bool is_resting;           /* its session gave memory back, and has had no input since */
    uint64_t sent_ms;          /* sending began or got on */
    size_t write_queue_size;   /* libuv's, when last looked at */
};

/* Nothing to do: an active idle handle alone keeps the loop from sleeping. */
void listener_on_idle(uv_idle_t *handle);

void connection_mark(struct connection *connection);

void connection_on_wake(void *data);

void connection_set_shaking(struct connection *connection, bool is_shaking);

void connection_close(struct connection *connection);

/* Encrypted input waits here for the session, or for its turn to go on with the handshake. */
bool connection_has_tls_work(const struct connection *connection);

/* Reads from the socket while the session wants input, and not otherwise. */
void connection_update_reading(struct connection *connection);

/* A line about a connection that is closed over TLS: anybody can provoke these, so not many. */
void connection_say_insecure(struct connection *connection, const char *reason);

/* What TLS still has to say before the socket is closed: an alert, or that nothing follows. As far
 * as the kernel takes it at once. */
void connection_say_goodbye(struct connection *connection);

/* Decrypts into the session as much as it wants. False when the connection was closed. */
bool connection_decrypt(struct connection *connection);

/* Half-open handshakes are bounded: the oldest, which had most time, goes first. */
void listener_limit_shaking(struct listener *listener);

/* Its turn to go on with the TLS handshake. False when the connection was closed. */
bool connection_shake(struct connection *connection);

/* Sends what there is: at once as far as the kernel takes it, the rest when it can. False when the
 * connection broke. */
bool connection_send(struct connection *connection);

/* Closes a connection whose client has left it hanging for too long. */
void connection_check_time(struct connection *connection, uint64_t now_ms);

/* Goes on with closing when the last connection has gone. What is still outstanding: connections,
 * then the handles that serve them. */
void listener_maybe_closed(struct listener *listener);
