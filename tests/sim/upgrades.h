/* Nodes that come back with another release, and operators who say when the new feature level is
 * used: in some seeds all begin with the release before. */
#pragma once

#include "tests/sim/cluster.h"

/* Sets the feature level that an upgrade leads to, by default 4. Call this first. */
void upgrades_set_level(unsigned level);
/* Before the cluster starts. `wanted`: it is to be upgraded. */
void upgrades_start(bool wanted);
/* The node starts: perhaps another release was installed. */
void upgrades_on_start(struct node *node);
/* An operator may give an order. */
void upgrades_strike(void);
/* No level is used before somebody wanted it. After each iteration of a node's loop. */
void upgrades_check(const struct node *node);
/* No more going back: all nodes get the new release, and then use what is new in it. */
void upgrades_heal(void);
/* Sees to it that this comes to an end. */
void upgrades_watch(void);
/* That is so, or not yet wanted. */
bool upgrades_are_done(void);
