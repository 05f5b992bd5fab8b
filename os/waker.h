/* Wakes up the loop from other threads, as uv_async_t does. But there the loop, once awake, spins
 * until the thread that woke it has left uv_async_send(): for that thread to get a processor, where
 * there are fewer of those than threads. */
#pragma once

struct uv_loop_s;
struct waker;

/* `woken` runs on the loop at least once after each waker_wake(). Ends the process when there is no
 * descriptor for it. */
struct waker *waker_new(struct uv_loop_s *loop, void (*woken)(void *data), void *data);
/* From any thread. */
void waker_wake(struct waker *waker);
/* Runs `woken` now when it is due, so that its work need not wait for the next iteration. */
void waker_check(struct waker *waker);
/* On the loop, after the last waker_wake(). `closed` runs there when the loop has let go of it. */
void waker_free(struct waker *waker, void (*closed)(void *data));
