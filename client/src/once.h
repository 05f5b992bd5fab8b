/* Idempotent writes (ONCE). Each shard stores the results of a session's writes by sequence number,
 * so a retried write returns its first result instead of being applied again.
 *
 * The first write to a shard opens a session, and so does the first after a long pause. A write
 * keeps its session and sequence number across retries. An attempt that fails with -NOSESSION had
 * no effect. If an earlier attempt may have been applied, the outcome stays unknown; otherwise the
 * write is retried in a new session.
 *
 * A split copies every session to the child shard, so writes in flight stay idempotent there. New
 * writes to the moved projects open a separate session in the child. Sharing one would be fragile:
 * an unused copy expires, and the client would then lose the session for both shards. */
#pragma once

#include "client/src/request.h"

enum once_status {
    ONCE_READY,  /* the request has a sequence number or needs none */
    ONCE_WAIT,   /* the request is queued and will be routed again when a session is available */
    ONCE_UNKNOWN /* the session has expired, and the write's outcome is unknown */
};

/* Assigns a session and a sequence number to the request if it needs them. */
enum once_status once_prepare(struct request *request);
/* Detaches a completed request from its session, which lets the server discard its result. */
void once_finish(struct request *request);
/* Takes back the sequence number of a request that has had no effect, and will get another one. */
void once_release(struct request *request);
/* Records that the request has succeeded, which has renewed its session. */
void once_note_use(const struct request *request);
/* Marks the request's session as expired, so that once_prepare() assigns a new one. */
void once_mark_expired(struct request *request);
/* A read that has left the log again keeps its number, but is sent without it. */
static inline bool once_is_sent(const struct request *request) {
    return request->once != NULL && request->wants_idempotency;
}
/* These count and append the ONCE arguments that precede the command. */
unsigned once_argc(const struct request *request);
bool once_append(struct text *out, const struct request *request);
/* Handles a -BUSY reply. If it was caused by the fair share of another project that opened the
 * session, moves the request to a new session and returns true. */
bool once_switch_session(struct request *request, const char *text);
/* Sends ONCE CLOSE for the open sessions. *left counts the replies that are still outstanding. */
void once_close_all(ikv_client *client, unsigned *left);
void once_free_all(ikv_client *client);
