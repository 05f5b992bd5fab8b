/* Connections (links) between the nodes of a cluster, with framing, checksums, identity checks and
 * bounded queues.
 *
 * Every node dials every other node, and a link carries messages only from the dialer to the
 * acceptor. Each pair of nodes thus has two links, and a one-way failure is detectable.
 *
 * Handshake: the dialer sends HELLO with its protocol version, cluster name, node ID, incarnation,
 * boot number, link epoch and the ID of the target node. The acceptor replies with WELCOME and its
 * own identity, or sends REFUSED with a reason and closes the link. Both sides reject a wrong
 * cluster, node ID or version, and any incarnation that `check_peer` rejects. A new link replaces
 * the same node's older link: once on_link_in() has reported an epoch, no message of an earlier
 * epoch is delivered.
 *
 * TLS: both sides present certificates and verify that the peer's certificate matches its node ID.
 * If TLS is optional, a node also accepts plaintext, and dials in plaintext after a failed TLS
 * handshake.
 *
 * Priorities: messages are split into fragments, and fragments of different priorities are
 * interleaved, so that bulk data cannot delay a heartbeat. Order is preserved only within a
 * priority. raft/transport/wire.h describes the formats.
 *
 * Delivery: a message that peers_send() accepted is delivered at most once, and may be lost with
 * its link. A corrupt frame closes the link and is never delivered.
 *
 * Event loop only. Callbacks never run inside peers_send(), peers_flush() or peers_close(), and may
 * call those functions. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"
#include "base/limits.h"
#include "base/payload.h"

struct tls_keys;
struct uv_loop_s;
struct peers;

enum peer_priority {
    PEER_PRIORITY_URGENT = 0,
    PEER_PRIORITY_NORMAL = 1,
    PEER_PRIORITY_BULK = 2,
    PEER_PRIORITIES = 3
};

/* A peer's queue has a separate limit for each kind of traffic. With a common one, a steady stream
 * of either kind would leave no room for the other. */
enum peer_traffic { PEER_TRAFFIC_OTHER, PEER_TRAFFIC_ENTRIES, PEER_TRAFFIC_KINDS };

enum {
    PEER_HEADER_MAX = 1 << 20,  /* bytes of a message's header */
    PEER_ATTACHMENTS_MAX = 4096 /* payloads per message, each at most LIMIT_ENTRY_SIZE */
};

/* The limit on the total size of a message's attachments: the largest entry plus some smaller
 * ones. */
#define PEER_ATTACHMENTS_SIZE_MAX (LIMIT_ENTRY_SIZE + 16 * MIB)

/* Urgent messages may exceed peers_options.queue_bytes by this much, so that bulk data cannot block
 * heartbeats. */
#define PEER_URGENT_RESERVE (1 * MIB)
/* Each priority may use this part of queue_bytes even while one huge message fills the queue. */
enum { PEER_QUEUE_PARTS = 32 };

enum peers_log_level { PEERS_LOG_INFO = 0, PEERS_LOG_WARNING = 1 };

/* A message consists of a small header and attached payloads. The sender references the payloads
 * instead of copying them, and the receiver allocates one for each. The caller defines `type` and
 * `group`. */
struct peer_message {
    uint8_t type;
    uint8_t traffic; /* enum peer_traffic; only the sender knows it */
    uint16_t group;
    struct slice header;
    unsigned n_attachments;
    struct payload **attachments;
};

static inline void peer_message_release(const struct peer_message *message) {
    for (unsigned i = 0; i < message->n_attachments; i++) {
        payload_unref(message->attachments[i]);
    }
}

/* Revisions add optional messages and fields, which change no replicated state and therefore need
 * no feature level. Releases up to 7a have revision 0. */
enum { PEER_REVISION_FITNESS = 1, PEER_REVISION_CONFLICTS = 1, PEER_REVISION = 1 };

enum { PEER_RELEASE_SIZE = 32 }; /* size of a release name, including the NUL */

/* The identity that a node presents in a handshake, in addition to its node ID. */
struct peer_identity {
    uint64_t incarnation;            /* identifies the node's data directory */
    uint64_t cluster_id;             /* 0 until the node has joined a cluster */
    uint32_t level;                  /* highest feature level that its release understands */
    char release[PEER_RELEASE_SIZE]; /* for display only */
    bool named;        /* the node's own member list includes it with this incarnation */
    bool is_restoring; /* cluster_id is provisional, until peers_set_cluster_id() */
    /* The handshake is older than one that was accepted, so it may describe an earlier process. The
     * link is refused in any case, and `check_peer` can only give a more specific reason. */
    bool is_stale;
};

struct peer_address {
    uint64_t id;
    char host[64]; /* IPv4, IPv6 or name */
    uint16_t port;
};

