#include "node/cluster/fitness/assessment.h"

#include <string.h>

enum {
    /* Even a slow disk writes this fast, so a large batch is not mistaken for a stall. */
    LOG_BYTES_PER_MS = 16 * 1024,
    /* Pauses of different links that are this close together have a common cause in this node. */
    MISSED_WINDOW_MS = 10000,
    /* A peer counts as equally slow or unstable, unless this node is worse by this factor. */
    WORSE_FACTOR = 3
};

void assessment_init(struct assessment *assessment, uint64_t self, uint64_t election_ms,
                     uint64_t now_ms) {
    memset(assessment, 0, sizeof *assessment);
    assessment->self = self;
    assessment->unit_ms = election_ms > FITNESS_UNIT_MIN_MS ? election_ms : FITNESS_UNIT_MIN_MS;
    assessment->started_ms = assessment->now_ms = assessment->sent_ms = now_ms;
}

/* ---- links ---- */

static const struct assessed_peer *find_peer(const struct assessment *assessment, uint64_t id) {
    for (unsigned i = 0; i < LIMIT_NODES && id != 0; i++) {
        if (assessment->peers[i].id == id) {
            return &assessment->peers[i];
        }
    }
    return NULL;
}

static bool is_member(const struct assessment *assessment, uint64_t id) {
    for (unsigned i = 0; i < assessment->n_members; i++) {
        if (assessment->members[i] == id) {
            return true;
        }
    }
    return false;
}

static uint64_t silence_ms(const struct assessment *assessment) {
    return FITNESS_MESSAGE_MS + assessment->unit_ms;
}

static bool hears(const struct assessment *assessment, const struct assessed_peer *peer) {
    return peer->id != 0 && assessment->now_ms <= peer->heard_ms + silence_ms(assessment);
}

static bool is_linked(const struct assessment *assessment, const struct assessed_peer *peer) {
    return hears(assessment, peer) && fitness_message_link(&peer->latest, assessment->self) != NULL;
}

static unsigned count_own_links(const struct assessment *assessment) {
    unsigned n = 0;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct assessed_peer *peer = &assessment->peers[i];
        n += is_linked(assessment, peer) && is_member(assessment, peer->id);
    }
    return n;
}

/* Both counts use this node's list of members, because the peer's list may differ. */
static bool has_more_links(const struct assessment *assessment, const struct assessed_peer *peer,
                           unsigned n_own) {
    unsigned n = 0;
    if (!is_linked(assessment, peer) || peer->latest.n_links <= n_own) {
        return false;
    }
    for (unsigned i = 0; i < peer->latest.n_links; i++) {
        const struct fitness_link *link = &peer->latest.links[i];
        n += link->is_mutual && is_member(assessment, link->node);
    }
    return n > n_own && is_member(assessment, peer->id);
}

/* A node that is down costs every other node one link, and so puts none at a disadvantage. */
static bool is_missing_links(const struct assessment *assessment) {
    unsigned n_own = count_own_links(assessment);
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        if (has_more_links(assessment, &assessment->peers[i], n_own)) {
            return is_member(assessment, assessment->self);
        }
    }
    return false;
}

/* The pause of one link may be the peer's fault, but the pauses of most links are this node's. */
static bool has_missed_most_peers(const struct assessment *assessment) {
    unsigned n = 0;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct assessed_peer *peer = &assessment->peers[i];
        n += peer->missed_ms > 0 && assessment->now_ms <= peer->missed_ms + MISSED_WINDOW_MS &&
             is_member(assessment, peer->id);
    }
    return n >= 2 && 2 * n >= assessment->n_members;
}

/* ---- faults and relapses ---- */

void assessment_extend_probation(struct assessment *assessment, uint64_t until_ms) {
    if (until_ms > assessment->probation_until_ms) {
        assessment->probation_until_ms = until_ms;
    }
}

static void restart_probation(struct assessment *assessment) {
    uint64_t length_ms = FITNESS_PROBATION_MS;
    for (unsigned i = 1; i < assessment->relapses && length_ms < FITNESS_PROBATION_MAX_MS; i++) {
        length_ms *= 2;
    }
    length_ms = length_ms < FITNESS_PROBATION_MAX_MS ? length_ms : FITNESS_PROBATION_MAX_MS;
    assessment->last_fault_ms = assessment->now_ms;
    assessment_extend_probation(assessment, assessment->now_ms + length_ms);
}

