/* This node's table of shards: a Raft group and a replica for each, and the log, worker threads and
 * memory budgets that they share.
 *
 * Every shard of the cluster has an entry, which is empty if the shard is placed elsewhere. Splits
 * append entries, and entries never move or disappear. Event loop only. */
#pragma once

#include "node/local/local_node.h"
#include "node/replica/shard.h"

struct shards;

struct shards_port {
    struct group_port group;
    struct shard_port shard;
    void (*on_added)(void *data, unsigned shard); /* by a split; receives `shard.data` */
};

/* Also removes the temporary files of an earlier process, because the disk may be full. */
struct shards *shards_new(const struct local_node *local, const struct shards_port *port);
enum error_code shards_open_log(struct shards *shards, struct error *error);
/* Opens the initial shards. Their groups are not started. */
enum error_code shards_open(struct shards *shards, struct error *error);
/* Opens the next shard that a split has created. */
enum error_code shards_add(struct shards *shards, struct error *error);
/* The workers and the log must be closed. */
void shards_free(struct shards *shards);

unsigned shards_count(const struct shards *shards);
unsigned shards_count_led(const struct shards *shards);
struct shard *shards_get(const struct shards *shards, unsigned shard);
struct group *shards_group(const struct shards *shards, unsigned shard);
bool shards_is_leader(const struct shards *shards, unsigned shard);
struct log *shards_log(const struct shards *shards);
struct workers *shards_workers(const struct shards *shards);
struct replay_budget *shards_replay(struct shards *shards);
/* The splits that this node knows of. */
struct slot_map *shards_slots(struct shards *shards);
/* The path of a shard's database, which need not exist. */
struct local_path shards_path(const struct shards *shards, unsigned shard);
/* Adds each shard that has a file in the data directory, even if it is not in the table. */
enum error_code shards_find_files(const struct shards *shards, struct shard_set *with_files,
                                  struct error *error);
/* Distinguishes this process's operations in the log from those of every other process with this
 * node id, even if the boot counter was lost with the disk. */
uint64_t shards_process_tag(const struct shards *shards);

/* Only active shards get periodic ticks. A remote shard without local data is inactive. */
const struct shard_set *shards_active(const struct shards *shards);
void shards_set_active(struct shards *shards, unsigned shard, bool is_active);
/* The groups that have work in this iteration, and the replicas that have events. */
const struct shard_set *shards_awake(const struct shards *shards);
const struct shard_set *shards_with_events(const struct shards *shards);
void shards_wake_due(struct shards *shards, uint64_t now_ms);
/* Ticks the groups that are awake, and returns when the next group is due. */
uint64_t shards_tick_groups(struct shards *shards, uint64_t now_ms, uint64_t heard_ms);
void shards_tick(struct shards *shards, uint64_t now_ms);

/* Divides the memory budgets and the file cache among the replicas that the node now has. */
void shards_update_budgets(struct shards *shards);
/* Sets the budget of the entries that this node proposes. Returns whether it has changed. */
bool shards_set_request_budget(struct shards *shards, uint64_t bytes);
/* The memory of all rows that are unflushed or cached. Unlike a shard's `state`, this follows reads
 * and evictions in the background too. */
uint64_t shards_row_bytes(const struct shards *shards);
void shards_reclaim_memory(struct shards *shards);
/* Asks an idle shard to truncate its log if it keeps too many old segments alive. */
void shards_reclaim_log(struct shards *shards, uint64_t unarchived_bytes, bool is_disk_tight);
