/* Socket I/O for connections, with or without TLS. */
#pragma once

#include "client/src/connection_state.h"

enum { SOCKET_READ_TIMEOUT_MS = 4 };

enum socket_status {
    SOCKET_OK,
    SOCKET_BLOCKED, /* retry after the next epoll event */
    SOCKET_ENDED,   /* the peer closed the connection */
    SOCKET_FAILED   /* the socket_failure describes the error */
};

struct socket_failure {
    int error;       /* enum ikv_error */
    bool is_refused; /* the error was ECONNREFUSED */
    char text[CLIENT_TEXT_SIZE];
};

/* Starts connecting to the node's next address. SOCKET_OK means that the attempt is in progress. */
enum socket_status socket_connect(struct connection *connection, struct socket_failure *failure);
/* Checks the result of connect() once the socket has become writable. */
enum socket_status socket_connected(struct connection *connection, struct socket_failure *failure);
void socket_close(struct connection *connection);
/* Sends up to `size` bytes. On SOCKET_OK, *sent is the number of bytes accepted. */
enum socket_status socket_send(struct connection *connection, const char *data, size_t size,
                               size_t *sent, struct socket_failure *failure);
/* Receives up to `size` bytes. On SOCKET_OK, *got is positive. Also returns SOCKET_BLOCKED once
 * connection->reads_left reaches 0. */
enum socket_status socket_receive(struct connection *connection, char *data, size_t size,
                                  size_t *got, struct socket_failure *failure);
/* Continues the TLS handshake. Returns SOCKET_OK when it is complete. */
enum socket_status socket_handshake(struct connection *connection, struct socket_failure *failure);
/* Returns how many of the written bytes the peer has not acknowledged, or 0 if that is unknown. */
size_t socket_unacknowledged_bytes(const struct connection *connection);
/* Enables or disables EPOLLOUT for the socket. */
void socket_want_output(struct connection *connection, bool wants);