/* One incident can show in several ways within a few seconds, but counts only once. */
void assessment_note_relapse(struct assessment *assessment) {
    uint64_t incident_ms = FITNESS_FAULT_UNITS * assessment->unit_ms;
    uint64_t *times_ms = assessment->relapsed_ms;
    if (assessment->relapses == 0 || assessment->now_ms >= times_ms[0] + incident_ms) {
        assessment->relapses++;
        memmove(times_ms + 1, times_ms, sizeof assessment->relapsed_ms - sizeof *times_ms);
        times_ms[0] = assessment->now_ms;
    }
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        assessment->peers[i].missed_ms = 0;
    }
    restart_probation(assessment);
}

static unsigned count_relapses_within(const struct assessment *assessment, uint64_t window_ms) {
    unsigned n = 0;
    while (n < FITNESS_RECENT_RELAPSES_MAX && assessment->relapsed_ms[n] > 0 &&
           assessment->now_ms - assessment->relapsed_ms[n] < window_ms) {
        n++;
    }
    return n;
}

/* A peer that has restarted recently is compared over the time for which it has run. */
static bool relapses_less(const struct assessment *assessment, const struct assessed_peer *peer) {
    uint64_t uptime_ms = peer->latest.uptime_ms;
    unsigned n_own = count_relapses_within(
        assessment, uptime_ms < FITNESS_RECENT_MS ? uptime_ms : FITNESS_RECENT_MS);
    return n_own >= FITNESS_UNSTABLE_RELAPSES &&
           n_own > WORSE_FACTOR * (unsigned)peer->latest.recent_relapses;
}

/* If the nodes relapse about equally often, none of them is to blame, and maintenance must go on.
 */
static bool is_unstable(const struct assessment *assessment) {
    unsigned n_peers = 0, n_better = 0;
    if (assessment->now_ms >= assessment->last_fault_ms + FITNESS_UNSTABLE_MS) {
        return false;
    }
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct assessed_peer *peer = &assessment->peers[i];
        if (peer->id != 0 && is_member(assessment, peer->id)) {
            n_peers++;
            n_better += relapses_less(assessment, peer);
        }
    }
    return n_better > 0 && 2 * n_better >= n_peers;
}

uint64_t assessment_stall_ms(const struct assessment *assessment) {
    return assessment->now_ms < assessment->stall_until_ms ? assessment->stall_ms : 0;
}

uint64_t assessment_unstable_ms(const struct assessment *assessment) {
    return (assessment->faults & FITNESS_UNSTABLE) != 0
               ? assessment->last_fault_ms + FITNESS_UNSTABLE_MS - assessment->now_ms
               : 0;
}

/* The candidate and then the voter must each write a vote before the candidate gives up, which it
 * does after one to two election timeouts. Below the limit, that succeeds after some attempts. Call
 * this before measure_log() notes the new batches. */
static void judge_latest_write(struct assessment *assessment,
                               const struct assessment_input *input) {
    bool has_new_batch = input->log_batches != assessment->log_batches;
    uint64_t stall_ms = FITNESS_SYMPTOM_UNITS * assessment->unit_ms + assessment->log_grace_ms;
    bool is_stalling = !has_new_batch && assessment->log_wait_ms >= stall_ms;
    uint64_t limit_ms = assessment->unit_ms * 4 / 5 + input->latest_batch_bytes / LOG_BYTES_PER_MS;
    if (!is_stalling && input->latest_batch_ms < limit_ms) {
        assessment->slow_log_until_ms = 0;
    } else if (is_stalling || has_new_batch) {
        assessment->slow_log_until_ms = input->now_ms + FITNESS_SLOW_LOG_MS;
    }
}

/* A log that waits for disk space is not stalled, because freeing space helps it. */
static void measure_log(struct assessment *assessment, const struct assessment_input *input) {
    if (input->log_queued_bytes == 0 || input->log_batches != assessment->log_batches ||
        input->log_lacks_space) {
        assessment->log_wait_ms = 0;
    } else {
        if (assessment->log_wait_ms == 0) {
            assessment->log_grace_ms = input->log_queued_bytes / LOG_BYTES_PER_MS;
        }
        assessment->log_wait_ms += input->elapsed_ms;
    }
    assessment->log_batches = input->log_batches;
    uint64_t *longest_ms = assessment->longest_wait_ms;
    if (input->now_ms / FITNESS_MEMORY_MS != assessment->now_ms / FITNESS_MEMORY_MS) {
        longest_ms[1] = longest_ms[0];
        longest_ms[0] = 0;
    }
    longest_ms[0] =
        assessment->log_wait_ms > longest_ms[0] ? assessment->log_wait_ms : longest_ms[0];
}

