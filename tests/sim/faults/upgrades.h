/* Upgrades, rollbacks and finalization. In some seeds, all nodes start on the previous release. */
#pragma once

#include "tests/sim/cluster.h"

/* Sets the feature level that an upgrade leads to, by default the newest. Call this first. */
void upgrades_set_level(unsigned level);
/* Call this before the cluster starts. `wanted` means that the run includes an upgrade. */
void upgrades_start(bool wanted);
/* Called when a node starts. May switch it to another release. */
void upgrades_on_start(struct node *node);
/* May make the operator send a feature level command. */
void upgrades_maybe_finalize(void);
/* Checks after each loop iteration that no level is enabled before it was requested. */
void upgrades_check(const struct node *node);
/* Ends the rollbacks. All nodes get the new release, and then enable its feature level. */
void upgrades_heal(void);
/* Drives the upgrade to completion. */
void upgrades_watch(void);
/* Whether the upgrade is complete, or is not required yet. */
bool upgrades_are_done(void);
/* Whether some replica has reached the feature level of collections and blocking pops. */
bool upgrades_have_collections(void);
/* Whether some node has enabled this feature level. */
bool upgrades_have_level(unsigned level);
