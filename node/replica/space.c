#include "node/replica/space.h"

static void record_low_disk(struct space *space, uint64_t node, uint64_t now_ms) {
    unsigned oldest = 0;
    for (unsigned i = 0; i < space->n_seen; i++) {
        if (space->seen[i].node == node) {
            space->seen[i].low_ms = now_ms;
            return;
        }
        oldest = space->seen[i].low_ms < space->seen[oldest].low_ms ? i : oldest;
    }
    /* A full table contains former members, so the oldest entry is replaced. */
    unsigned slot = space->n_seen < LIMIT_NODES ? space->n_seen++ : oldest;
    space->seen[slot].node = node;
    space->seen[slot].low_ms = now_ms;
}

static bool is_stable(const struct space *space, uint64_t node, uint64_t now_ms) {
    for (unsigned i = 0; i < space->n_seen; i++) {
        if (space->seen[i].node == node) {
            return now_ms >= space->seen[i].low_ms + SPACE_STABLE_MS;
        }
    }
    return true;
}

bool space_may_lead(const struct space *space, const struct group *group, uint64_t node,
                    uint64_t now_ms) {
    return group_peer_space(group, node) == GROUP_SPACE_FINE && is_stable(space, node, now_ms);
}

/* The previous target is chosen again only if there is no alternative. */
static uint64_t choose_transfer_target(const struct space *space, const struct group *group,
                                       unsigned shard, uint64_t now_ms) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    uint64_t best = 0;
    uint64_t best_match = 0;
    bool best_is_new = false;
    for (unsigned i = 0; i < n; i++) {
        uint64_t match = group_match_index(group, voters[i]);
        bool is_new = voters[i] != space->shards[shard].tried;
        if (group_is_caught_up(group, voters[i], now_ms) && !group_peer_lags(group, voters[i]) &&
            space_may_lead(space, group, voters[i], now_ms) &&
            (best == 0 || (is_new && !best_is_new) ||
             (is_new == best_is_new && match > best_match))) {
            best = voters[i];
            best_match = match;
            best_is_new = is_new;
        }
    }
    return best;
}

static void note_attempt(struct space *space, unsigned shard, uint64_t node, uint64_t now_ms) {
    uint64_t wait_ms = space->shards[shard].wait_ms;
    bool is_first = wait_ms == 0 || now_ms >= space->shards[shard].retry_at_ms + SPACE_STABLE_MS;
    wait_ms = is_first ? SPACE_RETRY_MS : 2 * wait_ms;
    wait_ms = wait_ms > SPACE_RETRY_MAX_MS ? SPACE_RETRY_MAX_MS : wait_ms;
    space->shards[shard].wait_ms = wait_ms;
    space->shards[shard].retry_at_ms = now_ms + wait_ms;
    space->shards[shard].tried = node;
}

static void record_voter_disks(struct space *space, const struct group *group, uint64_t now_ms) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    for (unsigned i = 0; i < n; i++) {
        if (group_peer_space(group, voters[i]) == GROUP_SPACE_LOW) {
            record_low_disk(space, voters[i], now_ms);
        }
    }
}

uint64_t space_update(struct space *space, struct group *group, unsigned shard, bool low,
                      uint64_t now_ms) {
    /* The backoff outlasts the leadership, because a successor that is leaving hands it back. */
    if (!low && now_ms >= space->shards[shard].retry_at_ms) {
        space->shards[shard].wait_ms = 0;
    }
    if (group_role(group) != GROUP_LEADER) {
        return 0;
    }
    record_voter_disks(space, group, now_ms);
    if (!low || now_ms < space->shards[shard].retry_at_ms || group_is_transferring(group) ||
        group_has_pending_config(group) || !group_quorum_has_space(group)) {
        return 0;
    }
    uint64_t to = choose_transfer_target(space, group, shard, now_ms);
    if (to == 0) {
        return 0;
    }
    note_attempt(space, shard, to, now_ms);
    return group_transfer(group, now_ms, to) ? to : 0;
}
