/* Only the files that implement call.h include this. Each uses those that are listed before it. */
#pragma once

#include "node/metrics/requests.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/sent_command.h"
#include "node/sessions/observe/statistics.h"
#include "node/sessions/state/audit.h"
#include "node/sessions/state/session.h"
#include "node/sessions/verb.h"

struct read_position {
    unsigned shard;
    uint64_t index; /* 0: none */
};

/* See read_order.c. */
struct ordered_read {
    struct list_node link;      /* in session->ops.order.reads; zero for other slots */
    struct read_position least; /* what the earlier reads of its project have seen */
    uint16_t hash_slot;
    bool is_held;               /* Its slot has a result that waits for earlier reads. */
    bool has_run_after_earlier; /* It was repeated when all of them had finished. */
};

/* A slot in a session's reply queue. It holds the reply of one operation, or the local replies that
 * follow an operation. It outlives its session if the operation is still in flight. */
struct reply_slot {
    struct list_node link;   /* in session->replies.slots */
    struct session *session; /* NULL after a disconnect */
    struct session_host *host;
    bool is_op;
    bool done;           /* the reply is known */
    bool is_deferred;    /* a read that has to run again */
    bool is_silent;      /* see session.replies.is_silent */
    bool returns_values; /* counted in session->reply_memory.n_writes */
    int version;
    uint32_t waiting_since_ms; /* for the memory of its reply; wraps around */
    size_t deferred_size;      /* of its discarded result */
    size_t op_bytes;
    uint64_t project_key; /* the project charged in host->projects, or 0 */
    struct meter *meter;  /* NULL if the request does not count toward usage */
    uint32_t request_bytes;
    enum usage_metric figure; /* reads or writes */
    size_t counted;           /* this slot's part of session->replies.queued */
    struct buffer local;
    struct result result;
    struct call_step *step;     /* processes the result; may be NULL */
    struct audit_record *audit; /* NULL unless a record awaits the outcome */
    /* See struct submission. */
    bool is_exec;
    struct transaction_plan plan;
    void (*settle)(struct session *session, uint32_t number, struct result *result);
    uint32_t settle_number;
    /* See session_observe_reply(). May be NULL. */
    void (*observer)(struct session *session, const struct result *result, uint64_t index);
    unsigned verb;       /* its number in host->requests */
    uint64_t started_us; /* when the command was received */
    struct reply_slot *next_spare;
    struct ordered_read order;
    struct op op;
    /* See sent_command_copy(). `sent` is the last field, because a reused slot keeps it. */
    const struct verb *sent_verb;
    struct buffer sent;
};

/* Counts a served request, and releases its meter. */
static inline void slot_count_usage(const struct reply_slot *slot, size_t reply_bytes) {
    struct meter *meter = slot->meter;
    meter_note_index(meter, slot->op.run.seen_index);
    meter->counts[slot->figure]++;
    meter->counts[USAGE_BYTES_RECEIVED] += slot->request_bytes;
    meter->counts[USAGE_BYTES_SENT] += reply_bytes;
    meter->references--;
}

static inline bool slot_is_ordered(const struct reply_slot *slot) {
    return slot->order.link.next != NULL;
}

static inline bool op_is_read_only_script(const struct op *op) {
    return command_is(buffer_slice(&op->command), COMMAND_EVAL_RO);
}

static inline unsigned op_runs_script(const struct op *op) {
    return op->is_write && command_runs_script(buffer_slice(&op->command));
}

/* This must precede the encoding, which may take a large argument away from the parser. */
__attribute__((always_inline)) static inline void slot_note_command(struct reply_slot *slot,
                                                                    const struct call *call) {
    const struct session *session = call->session;
    slot->verb = requests_verb_index(session->pending.leaf_verb);
    slot->started_us = session->pending.parsed_us;
    if (session->host->requests != NULL) {
        slot->sent_verb = sent_command_copy(&slot->sent, session, call->once != NULL);
    }
}

/* replies.c */
/* Discards a completed command, but keeps a small buffer for reuse. */
void slot_free_command(struct reply_slot *slot);
struct reply_slot *slot_new(struct session *session, bool is_op);
void slot_audit(struct reply_slot *slot, const struct result *result, const char *error);
/* `reply_bytes` is the size of the reply that the client receives. */
void slot_free(struct reply_slot *slot, size_t reply_bytes);
/* Updates session->replies.queued with the slot's current size. */
void slot_count(struct reply_slot *slot);
/* Moves the finished replies at the head of the queue to the output. */
void session_flush_slots(struct session *session);

/* read_order.c */
void read_order_add(struct reply_slot *slot);
/* Takes the result and returns true if the read must not finish yet. */
bool read_order_hold(struct reply_slot *slot, struct result *result);
/* Call this when an ordered read finishes. */
void read_order_remove(struct reply_slot *slot);
/* Ends the hold. The caller owns the result. */
struct result read_order_take_result(struct reply_slot *slot);
/* Prepares any read for another slot_route(). */
void read_order_prepare_repeat(struct reply_slot *slot);
/* Returns the nearest unfinished read with the same hash slot, or NULL. */
struct reply_slot *read_order_neighbor(const struct reply_slot *slot, bool is_later);
/* Whether an earlier read of the project has seen a newer state than this one. */
bool read_order_is_outdated(const struct reply_slot *slot);

/* results.c */
void slot_count_request(struct reply_slot *slot, unsigned result, uint64_t took_us,
                        struct lookups lookups);
void slot_finish(struct reply_slot *slot, struct result *result);

/* submit.c */
/* Makes the operation see everything that its session has seen, and hands it to the node. */
void slot_route(struct reply_slot *slot);
void slot_attach_meter(struct reply_slot *slot, bool is_write);
void session_op_done(struct op *op, struct result *result);
/* A client that is not reading does not compete for memory. */
bool session_may_rerun(const struct session *session);
void session_rerun(struct session *session);
bool session_may_resume_write(const struct session *session);
void session_resume_write(struct session *session);
/* Charges the slot's operation to its session and project. */
void slot_charge(struct reply_slot *slot);
void slot_admit(struct reply_slot *slot, bool has_values);

/* held_reads.c */
void session_continue_held_reads(struct session *session);
