/* The simulated network, whose connections deliver bytes in order like TCP.
 *
 * Segments have random sizes. A dropped segment is retransmitted with backoff, which delays it and
 * all later ones. A connection breaks if data stays unacknowledged for ten seconds. Peer
 * connections allow five seconds and send keepalive probes, as the server configures them
 * (raft/transport/peers_internal.h).
 *
 * TCP hides duplicated and reordered segments, so they are not simulated, but corruption that its
 * checksum misses is. If a path is cut in one direction, bytes arrive but are not acknowledged. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "tests/sim/platform/kernel.h"

enum net_event {
    NET_CONNECTED,
    NET_REFUSED,  /* The port has no listener. */
    NET_READABLE, /* bytes or the end of the stream */
    NET_WRITABLE, /* The send buffer has space again. */
    NET_BROKEN    /* reset or timed out */
};

/* One side of a connection. */
struct endpoint;

typedef void (*net_event_fn)(void *data, enum net_event event);
/* Called for each incoming connection. The callee sets its callback with net_adopt(). */
typedef void (*net_accept_fn)(void *data, struct endpoint *endpoint);

struct net_path {
    /* Mean random delay, plus a fixed fifth of it. Segments incur this delay one after another. */
    uint64_t latency_ns;
    uint64_t propagation_ns; /* propagation delay, which segments incur concurrently */
    double drop;
    double corrupt;
    uint64_t bytes_per_s; /* 0 for unlimited */
    size_t window_bytes;  /* the limit on unacknowledged data; 0 for the default */
    bool cut;
};

void net_start(void);
struct net_path *net_path(unsigned from, unsigned to);

bool net_listen(struct process *process, uint16_t port, net_accept_fn accept, void *data);
void net_listen_end(struct process *process, uint16_t port);
/* `process` is NULL for the simulator's own clients. */
struct endpoint *net_connect(unsigned from, struct process *process, unsigned to, uint16_t port,
                             net_event_fn on_event, void *data);
void net_adopt(struct endpoint *endpoint, struct process *process, net_event_fn on_event,
               void *data);
/* Returns the number of bytes accepted, which is 0 if the send buffer is full. */
size_t net_send(struct endpoint *endpoint, const void *data, size_t size);
/* Returns the number of bytes read, which may be 0. Sets *end at the end of the stream. */
size_t net_receive(struct endpoint *endpoint, void *data, size_t size, bool *end);
/* Whether a read would return data, the end of the stream or an error. */
bool net_has_input(const struct endpoint *endpoint);
bool net_is_broken(const struct endpoint *endpoint);
unsigned net_remote_host(const struct endpoint *endpoint);
uint16_t net_remote_port(const struct endpoint *endpoint);
/* Releases the endpoint. Data that was already sent is still delivered. */
void net_close(struct endpoint *endpoint);
/* Discards the data that is still to be sent, and resets the peer unless that packet is lost. The
 * endpoint must still be closed. */
void net_abort(struct endpoint *endpoint);
/* Breaks one of the connections between two hosts; false when there is none. */
bool net_reset_some(unsigned a, unsigned b);

/* Closes the sockets of a process. After a power loss, they vanish without notifying the peer. */
void net_process_ended(struct process *process, bool by_power);
