/* The simulator's side of base/threshold.h. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Lowers a random subset of the thresholds for all nodes. Call it before any node starts. Without
 * this call, every threshold has its production value. */
void thresholds_randomize(uint64_t seed);
/* Lowers every threshold to its minimum. */
void thresholds_minimize(void);
/* The same, except for the budgets that would throttle clients before they fill links and logs. */
void thresholds_minimize_sizes(void);
/* Gives one threshold its production value again. */
void thresholds_restore(const char *name);
/* Whether ordinary requests count as costly, so that their projects are throttled. */
bool thresholds_throttle_all(void);
/* With lowered thresholds, makes a little extra work take long enough for its project to rest. */
uint64_t thresholds_stretch_work(uint64_t us);
