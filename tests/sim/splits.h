/* Shards that split: the operator who asks for it, and what must hold of it. */
#pragma once

#include "protocol/slot_map.h"
#include "tests/sim/kernel.h"

struct node;

/* ---- splits.c ---- */

void splits_start(void);
/* Ends the checks, because a cluster that is rebuilt from an old disk has a different history. */
void splits_forget(void);
/* After splits_forget(), sets the list that splits_known() returns. */
void splits_adopt(const struct slot_map *slots);
/* All that any node or state machine has known of them. */
const struct slot_map *splits_known(void);
/* None is open, and all members know all of them. */
bool splits_are_done(void);
/* After each iteration of a node's loop. */
void splits_check(const struct node *node);

/* ---- splitter.c ---- */

/* From now on an operator asks for a split every `mean_ns`, and shards split by themselves as the
 * cluster's options say, until so many have or splitter_stop() is called. */
void splitter_start(unsigned n_splits, uint64_t mean_ns);
void splitter_stop(void);
/* The operator has stopped, and has taken what lets shards split out of the nodes' files. */
bool splitter_has_stopped(void);
