/* A non-blocking client socket of the HTTP thread. Its first byte selects plaintext or TLS. */
#pragma once

#include <uv.h>

#include "base/bytes.h"
#include "base/tls_stream.h"

struct http_socket;

/* Shared by all sockets of a loop. */
struct http_socket_owner {
    /* Input has arrived or ended, a write has completed, or the socket has failed. */
    void (*on_event)(struct http_socket *socket);
    /* Returns NULL if TLS is off. */
    struct tls_stream *(*accept_tls)(struct http_socket *socket);
    uint8_t scratch[TLS_FEED_MAX];
};

struct http_socket {
    uv_tcp_t tcp; /* the owner initializes and closes it */
    struct http_socket_owner *owner;
    struct tls_stream *tls;
    struct buffer input; /* plaintext that has not been consumed */
    size_t batch_rest;   /* how much of `input` belongs to a long batch */
    unsigned n_writes;   /* that the kernel has not accepted yet */
    bool has_first_byte;
    bool is_reading;
    bool is_input_deferred; /* a stream is open, so later requests stay in the kernel */
    bool has_ended;         /* the client sends no more, but may still read */
    bool has_long_batch;    /* the input that was consumed last had filled the read-ahead buffer */
    bool is_probed;         /* the client has half-closed after a long batch; see half_close.c */
    bool is_shut_down;
    bool is_broken;
};

/* Starts or resumes reading, which pauses whenever `input` is large. */
void http_socket_read(struct http_socket *socket);
/* Removes the start of `input`, and resumes reading if little remains. */
void http_socket_consume(struct http_socket *socket, size_t size);
/* Like `has_ended`, but it also sees an end behind input that has not been read. */
bool http_socket_has_peer_closed(const struct http_socket *socket);
/* Whether the current request has arrived together with as much input as the socket reads ahead. */
bool http_socket_has_long_batch(const struct http_socket *socket);
/* Whether the connection has failed. This works while the socket is not being read. */
bool http_socket_is_reset(const struct http_socket *socket);
/* Whether the client's host has acknowledged all output. */
bool http_socket_is_acknowledged(const struct http_socket *socket);
/* Copies what the kernel does not accept at once. Wait for n_writes == 0 before writing more. */
void http_socket_write(struct http_socket *socket, struct slice bytes);
/* Ends the output, and discards all further input. */
void http_socket_shut_down(struct http_socket *socket);
/* Call this after the handle has been closed. */
void http_socket_free(struct http_socket *socket);
