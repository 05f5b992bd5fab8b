/* A leader's estimate of wall time: the median of its voters' wall clocks.
 *
 * A reading arrives with an uncertain delay, so it only places the voter's clock in an interval.
 * The estimate runs on the monotonic clock. It moves only if a quorum of the voters is certainly
 * ahead of it or certainly behind it, and only as far as that holds. A minority of wrong clocks
 * therefore cannot move it, even while other voters are down.
 *
 * Pure: all times are arguments. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

enum {
    WALL_TIME_POLL_MS = 1000,  /* how often a leader asks for readings */
    WALL_TIME_VALID_MS = 5000, /* how long a reading stays valid */
    /* An idle shard logs an entry when the lag of its cluster time has changed by this much. */
    WALL_TIME_LOG_STEP_MS = 50
};

/* Clocks are stored as offsets from this node's monotonic clock. */
struct wall_reading {
    uint64_t node;
    uint64_t valid_until_ms;
    int64_t min_ms;
    int64_t max_ms;
};

/* A zero-initialized value has no readings. */
struct wall_time {
    int64_t offset_ms;
    bool has_new_readings;
    struct wall_reading readings[LIMIT_VOTERS + 1]; /* A move adds a voter for a moment. */
};

/* Sets the estimate that holds until a quorum contradicts it. */
void wall_time_assume(struct wall_time *wall, uint64_t wall_ms, uint64_t now_ms);
/* Records that the clock of `node` showed `wall_ms` at most `age_max_ms` ago. */
void wall_time_add(struct wall_time *wall, uint64_t node, uint64_t wall_ms, uint64_t age_max_ms,
                   uint64_t now_ms);
bool wall_time_has_reading(const struct wall_time *wall, uint64_t node, uint64_t now_ms);
/* Moves the estimate according to the readings of these voters. */
void wall_time_update(struct wall_time *wall, const uint64_t *voters, unsigned n_voters,
                      uint64_t now_ms);
uint64_t wall_time_estimate(const struct wall_time *wall, uint64_t now_ms);
