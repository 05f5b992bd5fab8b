/* One connection over HTTP, in plaintext or TLS as its first byte says: a blocking stream of bytes
 * with deadlines, for the thread that serves it.
 *
 * Threads: the one that serves the connection. Shutting the descriptor down from another one ends
 * every wait. */
#pragma once

#include <poll.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

struct tls_stream;

enum { WIRE_STALL_MS = 30000 /* for the other side to take something of what is sent */ };

struct wire {
    int fd;
    struct tls_stream *tls; /* NULL: plaintext */
    struct buffer input;    /* received, not yet consumed */
    bool has_ended;         /* the other side sends no more, and may still listen */
    bool is_broken;
};

/* Waits for an event on any of the descriptors. Returns false on a timeout or an error. */
bool wire_await_any(struct pollfd *fds, unsigned n, uint64_t until_ms);

enum wire_first { WIRE_GONE, WIRE_PLAIN, WIRE_TLS };
/* Waits for the first byte, and leaves it there. */
enum wire_first wire_first_byte(const struct wire *wire, uint64_t until_ms);
/* Takes over the stream, and goes through the handshake. False: it failed, or took too long. */
bool wire_shake(struct wire *wire, struct tls_stream *tls, uint64_t until_ms);

/* Adds what comes to `input`, some bytes at least. False at the end, when nothing came until then,
 * or when the connection broke. */
bool wire_receive(struct wire *wire, uint64_t until_ms);
/* Sends all of it. False when the connection broke, or the other side does not take it. */
bool wire_send(struct wire *wire, struct slice bytes);
/* Closes the descriptor and frees what is held. */
void wire_close(struct wire *wire);
