#include "node/disk/disk.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "os/clock.h"

enum {
    INSTALL_OVERHEAD_BYTES = 256 << 10, /* the overhead of installing a snapshot */
    RESERVE_DIVISOR = 4, /* the reserve is this fraction of min_free_disk, and in addition to it */
    RETRY_MS = 60000     /* some file systems cannot preallocate */
};

struct disk_monitor {
    struct local_node *local;
    struct shards *shards;
    struct disk_usage usage;
    uint64_t min_free_bytes;
    uint64_t free_after_flush_bytes; /* what stays free once all accepted entries are flushed */
    struct local_path reserve_path;
    uint64_t reserve_bytes;
    uint64_t retry_ms;
    bool is_allocating; /* meanwhile, the thread pool owns `has_reserve` */
    bool has_reserve;
    bool is_reserve_lent;
    unsigned lent_to_shard; /* the shard whose snapshot has the reserve's blocks */
    struct local_path lent_path;
    bool is_freeing_lent_blocks; /* The thread pool is freeing the blocks that were lent. */
};

struct disk_monitor *disk_monitor_new(struct local_node *local, struct shards *shards) {
    struct disk_monitor *disk = mem_zalloc(1, sizeof *disk);
    disk->local = local;
    disk->shards = shards;
    disk->min_free_bytes = local->config->min_free_disk;
    disk->reserve_bytes = disk->min_free_bytes / RESERVE_DIVISOR;
    disk->reserve_path = local_path(local, "reserve");
    struct stat file;
    if (stat(disk->reserve_path.text, &file) != 0) {
        return disk;
    }
    uint64_t free_bytes = fs_free_bytes(local->config->data_dir);
    if (free_bytes >= disk->reserve_bytes) {
        /* A crash or another configuration may have left a file of a different size. */
        disk->has_reserve = (uint64_t)file.st_size == disk->reserve_bytes;
    } else if (fs_unlink(disk->reserve_path.text) == 0) {
        say_warn("disk full: releasing reserved disk space in order to start",
                 "path=%s free_bytes=%" PRIu64, disk->reserve_path.text, free_bytes);
    }
    return disk;
}

const struct disk_usage *disk_usage(const struct disk_monitor *disk) {
    return &disk->usage;
}

/* Unflushed data will take about as much space as its entries, its pages or its growth. */
static uint64_t wanted_bytes(const struct shard *shard) {
    const struct machine_state *state = &shard->state;
    if (state->stranded_bytes > 0) {
        return UINT64_MAX;
    }
    return state->grown_bytes > state->unflushed_bytes ? state->grown_bytes
                                                       : state->unflushed_bytes;
}

/* Data that can wait in memory must not stop a follower from storing its deletion. */
static uint64_t promised_bytes(const struct shard *shard) {
    return shard_has_expanded(shard) || shard->state.stranded_bytes > 0
               ? shard->state.logged_bytes
               : shard->state.unflushed_bytes;
}

static uint64_t free_after(const struct disk_monitor *disk,
                           uint64_t (*bytes_of)(const struct shard *shard)) {
    uint64_t left = disk->usage.free_bytes;
    for (unsigned i = 0; i < shards_count(disk->shards); i++) {
        uint64_t grows = bytes_of(shards_get(disk->shards, i));
        left -= grows < left ? grows : left;
    }
    return left;
}

static void set_free_after_flush(struct disk_monitor *disk, uint64_t left) {
    disk->free_after_flush_bytes = left;
    disk->usage.is_full = left < disk->min_free_bytes / 2;
}

void disk_measure(struct disk_monitor *disk, struct fs_space space) {
    struct disk_usage *usage = &disk->usage;
    bool was_low = usage->is_low;
    usage->free_bytes = space.free_bytes;
    usage->total_bytes = space.total_bytes;
    set_free_after_flush(disk, free_after(disk, promised_bytes));
    uint64_t spare_bytes = free_after(disk, wanted_bytes);
    usage->is_tight = spare_bytes < disk->min_free_bytes / 2 * 3;
    usage->is_low = spare_bytes < disk->min_free_bytes;
    if (usage->is_low != was_low) {
        say_warn(usage->is_low ? "disk nearly full: refusing writes" : "disk space recovered",
                 "free_bytes=%" PRIu64 " min_free_disk=%" PRIu64 " free_after_flush=%" PRIu64,
                 usage->free_bytes, disk->min_free_bytes, spare_bytes);
    }
}

