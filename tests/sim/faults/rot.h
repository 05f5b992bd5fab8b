/* Corrupts the shard files of one node at a time, whether it is running or not. No operator helps.
 * Another node is chosen only after a scrub has found all of the victim's shards intact, so every
 * shard keeps a healthy majority. */
#pragma once

#include "node/worker/jobs.h"
#include "tests/sim/cluster.h"

void rot_start(uint64_t duration_ns);
/* Whether some node may have corrupt files. */
bool rot_is_present(void);
/* Whether this error reply is the documented result of corruption and the other faults. */
bool rot_explains_error(struct slice text);
/* The node begins to scrub a shard, or has run a job. */
void rot_on_scrub(const struct node *node, unsigned shard);
void rot_on_job(const struct node *node, const struct job *job);
