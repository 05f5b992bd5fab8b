/* The engine runs batches of scripts without Lua and without system calls, so the simulator can run
 * it too. It reaches its interpreter and its node through this port. */
#pragma once

#include "node/scripts/messages.h"

struct engine_port {
    void *data;
    /* Runs or loads a script with stage_call(), and appends its RESP reply. Returns false if the
     * source does not compile. */
    bool (*interpret)(void *data, const struct script_call *call, struct buffer *reply);
    /* Sends a frame, replaces it with the node's answer, and returns the body of that. */
    struct slice (*exchange)(void *data, struct buffer *frame);
    /* Sends the last frame of a batch. */
    void (*finish)(void *data, struct slice frame);
};

/* Returns the node's answer, which points into the initially empty `answer`. */
static inline struct slice engine_request(const struct engine_port *port,
                                          enum sandbox_message_kind kind, struct slice request,
                                          struct buffer *answer) {
    script_frame_begin(answer);
    buffer_put_u8(answer, (uint8_t)kind);
    buffer_append_slice(answer, request);
    script_frame_end(answer);
    return port->exchange(port->data, answer);
}

/* Does the same for a request whose answer is a result. */
static inline void engine_call(const struct engine_port *port, enum sandbox_message_kind kind,
                               struct slice request, struct result *result) {
    struct buffer answer = {0};
    enum error_code code =
        result_decode(engine_request(port, kind, request, &answer), result, NULL);
    ASSERT(code == ERROR_NONE);
    buffer_free(&answer);
}
