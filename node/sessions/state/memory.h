/* Charges what a session holds to its owner in the node's ledger.
 *
 * The owner is the session's project. A multiplexed connection serves many projects, so it has an
 * owner of its own, which also pays for the lanes that have no project yet. Subscriptions and
 * operations stay with the project for which they began. Event loop only. */
#pragma once

#include "node/sessions/state/session.h"

void session_memory_open(struct session *session);
/* The session's replies must have been released. */
void session_memory_close(struct session *session);
/* Moves the session's charges after its project or role has changed. `project` names a new account.
 */
void session_memory_update_owner(struct session *session, struct slice project);
/* Charges for the transport's state, such as a socket, TLS or a lane. */
void session_memory_add_transport(struct session *session, size_t bytes);
/* Records how much memory the transport uses for input that the session does not accept yet. */
void session_memory_set_queued_input(struct session *session, size_t bytes);
/* Sets the number of reads that wait for memory for their replies, and charges for their state. */
void session_memory_set_deferred(struct session *session, unsigned n_reads);
/* Records how much memory the session's incomplete commands and its transaction use now. */
void session_memory_set_input(struct session *session, size_t bytes);
/* Adjusts MEMORY_SUBSCRIPTIONS or MEMORY_TRACKING of the project with this key, unless it is 0. */
void session_memory_charge(struct session *session, uint64_t key, enum memory_kind kind,
                           int64_t bytes);

/* Returns a charger for the host's ledger. */
struct memory_charger session_host_memory_charger(struct session_host *host);

/* Returns ERROR_BUSY if the node is close to max_memory, and refuses an owner that holds `held`. */
enum error_code session_host_check_memory(const struct session_host *host, uint64_t held,
                                          bool is_write, struct error *error);
/* Does the same for the session's owner. */
static inline enum error_code session_memory_check(const struct session *session, bool is_write,
                                                   struct error *error) {
    return session_host_check_memory(session->host, session->memory.account->total_bytes, is_write,
                                     error);
}
/* Whether the session's owner is to blame for a shortage, and may not even buffer more input. */
static inline bool session_memory_is_frozen(const struct session *session) {
    const struct memory_blame *blame = &session->host->blame;
    return blame->is_strict && memory_is_blamed(blame, session->memory.account->total_bytes);
}

/* Asserts that the ledger agrees with a recount of the sessions. */
void session_host_recount_memory(const struct session_host *host);
