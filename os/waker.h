/* Wakes the event loop from other threads. It replaces uv_async_t, which makes the woken loop spin
 * until the sender has left uv_async_send(). With more threads than cores, that can last until the
 * sender is scheduled again. */
#pragma once

struct uv_loop_s;
struct waker;

/* `woken` runs on the loop at least once after each waker_wake(). Aborts if no file descriptor is
 * available. */
struct waker *waker_new(struct uv_loop_s *loop, void (*woken)(void *data), void *data);
/* Thread-safe. */
void waker_wake(struct waker *waker);
/* Runs `woken` immediately if a wake-up is pending, instead of in the next loop iteration. */
void waker_check(struct waker *waker);
/* Must be called on the loop, after the last waker_wake(). `closed` runs on the loop once the waker
 * has been freed. */
void waker_free(struct waker *waker, void (*closed)(void *data));