/* Returns the problems that have lasted for this many units. */
static unsigned lasting_problems(const struct assessment *assessment,
                                 const struct assessment_input *input, unsigned units,
                                 uint64_t log_grace_ms) {
    uint64_t limit_ms = units * assessment->unit_ms;
    return (assessment->log_wait_ms >= limit_ms + log_grace_ms ? FITNESS_DISK_STALLED : 0U) |
           (input->is_disk_low || input->log_lacks_space ? FITNESS_DISK_LOW : 0U) |
           (assessment->missing_links_ms >= limit_ms ? FITNESS_MISSING_LINKS : 0U);
}

void assessment_update(struct assessment *assessment, const struct assessment_input *input) {
    judge_latest_write(assessment, input);
    measure_log(assessment, input);
    assessment->now_ms = input->now_ms;
    assessment->missing_links_ms =
        is_missing_links(assessment) ? assessment->missing_links_ms + input->elapsed_ms : 0;
    unsigned faults =
        lasting_problems(assessment, input, FITNESS_FAULT_UNITS, assessment->log_grace_ms);
    if ((faults & FITNESS_DISK_STALLED) != 0) {
        assessment->stall_ms = assessment->log_wait_ms;
        assessment->stall_until_ms = input->now_ms + FITNESS_MEMORY_MS;
    } else if (!assessment_votes_slowly(assessment, assessment->self)) {
        assessment->stall_until_ms = 0;
    }
    /* A disk that hovers around its limit is a matter of capacity, and not of stability. */
    unsigned outages = faults & ~(unsigned)FITNESS_DISK_LOW;
    if ((outages & ~assessment->faults) != 0 || has_missed_most_peers(assessment)) {
        assessment_note_relapse(assessment);
    } else if (outages != 0) {
        restart_probation(assessment);
    } else if (input->now_ms >= assessment->probation_until_ms + FITNESS_FORGET_MS) {
        assessment->relapses = 0;
    }
    if (faults != 0) {
        assessment_extend_probation(assessment, input->now_ms + FITNESS_PROBATION_MS);
    }
    assessment->faults = faults | (is_unstable(assessment) ? FITNESS_UNSTABLE : 0U) |
                         (input->has_diverged ? FITNESS_DIVERGED : 0U);
    assessment->current_symptoms =
        assessment->faults | lasting_problems(assessment, input, FITNESS_SYMPTOM_UNITS, 0);
    for (unsigned i = 0; i < FITNESS_FAULT_KINDS; i++) {
        if ((assessment->current_symptoms >> i & 1) != 0) {
            assessment->symptom_until_ms[i] = input->now_ms + FITNESS_MEMORY_MS;
        }
    }
}

/* ---- messages ---- */

/* The messages are aligned like the heartbeats, so that they share socket writes and wakeups. */
bool assessment_message_is_due(const struct assessment *assessment) {
    return assessment->now_ms / FITNESS_MESSAGE_MS > assessment->sent_ms / FITNESS_MESSAGE_MS;
}

void assessment_take_message(struct assessment *assessment, struct fitness_message *message) {
    uint64_t now_ms = assessment->now_ms;
    const uint64_t *longest_ms = assessment->longest_wait_ms;
    unsigned symptoms = 0;
    for (unsigned i = 0; i < FITNESS_FAULT_KINDS; i++) {
        symptoms |= now_ms < assessment->symptom_until_ms[i] ? 1U << i : 0;
    }
    *message = (struct fitness_message){.faults = (uint8_t)assessment->faults,
                                        .symptoms = (uint8_t)symptoms,
                                        .has_symptom_now = assessment->current_symptoms != 0,
                                        .is_on_probation = now_ms < assessment->probation_until_ms,
                                        .uptime_ms = now_ms - assessment->started_ms,
                                        .interval_ms = now_ms - assessment->sent_ms};
    message->votes_slowly = assessment_votes_slowly(assessment, assessment->self);
    message->recent_relapses = (uint8_t)count_relapses_within(assessment, FITNESS_RECENT_MS);
    message->longest_wait_ms = longest_ms[0] > longest_ms[1] ? longest_ms[0] : longest_ms[1];
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct assessed_peer *peer = &assessment->peers[i];
        if (hears(assessment, peer)) {
            message->links[message->n_links++] = (struct fitness_link){
                .node = (uint32_t)peer->id, .is_mutual = is_linked(assessment, peer)};
        }
    }
    assessment->sent_ms = now_ms;
}

