/* Declarations shared by peers_uv.c (the public interface), out_link_uv.c (outgoing links) and
 * in_link_uv.c (incoming links).
 *
 * A link is freed when libuv has closed its handles. `struct peers` is freed after all links, the
 * listener and the timers (n_open). Both therefore stay valid throughout a libuv callback. A user
 * callback may close the link, so check its state afterwards. */
#pragma once

#include <uv.h>

#include "base/error.h"
#include "base/list.h"
#include "base/prng.h"
#include "base/tls_stream.h"
#include "raft/transport/lookup.h"
#include "raft/transport/peer_queues.h"
#include "raft/transport/peers.h"
#include "raft/transport/wire.h"

enum {
    PEERS_HANDSHAKE_MS = 5000, /* from a connect or an accept to the end of its handshake */
    PEERS_SLOW_LOOKUP_MS = 2000,
    PEERS_UNIDENTIFIED_MAX = 64, /* accepted connections without a finished handshake */
    PEERS_BACKLOG = 128,
    PEERS_READ_BUFFER = 64 * 1024,
    /* libuv reads up to 32 times in a row while each read fills its buffer. After
     * PEERS_ITERATION_BYTES in one loop iteration, the buffer shrinks to this size, so that
     * heartbeats are sent on time. */
    PEERS_READ_MIN = 4 * 1024,
    PEERS_ITERATION_BYTES = 512 * 1024,
    PEERS_SEND_BUFFER = 1024 * 1024,
    PEERS_NOT_SENT_MAX = 256 * 1024, /* limit on unsent bytes in the kernel */
    /* A link is closed if its data or keepalive probes stay unacknowledged for this long. */
    PEERS_USER_TIMEOUT_MS = 5000,
    PEERS_KEEPALIVE_IDLE_S = 2,
    PEERS_KEEPALIVE_INTERVAL_S = 1,
    PEERS_TRY_WRITES_MAX = 4 /* batches that one flush writes before it yields to the loop */
};

enum out_state { OUT_RESOLVING, OUT_CONNECTING, OUT_HANDSHAKE, OUT_UP, OUT_CLOSED };

struct out_link {
    uv_tcp_t tcp;
    uv_timer_t deadline;
    struct lookup *lookup; /* NULL unless the state is OUT_RESOLVING */
    uv_connect_t connect;
    uv_write_t write;
    struct peer *peer;
    enum out_state state;
    unsigned n_pending; /* handles that libuv still holds */
    uint64_t epoch;
    unsigned revision;    /* of the acceptor */
    bool writing;         /* `write` is in progress */
    bool resets_on_close; /* discards the data that the kernel has not delivered */
    bool batching;        /* that write holds a batch from `queues` */
    struct peer_queues *queues;
    struct wire_handshake_decoder handshake_decoder;
    uint8_t hello[WIRE_HANDSHAKE_MAX];
    struct tls_stream *tls;   /* NULL: plaintext */
    struct buffer ciphertext; /* the encrypted batch that is being written */
};

/* An accepted connection reaches IN_UP after a valid handshake. */
enum in_state { IN_HANDSHAKE, IN_REFUSING, IN_UP, IN_CLOSED };

struct in_link {
    uv_tcp_t tcp;
    uv_timer_t deadline;
    uv_write_t write;
    struct peers *peers;
    struct peer *peer; /* NULL until the handshake succeeds */
    enum in_state state;
    unsigned n_pending;
    struct list_node node; /* in peers.unidentified until IN_UP */
    uint64_t epoch;
    struct wire_decoder *decoder;
    struct wire_handshake_decoder handshake_decoder;
    uint8_t answer[WIRE_HANDSHAKE_MAX];
    char remote[64];           /* "address port", for logs */
    bool is_protocol_detected; /* the first byte has shown whether the peer uses TLS */
    bool has_unread;           /* the last read filled the buffer */
    struct tls_stream *tls;    /* NULL: plaintext */
    struct buffer ciphertext;  /* the encrypted handshake reply */
};

