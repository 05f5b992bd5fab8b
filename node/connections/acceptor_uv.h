/* A listening socket. It accepts a limited number of connections per loop iteration, and leaves the
 * rest in the kernel's queue. When file descriptors run out, it pauses until its owner resumes it,
 * because immediate retries would only waste CPU time. Event loop only. */
#pragma once

#include <stdint.h>
#include <uv.h>

#include "base/error.h"

struct acceptor;

enum { ACCEPTOR_PER_ITERATION = 64, ACCEPTOR_BACKLOG = 1024 };

struct acceptor_callbacks {
    void *data;
    /* The callback must call acceptor_take() once, with an initialized handle. */
    void (*on_connection)(void *data);
    /* File descriptors or memory have run out. The acceptor pauses until acceptor_resume(). */
    void (*on_shortage)(void *data, const char *reason);
};

/* Binds and listens. Resolving `host` may block. Port 0 selects a free port. On failure, *acceptor
 * is NULL and no handle remains on the loop. */
enum error_code acceptor_open(struct acceptor **acceptor, uv_loop_t *loop, const char *host,
                              uint16_t port, const struct acceptor_callbacks *callbacks,
                              struct error *error);
uint16_t acceptor_port(const struct acceptor *acceptor);

/* Call this only from on_connection. Returns 0, or closes the connection and returns a libuv
 * error. */
int acceptor_take(struct acceptor *acceptor, uv_tcp_t *tcp);

/* Does nothing unless the acceptor has paused. */
void acceptor_resume(struct acceptor *acceptor);

/* Stops listening immediately. The acceptor is freed after `closed` returns. */
void acceptor_close(struct acceptor *acceptor, void (*closed)(void *data), void *data);
