/* Permanent losses of a quorum, and the operator who recovers from them. A recovery breaks Raft's
 * invariants on purpose, so other checks replace them: a term has one leader, versions only grow,
 * and a lost node never serves again. */
#pragma once

#include "tests/sim/scenario.h"

enum { LOSS_PROJECTS = 8 };

/* Switches to the checks above. loss_start() does this too. */
void loss_use_checks(void);
/* Starts a cluster. The nodes after the initial members become read replicas. */
void loss_start(struct cluster_options options);
/* Increments a counter in every project, and waits until all replicas have it. */
void loss_write_everywhere(void);
/* Sends a command in one of the projects. */
const char *loss_ask(unsigned node, unsigned project, const char *command);
/* Checks that no counter has lost a replicated increment, or has gained one that was never sent. */
void loss_check_counters(void);

/* Sets of nodes are bit masks, as in partition_network(). */
void loss_kill(uint64_t nodes);
/* From now on, the nodes apply no entry, and receive only the entries of the shards in the mask. */
void loss_stall(uint64_t nodes, uint64_t shards);
/* Restarts the stalled nodes, which then cannot tell which of those entries are committed. */
void loss_restart_stalled(void);
/* Flips a bit of a value that only the node's log contains. */
void loss_corrupt_log_record(struct node *node, const char *value);
/* Whether the survivors reach each other, and have noticed that the other nodes are gone. */
bool loss_survivors_are_connected(void);
/* Returns the reply to CLUSTER RECOVER PLAN once the node is no longer busy. */
const char *loss_plan(unsigned node);
const char *loss_confirm(unsigned node, const char *plan);
/* Returns the reply to CLUSTER RECOVER STATUS once the recovery has ended. */
const char *loss_outcome(unsigned node);
/* Recovers until every shard has a quorum and the same feature level. A survivor crashes in the
 * first `crashes` attempts. */
void loss_recover(unsigned crashes);
/* Starts all lost nodes at once with their old disks, and waits until they have exited. */
void loss_restart_lost_nodes(void);
/* Starts the lost nodes with empty disks, as a supervisor would. `joins` is their `join` setting.
 */
void loss_start_wiped(bool joins);
/* Replaces the lost nodes, and waits for full redundancy. */
void loss_replace(void);

/* A whole run that the kernel's seed decides. Returns the number of client operations. */
uint64_t loss_run_random(void);
