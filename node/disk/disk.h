/* Free space in the data directory, and the reserve file. The reserve holds blocks for when the
 * disk is full, so that the node can still start and receive a small snapshot in place of a large
 * replica.
 *
 * Entries that the log has accepted must always fit into the shards' files, so unflushed data
 * counts as used. Event loop only; the reserve is allocated on the thread pool. */
#pragma once

#include "node/local/shards.h"
#include "os/fs.h"

struct disk_monitor;

struct disk_usage {
    uint64_t total_bytes; /* 0 until the first measurement */
    uint64_t free_bytes;
    bool is_tight; /* below 1.5 x min_free_disk: files release the space that they do not need */
    bool is_low;   /* below min_free_disk: writes that add data are refused */
    bool is_full;  /* below half of min_free_disk: followers accept no entries */
};

/* Call this before anything is written: it releases the reserve if the disk is full. */
struct disk_monitor *disk_monitor_new(struct local_node *local, struct shards *shards);
const struct disk_usage *disk_usage(const struct disk_monitor *disk);
void disk_measure(struct disk_monitor *disk, struct fs_space space);
/* Accounts for entries from a leader. Returns false if the disk is full. */
bool disk_claim(struct disk_monitor *disk, uint64_t bytes);
/* Whether a snapshot of `size` bytes can replace a replica of `held` bytes. */
bool disk_fits_snapshot(const struct disk_monitor *disk, uint64_t size, uint64_t held);

/* Allocates the reserve while the disk has plenty of space. */
void disk_update_reserve(struct disk_monitor *disk);
bool disk_reserve_fits(const struct disk_monitor *disk, uint64_t size);
/* On a full disk, turns the reserve into the file at `path` that receives the shard's snapshot. */
void disk_lend_reserve(struct disk_monitor *disk, unsigned shard, const char *path);
/* The reserve is restored if that snapshot is not installed. Otherwise, removing the old replica
 * frees more than was lent. */
void disk_on_snapshot_discarded(struct disk_monitor *disk, const char *path);
void disk_on_snapshot_lost(struct disk_monitor *disk, unsigned shard);