/* A full table contains former members, so the entry that has been silent longest is replaced. */
static struct assessed_peer *find_or_add_peer(struct assessment *assessment, uint64_t id) {
    struct assessed_peer *oldest = assessment->peers;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        struct assessed_peer *peer = &assessment->peers[i];
        if (peer->id == id) {
            return peer;
        }
        oldest = peer->heard_ms < oldest->heard_ms ? peer : oldest;
    }
    *oldest = (struct assessed_peer){.id = id};
    return oldest;
}

void assessment_receive(struct assessment *assessment, uint64_t from,
                        const struct fitness_message *message, uint64_t now_ms) {
    struct assessed_peer *peer = find_or_add_peer(assessment, from);
    uint64_t gap_ms = peer->heard_ms > 0 ? now_ms - peer->heard_ms : 0;
    if (gap_ms > silence_ms(assessment)) {
        peer->resumed_ms = now_ms;
        /* A pause or a restart of the sender explains the gap. */
        if (gap_ms - assessment->unit_ms > message->interval_ms && gap_ms < message->uptime_ms) {
            peer->missed_ms = now_ms;
        }
    }
    peer->heard_ms = now_ms;
    peer->latest = *message;
}

void assessment_forget(struct assessment *assessment, uint64_t node) {
    const struct assessed_peer *peer = find_peer(assessment, node);
    if (peer != NULL) {
        assessment->peers[peer - assessment->peers] = (struct assessed_peer){0};
    }
}

/* ---- peers ---- */

unsigned assessment_peer_faults(const struct assessment *assessment, uint64_t node) {
    const struct assessed_peer *peer = find_peer(assessment, node);
    return peer != NULL ? peer->latest.faults : 0;
}

/* Returns the problems in which the peer is not clearly better off than this node. */
static unsigned shared_problems(const struct assessment *assessment,
                                const struct assessed_peer *peer) {
    unsigned shared = peer->latest.symptoms & (FITNESS_DISK_STALLED | FITNESS_DISK_LOW);
    if (assessment->log_wait_ms / WORSE_FACTOR > peer->latest.longest_wait_ms) {
        shared &= ~(unsigned)FITNESS_DISK_STALLED;
    }
    shared |=
        has_more_links(assessment, peer, count_own_links(assessment)) ? 0U : FITNESS_MISSING_LINKS;
    return shared | (relapses_less(assessment, peer) ? 0U : FITNESS_UNSTABLE);
}

unsigned assessment_successor_faults(const struct assessment *assessment, uint64_t node,
                                     unsigned own_faults) {
    const struct assessed_peer *peer = find_peer(assessment, node);
    if (peer == NULL) {
        return 0;
    }
    /* If the best-connected node is out of reach, a successor with more links is still a gain. */
    unsigned faults = peer->latest.faults & ~(own_faults & FITNESS_MISSING_LINKS);
    return faults | (own_faults & shared_problems(assessment, peer));
}

bool assessment_votes_slowly(const struct assessment *assessment, uint64_t node) {
    if (node == assessment->self) {
        return assessment->now_ms < assessment->slow_log_until_ms;
    }
    const struct assessed_peer *peer = find_peer(assessment, node);
    return peer != NULL && peer->latest.votes_slowly;
}

/* Just after a pause, the peer may not have noticed its own relapse yet. */
bool assessment_peer_may_lead(const struct assessment *assessment, uint64_t node,
                              bool waives_probation) {
    const struct assessed_peer *peer = find_peer(assessment, node);
    if (peer == NULL) {
        return true;
    }
    return hears(assessment, peer) &&
           assessment->now_ms >= peer->resumed_ms + assessment->unit_ms &&
           !peer->latest.has_symptom_now && (waives_probation || !peer->latest.is_on_probation);
}

bool assessment_peer_reaches(const struct assessment *assessment, uint64_t node, uint64_t other,
                             bool if_unknown) {
    const struct assessed_peer *peer = find_peer(assessment, node);
    if (peer == NULL) {
        return if_unknown;
    }
    const struct fitness_link *link = fitness_message_link(&peer->latest, other);
    return link != NULL ? link->is_mutual : if_unknown && find_peer(assessment, other) == NULL;
}
