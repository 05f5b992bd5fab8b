#include "os/waker.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <uv.h>

#include "base/assert.h"
#include "base/mem.h"

struct waker {
    uv_poll_t poll;
    int event;
    atomic_bool is_due; /* waker_wake() was called since `woken` last ran */
    void (*woken)(void *data);
    void (*closed)(void *data);
    void *data;
};

static void run(struct waker *waker) {
    uint64_t count;
    /* May fail if the sender has not written yet. */
    (void)!read(waker->event, &count, sizeof count);
    /* Clear the flag first, so that work added during the callback wakes the loop again. */
    atomic_store(&waker->is_due, false);
    waker->woken(waker->data);
}

static void on_readable(uv_poll_t *poll, int status, int events) {
    (void)status;
    (void)events;
    run(poll->data);
}

struct waker *waker_new(struct uv_loop_s *loop, void (*woken)(void *data), void *data) {
    struct waker *waker = mem_zalloc(1, sizeof *waker);
    waker->woken = woken;
    waker->data = data;
    waker->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (waker->event < 0) {
        assert_fatal("cannot create an eventfd: %s; raise the limit on open files and restart",
                     strerror(errno));
    }
    int result = uv_poll_init(loop, &waker->poll, waker->event);
    ASSERT(result == 0);
    waker->poll.data = waker;
    result = uv_poll_start(&waker->poll, UV_READABLE, on_readable);
    ASSERT(result == 0);
    return waker;
}

void waker_wake(struct waker *waker) {
    if (atomic_exchange(&waker->is_due, true)) {
        return;
    }
    uint64_t one = 1;
    ssize_t n = write(waker->event, &one, sizeof one);
    ASSERT(n == (ssize_t)sizeof one);
}

void waker_check(struct waker *waker) {
    if (atomic_load(&waker->is_due)) {
        run(waker);
    }
}

static void on_closed(uv_handle_t *handle) {
    struct waker *waker = handle->data;
    void (*closed)(void *data) = waker->closed;
    void *data = waker->data;
    (void)close(waker->event);
    mem_free(waker);
    closed(data);
}

void waker_free(struct waker *waker, void (*closed)(void *data)) {
    waker->closed = closed;
    uv_close((uv_handle_t *)&waker->poll, on_closed);
}
