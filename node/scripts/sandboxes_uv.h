/* The pool of child processes that run scripts. Each starts on demand, runs one batch at a time,
 * and serves one tenant for its whole life. node/scripts/messages.h describes their protocol. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

struct uv_loop_s;
struct sandboxes;

enum sandbox_event_kind {
    SANDBOX_FRAME_RECEIVED, /* a frame arrived; its size prefix is removed */
    SANDBOX_DIED,           /* the process exited, so the batch had no effect */
    SANDBOX_TOO_LARGE,      /* it was stopped because it needs more memory than the pool has */
    SANDBOX_EVICTED,        /* it was stopped to leave memory for an earlier batch */
    SANDBOX_START_FAILED    /* the process could not be started */
};

struct sandbox_event {
    enum sandbox_event_kind kind;
    void *work;
    struct buffer frame; /* the caller of sandboxes_take_event() frees it */
    uint32_t cpu_us;     /* taken from the end of a batch's last frame, or else 0 */
};

struct sandboxes *sandboxes_new(struct uv_loop_s *loop, unsigned n_processes, uint64_t max_bytes);
/* Kills the processes. The pool frees itself when libuv has closed their handles. */
void sandboxes_close(struct sandboxes *sandboxes);

/* Returns how many batches may run at once. */
unsigned sandboxes_capacity(const struct sandboxes *sandboxes);
/* Returns how many more batches may run now. */
unsigned sandboxes_available(const struct sandboxes *sandboxes);
/* Sends a BATCH frame to an idle sandbox of this tenant, or to a new one. Takes
 * ownership of the frame. `work` identifies the batch in events and calls until
 * sandboxes_end_batch(). */
void sandboxes_begin_batch(struct sandboxes *sandboxes, struct slice tenant, void *work,
                           struct buffer *frame);
/* Replies to a request from the batch's sandbox. Takes ownership of the frame. */
void sandboxes_reply(struct sandboxes *sandboxes, void *work, struct buffer *frame);
/* Makes the batch's sandbox available again and discards its remaining events. */
void sandboxes_end_batch(struct sandboxes *sandboxes, void *work);
/* Returns true once the batch's process is ready, and thus able to handle SIGTERM. */
bool sandboxes_is_ready(const struct sandboxes *sandboxes, const void *work);
/* Stops the running script with SIGTERM, or kills the process with SIGKILL if `hard` is set. */
void sandboxes_kill(struct sandboxes *sandboxes, void *work, bool hard);
/* Takes the oldest event. Returns false if there is none. */
bool sandboxes_take_event(struct sandboxes *sandboxes, struct sandbox_event *event);
