/* CLIENT TRACKING: connects a session's invalidator (invalidator.h) to the change feed.
 *
 * The session follows the feed from the index of a linearizable read with its own token, so it
 * learns no key names from before its access began or after it ended. A gap in the feed, a
 * revocation or a new login invalidates everything and repeats that read. Until it succeeds, every
 * tracked reply is invalidated at once. Nothing is replicated. Event loop only. */
#pragma once

#include "node/sessions/state/session.h"

struct redirect;

enum tracking_flag {
    TRACKING_ON = 1 << 0,
    TRACKING_BCAST = 1 << 1,
    TRACKING_OPTIN = 1 << 2,
    TRACKING_OPTOUT = 1 << 3,
    TRACKING_CACHING = 1 << 4, /* CLIENT CACHING has reversed the default for the next command. */
    TRACKING_NOLOOP = 1 << 5
};

/* Returns 0 if tracking is off. */
unsigned tracking_flags(const struct session *session);
/* Turns tracking on, or changes its flags. It may begin and end only while no other command of the
 * session is in flight. */
void tracking_set_flags(struct session *session, unsigned flags);
/* Returns the ID that REDIRECT has named, 0 without that option, or -1 if tracking is off. */
int64_t tracking_target(const struct session *session);
bool tracking_has_broken_redirect(const struct session *session);
/* Does nothing if tracking is off. */
void tracking_end(struct session *session);
/* Returns the token for the read that precedes tracking_follow(). */
uint64_t tracking_token(const struct session *session);
/* Renews all sessions' proofs of freshness, and invalidates the caches that lack one. */
void tracking_tick(struct session_host *host, uint64_t now_ms);

/* The remaining functions require tracking to be on. */

/* Starts following the feed after `index`. If that is impossible, a later tick tries again. */
void tracking_follow(struct session *session, uint64_t index);
/* Takes an opened redirection, or NULL to end the current one. */
void tracking_set_redirect(struct session *session, struct redirect *redirect);
/* Adds prefixes, which are encoded as u32+ each. */
void tracking_add_prefixes(struct session *session, struct slice prefixes);
const struct trie *tracking_prefixes(const struct session *session);

/* The dispatcher calls these around each command, and omits the second if it has to wait. */
void tracking_before_command(struct session *session);
void tracking_after_command(struct session *session);
/* Whether events are waiting for tracking_run(). */
bool tracking_is_due(const struct session *session);
void tracking_run(struct session *session);
