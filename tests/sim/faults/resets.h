/* Makes a replica the leader after its process has reset it. Stale copies of the replica's earlier
 * state do the most harm then. node/replica/README.md lists the resets. */
#pragma once

#include "tests/sim/cluster.h"

enum reset_kind {
    RESET_REMOVAL,
    RESET_SPLIT,
    RESET_SNAPSHOT,
    RESET_REBUILD,
    RESET_REPLAY,
    RESET_INVALID_ENTRY,
    RESET_DISCARD,
    RESET_RECOVERY,
    RESET_RESTORE,
    RESET_KINDS
};

/* Records resets and elections. Call it after each iteration of a node's loop. */
void resets_observe(const struct node *node);
/* Transfers the leadership to voters that have not led since their reset. Returns false if there
 * are none. */
bool resets_elect(void);
/* Counts the replicas that have served as leaders after such a reset, without a restart. */
uint64_t resets_count_elections(enum reset_kind kind);
