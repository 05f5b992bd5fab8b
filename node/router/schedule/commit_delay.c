#include "node/router/schedule/commit_delay.h"

/* A wait was wasted if no write joined during its last QUIET_MS. That adds a penalty, and a useful
 * wait takes 1 off, so the limit is reached if more than one wait in five is wasted. */
enum { QUIET_MS = 2, WASTE_PENALTY = 4, PENALTY_LIMIT = 16 };

static void end_wait(struct commit_delay *delay, uint64_t now_ms) {
    if (now_ms < delay->joined_ms + QUIET_MS) {
        delay->penalty -= delay->penalty > 0 ? 1 : 0;
    } else if (delay->penalty < PENALTY_LIMIT) {
        delay->penalty += WASTE_PENALTY;
    } else {
        delay->suspended_until_ms = now_ms + COMMIT_DELAY_SUSPEND_MS;
    }
}

void group_commit_add(struct group_commit *commit, unsigned writes) {
    commit->writes += writes;
    commit->max_shard_writes =
        writes > commit->max_shard_writes ? writes : commit->max_shard_writes;
}

/* A shard that dominates a group commit batches well enough alone, and its quiet neighbors must not
 * have to wait for it. */
static bool is_spread_over_shards(struct group_commit commit) {
    return commit.max_shard_writes < COMMIT_DELAY_FULL_WRITES &&
           5 * commit.max_shard_writes <= 4 * commit.writes;
}

void commit_delay_on_proposed(struct commit_delay *delay, struct group_commit commit,
                              uint64_t now_ms) {
    bool may_wait = is_spread_over_shards(commit) && now_ms >= delay->suspended_until_ms;
    delay->in_flight = commit.writes;
    delay->until_ms = may_wait ? now_ms + COMMIT_DELAY_MS : 0;
    delay->held = 0;
}

bool commit_delay_should_wait(struct commit_delay *delay, unsigned waiting, bool is_committed,
                              uint64_t now_ms) {
    if (delay->in_flight > 0) {
        /* Rounding down lets the target shrink to a single write when the load falls. */
        unsigned target = (delay->in_flight + waiting) * 9 / 10;
        delay->target = target < COMMIT_DELAY_FULL_WRITES ? target : COMMIT_DELAY_FULL_WRITES;
        delay->in_flight = is_committed ? 0 : delay->in_flight;
    }
    if (waiting > delay->held) {
        delay->joined_ms = delay->held > 0 ? now_ms : 0;
    }
    bool holds = waiting > 0 && waiting < delay->target && now_ms < delay->until_ms;
    if (delay->held > 0 && !holds) {
        end_wait(delay, now_ms);
    }
    delay->held = holds ? waiting : 0;
    return holds;
}
