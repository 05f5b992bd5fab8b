/* Runs a client's callbacks on the thread of a libuv loop.
 *
 *     ikv_uv adapter;
 *     ikv_options_set_number(options, IKV_OPTION_THREAD, 0);
 *     ikv_open(seeds, options, &client, NULL, 0);
 *     ikv_uv_start(&adapter, loop, client);
 *     ...
 *     ikv_uv_stop(&adapter, closed);     before ikv_close()
 *
 * This adapter is header-only, so the library itself does not depend on libuv. */
#pragma once

#include <uv.h>

#include <invoke_kv.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct ikv_uv {
    uv_poll_t poll; /* The first member, so `closed` can cast its argument to ikv_uv. */
    ikv_client *client;
} ikv_uv;

static inline void ikv_uv_poll(uv_poll_t *poll, int status, int events) {
    (void)status;
    (void)events;
    (void)ikv_dispatch(((ikv_uv *)poll->data)->client);
}

/* Attaches a client that was opened with IKV_OPTION_THREAD 0. Returns 0 or a libuv error code. Call
 * it on the loop's thread, and do not move or free the adapter until `closed` has run. */
static inline int ikv_uv_start(ikv_uv *adapter, uv_loop_t *loop, ikv_client *client) {
    adapter->client = client;
    int error = uv_poll_init(loop, &adapter->poll, ikv_descriptor(client));
    if (error != 0) {
        return error;
    }
    adapter->poll.data = adapter;
    return uv_poll_start(&adapter->poll, UV_READABLE, ikv_uv_poll);
}

/* Stops running the client's callbacks on the loop. `closed` may be NULL. */
static inline void ikv_uv_stop(ikv_uv *adapter, uv_close_cb closed) {
    uv_poll_stop(&adapter->poll);
    uv_close((uv_handle_t *)&adapter->poll, closed);
}

#ifdef __cplusplus
}
#endif
