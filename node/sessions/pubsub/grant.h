/* The access of a subscriber or a watch to its project, and the revocations that end it. */
#pragma once

#include "node/feed/feed.h"
#include "node/router/op.h"
#include "node/sessions/pubsub/subscriptions.h"

struct grant {
    struct session *session;
    uint64_t token;
    uint64_t incarnation;
    uint64_t checked; /* any suspension up to this index has ended */
    /* The leader has not answered the check, so the replica's next events may be outdated or belong
     * to a deleted project. The owner must decline all events, and call grant_verify(). */
    bool is_unverified;
    struct buffer project; /* set only for an unverified grant */
    struct op *read;       /* the repeated check if it is in flight, or NULL */
    bool reads_incarnation;
};

/* Grants access to the session's current project. */
void grant_init(struct grant *grant, struct session *session, const struct access_check *check);
void grant_free(struct grant *grant);
/* Repeats the check of an unverified grant, unless it is in flight. Success wakes the session. */
void grant_verify(struct grant *grant);
/* Ends the session if the revocation applies to this grant. */
void grant_on_revocation(const struct grant *grant, const struct machine_event *event);
/* Sends a final error and closes the connection. */
void grant_end(const struct grant *grant, const char *code, const char *why);
