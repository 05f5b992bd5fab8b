/* Lets a scenario delay or fail a node's state machine jobs, and drop its peer messages. */
#pragma once

#include "node/worker/jobs.h"
#include "raft/transport/peers.h"
#include "tests/sim/cluster.h"

/* Suspends or resumes all state machine jobs of the node. */
void hold_jobs(struct node *node, bool held);
/* Makes the node believe that its suspended jobs wait for a long one, which makes progress. */
void feign_long_job(struct node *node, bool is_running);
/* Suspends the jobs that the function selects. NULL resumes them. */
typedef bool (*job_filter_fn)(const struct job *job);
void hold_selected_jobs(struct node *node, job_filter_fn selects);
/* Suspends or resumes only the jobs that apply entries. */
void hold_entries(struct node *node, bool held);
/* Delays the completion of flush writes while `held` is true. Returns true if a flush is
 * waiting. */
bool hold_flush(struct node *node, bool held);
/* Makes jobs fail for lack of disk space. `kinds` is a bit mask of enum job_kind. */
void fail_jobs(struct node *node, unsigned kinds);

/* Drops the messages that the function selects, while the connection stays up. NULL drops none. */
typedef bool (*message_drop_filter_fn)(unsigned from, unsigned to,
                                       const struct peer_message *message);
void lose_messages(message_drop_filter_fn is_lost);
bool message_is_lost(unsigned from, unsigned to, const struct peer_message *message);

/* Fills all disks until the nodes refuse writes that need space, or frees them again. */
void fill_disks(bool full);
/* Large shards share files for a long time after a split, whereas small ones would compact them at
 * once. This makes small shards behave like large ones. */
void delay_compactions_after_splits(uint64_t ns);
