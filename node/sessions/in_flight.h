/* A session's operations in flight. call.h declares the functions that submit them. */
#pragma once

#include "node/router/op.h"

struct reply_slot;

/* The consistency of reads: see docs/guarantees.md. */
struct session_consistency {
    enum read_level level;
    uint64_t max_stale_ms; /* READ_EVENTUAL: the maximum age, or 0 for no limit */
    uint64_t *seen;        /* indexed by shard; see session_seen_index() */
    unsigned n_seen;
    bool is_resumed; /* the client may have seen any shard on an earlier connection */
};

/* See read_order.c. */
struct read_order {
    struct list_node reads; /* the unfinished reads that are ordered, oldest first */
    bool has_turn;          /* A held read may no longer have an earlier one to wait for. */
    bool is_repeating;      /* No command starts, because its read would soon be outdated too. */
};

struct session_ops {
    unsigned reads;
    unsigned writes;
    unsigned scripts;     /* how many of these reads and writes are scripts */
    unsigned read_window; /* the limit for `reads` */
    size_t bytes;
    bool blocked;                     /* the next command waits for a call_step to finish */
    struct reply_slot *again;         /* a call that has to submit its next operation */
    struct reply_slot *suspended;     /* see call_step.suspends */
    unsigned deferred;                /* reads that have to run again; see reply_memory.h */
    struct reply_slot *rerun;         /* the deferred read that is running */
    struct reply_slot *waiting_write; /* see reply_memory_admit_write() */
    struct read_order order;
};
