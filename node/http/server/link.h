/* A session of the node's own, spoken to by a thread that serves HTTP: the same commands, rights
 * and limits as every client has, over a pair of sockets, so that the loop serves it like one.
 *
 * Threads: the one that serves the request, but for the functions about the bridge. */
#pragma once

#include "node/http/server/pass.h"
#include "node/http/server/reply.h"

struct bridge;
struct listener;
struct uv_loop_s;

/* Loop thread. Where threads of HTTP get their sessions. */
struct bridge *bridge_open(struct uv_loop_s *loop, struct listener *listener);
/* From now on there are no new sessions; those that wait to be made are given up. */
void bridge_stop(struct bridge *bridge);
/* After bridge_stop(), when nobody asks it any more. Freed in a later iteration of the loop. */
void bridge_close(struct bridge *bridge);

/* Any thread. The other end of a new session, which the caller closes; -1: there is none. `who`:
 * NULL: as any connection begins. `peer`: who asks, for the log and for bounds on logins. */
int bridge_connect(struct bridge *bridge, const struct identity *who, const char *peer);

struct link {
    int fd;              /* -1: none */
    int client_fd;       /* waiting ends when this client has gone; -1: it does not */
    short client_events; /* ... or at what poll() calls so */
    struct buffer output;
    struct buffer input;
    size_t passed; /* of input: replies before the next one */
};

enum { LINK_WAIT_MS = 60000 /* commands are answered sooner, request_timeout_ms tells */ };

/* Adds a command; it leaves with the next link_receive(), or when there are many bytes. */
void link_send(struct link *link, unsigned argc, const struct slice *argv);
/* The same with texts: link_say(&link, "CLUSTER", "HEALTH"). */
void link_send_words(struct link *link, unsigned argc, const char *const *words);
#define link_say(link, ...)                                                                        \
    link_send_words((link), sizeof((const char *const[]){__VA_ARGS__}) / sizeof(const char *),     \
                    (const char *const[]){__VA_ARGS__})
/* The next reply, whole; valid until the next call. False: the session or the client has gone, or
 * nothing came in time. */
bool link_receive(struct link *link, uint64_t wait_ms, struct slice *reply);
void link_close(struct link *link);
