/* Charges unsent replies to their project, for RESP, HTTP and pushes alike.
 *
 * A session may always hold REPLY_SLACK bytes. Beyond that, it is backlogged, and all of its
 * replies count against its project's fair share of max_replies. While the project exceeds that
 * share:
 *
 * - Its backlogged sessions start no commands.
 * - The large result of a read is discarded, because its size was not known in advance. The read
 *   runs again once memory has been reserved for it (see submit.c).
 * - Writes that return values wait once the project holds half of max_replies, which stalled reads
 *   alone do not normally reach. The shard postpones those in flight
 *   (node/router/schedule/resend.c).
 * - Pushes and the results of writes have to be kept. If they exceed anything that reads can cause,
 *   the project's connections are closed, starting with the one that has been backlogged longest.
 *
 * Threads: the loop thread. */
#pragma once

#include "node/sessions/state/session.h"

enum { REPLY_SLACK = 16 * 1024, REPLY_WAIT_MS = 10000 };

/* Call this after the session's unsent or queued replies have changed. */
void session_count_replies(struct session *session);
void reply_memory_set_http_bytes(struct session *session, size_t bytes);
/* Records the size of an array in RESP, which can exceed LIMIT_REPLY_SIZE although the result does
 * not. Such a reply alone must not close its connection, or popped elements would be lost. */
void reply_memory_note_array(struct session_host *host, size_t size);
/* Closes the connection and discards its replies. See session_drop() for `reason`. */
void reply_memory_evict(struct session *session, const char *reason);
/* Returns whether the session may add `size` bytes to its replies. */
bool reply_memory_has_room(const struct session *session, size_t size);

enum reservation { RESERVATION_GRANTED, RESERVATION_WAITING, RESERVATION_EXPIRED };

/* After RESERVATION_WAITING, the session is woken when it should call this again. */
enum reservation reply_memory_reserve(struct session *session, size_t size);
/* The same for a write that returns values. RESERVATION_GRANTED increments n_writes, which the
 * caller decrements when the write has ended. */
enum reservation reply_memory_admit_write(struct session *session);
/* Whether the postponed writes of the session must wait until replies have been read. */
bool reply_memory_holds_writes(struct session *session);
/* Ends the reservation, if there is one, and returns its size. */
size_t reply_memory_release(struct session *session);
/* Serves the waiting sessions in their order of arrival. Call it once per loop iteration. */
void reply_memory_grant(struct session_host *host);

void reply_memory_init(struct session *session);
void reply_memory_free(struct session *session);
