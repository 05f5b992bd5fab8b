/* Serves the lanes of a multiplexed connection (protocol/frame.h).
 *
 * Each lane has an ordinary session, for which the multiplexer is the transport. Ordering,
 * permissions, limits and auditing therefore work in a lane as they do on a connection. The
 * connection's own session, the parent, runs no more commands. It supplies the lanes' credential,
 * and its output holds the frames. When it closes, the lanes finish their commands in flight.
 *
 * This module does no I/O. Event loop only. */
#pragma once

#include "node/sessions/state/session.h"

struct multiplexer;

/* `parent` must have run CLIENT MULTIPLEX, and must outlive the multiplexer. */
struct multiplexer *multiplexer_new(struct session *parent);
void multiplexer_free(struct multiplexer *multiplexer); /* accepts NULL */

/* Consumes all of the input. After an invalid frame, the parent session is finished. */
void multiplexer_input(struct multiplexer *multiplexer, struct slice input);
/* Resumes the lanes whose commands were waiting. */
void multiplexer_resume(struct multiplexer *multiplexer);
/* Adds a limited amount of the lanes' replies to the parent's output, and ends finished lanes. */
void multiplexer_flush(struct multiplexer *multiplexer);
/* Whether the two functions above have work that no further event will announce. */
bool multiplexer_has_work(const struct multiplexer *multiplexer);
/* Closes the lanes that send a command or accept their replies too slowly. Call it about once per
 * second. */
void multiplexer_check_timeouts(struct multiplexer *multiplexer, uint64_t receive_ms,
                                uint64_t send_ms);
