/* The state machine's part in splits (docs/splits.md).
 *
 * Shard 0 keeps the list of splits, which defines their order. The parent's SPLIT entry carries
 * that list and is applied twice: to the parent, and to a copy with the child's shard number
 * (child.c). Each drops the projects that belong to the other. */
#pragma once

#include "node/machine/keyspace/rows.h"

/* Whether a SPLIT entry with this list would take effect on this shard. */
bool splits_would_take_effect(const struct catalog *catalog, const struct slot_map *splits);
/* Adopts the cluster's list unless the shard knows more, and drops other shards' projects. */
void splits_catch_up(struct keyspace *keyspace, const struct slot_map *known);
