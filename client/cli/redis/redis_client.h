/* Runs pipelined RESP2 commands on the Redis server from which keys are imported. hiredis provides
 * the connection, and the C library provides TLS, which hiredis 0.14 lacks. Calls block, and time
 * out after REDIS_CLIENT_TIMEOUT_S without progress. */
#pragma once

#include <hiredis/hiredis.h>

#include "base/bytes.h"
#include "base/error.h"
#include "client/cli/redis/redis_url.h"

enum { REDIS_CLIENT_TIMEOUT_S = 30 };

/* A zeroed struct is closed. */
struct redis_client {
    redisContext *context;
    struct tls_context *tls_context; /* NULL without TLS */
    struct tls *tls;
    struct buffer out; /* commands that are not sent yet */
    bool is_lost;      /* the connection has failed, so another one may succeed */
    bool is_misrouted; /* a node of a Redis Cluster no longer serves the slots that it had */
};

/* Connects and authenticates. Without url->ca_file, certificates are verified against the system's
 * CAs, or those in SSL_CERT_FILE. */
enum error_code redis_client_open(struct redis_client *client, const struct redis_url *url,
                                  struct error *error);
void redis_client_close(struct redis_client *client);

/* Queues a command. The queue is sent when the caller next waits for a reply. */
void redis_client_add(struct redis_client *client, size_t argc, const struct slice *argv);
/* Queues a command that is given as space-separated arguments. */
void redis_client_add_text(struct redis_client *client, const char *words);

/* Reads the next reply, which the caller frees with freeReplyObject(). An error reply from the
 * server is returned like any other reply. */
enum error_code redis_client_reply(struct redis_client *client, redisReply **reply,
                                   struct error *error);
/* Like redis_client_reply(), but sets *reply to NULL after `wait_ms` or when a signal arrives. */
enum error_code redis_client_poll(struct redis_client *client, int wait_ms, redisReply **reply,
                                  struct error *error);
/* Runs one command. An error reply becomes an error that includes the server's message. */
enum error_code redis_client_call(struct redis_client *client, const char *words,
                                  redisReply **reply, struct error *error);

/* Returns the text of a reply, which is empty if it has none. */
static inline struct slice redis_text(const redisReply *reply) {
    return reply->str != NULL ? slice_make(reply->str, reply->len) : slice_make("", 0);
}