/* Another node. */
struct peer {
    bool has_answered; /* see peers_have_all_answered() */
    struct peers *peers;
    struct peer_address address;
    struct out_link *out; /* NULL while waiting for the `retry` timer */
    struct in_link *in;   /* established link, or NULL */
    uv_timer_t retry;
    unsigned failures;     /* consecutive failed dials */
    bool dials_plain;      /* the last handshake over TLS failed, and TLS is not required */
    int last_logged_error; /* error of the last failed dial that was logged, 0 for none */
    uint64_t in_epoch;     /* highest epoch accepted from in_incarnation */
    uint64_t in_incarnation;
};

/* Limits logging to one line per second. */
struct log_limit {
    uint64_t next_ms;
    unsigned suppressed;
};

struct peers {
    struct uv_loop_s *loop;
    struct peers_options options; /* `cluster` owned, `nodes` NULL */
    struct peer *nodes;
    unsigned n_nodes;
    uv_tcp_t listener;
    bool closing;
    unsigned n_open; /* links, listener, timers */
    void (*closed)(void *data);
    void *closed_data;
    struct list_node unidentified;
    unsigned n_unidentified;
    uint32_t n_dials; /* lower half of link epochs */
    struct prng prng;
    struct log_limit log_limit;
    uint8_t *read_buffer;     /* shared by all links, since each read is consumed immediately */
    uint64_t iteration_bytes; /* read in this loop iteration */
};

/* peers_uv.c */
struct peer *peers_find(struct peers *peers, uint64_t node);
void peers_log(struct peers *peers, enum peers_log_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Rate-limited logging for events that any remote host can trigger. */
void peers_log_limited(struct peers *peers, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Fills in this node's identity in a HELLO or WELCOME. */
void peers_fill_identity(const struct peers *peers, struct wire_handshake *handshake);
/* Validates the peer's protocol versions, and its identity through the check_peer callback. */
bool peers_check(const struct peers *peers, const struct wire_handshake *handshake, bool is_stale,
                 struct error *error);
/* Parses an IPv4 or IPv6 literal. */
bool peers_parse_ip(const char *host, uint16_t port, struct sockaddr_storage *address);
/* Disables Nagle's algorithm, enables dead peer detection, and limits unsent data in the kernel. */
void peers_tune_socket(uv_tcp_t *tcp);
void peers_provide_read_buffer(struct peers *peers, uv_buf_t *buffer);
/* Decrements n_open, and frees `peers` when it reaches 0. */
void peers_release(struct peers *peers);

/* out_link_uv.c */
void out_link_dial(struct peer *peer);
void out_link_flush(struct out_link *link);
/* Skips the reconnect delay, because the peer is known to be running. */
void out_link_dial_now(struct peer *peer);
/* Closes the link without running callbacks or scheduling another dial. */
void out_link_abort(struct out_link *link);
/* Closes an established link without sending the rest of its data, and dials again. */
void out_link_reset(struct out_link *link);

/* in_link_uv.c */
void in_link_accept(struct peers *peers);
void in_link_abort(struct in_link *link);

/* link_tls_uv.c: TLS for both link directions. A node's certificate contains its node ID
 * (base/tls_keys.h), which must match the ID that it claims in the handshake. */

/* Sends pending TLS handshake messages and alerts, in order with other writes. If the socket's
 * write queue is long, they stay in the TLS stream's output buffer. That buffer's limit closes a
 * link whose peer triggers replies without reading them. Errors surface on the next read. */
void link_tls_send(struct tls_stream *tls, uv_tcp_t *tcp);

/* Swaps the TLS stream's output buffer with `to`, which must be empty. */
void link_tls_take(struct tls_stream *tls, struct buffer *to);

/* Fails with ERROR_MISMATCH unless the peer's certificate belongs to `node`. */
enum error_code link_tls_check(const struct peers *peers, const struct tls_stream *tls,
                               uint64_t node, struct error *error);
