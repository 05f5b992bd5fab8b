/* An operator who changes the membership during other faults, one change at a time
 * (docs/operations.md). Empty nodes are added. Removed nodes keep running for a while, are stopped,
 * and may later return with an empty disk. */
#pragma once

#include "tests/sim/platform/kernel.h"

struct node;

/* Requests a membership change, which begins as soon as the cluster allows it. */
void members_want_change(void);
/* Advances the current change. `may_begin` means that no other node operation is in progress. */
void members_watch(bool may_begin);
/* Whether a change is in progress. No disk should be wiped meanwhile. */
bool members_are_changing(void);
/* Prevents new changes. The current one continues. */
void members_heal(void);
/* The node has just proposed a change of a shard's members. */
void members_on_proposal(const struct node *leader);
/* The node has just become the leader of a shard. */
void members_on_election(const struct node *leader);
/* Returns false for a node that is unlisted, or that is stopping so that its disk can be wiped. */
bool members_may_restart(const struct node *node);
