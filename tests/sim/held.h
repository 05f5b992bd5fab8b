/* What a scenario takes from a node: its state machines' jobs, and messages to other nodes. */
#pragma once

#include "node/worker/jobs.h"
#include "raft/transport/peers.h"
#include "tests/sim/cluster.h"

/* From now on its state machines do not get on, or do again. */
void hold_jobs(struct node *node, bool held);
/* The same for entries alone. */
void hold_entries(struct node *node, bool held);
/* To write the rows of a flush takes long: the node hears of its end when this is false again.
 * True: one is waiting for that. */
bool hold_flush(struct node *node, bool held);
/* Jobs of these kinds fail for lack of space: bits by enum job_kind. */
void fail_jobs(struct node *node, unsigned kinds);

/* Messages for which this is true are lost while the link stays up; NULL: none. */
typedef bool (*lose_fn)(unsigned from, unsigned to, const struct peer_message *message);
void lose_messages(lose_fn is_lost);
bool message_is_lost(unsigned from, unsigned to, const struct peer_message *message);

/* All disks are so full that nobody takes what grows, or have room again. */
void fill_disks(bool full);
/* Large shards share files for a long time after a split, whereas small ones would compact them at
 * once. This makes small shards behave like large ones. */
void delay_compactions_after_splits(uint64_t ns);
