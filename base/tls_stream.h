/* One end of a TLS connection, operating on memory buffers. The caller does all socket I/O.
 *
 *   socket -> tls_stream_feed() -> tls_stream_read()  -> plaintext
 *   socket <- tls_stream_output() <- tls_stream_write() <- plaintext
 *
 * Any call may add handshake messages, alerts or data to the output buffer, tls_stream_output().
 *
 * Memory use is limited. The caller feeds at most TLS_FEED_MAX bytes at a time, and only while
 * tls_stream_needs_input(). Besides the caller's unsent data, the output holds at most
 * TLS_PROTOCOL_OUTPUT_MAX bytes of protocol messages; the stream fails if the peer triggers more.
 *
 * Only the thread that created a stream may use it. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

struct tls_keys;
struct tls_stream;

enum {
    TLS_FEED_MAX = 64 * 1024,
    TLS_STREAM_BYTES = 16 * 1024, /* roughly the memory of an idle stream */
    TLS_PROTOCOL_OUTPUT_MAX = 256 * 1024,
    TLS_RECORD_SIZE = 16 * 1024, /* maximum plaintext size of a record */
    TLS_RECORD_OVERHEAD = 64,    /* maximum overhead that encryption adds to a record */
    TLS_FIRST_BYTE = 0x16        /* starts every TLS connection, but no plaintext connection */
};

enum tls_stream_state {
    TLS_STREAM_HANDSHAKING, /* the handshake is in progress; call tls_stream_handshake() */
    TLS_STREAM_UP,
    TLS_STREAM_ENDED, /* the peer has finished sending; writing is still possible */
    TLS_STREAM_BROKEN /* see tls_stream_error(); the output may contain an alert */
};

/* These create the server side and the client side. `keys` may be freed before the stream. */
struct tls_stream *tls_stream_accept(const struct tls_keys *keys);
struct tls_stream *tls_stream_connect(const struct tls_keys *keys);
void tls_stream_free(struct tls_stream *stream); /* NULL is ignored */

enum tls_stream_state tls_stream_state(const struct tls_stream *stream);
/* Returns the reason why the stream failed, without a newline, or "" if it has not failed. */
const char *tls_stream_error(const struct tls_stream *stream);

/* Returns true if the stream failed because the peer's certificate was missing or invalid. */
bool tls_stream_lacks_certificate(const struct tls_stream *stream);

/* Copies bytes from the socket. The next tls_stream_handshake() or tls_stream_read() processes
 * them. */
void tls_stream_feed(struct tls_stream *stream, struct slice wire);
/* Returns true if the stream needs more input to make progress. */
bool tls_stream_needs_input(const struct tls_stream *stream);

/* Advances the handshake as far as the input allows. This call does the expensive cryptography. */
enum tls_stream_state tls_stream_handshake(struct tls_stream *stream);

/* Decrypts up to `size` bytes. Returns 0 if the stream needs input, has ended or has failed. The
 * handshake must be complete. */
size_t tls_stream_read(struct tls_stream *stream, void *plain, size_t size);

/* Encrypts `plain` into the output buffer. Returns false if the stream has failed. The handshake
 * must be complete. */
bool tls_stream_write(struct tls_stream *stream, struct slice plain);
/* Queues a close_notify alert, which tells the peer that no more data follows. */
void tls_stream_end(struct tls_stream *stream);

/* Returns the buffer of bytes to send. The caller may consume bytes from its front, or take the
 * whole buffer and leave a zeroed one. */
struct buffer *tls_stream_output(struct tls_stream *stream);

/* Returns true if the peer's certificate was verified and has `uri` as a subject alternative
 * name. */
bool tls_stream_peer_is(const struct tls_stream *stream, const char *uri);
