/* A connection to a Redis server that keys are copied from: commands in RESP2, one behind the
 * other, and their replies in order. Everything blocks, for LINK_SILENCE_S at most. */
#pragma once

#include <stdbool.h>

#include <hiredis/hiredis.h>
#include <openssl/ssl.h>

#include "base/bytes.h"
#include "base/error.h"
#include "client/cli/redis_url.h"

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

/* Connects and logs in, with certificates checked against the system's authorities, or those that
 * SSL_CERT_FILE names. */
enum error_code redis_link_open(struct redis_link *link, const struct redis_url *url,
                                struct error *error);
void redis_link_close(struct redis_link *link);

/* Adds a command to those that leave with the next wait for a reply. */
void redis_link_add(struct redis_link *link, size_t argc, const struct slice *argv);
/* The same for words without blanks in one text. */
void redis_link_add_text(struct redis_link *link, const char *words);

/* The next reply, for the caller to free with freeReplyObject(). An error that the server answers
 * is a reply like others. */
enum error_code redis_link_reply(struct redis_link *link, redisReply **reply, struct error *error);
/* The same, but waits for at most `wait_ms`, or until a signal comes; *reply NULL: nothing came. */
enum error_code redis_link_poll(struct redis_link *link, int wait_ms, redisReply **reply,
                                struct error *error);
/* Sends one command and expects no error; the message tells what the server said. */
enum error_code redis_link_call(struct redis_link *link, const char *words, redisReply **reply,
                                struct error *error);
