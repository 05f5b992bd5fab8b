/* The last phase of a run: the cluster is lost, and is rebuilt from an earlier image of one disk.
 * The image is either recovered by force, or turned into a backup and restored on all members, with
 * crashes in both cases. The new cluster must keep the image's data and reuse no version. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct node;

/* Takes the image at a random time within this period, as a power loss would leave the disk. */
void disaster_prepare(uint64_t within_ns);
/* Records the highest version of the old cluster, just before that cluster stops. */
void disaster_note_versions(void);
/* All nodes must be down. Returns true if a new cluster is running, and false if there is no image
 * or the image lacks a shard. */
bool disaster_rebuild(void);
/* Kills the only node, recovers it by force and starts it. The recovery draws `random_id` when it
 * chooses the cluster ID. */
void disaster_recover_in_place(struct node *node, uint64_t random_id);
/* Restores a backup of the image into `n_shards` shards, and crashes the restore at evenly spaced
 * disk calls. The node must then refuse to start, unless it has all keys. All nodes must be down.
 */
void disaster_interrupt_restores(unsigned n_shards);
