/* A pipelined RESP2 connection to the Redis server from which keys are imported. Calls block, and
 * time out after LINK_SILENCE_S without progress. */
#pragma once

#include <stdbool.h>

#include <hiredis/hiredis.h>
#include <openssl/ssl.h>

#include "base/bytes.h"
#include "base/error.h"
#include "client/cli/redis/redis_url.h"

enum { LINK_SILENCE_S = 30 };

/* A zeroed struct is closed. */
struct redis_link {
    bool is_open;
    int socket;
    SSL_CTX *context; /* NULL without TLS */
    SSL *ssl;
    redisReader *reader;
    struct buffer out; /* commands that are not sent yet */
};

/* Connects and authenticates. Certificates are verified against the system's CAs, or those in
 * SSL_CERT_FILE. */
enum error_code redis_link_open(struct redis_link *link, const struct redis_url *url,
                                struct error *error);
void redis_link_close(struct redis_link *link);

/* Queues a command. The queue is sent when the caller next waits for a reply. */
void redis_link_add(struct redis_link *link, size_t argc, const struct slice *argv);
/* Queues a command that is given as space-separated arguments. */
void redis_link_add_text(struct redis_link *link, const char *words);

/* Reads the next reply, which the caller frees with freeReplyObject(). An error reply from the
 * server is returned like any other reply. */
enum error_code redis_link_reply(struct redis_link *link, redisReply **reply, struct error *error);
/* Like redis_link_reply(), but sets *reply to NULL after `wait_ms` or when a signal arrives. */
enum error_code redis_link_poll(struct redis_link *link, int wait_ms, redisReply **reply,
                                struct error *error);
/* Runs one command. An error reply becomes an error that includes the server's message. */
enum error_code redis_link_call(struct redis_link *link, const char *words, redisReply **reply,
                                struct error *error);
