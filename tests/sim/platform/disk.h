/* The disk of one simulated host. Each unsynced 512-byte sector may or may not survive a power
 * loss, and so may an unsynced file length. Of the unsynced changes to a directory, a prefix
 * survives. Synced data always survives, and killing a process loses nothing.
 *
 * A failed sync behaves as on ext4, XFS and Btrfs. The data that did not reach the disk stays
 * readable until the power fails, and no later sync writes it unless it is written again.
 *
 * Functions return -errno on failure, and take simulated time when a thread calls them. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { DISK_SECTOR_SIZE = 512, DISK_PATH_SIZE = 256 };
#define SECTOR_LOST_BY_FAILED_SYNC UINT32_MAX

/* `data` and `durable` may be shorter than the file, whose remaining bytes are zero. Preallocated
 * log segments therefore cost no memory. */
struct inode {
    unsigned refs; /* names and open files */
    bool is_dir;
    bool is_database;
    uint8_t *data;
    uint64_t size;
    uint64_t capacity;
    uint8_t *durable;
    uint64_t durable_size;
    uint64_t durable_capacity;
    /* The write generation of each sector. 0 means clean, and SECTOR_LOST_BY_FAILED_SYNC means that
     * a failed sync wrongly marked the sector as clean. */
    uint32_t *dirty;
    uint64_t n_sectors;
    uint32_t started_sync_generation; /* generation of the newest sync that began */
    uint32_t synced_generation;       /* generation of the newest successful sync, or 0 */
    uint64_t dirty_from;              /* bounds of the dirty sectors */
    uint64_t dirty_to;
    struct process *locked_by;
    struct inode *clone; /* its copy on the disk `cloned_to` */
    const struct disk *cloned_to;
};

struct disk_name {
    char path[DISK_PATH_SIZE];
    struct inode *inode;
};

struct disk_names {
    struct disk_name *items;
    size_t n;
    size_t capacity;
};

enum name_change { NAME_SET, NAME_REMOVED, NAME_MOVED };

struct unsynced_dir_change {
    enum name_change change;
    char path[DISK_PATH_SIZE];
    char from[DISK_PATH_SIZE]; /* NAME_MOVED, which becomes durable with the directory of `path` */
    struct inode *inode;
};

struct disk_faults {
    uint64_t write_ns; /* mean duration of a call */
    uint64_t sync_ns;
    uint64_t sync_extra_ns; /* a fixed time that each sync takes in addition */
    double stall;           /* probability of a slow sync */
    uint64_t stall_ns;
    uint64_t fills_at_bytes; /* An allocation of this size finds the disk full; 0 for never. */
    double write_error;
    double sync_error;
    double database_sync_error; /* for databases and their WALs, which are rarely synced */
    double survival_chance; /* probability that an unsynced sector survives; random if negative */
    bool holds;             /* Syncs and database writes block while this is true. */
    bool ignores_syncs;     /* Syncs succeed without persisting anything. */
};

struct disk {
    struct host *host;
    struct disk_names names;   /* as processes see them */
    struct disk_names durable; /* as they are after a power loss */
    struct unsynced_dir_change *pending;
    size_t n_pending;
    size_t pending_capacity;
    uint64_t capacity; /* in bytes */
    uint64_t used;
    uint64_t n_refused_for_space; /* calls that have failed with ENOSPC */
    uint32_t generation;
    uint64_t stalled_until_ns;     /* when the longest stalled sync ends */
    bool has_failed_sync;          /* A sync has failed since the last power loss. */
    bool has_failed_database_sync; /* That sync was of a database or its WAL. */
    bool can_punch_holes;          /* the file system can punch holes */
    bool lacks_links;              /* the file system has no hard links */
    struct disk_faults faults;
    uint64_t calls_until_failure; /* countdown of calls until one fails; 0 disables it */
    uint64_t writes_until_full;   /* countdown of writes until one gets ENOSPC */
    bool stays_full;              /* All later writes get ENOSPC too. */
};

struct disk *disk_new(struct host *host);
/* Copies the files with their hard links and unsynced changes, but none of the faults. */
struct disk *disk_clone(const struct disk *disk, struct host *host);
/* Removes trailing slashes. */
void disk_normalize_path(const char *path, char plain[DISK_PATH_SIZE]);
struct inode *disk_find(struct disk *disk, const char *path);
int disk_create(struct disk *disk, const char *path, bool is_dir, struct inode **inode);
int disk_rename(struct disk *disk, const char *from, const char *to);
int disk_link(struct disk *disk, const char *from, const char *to);
int disk_unlink(struct disk *disk, const char *path);
unsigned disk_count_names(const struct disk *disk, const struct inode *inode);
bool disk_has_entries(const struct disk *disk, const char *dir);
int disk_sync_dir(struct disk *disk, const char *dir);
/* Does the same without a call, as a journal does periodically. Removed files then free their
 * space.
 */
void disk_commit_dir(struct disk *disk, const char *dir);
/* Returns all bytes of the file, to inspect or corrupt them. */
uint8_t *inode_bytes(struct inode *inode);
/* Flips bits of one byte, both in the page cache and on the disk. */
void inode_corrupt(struct inode *inode, uint64_t offset, uint8_t mask);
void inode_ref(struct inode *inode);
void inode_unref(struct disk *disk, struct inode *inode);
ssize_t disk_read(struct disk *disk, struct inode *inode, void *data, size_t size, uint64_t offset);
ssize_t disk_write(struct disk *disk, struct inode *inode, const void *data, size_t size,
                   uint64_t offset);
int disk_resize(struct disk *disk, struct inode *inode, uint64_t size);
/* Zeroes a range. The range still counts as used space. */
int disk_punch_hole(struct disk *disk, struct inode *inode, uint64_t offset, uint64_t size);
int disk_sync(struct disk *disk, struct inode *inode);
/* Also true when there is no such file. */
bool disk_is_synced(struct disk *disk, const char *path);
/* Sleeps for the duration of a disk call. With 0, the duration is random. */
void disk_wait(struct disk *disk, uint64_t ns);
/* Like disk_wait(), for a call that disk.calls_until_failure can fail. Returns 0 or -EIO. */
int disk_wait_or_fail(struct disk *disk);
/* Blocks while disk_faults.holds is set. */
void disk_wait_while_held(const struct disk *disk);

/* Discards a random part of the unsynced changes. */
void disk_lose_power(struct disk *disk);
/* Removes all files. */
void disk_wipe(struct disk *disk);
/* Flips one bit in a nonempty file whose name contains `word`. Returns false if there is none. */
bool disk_flip_bit(struct disk *disk, const char *word, char *path, uint64_t *offset);
/* Removes such a file. Sets *is_oldest if it was the first by name of several matches. */
bool disk_lose_file(struct disk *disk, const char *word, char *path, bool *is_oldest);
