/* Cluster time is a shard's clock, in milliseconds since the Unix epoch. It decides when keys
 * expire.
 *
 * Every replica keeps an estimate that advances with its monotonic clock. A time from the leader
 * arrives with an unknown delay of at most one round trip, so it defines an interval, and the
 * estimate moves only if it is outside that interval. Late messages therefore do not delay the
 * estimate, but it does fall to the time of a new leader whose clock is behind. Within the
 * interval, the estimate decays by one part in CLUSTER_TIME_DECAY, because a slightly fast clock
 * would otherwise stay ahead of the leader forever. The next timely message corrects any excess
 * decay. The estimate is never below the time of an applied batch.
 *
 * Only a leader writes times into batches. Before its first batch, it "opens" its clock: it probes
 * the voters and continues from the largest estimate in a quorum. An estimate is "anchored" once
 * this process has led, or has received the time that a leader includes in each append. An anchored
 * estimate carries the time across a failover without any wall clock. Applying a batch does not
 * anchor the estimate, because the batch may be old.
 *
 * Wall clocks decide the opening time only if no voter is anchored, which happens after the whole
 * cluster was down. The median of the voters' wall clocks is then the minimum. Each voter adds the
 * offset that cluster time had before the outage (cluster_time_by_wall()), because keys would
 * expire early if an existing lag were corrected at once.
 *
 * Opening can take arbitrarily long, because the leader first applies its inherited log. Every
 * sample therefore advances with the leader's monotonic clock until it is used.
 *
 * A leader slews its clock towards wall time (wall_time.h), by skipping or repeating a millisecond.
 *
 * This module reads no clock: all times are arguments. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

enum {
    CLUSTER_TIME_WAIT_MS = 200,     /* how long a new leader waits for the remaining voters */
    CLUSTER_TIME_DECAY = 200,       /* The decay exceeds the drift of two clocks plus the slew. */
    CLUSTER_TIME_SILENCE_MS = 1000, /* A longer gap between messages causes no further decay. */
    /* The slew is at most one part in this many. Clients allow for it: see lock.js. */
    CLUSTER_TIME_SLEW = 500,
    /* A larger offset means that a clock was once wrong, for example by a time zone. It is ignored
     * in favor of the wall clocks. */
    CLUSTER_TIME_OFFSET_MAX_MS = 2 * 60 * 60 * 1000
};

struct cluster_time_sample {
    uint64_t node;
    uint64_t time_ms;
    uint64_t wall_ms;
    uint64_t received_mono;
    bool anchored;
};

struct cluster_time {
    uint64_t base_ms;     /* the cluster time at `base_mono` */
    uint64_t base_mono;   /* monotonic */
    uint64_t floor_ms;    /* largest time in an applied batch */
    uint64_t slewed_mono; /* when the clock was last adjusted or opened */
    bool anchored;
    bool opening;
    uint64_t opening_since_ms;
    struct cluster_time_sample samples[LIMIT_NODES];
    unsigned n_samples;
};

/* `clock_ms` is the time stored in the shard's database. */
void cluster_time_init(struct cluster_time *clock, uint64_t clock_ms, uint64_t now_ms);

/* Records the time of a batch that this replica has applied, or that a snapshot includes. */
void cluster_time_observe(struct cluster_time *clock, uint64_t time_ms, uint64_t now_ms);
/* Records a time that a leader with an open clock sent at most `age_max_ms` ago. The age is
 * UINT64_MAX if it is unknown. */
void cluster_time_follow(struct cluster_time *clock, uint64_t time_ms, uint64_t age_max_ms,
                         uint64_t now_ms);

uint64_t cluster_time_estimate(const struct cluster_time *clock, uint64_t now_ms);

/* Derives cluster time from a wall clock. `offset_ms` is cluster time minus wall time before the
 * restart, or 0 if that is unknown. */
uint64_t cluster_time_by_wall(uint64_t wall_ms, int64_t offset_ms);

/* Call this when the replica becomes leader. The clock is unusable until cluster_time_try_open()
 * returns true. */
void cluster_time_begin_opening(struct cluster_time *clock, uint64_t now_ms);
/* Records the clock of a voter, which may be this node. */
void cluster_time_sample(struct cluster_time *clock, const struct cluster_time_sample *sample);
/* Tries to open the clock with the samples so far. Returns true once it is open. */
bool cluster_time_try_open(struct cluster_time *clock, unsigned n_voters, uint64_t now_ms);
/* Moves a leader's open clock 1 ms towards `wall_ms`, if the slew rate allows it. Called often. */
void cluster_time_slew(struct cluster_time *clock, uint64_t wall_ms, uint64_t now_ms);
/* Call this when the replica loses the leadership. */
void cluster_time_abandon(struct cluster_time *clock);
