/* Resolves a host name on a thread of its own, so that a lookup that hangs delays no other lookup.
 * uv_getaddrinfo() cannot do that, because libuv runs at most two lookups at a time by default.
 *
 * Event loop only. */
#pragma once

#include <stdint.h>

struct addrinfo;
struct lookup;
struct uv_loop_s;

/* `status` is 0 or a libuv error. `addresses` is NULL after an error, and is valid only during the
 * call. The lookup has already ended, so the callback must not cancel it. */
typedef void lookup_callback(void *data, int status, const struct addrinfo *addresses);

/* Returns 0, and runs `done` later on the loop. If no thread can be started, it returns a libuv
 * error and sets `*out` to NULL. */
int lookup_start(struct lookup **out, struct uv_loop_s *loop, const char *host, uint16_t port,
                 lookup_callback *done, void *data);

/* Ends the lookup without running its callback. The resolver cannot be interrupted, so the thread
 * continues until the resolver returns, but neither the loop nor the process waits for it. */
void lookup_cancel(struct lookup *lookup);
