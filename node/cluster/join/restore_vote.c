#include "node/cluster/join/restore_vote.h"

#include "node/cluster/join/restore_base.h"

enum { ROUND_SHIFT = 32, BALLOT_MS = 1000, BACKOFF_ROUNDS = 10 };

void restore_vote_write(const struct restore_vote *vote, struct buffer *out) {
    buffer_put_u64(out, vote->promised);
    buffer_put_u64(out, vote->accepted);
    buffer_put_u64(out, vote->base);
    buffer_put_u64(out, vote->chosen);
}

bool restore_vote_read(struct reader *reader, struct restore_vote *vote) {
    vote->promised = reader_u64(reader);
    vote->accepted = reader_u64(reader);
    vote->base = reader_u64(reader);
    vote->chosen = reader_u64(reader);
    return !reader->failed && vote->accepted <= vote->promised &&
           (vote->accepted == 0 ? vote->base == 0 : restore_base_is_valid(vote->base)) &&
           (vote->chosen == 0 || restore_base_is_valid(vote->chosen));
}

/* Returns n_voters for a node that does not vote. */
static unsigned rank_of(const struct restore_paxos *poll, uint32_t id) {
    unsigned rank = 0;
    while (rank < poll->n_voters && poll->voters[rank].id != id) {
        rank++;
    }
    return rank;
}

static bool is_majority(const struct restore_paxos *poll, unsigned n) {
    return n > poll->n_voters / 2;
}

void restore_paxos_receive(struct restore_paxos *poll, const struct restore_voter *from) {
    struct restore_vote *own = &poll->own;
    unsigned rank = rank_of(poll, from->id);
    if (rank == poll->n_voters || own->chosen != 0) {
        return;
    }
    poll->voters[rank] = *from;
    own->chosen = from->vote.chosen;
    if (from->vote.promised > own->promised) {
        own->promised = from->vote.promised;
    }
    if (from->vote.accepted == own->promised) {
        own->accepted = from->vote.accepted;
        own->base = from->vote.base;
    }
}

/* Fills `sorted` with the known candidates and returns their number. */
static unsigned sort_candidates(const struct restore_paxos *poll, uint64_t sorted[LIMIT_NODES]) {
    unsigned n = 0;
    for (unsigned i = 0; i < poll->n_voters; i++) {
        uint64_t candidate = poll->voters[i].candidate;
        if (candidate == 0) {
            continue;
        }
        unsigned at = n++;
        for (; at > 0 && sorted[at - 1] > candidate; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = candidate;
    }
    return n;
}

/* The first ballot waits briefly for the remaining voters' clocks. Timeouts differ by rank and grow
 * with the round, so that proposers do not keep interrupting each other. */
static void begin_ballot_if_due(struct restore_paxos *poll, unsigned rank, unsigned n_heard,
                                uint64_t now_ms) {
    uint64_t round = poll->own.promised >> ROUND_SHIFT;
    if (poll->since_ms == 0 || poll->timed_ballot != poll->own.promised) {
        poll->since_ms = now_ms;
        poll->timed_ballot = poll->own.promised;
    }
    uint64_t timeout_ms =
        BALLOT_MS * (2 + rank + (round < BACKOFF_ROUNDS ? round : BACKOFF_ROUNDS));
    bool is_first = round == 0 && rank == 0 && n_heard == poll->n_voters;
    if (is_first || now_ms >= poll->since_ms + timeout_ms) {
        poll->own.promised = (round + 1) << ROUND_SHIFT | poll->self;
    }
}

/* A base that an earlier ballot may have chosen takes precedence over `fresh`. */
static void propose_if_promised(struct restore_paxos *poll, uint64_t fresh) {
    struct restore_vote *own = &poll->own;
    struct restore_vote newest = {.base = fresh};
    unsigned n = 0;
    if ((uint32_t)own->promised != poll->self || own->accepted == own->promised) {
        return;
    }
    for (unsigned i = 0; i < poll->n_voters; i++) {
        const struct restore_vote *vote = &poll->voters[i].vote;
        if (vote->promised == own->promised) {
            newest = vote->accepted > newest.accepted ? *vote : newest;
            n++;
        }
    }
    if (is_majority(poll, n)) {
        own->accepted = own->promised;
        own->base = newest.base;
    }
}

static void choose_if_accepted(struct restore_paxos *poll) {
    unsigned n = 0;
    for (unsigned i = 0; i < poll->n_voters; i++) {
        n += poll->voters[i].vote.accepted == poll->own.accepted;
    }
    if (poll->own.accepted != 0 && is_majority(poll, n)) {
        poll->own.chosen = poll->own.base;
    }
}

void restore_paxos_step(struct restore_paxos *poll, uint64_t candidate, uint64_t now_ms) {
    uint64_t candidates[LIMIT_NODES] = {0};
    unsigned rank = rank_of(poll, poll->self);
    if (rank == poll->n_voters || poll->own.chosen != 0) {
        return;
    }
    struct restore_voter *self = &poll->voters[rank];
    self->candidate = candidate;
    unsigned n_heard = sort_candidates(poll, candidates);
    if (!is_majority(poll, n_heard)) {
        return;
    }
    begin_ballot_if_due(poll, rank, n_heard, now_ms);
    self->vote = poll->own;
    /* The median outvotes a wrong clock. Of two middle values, the higher one is the safe one. */
    propose_if_promised(poll, candidates[n_heard / 2]);
    self->vote = poll->own;
    choose_if_accepted(poll);
}
