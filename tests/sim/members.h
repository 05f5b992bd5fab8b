/* What operators do to the membership while everything else goes wrong: nodes with empty disks are
 * added, nodes are removed, run on for a while without being members, are stopped and may come back
 * later as fresh ones. One change at a time, as docs/operations.md tells. */
#pragma once

#include "tests/sim/kernel.h"

struct node;

/* A change is to be begun as soon as all is well. */
void members_want_change(void);
/* Carries on with what has begun; `may_begin`: nothing else is being done to a node. */
void members_watch(bool may_begin);
/* A change is under way: the disks of nodes should not get lost meanwhile. */
bool members_are_changing(void);
/* No new change begins; the one under way goes on. */
void members_heal(void);
/* The node has just proposed a change of a shard's members. */
void members_on_proposal(const struct node *leader);
/* The node has just come to lead a shard. */
void members_on_election(const struct node *leader);
/* Its end is near, and must not look like damage: a node whose disk is to be cleared. */
bool members_let_restart(const struct node *node);
