/* Schedules the scrub, which verifies the files of one shard after another at `scrub_rate`, and
 * counts how often this disk has been found corrupt. Both survive restarts. Event loop only. */
#pragma once

#include "node/local/shards.h"
#include "node/metrics/status.h"

struct scrubber;

struct scrubber *scrubber_new(struct local_node *local, struct shards *shards);
/* Call this on every tick. */
void scrubber_update(struct scrubber *scrubber, uint64_t now_ms);
void scrubber_fill_status(const struct scrubber *scrubber, struct status *status);
