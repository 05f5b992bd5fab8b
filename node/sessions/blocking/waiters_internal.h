/* Shared by the files in this directory. */
#pragma once

#include "node/sessions/blocking/blocking.h"
#include "node/sessions/blocking/settlements.h"
#include "node/sessions/call.h"

struct wait_queue;

struct waiters {
    struct session_host *host;
    uint64_t seed;
    struct timers timers;
    struct hash_table queues;
    struct list_node pending; /* queues that wait_queues_serve() has to visit */
    struct list_node ready;   /* waiters that may have a next step */
    struct settlements settlements;
    uint64_t process; /* These two make up the latest receipt ID. */
    uint64_t last_receipt;
    unsigned n_lingering; /* queues without waiters */
    unsigned n_blocked;
    bool is_stopping;
    uint64_t follow_up_until_ms; /* A client may still be recording the last popped element. */
};

/* A waiter's membership in the queue of one key. */
struct wait_entry {
    struct list_node link;
    struct wait_queue *queue;
    struct waiter *waiter;
    uint64_t probe;   /* the queue's number for this waiter's probe in flight, or 0 */
    uint64_t changes; /* the queue's count of changes at the waiter's last attempt */
};

enum waiter_state { WAITER_IDLE, WAITER_RESOLVING, WAITER_PROBING, WAITER_ATTEMPTING };

struct waiter {
    struct call_step step;
    struct waiters *waiters;
    struct session *session; /* NULL once the command has ended for the client */
    struct blocking blocking;
    struct buffer attempt; /* encoded */
    uint64_t token;
    struct once_prefix once; /* The sequence is 0 outside ONCE. */
    uint64_t project_key;    /* the project that is charged for `memory`, or 0 */
    size_t memory;
    uint64_t first_index;   /* that the waiter's operations have seen, or 0 */
    uint64_t deleted_index; /* of a deletion that the feed has reported, or 0 */

    enum waiter_state state;
    struct list_node ready;
    struct timer timer;
    uint64_t deadline_ms;
    uint64_t recheck_ms;      /* when the waiter probes even though nothing has changed */
    struct wait_queue *grant; /* the queue that has reserved an element for this waiter */
    bool must_probe;
    bool must_attempt;
    bool is_blocked;         /* counted in n_blocked */
    bool is_last_attempt;    /* ONCE stores its result even if that is empty */
    bool has_stored_timeout; /* ONCE has returned an empty result, which is final */
    bool fails_at_deadline;

    bool has_receipt;          /* for the operation in flight */
    unsigned n_refused;        /* consecutive attempts that found no room for their receipt */
    uint64_t retry_ms;         /* after such an attempt */
    struct session *recipient; /* of a reply with a receipt, or NULL */

    unsigned n_entries;
    struct wait_entry entries[];
};

/* Waiters take their next steps in the order of these calls. */
static inline void waiter_schedule(struct waiter *waiter) {
    list_move(&waiter->waiters->ready, &waiter->ready);
}

/* ONCE keeps the result for the client's retry, so its elements must not be put back as well. */
static inline bool waiter_can_undo(const struct waiter *waiter) {
    return waiter->blocking.with_receipt != 0 && waiter->once.sequence == 0;
}

/* A stopping node starts no pop that it would have to put back if the client left. */
static inline bool waiter_is_paused(const struct waiter *waiter) {
    return waiter->waiters->is_stopping && waiter_can_undo(waiter);
}

/* A stopping node that is already closing its connections leaves no time for a follow-up. */
static inline bool waiter_has_lost_client(const struct waiter *waiter) {
    const struct session *session = waiter->session;
    return session == NULL || session->input.has_ended ||
           (session->closing && waiter->waiters->is_stopping);
}

/* wait_queue.c */

/* Appends the entry to the queue of this probe, which is encoded without a token. Returns the
 * memory that the queue uses. */
size_t wait_queue_join(struct wait_entry *entry, struct slice probe);
void wait_queue_leave(struct wait_entry *entry);
/* Reserves an element for the entry's waiter if one is thought to be available. */
bool wait_queue_grant(struct wait_entry *entry);
/* Returns the probe to send. Sets *needs_feed if the feed has to be fetched from another node. */
struct slice wait_queue_begin_probe(struct wait_entry *entry, bool *needs_feed);
void wait_queue_end_probe(struct wait_entry *entry, int64_t result);
/* Reports that the waiter's attempt found nothing. */
void wait_queue_on_empty(struct wait_entry *entry);
/* Counts the events and feed gaps that may have changed the key. */
uint64_t wait_queue_changes(const struct wait_queue *queue);
/* Whether the latest probe returned PROBE_STREAM_GONE. */
bool wait_queue_is_stream_gone(const struct wait_queue *queue);
/* Schedules the waiters that should probe or make an attempt. */
void wait_queues_serve(struct waiters *waiters);
void wait_queues_free(struct waiters *waiters);
