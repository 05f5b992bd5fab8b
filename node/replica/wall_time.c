#include "node/replica/wall_time.h"

#include <stdlib.h>

#include "raft/core/quorum.h"

enum { READINGS = LIMIT_VOTERS + 1 };

void wall_time_assume(struct wall_time *wall, uint64_t wall_ms, uint64_t now_ms) {
    wall->offset_ms = (int64_t)(wall_ms - now_ms);
}

uint64_t wall_time_estimate(const struct wall_time *wall, uint64_t now_ms) {
    return now_ms + (uint64_t)wall->offset_ms;
}

/* Returns the position of the node's reading, or else that of the oldest one. */
static unsigned position_of(const struct wall_time *wall, uint64_t node) {
    unsigned oldest = 0;
    for (unsigned i = 0; i < READINGS; i++) {
        if (wall->readings[i].node == node) {
            return i;
        }
        if (wall->readings[i].valid_until_ms < wall->readings[oldest].valid_until_ms) {
            oldest = i;
        }
    }
    return oldest;
}

void wall_time_add(struct wall_time *wall, uint64_t node, uint64_t wall_ms, uint64_t age_max_ms,
                   uint64_t now_ms) {
    wall->readings[position_of(wall, node)] =
        (struct wall_reading){.node = node,
                              .valid_until_ms = now_ms + WALL_TIME_VALID_MS,
                              .min_ms = (int64_t)(wall_ms - now_ms),
                              .max_ms = (int64_t)(wall_ms + age_max_ms - now_ms)};
    wall->has_new_readings = true;
}

bool wall_time_has_reading(const struct wall_time *wall, uint64_t node, uint64_t now_ms) {
    const struct wall_reading *reading = &wall->readings[position_of(wall, node)];
    return reading->node == node && now_ms < reading->valid_until_ms;
}

static int compare_offsets(const void *a, const void *b) {
    int64_t first = *(const int64_t *)a;
    int64_t second = *(const int64_t *)b;
    return (first > second) - (first < second);
}

void wall_time_update(struct wall_time *wall, const uint64_t *voters, unsigned n_voters,
                      uint64_t now_ms) {
    int64_t min_ms[READINGS] = {0};
    int64_t max_ms[READINGS] = {0};
    unsigned n = 0;
    wall->has_new_readings = false;
    for (unsigned i = 0; i < n_voters && n < READINGS; i++) {
        if (wall_time_has_reading(wall, voters[i], now_ms)) {
            const struct wall_reading *reading = &wall->readings[position_of(wall, voters[i])];
            min_ms[n] = reading->min_ms;
            max_ms[n++] = reading->max_ms;
        }
    }
    unsigned quorum = quorum_size(n_voters);
    if (n < quorum) {
        return;
    }
    qsort(min_ms, n, sizeof min_ms[0], compare_offsets);
    qsort(max_ms, n, sizeof max_ms[0], compare_offsets);
    if (wall->offset_ms < min_ms[n - quorum]) {
        wall->offset_ms = min_ms[n - quorum];
    } else if (wall->offset_ms > max_ms[quorum - 1]) {
        wall->offset_ms = max_ms[quorum - 1];
    }
}
