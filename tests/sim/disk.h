/* The disk of one simulated host. What was written and not synced may or may not survive a power
 * loss, 512-byte sector by sector; so may the length of a file, and the newest changes of names in
 * a directory that was not synced (in their order: a prefix of them survives). What was synced
 * stays. A process that is killed loses nothing.
 *
 * A failed sync forgets, as ext4, XFS and Btrfs do: what did not reach the disk can be read until
 * the power fails, and no later sync writes it, unless it is written again.
 *
 * Functions return -errno on failure and take simulated time when a thread calls them. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { DISK_SECTOR = 512, DISK_PATH = 256 };
#define DISK_FORGOTTEN UINT32_MAX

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
    uint32_t *dirty; /* by sector: number of the write generation, 0: as on the disk, or
                      * DISK_FORGOTTEN: taken for written since a failed sync */
    uint64_t n_sectors;
    uint32_t sync_begun; /* generation of the newest sync that began ... */
    uint32_t sync_ended; /* ... and of the newest that ended well; 0: none yet */
    uint64_t dirty_from; /* bounds of the dirty sectors */
    uint64_t dirty_to;
    struct process *locked_by;
    struct inode *clone; /* its copy on the disk `cloned_to` */
    const struct disk *cloned_to;
};

struct disk_name {
    char path[DISK_PATH];
    struct inode *inode;
};

struct disk_names {
    struct disk_name *items;
    size_t n;
    size_t capacity;
};

enum name_change { NAME_SET, NAME_REMOVED, NAME_MOVED };

struct pending_name {
    enum name_change change;
    char path[DISK_PATH];
    char from[DISK_PATH]; /* NAME_MOVED, which becomes durable with the directory of `path` */
    struct inode *inode;
};

struct disk_faults {
    uint64_t write_ns; /* mean time of calls */
    uint64_t sync_ns;
    double stall; /* chance that a sync takes long ... */
    uint64_t stall_ns;
    double write_error;
    double sync_error;
    double database_sync_error; /* of databases and their WALs, which are synced rarely */
    double survives; /* chance of an unsynced sector to survive a power loss; < 0: drawn anew */
    bool holds;      /* syncs, and writes to databases, do not end before this is false */
    bool lies;       /* syncs say that they have written what they have not */
};

struct disk {
    struct host *host;
    struct disk_names names;   /* as processes see them */
    struct disk_names durable; /* as they are after a power loss */
    struct pending_name *pending;
    size_t n_pending;
    size_t pending_capacity;
    uint64_t capacity; /* bytes; more does not fit */
    uint64_t used;
    uint32_t generation;
    bool forgot;          /* a sync failed, and the power has not since */
    bool forgot_database; /* that of a database or its WAL */
    bool has_holes;       /* the file system can punch holes */
    bool lacks_links;     /* the file system has no hard links */
    struct disk_faults faults;
    uint64_t fails_after; /* so many calls one fails, of any kind; 0: none does */
    uint64_t full_after;  /* so many writes one finds no room ... */
    bool stays_full;      /* ... and so do all that follow */
};

struct disk *disk_new(struct host *host);
/* Copies the files with their hard links and unsynced changes, but none of the faults. */
struct disk *disk_clone(const struct disk *disk, struct host *host);
/* Without slashes at its end. */
void disk_plain_path(const char *path, char plain[DISK_PATH]);
struct inode *disk_find(struct disk *disk, const char *path);
int disk_create(struct disk *disk, const char *path, bool is_dir, struct inode **inode);
int disk_rename(struct disk *disk, const char *from, const char *to);
int disk_link(struct disk *disk, const char *from, const char *to);
int disk_unlink(struct disk *disk, const char *path);
unsigned disk_count_names(const struct disk *disk, const struct inode *inode);
bool disk_has_entries(const struct disk *disk, const char *dir);
int disk_sync_dir(struct disk *disk, const char *dir);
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
/* Calls take this time; 0: a usual one. */
void disk_wait(struct disk *disk, uint64_t ns);
/* The same for a call that may be the one to fail, see disk.fails_after: 0 or -EIO. */
int disk_call(struct disk *disk);
/* Waits while the disk stands still, see disk_faults.holds. */
void disk_wait_while_held(const struct disk *disk);

/* Everything that was not synced is at risk. */
void disk_lose_power(struct disk *disk);
/* No names, no files. */
void disk_wipe(struct disk *disk);
/* Flips one bit of a file whose name contains `word`; false when there is none that has bytes. */
bool disk_flip_bit(struct disk *disk, const char *word, char *path, uint64_t *offset);
/* Removes such a file. *is_oldest tells that it was the first by name of several. */
bool disk_lose_file(struct disk *disk, const char *word, char *path, bool *is_oldest);
