/* One client connection without its socket: bytes in, commands, operations, bytes out in the order
 * of the commands. Pure: the listener is its shell, tests are another.
 *
 * Order. Every command gets its reply in the place it came in, although operations complete in any
 * order. A write waits until the reads before it are finished, so that a read never sees a later
 * write; a read behind unfinished writes is marked op.after_writes, so that it sees them. Commands
 * that change the connection (AUTH, HELLO, ...) take effect where they stand; an operation belongs
 * to the project that was current then. At the session level of reads (docs/guarantees.md) a read
 * waits until the writes before it are finished, since it runs elsewhere than they do; an eventual
 * read need not see them. What stands between MULTI and EXEC is submitted by EXEC, as one write or
 * one read (node/sessions/transaction.h); a read behind a WATCH waits for it. What changes the
 * level or asks for a token waits for all operations. Behind AUTH, where that asks a shard,
 * everything waits for its answer.
 *
 * Pushes of subscriptions (node/sessions/pubsub/subscriptions.h) stand between replies, never
 * inside one.
 *
 * Bounds. A session takes no further command while max_pipeline operations are under way, too many
 * bytes of them are, or max_output bytes of replies are not yet sent; then it stops wanting input,
 * and TCP makes the client wait.
 *
 * Turns. In one turn of the loop a session begins a few commands only and leaves the rest of its
 * pipeline for the next turn, so that a client that sends thousands at once makes others wait for
 * milliseconds at most.
 *
 * Threads: the loop thread. */
#pragma once

#include "node/connections/session_lifetime.h"
#include "node/sessions/host.h"
#include "node/sessions/output.h"

struct session;

/* The next turn of the loop begins. */
void session_host_begin_turn(struct session_host *host);

const char *session_peer(const struct session *session);

/* Where the next bytes from the socket go, see resp_parser_space(). Only while
 * session_wants_read(). */
void session_input_space(struct session *session, uint8_t **data, size_t *size);
/* `size` bytes were put there: takes the commands that are complete. */
void session_input_filled(struct session *session, size_t size);
/* The client sends no more. What it sent is carried out and answered; then the session finishes. */
void session_input_end(struct session *session);

/* False while a bound is reached or no more input is expected. */
bool session_wants_read(const struct session *session);
/* Commands or pushes that were held back can go on now. Not done by itself when an operation
 * completes, since that would submit operations from within the router. */
bool session_needs_resume(const struct session *session);
void session_resume(struct session *session);
/* A command has been received in part. */
bool session_is_mid_command(const struct session *session);
/* Commands received so far, for telling one half-received command from the next. */
uint64_t session_commands(const struct session *session);
/* Since when the client has had to authenticate and given no command to do so that is under way;
 * UINT64_MAX: it need not. Of the port's clock. */
uint64_t session_unauthenticated_since_ms(const struct session *session);
/* When the client last gave a command, or got its answer; UINT64_MAX while it waits for something:
 * an answer, or what it is subscribed to. Of the port's clock. */
uint64_t session_idle_since_ms(const struct session *session);
/* Gives back memory that a client which is silent does not need. */
void session_rest(struct session *session);

/* What can be sent now. The shell consumes it, or moves it away (output_append), and says by
 * session_sent() how many bytes have left. */
struct output *session_output(struct session *session);
void session_sent(struct session *session, size_t size);

/* Takes no further commands; what is under way is still answered. For a node that stops. */
void session_drain(struct session *session);
/* Nothing is left to do or to send: close the connection. */
bool session_is_finished(const struct session *session);
/* Why it is finished although the client was not told everything; else NULL. */
const char *session_dropped(const struct session *session);