struct peers_callbacks {
    void *data;
    /* Delivers a message from node `from`. The header and the attachment array are valid only
     * during the call. The callee takes ownership of the attachment references. */
    void (*on_message)(void *data, uint64_t from, struct peer_message *message);
    /* The outgoing link to `node` came up or went down. Each new link has a higher `epoch` than all
     * earlier ones, even across restarts. */
    void (*on_link_out)(void *data, uint64_t node, bool up, uint64_t epoch);
    /* The incoming link from `node` is up or went down. */
    void (*on_link_in)(void *data, uint64_t node, bool up, uint64_t epoch);
    /* `node` refused, reset or closed a TCP connection, which suggests that its process has
     * exited. */
    void (*on_gone)(void *data, uint64_t node);
    /* Returns true if `identity` has the right incarnation and cluster for `node`. A first contact
     * must be persisted before returning true. On rejection, both nodes log the error message. */
    bool (*check_peer)(void *data, uint64_t node, const struct peer_identity *identity,
                       struct error *error);
    /* Like check_peer, for a node that is not in the configuration. Such a node is always refused,
     * so this only selects the reason. May be NULL. */
    bool (*check_unknown_peer)(void *data, uint64_t node, uint64_t incarnation,
                               struct error *error);
    /* The peer refused this node's handshake, for example because of a wrong cluster or a wiped
     * disk. Called at most once per dial. */
    void (*on_refused)(void *data, uint64_t node, const char *reason);
    /* Logs failed dials, unidentified links and corrupt data. Messages that any remote host can
     * trigger are limited to one per second. May be NULL. */
    void (*log)(void *data, enum peers_log_level level, const char *text);
};

struct peers_options {
    uint64_t self;                 /* node id */
    const char *cluster;           /* name */
    struct peer_identity identity; /* of this node */
    uint64_t boot;                 /* boot number; the upper half of link epochs */
    struct peer_address listen;
    const struct peer_address *nodes; /* all nodes but self */
    unsigned n_nodes;
    uint64_t queue_bytes;      /* per peer and kind of traffic; see peers_send() */
    unsigned reconnect_min_ms; /* initial delay between dials, before backoff and jitter */
    unsigned reconnect_max_ms;
    /* Keys loaded with peer_uri, or NULL to disable TLS. They must stay valid until peers_set_tls()
     * replaces them. */
    const struct tls_keys *tls;
    bool tls_required;
    struct peers_callbacks callbacks;
};

/* Starts listening and dialing. ERROR_IO when the address cannot be bound. The process must ignore
 * SIGPIPE: libuv writes to sockets that the other side may just have closed. */
enum error_code peers_open(struct peers **peers, struct uv_loop_s *loop,
                           const struct peers_options *options, struct error *error);

/* Replaces the TLS keys for new links. Established links are unaffected. TLS must already be
 * enabled. */
void peers_set_tls(struct peers *peers, const struct tls_keys *keys);

/* Sets the cluster ID for future handshakes. Established links are unaffected. */
void peers_set_cluster_id(struct peers *peers, uint64_t cluster_id);

/* Sets peer_identity.named for future handshakes. */
void peers_set_listed_as_member(struct peers *peers, bool named);

/* Replaces the peer list, which has at most LIMIT_NODES - 1 nodes, and dials the new ones. Links to
 * nodes that were removed or changed their address are closed, which triggers only on_link_out()
 * and on_link_in(). Must not be called from a callback. */
void peers_set_nodes(struct peers *peers, const struct peer_address *nodes, unsigned n_nodes);

/* Closes all links and frees `peers`. No further callback runs except `closed`. */
void peers_close(struct peers *peers, void (*closed)(void *data), void *data);

/* Queues a message until peers_flush(). Copies the header and takes references to the attachments.
 * Returns false and drops the message if the link is down or its queue is full. A priority
 * within its part always accepts a message, even one larger than queue_bytes. A message that
 * exceeds the limits above fails an assertion. */
bool peers_send(struct peers *peers, uint64_t to, enum peer_priority priority,
                const struct peer_message *message);

/* Writes the queued messages in batches. Called once at the end of each loop iteration. */
void peers_flush(struct peers *peers);

/* Returns true if the outgoing link to `node` is established. */
bool peers_is_up(const struct peers *peers, uint64_t node);
/* Whether the node's own connection to this node is up. */
bool peers_has_incoming(struct peers *peers, uint64_t node);
/* Returns true if the last loop iteration may have left received data unread. */
bool peers_have_unread(const struct peers *peers);
/* Returns the protocol revision of the process that accepted the outgoing link, or 0 if the link is
 * down. A queued message never outlives its link, so no other process can receive it. */
unsigned peers_revision(const struct peers *peers, uint64_t node);
uint64_t peers_epoch(const struct peers *peers, uint64_t node); /* of the outgoing link, or 0 */
uint64_t peers_boot(const struct peers *peers);                 /* as given to peers_open() */
uint64_t peers_queued_bytes(const struct peers *peers, uint64_t node);
uint64_t peers_traffic_bytes(const struct peers *peers, uint64_t node, enum peer_traffic traffic);
uint64_t peers_bulk_queued(const struct peers *peers, uint64_t node, uint16_t group); /* messages */

/* Closes both links to a node, so that its handshake is checked again. */
void peers_reconnect(struct peers *peers, uint64_t node);
/* Replaces the outgoing link to a node, if it is up, and discards what that link has not delivered,
 * including the data in the kernel. */
void peers_discard_backlog(struct peers *peers, uint64_t node);
/* Whether every peer has accepted or refused a handshake from this process since it was added. */
bool peers_have_all_answered(const struct peers *peers);
