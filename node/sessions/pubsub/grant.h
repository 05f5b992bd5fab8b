/* The access of a subscriber or a watch to its project, and the revocations that end it. */
#pragma once

#include "node/feed/feed.h"
#include "node/router/op.h"

struct session;

/* A subscription ends when its token is revoked or its project is suspended. Once this replica
 * applies that change, it delivers no later event, sends an error and closes the connection.
 *
 * To avoid missing a concurrent change, the caller records subscriptions_feed_index() as `since`,
 * verifies its access with a read, and then subscribes. The history, or a lagging replica, may
 * also have events that this read has outdated: those from before the project's `incarnation`, and
 * suspensions up to the `barrier`. They are skipped. */
struct access_check {
    uint64_t since; /* SUBSCRIPTIONS_NOW if the caller has verified nothing */
    uint64_t incarnation;
    uint64_t barrier; /* the index that the read saw, or SUBSCRIPTIONS_NO_BARRIER if it failed */
};
#define SUBSCRIPTIONS_NOW UINT64_MAX
#define SUBSCRIPTIONS_NO_BARRIER UINT64_MAX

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

/* Grants access to the session's current project, whose feed has reached `applied_index`. */
void grant_init(struct grant *grant, struct session *session, const struct access_check *check,
                uint64_t applied_index);
void grant_free(struct grant *grant);
/* Repeats the check of an unverified grant, unless it is in flight. Success wakes the session, but
 * a deletion that the replica had not applied at grant_init() drops it. */
void grant_verify(struct grant *grant);
/* Ends the session if the revocation applies to this grant. */
void grant_on_revocation(const struct grant *grant, const struct machine_event *event);
/* Sends a final error and closes the connection. */
void grant_end(const struct grant *grant, const char *code, const char *why);
