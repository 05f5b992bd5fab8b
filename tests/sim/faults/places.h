/* Faults, operator actions and invariants for clusters with replica placement. */
#pragma once

#include "tests/sim/platform/kernel.h"

struct node;

void sim_placement_start(void);
/* The `replicas` setting in the nodes' configurations. */
unsigned sim_placement_replicas(void);
void sim_placement_set_replicas(unsigned replicas);
unsigned sim_placement_zone_of(const struct node *node);

/* Whether any running node has a placement map. */
bool sim_placement_has_map(void);
/* Whether all members are up and have the same map, each shard has exactly its assigned voters and
 * enough of them, and no node keeps data of a shard that is not assigned to it. */
bool sim_placement_is_applied(void);
/* Like sim_placement_is_applied(), but also requires the configured `replicas`, the best zone
 * diversity and no pending move. Also true if placement is disabled. */
bool sim_placement_is_optimal(void);
/* Whether the map lists the node as neither drained nor leaving. */
bool sim_placement_keeps(const struct node *node);

/* Starts or cancels a drain, stops a node or zone for longer than `repair_after`, or changes
 * `replicas`. */
void sim_placement_inject_fault(void);

/* Returns false if the node cannot be removed because all others are drained. */
bool sim_placement_may_remove(const struct node *node);
/* Records that an operator removes or replaces the node. */
void sim_placement_note_removal(const struct node *node);
/* Checks a committed membership change. In the sets of voters, node n is bit n. */
void sim_placement_check_change(unsigned shard, uint64_t voters_before, uint64_t voters);
