/* Accepts client connections, and does the socket I/O for their sessions. Event loop only.
 *
 * In each loop iteration, a connection passes its input to the session, and sends all its replies
 * in one write just before the loop sleeps. A completed operation only marks its connection.
 * Waiting commands resume after the poll phase, and never from within the router.
 *
 * The first byte of a connection shows whether it uses TLS. A handshake costs the node far more
 * than the client, so only a few advance per iteration, which keeps heartbeats on time. The number
 * and the duration of incomplete handshakes are limited too.
 *
 * A client has receive_ms to send a request, plus one second for every RECEIVE_RATE_MIN bytes that
 * arrive. The time between requests is limited separately, by idle_ms. */
#pragma once

#include <stdint.h>

#include "base/error.h"
#include "node/connections/dispatch.h"

struct uv_loop_s;
struct listener;
struct tls_keys;

enum {
    LISTENER_TRIM_MS = 2000,       /* idle time after which a connection frees its buffers */
    LISTENER_HANDSHAKE_MS = 10000, /* from the accept to the end of a TLS handshake */
    LISTENER_HANDSHAKES_MIN = 64   /* the lowest limit for incomplete handshakes */
};

struct listener_options {
    const char *host; /* name or address to listen on */
    uint16_t port;    /* 0 selects a free port: see listener_port() */
    unsigned max_connections;
    uint64_t receive_ms; /* the timeout for receiving a request, and for authentication */
    uint64_t send_ms;    /* the timeout for a client that reads none of its replies */
    uint64_t idle_ms;    /* the timeout between requests, or 0 for none */
    /* NULL disables TLS. The keys are borrowed until listener_set_tls() replaces them. */
    const struct tls_keys *tls;
    bool tls_required;       /* plaintext is refused */
    unsigned max_handshakes; /* With more incomplete handshakes, the oldest is closed. */
    uint64_t handshake_ms;   /* normally LISTENER_HANDSHAKE_MS */
};

/* Binds and listens. Resolving `host` may block, so call this during startup. `sessions` must
 * outlive the listener and all operations. On failure, *listener is NULL, and no handle remains
 * after the next loop iteration. */
enum error_code listener_open(struct listener **listener, struct uv_loop_s *loop,
                              const struct listener_options *options, struct session_host *sessions,
                              struct error *error);

/* Replaces the keys for new connections. TLS must already be enabled. */
void listener_set_tls(struct listener *listener, const struct tls_keys *keys);

/* Counts a session without a socket against max_connections. Returns false at the limit. The
 * listener does not finish closing until every reservation has been released. */
bool listener_reserve(struct listener *listener, const char *peer);
void listener_release(struct listener *listener);

uint16_t listener_port(const struct listener *listener);
unsigned listener_connections(const struct listener *listener);

/* Stops accepting connections and commands. Replies to operations in flight are sent for up to
 * `grace_ms`, and then all connections are closed. `closed` runs once all handles are closed, and
 * the listener is freed after it returns. Call this only once. */
void listener_close(struct listener *listener, uint64_t grace_ms, void (*closed)(void *data),
                    void *data);
