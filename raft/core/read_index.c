#include "raft/core/read_index.h"

#include "base/assert.h"
#include "raft/core/quorum.h"

void read_index_reset(struct read_index *reads) {
    /* The number of a round that was waited for but not confirmed is never used again. */
    reads->started = reads->wanted > reads->started ? reads->wanted : reads->started;
    reads->wanted = reads->started;
    reads->in_flight = 0;
    reads->n_acks = 0;
}

uint64_t read_index_join(struct read_index *reads) {
    /* Join a round that has not been sent yet, because replies to the current round may predate
     * this read. */
    reads->wanted = reads->started + 1;
    return reads->wanted;
}

bool read_index_start(struct read_index *reads) {
    if (reads->wanted <= reads->started || reads->in_flight == READ_INDEX_ROUNDS_MAX) {
        return false;
    }
    reads->started++;
    reads->in_flight++;
    ASSERT(reads->wanted == reads->started);
    return true;
}

bool read_index_is_waiting(const struct read_index *reads) {
    return reads->in_flight > 0;
}

static uint64_t acked_round(const struct read_index *reads, uint64_t node) {
    for (unsigned i = 0; i < reads->n_acks; i++) {
        if (reads->acks[i].node == node) {
            return reads->acks[i].round;
        }
    }
    return 0;
}

static void note_ack(struct read_index *reads, uint64_t node, uint64_t round) {
    for (unsigned i = 0; i < reads->n_acks; i++) {
        if (reads->acks[i].node == node) {
            if (reads->acks[i].round < round) {
                reads->acks[i].round = round;
            }
            return;
        }
    }
    if (reads->n_acks < LIMIT_NODES) {
        reads->acks[reads->n_acks].node = node;
        reads->acks[reads->n_acks].round = round;
        reads->n_acks++;
    }
}

bool read_index_is_probed_first(const struct read_index *reads, uint64_t node,
                                const uint64_t *voters, unsigned n_voters, uint64_t self) {
    uint64_t round = acked_round(reads, node);
    unsigned before = 0;
    for (unsigned i = 0; i < n_voters; i++) {
        uint64_t other = acked_round(reads, voters[i]);
        bool is_before = other > round || (other == round && voters[i] < node);
        before += voters[i] != self && voters[i] != node && is_before ? 1 : 0;
    }
    return before + 1 < quorum_size(n_voters);
}

static bool has_quorum(const struct read_index *reads, uint64_t round, const uint64_t *voters,
                       unsigned n_voters, uint64_t self) {
    unsigned answered = 0;
    for (unsigned i = 0; i < n_voters; i++) {
        if (voters[i] == self || acked_round(reads, voters[i]) >= round) {
            answered++;
        }
    }
    return quorum_is_reached(answered, n_voters);
}

bool read_index_check(struct read_index *reads, const uint64_t *voters, unsigned n_voters,
                      uint64_t self) {
    for (unsigned n_newer = 0; n_newer < reads->in_flight; n_newer++) {
        if (has_quorum(reads, reads->started - n_newer, voters, n_voters, self)) {
            reads->confirmed = reads->started - n_newer;
            reads->in_flight = n_newer;
            return true;
        }
    }
    return false;
}

bool read_index_ack(struct read_index *reads, uint64_t node, uint64_t round, const uint64_t *voters,
                    unsigned n_voters, uint64_t self) {
    if (round > reads->started) {
        return false; /* this round was never sent */
    }
    note_ack(reads, node, round);
    return read_index_check(reads, voters, n_voters, self);
}
