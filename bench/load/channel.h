/* A blocking connection to 127.0.0.1, with or without TLS. Certificates are not verified. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"

struct channel {
    int fd;
    struct ssl_st *tls; /* NULL for plaintext */
};

enum error_code channel_open(struct channel *channel, uint16_t port, bool has_tls,
                             const char *tls_protocol, struct error *error);
/* Sends the whole buffer and empties it. A batch fits in the socket's buffer, so this does not wait
 * for the server. */
enum error_code channel_send(const struct channel *channel, struct buffer *out,
                             struct error *error);
/* Waits for input and appends it. A TLS record without application data appends nothing. */
enum error_code channel_receive(const struct channel *channel, struct buffer *in,
                                struct error *error);
void channel_close(const struct channel *channel);
