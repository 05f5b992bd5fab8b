/* A *consumer* is a connection that has used a blocking command. This module follows the reply to
 * each of its pops, and settles the pop's receipt (node/machine/codec/receipt.h) as follows:
 *
 *     failed      The last byte of the reply was certainly not written.
 *     confirmed   The peer has acknowledged the reply. The client has then sent more input,
 *                 closed the connection in order, or kept it open for five seconds.
 *     unknown     The connection has ended in between.
 *
 * The peer may be a proxy, which acknowledges a reply that never reaches the client. With
 * `redeliver`, silence therefore confirms nothing: the receipt is renewed until the client sends
 * input. A close confirms only within a second, because a later one may follow a read timeout.
 *
 * The next pop replaces a confirmed receipt, so a busy worker needs no additional writes. The
 * functions for transports require session->consumer. Event loop only. */
#pragma once

#include "node/machine/codec/receipt.h"
#include "node/sessions/state/session.h"

/* ---- for waiters ---- */

/* Creates session->consumer if necessary. */
void consumer_open(struct session *session);
/* Encodes the operation `kind`, which is `pop` with a receipt. One of the next two functions must
 * follow, unless the session ends first. */
void consumer_begin_pop(struct session *session, const struct command *pop, enum command_kind kind,
                        struct buffer *out);
/* The pop's result becomes the reply, and consumer_on_reply() follows once that is in the output.
 */
void consumer_deliver_pop(struct session *session);
/* The client gets no element, because the result has none or the client has left. */
void consumer_discard_pop(struct session *session, const struct result *result);
void consumer_on_reply(struct session *session);

/* ---- for transports ---- */

void consumer_on_input(struct session *session);
void consumer_on_input_end(struct session *session);
void consumer_on_sent(struct session *session, size_t size);
/* Whether any reply in or past the output has an unconfirmed receipt. */
bool consumer_awaits_delivery(const struct session *session);
/* Whether the connection has to stay open after QUIT until its replies are acknowledged. */
bool consumer_delays_quit(const struct session *session);
/* Settles all receipts, and frees session->consumer. Up to `unreported_bytes` may have been written
 * since the last consumer_on_sent(). `delivery` applies to the replies that were written. */
void consumer_close(struct session *session, size_t unreported_bytes, enum delivery delivery);
