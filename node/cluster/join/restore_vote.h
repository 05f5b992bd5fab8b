/* How independently restored nodes agree on one base index (restore_base.h). Raft cannot decide
 * this, because the base is where its logs begin.
 *
 * The protocol is single-decree Paxos with one kind of message: each node sends its whole vote to
 * all others. A higher `promised` acts as a prepare request and its echo as the promise; a higher
 * `accepted` acts as an accept request and its echo as the acknowledgement. Messages may be lost,
 * repeated or reordered. The caller must make the node's own vote durable before it sends the vote
 * or uses the chosen base. These functions do no I/O. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"

/* A ballot has a round in its upper 32 bits and the proposer's id in the lower ones. 0 means none
 * in every field. */
struct restore_vote {
    uint64_t promised; /* lower ballots are ignored */
    uint64_t accepted; /* the ballot that proposed `base` */
    uint64_t base;
    uint64_t chosen; /* the base that a majority has accepted */
};

struct restore_voter {
    uint32_t id;
    uint64_t candidate; /* the base according to this voter's clock; 0 until it is heard from */
    struct restore_vote vote;
};

struct restore_paxos {
    uint32_t self; /* a node that is not among the voters only learns the result */
    struct restore_vote own;
    struct restore_voter voters[LIMIT_NODES]; /* in the same order on every node */
    unsigned n_voters;
    uint64_t timed_ballot; /* the ballot that has been in progress since `since_ms` */
    uint64_t since_ms;     /* 0 until a majority is heard from */
};

void restore_vote_write(const struct restore_vote *vote, struct buffer *out);
/* Returns false if the vote is truncated or inconsistent. */
bool restore_vote_read(struct reader *reader, struct restore_vote *vote);

void restore_paxos_receive(struct restore_paxos *poll, const struct restore_voter *from);
/* Advances the node's own vote. Call it after each message, and periodically. */
void restore_paxos_step(struct restore_paxos *poll, uint64_t candidate, uint64_t now_ms);
