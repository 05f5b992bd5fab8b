#include "node/replica/cluster_time.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/number.h"
#include "raft/core/quorum.h"

void cluster_time_init(struct cluster_time *clock, uint64_t clock_ms, uint64_t now_ms) {
    *clock = (struct cluster_time){.base_ms = clock_ms, .base_mono = now_ms, .floor_ms = clock_ms};
}

uint64_t cluster_time_estimate(const struct cluster_time *clock, uint64_t now_ms) {
    uint64_t passed_ms = now_ms > clock->base_mono ? now_ms - clock->base_mono : 0;
    return clock->base_ms + passed_ms;
}

uint64_t cluster_time_by_wall(uint64_t wall_ms, int64_t offset_ms) {
    if (offset_ms > CLUSTER_TIME_OFFSET_MAX_MS || offset_ms < -CLUSTER_TIME_OFFSET_MAX_MS) {
        return wall_ms;
    }
    if (offset_ms < 0) {
        uint64_t behind_ms = (uint64_t)-offset_ms;
        return wall_ms > behind_ms ? wall_ms - behind_ms : 0;
    }
    uint64_t ahead_ms = (uint64_t)offset_ms;
    return wall_ms < UINT64_MAX - ahead_ms ? wall_ms + ahead_ms : UINT64_MAX;
}

static void advance_to(struct cluster_time *clock, uint64_t time_ms, uint64_t now_ms) {
    if (time_ms >= cluster_time_estimate(clock, now_ms)) {
        clock->base_ms = time_ms;
        clock->base_mono = now_ms;
    }
}

void cluster_time_observe(struct cluster_time *clock, uint64_t time_ms, uint64_t now_ms) {
    clock->floor_ms = time_ms > clock->floor_ms ? time_ms : clock->floor_ms;
    /* An equal time must not end a pause of cluster_time_slew(). */
    if (time_ms > cluster_time_estimate(clock, now_ms)) {
        advance_to(clock, time_ms, now_ms);
    }
}

static void fall_to(struct cluster_time *clock, uint64_t time_ms, uint64_t now_ms) {
    clock->base_ms = time_ms > clock->floor_ms ? time_ms : clock->floor_ms;
    clock->base_mono = now_ms;
}

/* Waits until a whole millisecond is due, so that frequent messages do not round the decay away. */
static void decay(struct cluster_time *clock, uint64_t now_ms) {
    uint64_t passed_ms = now_ms > clock->base_mono ? now_ms - clock->base_mono : 0;
    uint64_t counted_ms = passed_ms < CLUSTER_TIME_SILENCE_MS ? passed_ms : CLUSTER_TIME_SILENCE_MS;
    if (counted_ms >= CLUSTER_TIME_DECAY) {
        uint64_t decayed_ms = counted_ms / CLUSTER_TIME_DECAY;
        fall_to(clock, cluster_time_estimate(clock, now_ms) - decayed_ms, now_ms);
    }
}

void cluster_time_follow(struct cluster_time *clock, uint64_t time_ms, uint64_t age_max_ms,
                         uint64_t now_ms) {
    decay(clock, now_ms);
    uint64_t latest_ms = age_max_ms < UINT64_MAX - time_ms ? time_ms + age_max_ms : UINT64_MAX;
    if (cluster_time_estimate(clock, now_ms) > latest_ms) {
        fall_to(clock, latest_ms, now_ms);
    }
    advance_to(clock, time_ms, now_ms);
    clock->anchored = true;
}

void cluster_time_begin_opening(struct cluster_time *clock, uint64_t now_ms) {
    clock->opening = true;
    clock->opening_since_ms = now_ms;
    clock->n_samples = 0;
}

void cluster_time_abandon(struct cluster_time *clock) {
    clock->opening = false;
    clock->n_samples = 0;
}

void cluster_time_sample(struct cluster_time *clock, const struct cluster_time_sample *sample) {
    if (!clock->opening) {
        return;
    }
    for (unsigned i = 0; i < clock->n_samples; i++) {
        if (clock->samples[i].node == sample->node) {
            clock->samples[i] = *sample;
            return;
        }
    }
    if (clock->n_samples < LIMIT_NODES) {
        clock->samples[clock->n_samples++] = *sample;
    }
}

/* Returns what a clock that showed `shown_ms` in the sample shows now. */
static uint64_t extrapolate(const struct cluster_time_sample *sample, uint64_t shown_ms,
                            uint64_t now_ms) {
    uint64_t age_ms = now_ms > sample->received_mono ? now_ms - sample->received_mono : 0;
    return shown_ms < UINT64_MAX - age_ms ? shown_ms + age_ms : UINT64_MAX;
}

/* Returns the lower median, so that one fast clock out of two cannot expire keys. */
static uint64_t median_wall(const struct cluster_time *clock, uint64_t now_ms) {
    uint64_t walls[LIMIT_NODES] = {0};
    ASSERT(clock->n_samples > 0);
    for (unsigned i = 0; i < clock->n_samples; i++) {
        walls[i] = extrapolate(&clock->samples[i], clock->samples[i].wall_ms, now_ms);
    }
    qsort(walls, clock->n_samples, sizeof walls[0], number_compare);
    return walls[(clock->n_samples - 1) / 2];
}

bool cluster_time_try_open(struct cluster_time *clock, unsigned n_voters, uint64_t now_ms) {
    if (!clock->opening) {
        return true;
    }
    /* The leader's own sample is never anchored, because its clock is still opening. */
    bool anchored = clock->anchored;
    uint64_t largest_ms = 0;
    for (unsigned i = 0; i < clock->n_samples; i++) {
        const struct cluster_time_sample *sample = &clock->samples[i];
        anchored = anchored || sample->anchored;
        uint64_t time_ms = extrapolate(sample, sample->time_ms, now_ms);
        largest_ms = time_ms > largest_ms ? time_ms : largest_ms;
    }
    if (!quorum_is_reached(clock->n_samples, n_voters)) {
        return false;
    }
    bool all = clock->n_samples >= n_voters;
    bool waited = now_ms >= clock->opening_since_ms + CLUSTER_TIME_WAIT_MS;
    if (!anchored && !all && !waited) {
        return false;
    }
    advance_to(clock, largest_ms, now_ms);
    if (!anchored) {
        advance_to(clock, median_wall(clock, now_ms), now_ms);
    }
    clock->anchored = true;
    clock->opening = false;
    clock->slewed_mono = now_ms;
    return true;
}

void cluster_time_slew(struct cluster_time *clock, uint64_t wall_ms, uint64_t now_ms) {
    enum { ROUNDING_MS = 2 };
    uint64_t time_ms = cluster_time_estimate(clock, now_ms);
    bool is_behind = wall_ms > time_ms + ROUNDING_MS;
    bool is_ahead = time_ms > wall_ms + ROUNDING_MS;
    if ((is_behind || is_ahead) && now_ms >= clock->slewed_mono + CLUSTER_TIME_SLEW) {
        clock->slewed_mono = now_ms;
        clock->base_ms = is_behind ? time_ms + 1 : time_ms;
        clock->base_mono = is_behind ? now_ms : now_ms + 1;
    }
}
