/* Drives a client session without its socket: parses the input, dispatches commands and provides
 * the output. A transport, such as the listener or a test, does the I/O. Event loop only.
 *
 * Replies follow the order of the commands, although operations complete in any order. Subscription
 * messages appear between replies, never inside one.
 *
 * A write waits for the reads before it, so that a read never sees a later write. A linearizable
 * read after unfinished writes is marked op.after_writes, so that it sees them. A session read
 * waits for those writes instead, because it may run on another replica, and an eventual read need
 * not see them (docs/guarantees.md).
 *
 * Commands that change the connection, such as AUTH and HELLO, affect only the commands after them.
 * If AUTH has to query a shard, all later commands wait for it. Commands that change the
 * consistency level or return a session token wait for all operations. EXEC submits its transaction
 * as one write or one read, and a read after WATCH waits for the WATCH.
 *
 * A session stops dispatching while it has max_pipeline operations or too many bytes in flight, or
 * max_output bytes of unsent replies. It then stops reading, and TCP applies backpressure.
 *
 * A session starts only a few commands per loop iteration, so that a pipeline of thousands delays
 * other clients by milliseconds at most. */
#pragma once

#include "node/connections/session_lifetime.h"
#include "node/sessions/host.h"
#include "node/sessions/replies/output.h"

struct session;

/* Resets the budgets for the next loop iteration. */
void session_host_begin_iteration(struct session_host *host);

const char *session_peer(const struct session *session);

/* Returns the buffer for the next input (see resp_parser_read_buffer()). Requires
 * session_wants_read(). */
void session_input_space(struct session *session, uint8_t **data, size_t *size);
/* Reports `size` new bytes in that buffer, and dispatches the complete commands. */
void session_input_filled(struct session *session, size_t size);
/* Reports the end of the input. The session finishes after replying to the commands received. */
void session_input_end(struct session *session);

/* Returns false while a limit is reached, or if no more input is expected. */
bool session_wants_read(const struct session *session);
/* Whether waiting commands or pushes can proceed. A completed operation does not resume them
 * itself, because that would submit operations from within the router. */
bool session_needs_resume(const struct session *session);
void session_resume(struct session *session);
/* Whether a command has been partially received. */
bool session_is_mid_command(const struct session *session);
/* Returns the number of commands so far, which distinguishes one partial command from the next. */
uint64_t session_command_count(const struct session *session);
/* Returns the monotonic time since which the client has been unauthenticated, or UINT64_MAX if it
 * needs no login or a login is in flight. */
uint64_t session_unauthenticated_since_ms(const struct session *session);
/* Returns the monotonic time of the last command or reply, or UINT64_MAX while the client waits for
 * a reply or has subscriptions. */
uint64_t session_idle_since_ms(const struct session *session);
/* Frees the buffers that an idle client does not need. Returns false if the client is not idle. */
bool session_release_input(struct session *session);
/* Does the same, and shrinks waiting output. At the memory limit, it closes a lane that still needs
 * a buffer. */
void session_trim(struct session *session);
/* Returns the memory of what the client has begun or not read: its incomplete commands, its
 * transaction, its replies and its subscriptions. */
size_t session_unfinished_bytes(const struct session *session);
/* A session that holds no more is ordinary, and the limits on connections bound its memory. */
enum { SESSION_ORDINARY_BYTES = 2048 };
/* Ends the session without waiting for its client. */
void session_close_for_memory(struct session *session, const struct error *error);
/* Does the same, but does not report that a limit was reached. */
void session_abort(struct session *session, const struct error *error);

/* Returns the output that is ready. The transport consumes it or moves it with output_append(), and
 * reports the bytes that it has sent with session_sent(). */
struct output *session_output(struct session *session);
void session_sent(struct session *session, size_t size);
/* Removes `size` sent bytes from output that the transport has taken, and reports them. */
void session_consume_output(struct session *session, struct output *taken, size_t size);

/* Stops accepting commands for a shutdown. Operations in flight still get their replies. */
void session_drain(struct session *session);
/* Whether the transport should close the connection. */
bool session_is_finished(const struct session *session);
/* Returns the reason if the session was ended with undelivered output, and otherwise NULL. */
const char *session_drop_reason(const struct session *session);
/* Logs that reason, unless it is empty or was logged as a limit. */
void session_log_drop(const struct session *session);
/* Counts and logs that the client does not speak this port's protocol. */
void session_report_wrong_protocol(const struct session *session);
