/* TLS on memory buffers. The caller moves the encrypted bytes to and from the socket. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "client/src/options.h"

struct tls;
struct tls_context;

/* Loads the trusted CAs and the client certificate. On failure, fills `message` and returns
 * NULL. */
struct tls_context *tls_context_new(const struct ikv_options *options, char *message,
                                    size_t message_size);
/* Loads the files again if one has changed, for the connections that are created afterwards.
 * `options` must be those that created the context. On failure, fills `message`, keeps the previous
 * certificates and returns false; the next call tries again. */
bool tls_context_refresh(struct tls_context *context, const struct ikv_options *options,
                         char *message, size_t message_size);
/* No handshake may continue after this call. */
void tls_context_free(struct tls_context *context);

/* Creates the client side of a TLS connection. The server's certificate must match `host`, unless
 * the options set another name. Returns NULL if out of memory. */
struct tls *tls_new(struct tls_context *context, const char *host);
void tls_free(struct tls *tls);

enum tls_status {
    TLS_OK,
    TLS_MORE,  /* needs more bytes from the peer */
    TLS_ENDED, /* the peer shut TLS down cleanly */
    TLS_FAILED /* tls_error() says why */
};

enum tls_status tls_handshake(struct tls *tls);
/* Encrypts all `size` bytes. Returns TLS_OK or TLS_FAILED. */
enum tls_status tls_write(struct tls *tls, const void *data, size_t size);
/* Decrypts up to `size` bytes. On TLS_OK, *got is positive. */
enum tls_status tls_read(struct tls *tls, void *data, size_t size, size_t *got);
/* Supplies encrypted bytes that were read from the socket. Returns false if out of memory. */
bool tls_feed(struct tls *tls, const void *data, size_t size);
/* Fetches up to `size` encrypted bytes to send, and returns their number. */
size_t tls_output(struct tls *tls, void *data, size_t size);
const char *tls_error(const struct tls *tls);

/* The cause of the last failure, for callers that word their own message. */
struct tls_cause {
    const char *text; /* a static string from OpenSSL, or NULL */
    bool is_certificate;
};
struct tls_cause tls_cause(const struct tls *tls);
