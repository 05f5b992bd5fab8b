/* Flips bits in the shard files that a run has produced. */
#pragma once

#include "tests/sim/cluster.h"

/* Each flip must be reported as corruption or leave the shard's state unchanged. The node must have
 * stopped gracefully, and its files are intact again afterwards. */
void shard_flips_check(struct node *node);
