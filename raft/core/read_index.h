/* ReadIndex confirms that a leader is still current, without writing to the log or relying on
 * clocks (Raft dissertation, section 6.4).
 *
 * The leader runs numbered rounds, and each read joins the next one. A round sends PROBE to enough
 * voters for a quorum, and to all if those are slow. A voter replies if its term equals the
 * leader's. Once a quorum, including the leader, has replied, no newer leader existed when the
 * round began. The commit index at the read's arrival therefore covers all earlier acknowledged
 * writes. Several rounds may be in flight, so that a read need not wait for the previous one. A
 * reply also counts for all earlier rounds.
 *
 * The caller sends the messages and handles timeouts. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

enum { READ_INDEX_ROUNDS_MAX = 4 }; /* in flight */

struct read_index {
    uint64_t started;   /* last round that was sent or abandoned */
    uint64_t confirmed; /* newest round that a majority answered */
    uint64_t wanted;    /* last round that a read is waiting for */
    unsigned in_flight; /* the number of unconfirmed rounds, which end with `started` */
    struct {
        uint64_t node;
        uint64_t round; /* newest round that this voter answered */
    } acks[LIMIT_NODES];
    unsigned n_acks;
};

/* Abandons the rounds in flight. Call it on every change of role or term. Round numbers keep
 * increasing, so replies from an older term never count. The caller must drop all waiting reads,
 * because a later term's round does not validate their index. */
void read_index_reset(struct read_index *reads);

/* A read arrives. Returns the round that it has to wait for. */
uint64_t read_index_join(struct read_index *reads);

/* True when the next round should be sent now; the caller sends PROBE(reads->started). */
bool read_index_start(struct read_index *reads);

/* Returns true if `node` is probed first. These are the voters that answered the most recent
 * rounds, and that form a quorum with the leader. */
bool read_index_is_probed_first(const struct read_index *reads, uint64_t node,
                                const uint64_t *voters, unsigned n_voters, uint64_t self);

/* Returns true while a round is unconfirmed, so that its probes may need to be resent. */
bool read_index_is_waiting(const struct read_index *reads);

/* Voter `node` answered `round`. `voters` are the ids of the current configuration's voters, `self`
 * counts as having answered. Returns true when `confirmed` moved. */
bool read_index_ack(struct read_index *reads, uint64_t node, uint64_t round, const uint64_t *voters,
                    unsigned n_voters, uint64_t self);

/* Like read_index_ack() without a new reply, for a leader that is the only voter. */
bool read_index_check(struct read_index *reads, const uint64_t *voters, unsigned n_voters,
                      uint64_t self);
