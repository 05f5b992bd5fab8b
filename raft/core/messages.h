/* The encoding of Raft messages as peer message headers.
 *
 * Every header starts with
 *     u64  sender's term
 *     u8   flags of the sender: see enum raft_sender_flags
 * and goes on with the fields of its type, all little-endian:
 *
 *   APPEND         u64 prev index, u64 prev term, u64 leader commit,
 *                  u64 leader's cluster time in ms or 0, u64 sent_ms, u64 heard_ms, u16 n,
 *                  n times { u64 term, u8 kind }; the entries' payloads are the attachments
 *   APPEND_RESULT  u64 rejected index or 0, u64 last index, u64 sent_ms, u64 heard_ms
 *   VOTE           u64 candidate, u64 last index, u64 last term, u8 bits (1 disrupt, 2 pre-vote)
 *   VOTE_RESULT    u8 bits (1 granted, 2 pre-vote)
 *   TIMEOUT_NOW    u64 last index, u64 last term
 *   PROBE          u64 round: is the sender still leader of its term?
 *   PROBE_ACK      u64 round, u64 cluster time in ms, u64 wall clock in ms, u8 bits (1 anchored,
 *                  2 followed by u64 uncorrected wall clock in ms; from feature level 5 on)
 *   CONFLICT       u64 leader's term, u64 index, u8 1 from a leader that has a quorum, or 0 from a
 *                  follower that refuses that leader
 *
 * From PEER_REVISION_CONFLICTS on, CONFLICT exists, and four types may end with a *reference* to
 * an entry: u64 index, u64 term, u16 fingerprint. In an APPEND, that is the previous entry. In an
 * APPEND_RESULT or VOTE_RESULT, it is the sender's last committed entry. In a CONFLICT, it is the
 * sender's entry at that index. See group_conflicts.c.
 *
 * InstallSnapshot has no message of its own: raft/snapshot/snapshot_stream.h carries snapshots. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* Types of peer messages that belong to consensus. */
enum raft_message_kind {
    PEER_MESSAGE_APPEND = 1,
    PEER_MESSAGE_APPEND_RESULT = 2,
    PEER_MESSAGE_VOTE = 3,
    PEER_MESSAGE_VOTE_RESULT = 4,
    PEER_MESSAGE_TIMEOUT_NOW = 5,
    PEER_MESSAGE_PROBE = 6,
    PEER_MESSAGE_PROBE_ACK = 7,
    PEER_MESSAGE_CONFLICT = 8,
    PEER_MESSAGE_RAFT_LAST = 8
};

enum raft_sender_flags {
    RAFT_SENDER_DISK_LOW = 1,     /* the sender refuses new entries: its disk is nearly full */
    RAFT_SENDER_JOINING = 2,      /* it cannot campaign, so it must not be promoted yet */
    RAFT_SENDER_READ_REPLICA = 4, /* a read replica; also sets JOINING for older releases */
    RAFT_SENDER_REFILLS = 8,      /* it discarded its log, including acknowledged entries */
    RAFT_SENDER_CORRUPT = 16,     /* see enum group_condition; older releases ignore these flags */
    RAFT_SENDER_HALTED = 32,
    RAFT_SENDER_STOPPING = 64, /* it must not be given the leadership */
    /* In an APPEND_RESULT without a rejection, where earlier releases ignore REFILLS. */
    RAFT_SENDER_LAGS = RAFT_SENDER_REFILLS, /* see group_peer_lags() */
    /* In an APPEND, which a read replica never sends. Earlier releases reply anyway. */
    RAFT_SENDER_NEEDS_NO_ACK = RAFT_SENDER_READ_REPLICA, /* see group_announce_commit() */
    /* The last bit depends on the message. */
    RAFT_SENDER_DISK_FULL = 128,       /* APPEND_RESULT: it discards entries for lack of space */
    RAFT_SENDER_NEEDS_FULL_VOTER = 128 /* APPEND: see group_needs_full_voter() */
};

enum { RAFT_APPEND_ENTRIES_MAX = 256 /* entries of one APPEND message */ };

struct raft_wire_entry {
    uint64_t term;
    uint8_t kind;
};

struct raft_entry_id {
    uint64_t index;
    uint64_t term;
    uint16_t fingerprint; /* see raft/log/fingerprint.h */
};

/* One decoded header. An initializer would clear 4 KiB, so frequent senders assign the fields. */
struct raft_wire {
    uint8_t kind; /* enum raft_message_kind */
    uint8_t sender_flags;
    uint64_t term;
    struct raft_entry_id reference; /* absent if its index is 0 */
    union {
        struct {
            uint64_t prev_index;
            uint64_t prev_term;
            uint64_t commit;
            uint64_t time_ms;
            uint64_t sent_ms;  /* by the sender's clock */
            uint64_t heard_ms; /* sent_ms of the receiver's newest APPEND_RESULT, 0: none */
            unsigned n;
            struct raft_wire_entry entries[RAFT_APPEND_ENTRIES_MAX];
        } append;
        struct {
            uint64_t rejected;
            uint64_t last_index;
            uint64_t sent_ms;  /* by the sender's clock */
            uint64_t heard_ms; /* sent_ms of the receiver's newest APPEND of this term, 0: none */
        } append_result;
        struct {
            uint64_t candidate;
            uint64_t last_index;
            uint64_t last_term;
            bool disrupt;
            bool pre_vote;
        } vote;
        struct {
            bool granted;
            bool pre_vote;
        } vote_result;
        struct {
            uint64_t last_index;
            uint64_t last_term;
        } timeout_now;
        struct {
            uint64_t round;
        } probe;
        struct {
            uint64_t round;
            uint64_t time_ms;
            uint64_t wall_ms;
            uint64_t host_wall_ms; /* 0: absent */
            bool anchored;
        } probe_ack;
        struct {
            uint64_t leader_term;
            uint64_t index;
            bool is_from_leader;
        } conflict;
    };
};

static inline bool raft_wire_may_have_reference(uint8_t kind) {
    return kind == PEER_MESSAGE_APPEND || kind == PEER_MESSAGE_APPEND_RESULT ||
           kind == PEER_MESSAGE_VOTE_RESULT || kind == PEER_MESSAGE_CONFLICT;
}

void raft_wire_encode(struct buffer *out, const struct raft_wire *wire);

/* Returns false for an unknown message or entry kind, a wrong length, an invalid term or index, or
 * an index that could overflow. */
bool raft_wire_decode(uint8_t kind, struct slice header, struct raft_wire *wire);
