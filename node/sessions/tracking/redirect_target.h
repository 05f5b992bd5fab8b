/* The receiving end of CLIENT TRACKING REDIRECT (redirect.h), on the node of the target connection.
 *
 *   query   u64 ID of the target, u64 ID of the redirection, u8 enum redirect_action, u8 role of
 *           the source, u8 whether everything is invalid, and u32+ for each invalid key
 *   answer  u8 enum redirect_status
 *
 * The client cannot see that the source's node is frozen or cut off. While that node is silent, the
 * target is therefore told repeatedly that everything is invalid. Event loop only. */
#pragma once

#include "node/feed/channel_query.h"
#include "node/sessions/state/session.h"

/* A target forgets a source that is silent for this long. The source must give up earlier. */
enum { REDIRECT_FORGET_MS = 30000 };

enum redirect_action { REDIRECT_OPEN = 0, REDIRECT_SEND = 1, REDIRECT_CLOSE = 2 };
enum redirect_status {
    REDIRECT_UNANSWERED = 0,
    REDIRECT_OK = 1,
    REDIRECT_BUSY = 2,
    REDIRECT_GONE = 3
};

struct redirect_request {
    uint64_t target;
    uint64_t id;
    uint8_t action;
    uint8_t role;
    bool invalidates_all;
    struct slice names; /* u32+ each */
};

void redirect_request_encode(struct buffer *out, const struct redirect_request *request);
/* Returns false if the request is malformed. */
bool redirect_request_decode(struct slice bytes, struct redirect_request *request);

/* Returns REDIRECT_UNANSWERED if the target's ID belongs to another node. */
enum redirect_status redirect_target_handle(struct session_host *host, struct slice project,
                                            uint64_t incarnation,
                                            const struct redirect_request *request);
void redirect_target_answer(struct session_host *host, const struct channel_query *query,
                            struct buffer *out);
/* Invalidates the caches of silent sources, and closes targets with a revoked token. */
void redirect_targets_tick(struct session_host *host, uint64_t now_ms);
/* Breaks the redirections to a session that is about to be freed. */
void redirect_target_end(struct session *session);

/* Writes an invalidation in the session's protocol. A NULL name stands for everything. */
void session_push_invalidation(struct session *session, const struct slice *name);
