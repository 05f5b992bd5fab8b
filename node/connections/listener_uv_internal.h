/* Shared by listener_uv.c and connection_uv.c. */
#pragma once

#include <uv.h>

#include "base/list.h"
#include "base/tls_stream.h"
#include "node/connections/acceptor_uv.h"
#include "node/connections/listener_uv.h"
#include "node/connections/multiplexer.h"
#include "node/connections/receive_timer.h"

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
    struct list_node marked;     /* connections with output to send or commands to resume */
    struct list_node handshakes; /* connections without a finished TLS handshake, oldest first */
    unsigned n_handshakes;
    unsigned handshake_steps_left; /* in this iteration */
    uint64_t turn_bytes;           /* bytes read in this iteration */
    unsigned n_connections;        /* until their handle is closed */
    uint64_t tls_logged_ms;
    uint8_t *tls_input; /* what libuv reads before it is fed to a stream; TLS_FEED_MAX bytes */

    bool closing;
    uint64_t close_at_ms; /* end of the grace period */
    unsigned n_handles;   /* the open handles of this struct, plus the acceptor */
    void (*closed)(void *data);
    void *closed_data;
};

struct connection {
    struct listener *listener;
    struct list_node link;
    struct list_node mark; /* in listener->marked, or unlinked */
    uv_tcp_t tcp;
    struct session *session;
    struct multiplexer *multiplexer; /* NULL before the first frame */
    struct output sending;           /* taken from the session, not yet accepted by the kernel */
    size_t sending_size;             /* the bytes of `sending` in the current write request */
    uv_write_t write;
    bool is_writing;
    bool is_reading; /* the session wants input */
    bool is_watched; /* libuv is polling the socket for input */
    bool is_closing;

    bool is_protocol_known;          /* the first byte has shown whether the client uses TLS */
    bool has_ended;                  /* the session has been notified of the end of the input */
    struct tls_stream *tls;          /* NULL for plaintext */
    struct buffer ciphertext;        /* `sending_size` encrypted bytes, and TLS control records */
    struct list_node handshake_link; /* in listener->handshakes, or unlinked */
    uint64_t handshake_since_ms;

    struct receive_timer receiving;
    bool is_trimmed;         /* the session has freed its buffers since the last input */
    uint64_t sent_ms;        /* when sending last began or made progress */
    size_t write_queue_size; /* the size of libuv's queue at the last check */
};

/* Nothing to do: an active idle handle alone keeps the loop from sleeping. */
void listener_on_idle(uv_idle_t *handle);

void connection_schedule(struct connection *connection);

void connection_on_wake(void *data);
/* See session_host.unacknowledged_bytes. */
size_t connection_unacknowledged_bytes(void *data);

void connection_set_handshaking(struct connection *connection, bool is_handshaking);

void connection_close(struct connection *connection);

/* Whether buffered TLS input is waiting to be decrypted or to advance the handshake. */
bool connection_has_tls_work(const struct connection *connection);

/* Reads from the socket while the session wants input, and not otherwise. */
void connection_update_reading(struct connection *connection);

/* Counts and logs a TLS failure. The log is rate-limited, because any client can cause these. */
void connection_log_tls_failure(struct connection *connection, const char *reason);

/* Sends a final TLS alert or close_notify, as far as that is possible without blocking. */
void connection_shutdown_tls(struct connection *connection);

/* Decrypts as much input as the session accepts. Returns false if the connection was closed. */
bool connection_decrypt(struct connection *connection);

/* Closes the oldest incomplete handshakes while there are too many. */
void listener_limit_handshakes(struct listener *listener);

/* Advances the TLS handshake. Returns false if the connection was closed. */
bool connection_handshake(struct connection *connection);

/* Sends the pending output, and queues what the kernel does not accept immediately. Returns false
 * if the connection has failed. */
bool connection_send(struct connection *connection);

/* Closes the connection if one of its timeouts has expired. */
void connection_check_timeouts(struct connection *connection, uint64_t now_ms);

/* Advances the shutdown, which waits first for the connections and then for the listener's
 * handles. */
void listener_maybe_closed(struct listener *listener);
