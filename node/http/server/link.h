/* The RESP client that a request handler uses to run commands. Every request has a new session, so
 * no state carries over to the next one. Only the request's fiber may use the link. */
#pragma once

#include "node/http/server/bridge_uv.h"
#include "node/http/server/reply.h"

/* A zero-initialized link is closed. */
struct link {
    struct tunnel *tunnel;
    enum tunnel_state state;
    struct buffer output;
    struct buffer input;
    size_t consumed; /* of `input` */
};

/* Queues a command. It is sent when the handler has to wait for a reply. */
void link_send(struct link *link, unsigned argc, const struct slice *argv);
/* The same for strings: link_send_strings(&link, "CLUSTER", "HEALTH"). */
void link_send_words(struct link *link, unsigned argc, const char *const *words);
#define link_send_strings(link, ...)                                                               \
    link_send_words((link), sizeof((const char *const[]){__VA_ARGS__}) / sizeof(const char *),     \
                    (const char *const[]){__VA_ARGS__})
/* Returns the next reply, which is valid until the next call. Returns false if the session has
 * ended or the wait timed out. After a timeout, the fiber is woken when the reply arrives. */
bool link_receive(struct link *link, uint64_t wait_ms, struct slice *reply);
void link_close(struct link *link);
