/* Implements os/waker.h on the simulated uv_async_t, which needs no descriptor or system call. */
#include "os/waker.h"

#include <stdbool.h>
#include <uv.h>

#include "base/mem.h"

struct waker {
    uv_async_t async;
    bool is_due;
    void (*woken)(void *data);
    void (*closed)(void *data);
    void *data;
};

static void on_async(uv_async_t *async) {
    waker_check(async->data);
}

struct waker *waker_new(struct uv_loop_s *loop, void (*woken)(void *data), void *data) {
    struct waker *waker = mem_zalloc(1, sizeof *waker);
    waker->woken = woken;
    waker->data = data;
    uv_async_init(loop, &waker->async, on_async);
    waker->async.data = waker;
    return waker;
}

void waker_wake(struct waker *waker) {
    waker->is_due = true;
    uv_async_send(&waker->async);
}

void waker_check(struct waker *waker) {
    if (waker->is_due) {
        waker->is_due = false;
        waker->woken(waker->data);
    }
}

static void on_closed(uv_handle_t *handle) {
    struct waker *waker = handle->data;
    void (*closed)(void *data) = waker->closed;
    void *data = waker->data;
    mem_free(waker);
    closed(data);
}

void waker_free(struct waker *waker, void (*closed)(void *data)) {
    waker->closed = closed;
    uv_close((uv_handle_t *)&waker->async, on_closed);
}
