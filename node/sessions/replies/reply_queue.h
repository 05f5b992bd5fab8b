/* A session's unsent replies. call.h declares the functions that write them. */
#pragma once

#include "base/list.h"
#include "node/sessions/replies/output.h"

struct session_replies {
    struct output output;
    struct list_node slots;      /* replies not yet in `output`, in order of the commands */
    size_t unsent;               /* bytes in `output` and in the transport */
    size_t queued;               /* in `slots` */
    size_t counted_bytes;        /* their sum, when it was last counted */
    struct rendering *rendering; /* of the first slot, if it is large; see rendering.h */

    struct buffer *current; /* the current command's output, or NULL before it writes any */
    size_t current_start;
    bool answered;       /* the current command has replied or submitted */
    struct buffer *push; /* where a push is being written, else NULL */
    size_t push_start;

    /* CLIENT REPLY. */
    enum reply_mode { REPLIES_ON, REPLIES_OFF, REPLIES_SKIP_NEXT } mode;
    bool is_silent; /* the current command's reply is discarded */
    struct buffer discarded;
};
