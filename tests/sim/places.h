/* Faults, operator actions and invariants for clusters with replica placement. */
#pragma once

#include "tests/sim/kernel.h"

struct node;

void places_start(void);
/* The `replicas` setting in the nodes' configurations. */
unsigned places_replicas(void);
void places_set_replicas(unsigned replicas);
unsigned places_zone_of(const struct node *node);

/* Whether any running node has a placement map. */
bool places_have_map(void);
/* Whether all members are up and have the same map, each shard has exactly its assigned voters and
 * enough of them, and no node keeps data of a shard that is not assigned to it. */
bool places_are_settled(void);
/* Like places_are_settled(), but also requires the configured `replicas`, the best zone diversity
 * and no pending move. Also true if placement is disabled. */
bool places_are_done(void);

/* Starts or cancels a drain, stops a node or zone for longer than `repair_after`, or changes
 * `replicas`. */
void places_strike(void);

/* Returns false if the node cannot be removed because all others are drained. */
bool places_let_go(const struct node *node);
/* Records that an operator removes or replaces the node. */
void places_on_sent_away(const struct node *node);
/* Checks a committed membership change. In the sets of voters, node n is bit n. */
void places_check_change(unsigned shard, uint64_t voters_before, uint64_t voters);
