/* The processes that run scripts: children of this node, started when the first script comes. Each
 * runs one batch at a time. node/scripts/messages.h has what is said to them. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

/* What the server is started with to be one. */
#define SANDBOX_ARGUMENT "--run-scripts"

struct uv_loop_s;
struct sandboxes;

enum sandbox_event_kind {
    SANDBOX_SAYS,   /* a frame has come, without its size */
    SANDBOX_DIED,   /* its batch had no effect */
    SANDBOX_MISSING /* the same: no such process can begin here */
};

struct sandbox_event {
    enum sandbox_event_kind kind;
    void *work;
    struct buffer frame; /* owned by who took the event */
};

/* How this program was started, to start it again. First thing in main(). */
void sandboxes_note_program(int argc, char **argv);

struct sandboxes *sandboxes_new(struct uv_loop_s *loop);
/* Ends the processes; frees itself once the loop has seen that. */
void sandboxes_close(struct sandboxes *sandboxes);

/* How many batches could begin now. */
unsigned sandboxes_free(const struct sandboxes *sandboxes);
/* Gives a frame with a batch to a free one, rather to one that served `affinity` last. Moves the
 * frame. `work` names the batch in events until the answer to it, or its end, has been taken. */
void sandboxes_begin(struct sandboxes *sandboxes, unsigned affinity, void *work,
                     struct buffer *frame);
/* Answers a question of the batch. Moves the frame. */
void sandboxes_tell(struct sandboxes *sandboxes, void *work, struct buffer *frame);
/* The answer to the batch was taken: its sandbox is free. */
void sandboxes_end(struct sandboxes *sandboxes, void *work);
/* Whether its process has started, and can be asked to end. */
bool sandboxes_has_begun(const struct sandboxes *sandboxes, const void *work);
/* Asks it to end its present script; `hard`: ends the process. */
void sandboxes_kill(struct sandboxes *sandboxes, void *work, bool hard);
/* What has happened, in order; false: nothing more. */
bool sandboxes_take(struct sandboxes *sandboxes, struct sandbox_event *event);
