/* Starts the node's Raft groups. A node resumes as a member, bootstraps a cluster together with all
 * other initial members, completes a restore, or waits with an empty log until it is added.
 *
 * An empty data directory bootstraps only after every other initial member has accepted it.
 * Otherwise two nodes that lost their disks could form an empty cluster while the third is down.
 * Event loop only. */
#pragma once

#include "node/cluster/join/admission.h"
#include "node/cluster/split/splitter.h"
#include "node/cluster/upgrade/upgrade.h"

struct join;

struct join *join_new(struct local_node *local, struct shards *shards, struct registry *registry,
                      struct observer *observer, struct admission *admission,
                      struct restore *restore, struct splitter *splitter, struct upgrade *upgrade);
enum error_code join_start(struct join *join, struct error *error);
/* Tries again if the node has not started yet. */
void join_retry(struct join *join);
void join_on_restored(struct join *join, uint64_t cluster_id);
/* Durably records the shards in which this joining node has caught up with the membership. */
void join_record_progress(struct join *join);
/* Appends the report line on which the initial members of a cluster with many shards must agree. */
void join_write_report(const struct join *join, struct buffer *out);
