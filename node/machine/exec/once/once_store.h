/* Adds and removes the results of idempotency sessions, including their rows. */
#pragma once

#include "node/machine/codec/once_stamp.h"
#include "node/machine/exec/executor.h"

/* A closed session is kept until its stamp expires. */
bool once_is_closed(const struct once_session *session);
/* Removes a bounded number of sessions that have expired at `now_ms`. Returns the expiry time of
 * the first expired session that remains, or 0. */
uint64_t once_purge(struct executor *executor, uint64_t now_ms);
/* Makes the long sessions of a deleted project expire soon. Requires feature level 8. */
void once_release_payer(struct executor *executor, struct slice name, uint64_t now_ms);
/* After a split, frees the results of sessions that only a project of the other shard has used. */
void once_release_moved(struct executor *executor, uint64_t now_ms);
/* Returns the ID's stamp while other shards may adopt the session, otherwise zero. */
struct once_stamp once_unexpired_stamp(const struct executor *executor, const uint8_t *id,
                                       uint64_t now_ms);
/* Ends every session. */
void once_close_sessions(struct executor *executor);
/* Adds, as closed, those sessions of `from` that the machine could otherwise adopt later. */
void once_copy_tombstones(struct executor *executor, const struct executor *from);

/* Counts the sessions in the shard's digest, after entries were applied. */
void once_update_digest(struct executor *executor);
/* Stores an encoded result for a sequence number that has none yet. */
void once_store_result(struct executor *executor, struct once_session *session, uint64_t sequence,
                       struct slice encoded);
/* Appends the encoded result to the empty buffer, checked against its hash. */
enum error_code once_load_result(struct executor *executor, const struct once_session *session,
                                 uint64_t sequence, const struct once_result *stored,
                                 struct buffer *encoded, struct error *error);
/* Raises session->low and removes the results below it. */
void once_discard_below(struct executor *executor, struct once_session *session, uint64_t low);
/* Removes the session and its results. */
void once_remove(struct executor *executor, struct once_session *session);
/* Converts the large results of a legacy database to rows. */
void once_adopt_large(struct executor *executor);
