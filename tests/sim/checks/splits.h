/* The invariants of splits, and the operator who requests splits. */
#pragma once

#include "protocol/slot_map.h"
#include "tests/sim/platform/kernel.h"

struct node;

/* ---- splits.c ---- */

void splits_start(void);
/* Ends the checks, because a cluster that is rebuilt from an old disk has a different history. */
void splits_forget(void);
/* After splits_forget(), sets the list that splits_known() returns. */
void splits_adopt(const struct slot_map *slots);
/* Returns every split that any node or state machine has known. */
const struct slot_map *splits_known(void);
/* Whether no split is in progress and all members know all splits. */
bool splits_are_done(void);
/* Called after each iteration of a node's loop. */
void splits_check(const struct node *node);

/* ---- splitter.c ---- */

/* Requests a split every `mean_ns` on average, in addition to any automatic splits. This ends after
 * `n_splits` splits or at splitter_stop(). */
void splitter_start(unsigned n_splits, uint64_t mean_ns);
void splitter_stop(void);
/* Whether the operator has stopped and has disabled automatic splits. */
bool splitter_has_stopped(void);