/* A follower that is catching up could fill the disk between two measurements. */
bool disk_claim(struct disk_monitor *disk, uint64_t bytes) {
    if (disk->usage.is_full) {
        return false;
    }
    uint64_t needed = 2 * bytes; /* once in the log and once in an SSTable */
    if (disk->usage.total_bytes > 0) {
        set_free_after_flush(disk, disk->free_after_flush_bytes > needed
                                       ? disk->free_after_flush_bytes - needed
                                       : 0);
    }
    return true;
}

bool disk_reserve_fits(const struct disk_monitor *disk, uint64_t size) {
    return !disk->is_allocating && disk->has_reserve && size <= disk->reserve_bytes;
}

bool disk_fits_snapshot(const struct disk_monitor *disk, uint64_t size, uint64_t held) {
    uint64_t needed = size + INSTALL_OVERHEAD_BYTES;
    /* A smaller replica frees space, so it only has to fit next to the one that it replaces. */
    if (size < held) {
        return disk->usage.free_bytes >= needed || disk_reserve_fits(disk, needed);
    }
    /* The log needs some space during the transfer, and min_free_disk must be free afterwards. */
    return disk->usage.free_bytes >= needed + disk->min_free_bytes / 4 &&
           free_after(disk, promised_bytes) + held >= size + disk->min_free_bytes;
}

static void allocate_on_pool(void *data) {
    struct disk_monitor *disk = data;
    int fd = fs_open_to_overwrite(disk->reserve_path.text, 0600);
    disk->has_reserve = fd >= 0 && fs_allocate(fd, disk->reserve_bytes) == 0;
    if (fd >= 0) {
        close(fd);
    }
    if (!disk->has_reserve) {
        (void)fs_unlink(disk->reserve_path.text);
    }
}

static void on_allocated(void *data) {
    ((struct disk_monitor *)data)->is_allocating = false;
}

static void allocate_reserve(struct disk_monitor *disk) {
    if (disk->reserve_bytes > 0 && !disk->is_allocating && !disk->has_reserve &&
        !disk->local->is_closing) {
        disk->retry_ms = clock_monotonic_ms() + RETRY_MS;
        disk->is_allocating = true;
        local_offload(disk->local, allocate_on_pool, on_allocated, disk);
    }
}

void disk_update_reserve(struct disk_monitor *disk) {
    if (disk->is_freeing_lent_blocks && disk->usage.free_bytes >= disk->reserve_bytes) {
        disk->is_freeing_lent_blocks = false;
        allocate_reserve(disk);
    }
    /* The reserve must not take space that clients may still write to. */
    if (disk->usage.free_bytes >= 2 * disk->min_free_bytes &&
        clock_monotonic_ms() >= disk->retry_ms) {
        allocate_reserve(disk);
    }
}

void disk_lend_reserve(struct disk_monitor *disk, unsigned shard, const char *path) {
    if (disk->usage.is_full && disk_reserve_fits(disk, 0) &&
        fs_recycle(disk->reserve_path.text, path) == 0) {
        disk->has_reserve = false;
        disk->is_reserve_lent = true;
        disk->lent_to_shard = shard;
        snprintf(disk->lent_path.text, sizeof disk->lent_path.text, "%s", path);
    } else if (disk->lent_to_shard == shard) {
        disk->is_reserve_lent = false; /* The shard's previous snapshot was installed. */
    }
}

void disk_on_snapshot_discarded(struct disk_monitor *disk, const char *path) {
    if (disk->is_reserve_lent && strcmp(disk->lent_path.text, path) == 0) {
        disk->is_reserve_lent = false;
        disk->is_freeing_lent_blocks = true;
    }
}

void disk_on_snapshot_lost(struct disk_monitor *disk, unsigned shard) {
    if (disk->is_reserve_lent && disk->lent_to_shard == shard) {
        disk->is_reserve_lent = false;
        allocate_reserve(disk); /* before anything else takes the blocks */
    }
}
