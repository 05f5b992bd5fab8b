#include "tests/sim/platform/disk.h"

#include <errno.h>
#include <malloc.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "tests/sim/platform/kernel.h"

#define DISK_CAPACITY ((uint64_t)8 << 30)

/* ---- names ---- */

static struct disk_name *names_find(struct disk_names *names, const char *path) {
    for (size_t i = 0; i < names->n; i++) {
        if (strcmp(names->items[i].path, path) == 0) {
            return &names->items[i];
        }
    }
    return NULL;
}

void inode_ref(struct inode *inode) {
    inode->refs++;
}

void inode_unref(struct disk *disk, struct inode *inode) {
    ASSERT(inode->refs > 0);
    if (--inode->refs == 0) {
        disk->used -= inode->size;
        sim_free(inode->data);
        sim_free(inode->durable);
        sim_free(inode->dirty);
        sim_free(inode);
    }
}

static void names_set(struct disk *disk, struct disk_names *names, const char *path,
                      struct inode *inode) {
    inode_ref(inode);
    struct disk_name *name = names_find(names, path);
    if (name != NULL) {
        inode_unref(disk, name->inode);
        name->inode = inode;
        return;
    }
    if (names->n == names->capacity) {
        names->capacity = names->capacity == 0 ? 16 : names->capacity * 2;
        names->items = sim_realloc(names->items, names->capacity * sizeof *names->items);
    }
    name = &names->items[names->n++];
    snprintf(name->path, sizeof name->path, "%s", path);
    name->inode = inode;
}

static void names_remove(struct disk *disk, struct disk_names *names, const char *path) {
    struct disk_name *name = names_find(names, path);
    if (name != NULL) {
        inode_unref(disk, name->inode);
        memmove(name, name + 1, (size_t)(names->items + names->n - (name + 1)) * sizeof *name);
        names->n--;
    }
}

static void names_clear(struct disk *disk, struct disk_names *names) {
    while (names->n > 0) {
        inode_unref(disk, names->items[--names->n].inode);
    }
}

static void names_change(struct disk *disk, struct disk_names *names,
                         const struct unsynced_dir_change *change) {
    switch (change->change) {
    case NAME_SET:
        names_set(disk, names, change->path, change->inode);
        break;
    case NAME_REMOVED:
        names_remove(disk, names, change->path);
        break;
    case NAME_MOVED:
        names_remove(disk, names, change->from);
        names_set(disk, names, change->path, change->inode);
        break;
    }
}

static void note_change(struct disk *disk, struct unsynced_dir_change change) {
    if (disk->n_pending == disk->pending_capacity) {
        disk->pending_capacity = disk->pending_capacity == 0 ? 16 : disk->pending_capacity * 2;
        disk->pending = sim_realloc(disk->pending, disk->pending_capacity * sizeof *disk->pending);
    }
    inode_ref(change.inode);
    disk->pending[disk->n_pending++] = change;
}

static bool path_is_in(const char *path, const char *dir) {
    const char *slash = strrchr(path, '/');
    size_t size = slash == NULL ? 0 : (size_t)(slash - path);
    size = size == 0 ? 1 : size;
    return strlen(dir) == size && strncmp(path, dir, size) == 0;
}

/* Makes the first `most` pending changes in `dir` durable. */
static void persist_dir_changes(struct disk *disk, const char *dir, size_t most) {
    size_t kept = 0;
    for (size_t i = 0; i < disk->n_pending; i++) {
        struct unsynced_dir_change change = disk->pending[i];
        if (!path_is_in(change.path, dir) || most == 0) {
            disk->pending[kept++] = change;
            continue;
        }
        most--;
        names_change(disk, &disk->durable, &change);
        inode_unref(disk, change.inode);
    }
    disk->n_pending = kept;
}

void disk_normalize_path(const char *path, char plain[DISK_PATH_SIZE]) {
    size_t size = (size_t)snprintf(plain, DISK_PATH_SIZE, "%s", path);
    ASSERT(size > 0 && size < DISK_PATH_SIZE);
    while (size > 1 && plain[size - 1] == '/') {
        plain[--size] = '\0';
    }
}

struct inode *disk_find(struct disk *disk, const char *path) {
    char plain[DISK_PATH_SIZE];
    disk_normalize_path(path, plain);
    struct disk_name *name = names_find(&disk->names, plain);
    return name == NULL ? NULL : name->inode;
}

int disk_create(struct disk *disk, const char *path, bool is_dir, struct inode **inode) {
    if (disk->used + 4096 > disk->capacity) {
        disk->n_refused_for_space++;
        return -ENOSPC;
    }
    *inode = sim_alloc(sizeof **inode);
    (*inode)->is_dir = is_dir;
    names_set(disk, &disk->names, path, *inode);
    struct unsynced_dir_change change = {.change = NAME_SET, .inode = *inode};
    snprintf(change.path, sizeof change.path, "%s", path);
    note_change(disk, change);
    return 0;
}

int disk_rename(struct disk *disk, const char *from, const char *to) {
    struct unsynced_dir_change change = {.change = NAME_MOVED, .inode = disk_find(disk, from)};
    if (change.inode == NULL) {
        return -ENOENT;
    }
    if (change.inode == disk_find(disk, to)) {
        return 0; /* POSIX keeps both names if they are links to one file. */
    }
    snprintf(change.path, sizeof change.path, "%s", to);
    snprintf(change.from, sizeof change.from, "%s", from);
    note_change(disk, change);
    names_change(disk, &disk->names, &change);
    return 0;
}

int disk_link(struct disk *disk, const char *from, const char *to) {
    struct unsynced_dir_change change = {.change = NAME_SET, .inode = disk_find(disk, from)};
    if (change.inode == NULL || disk_find(disk, to) != NULL) {
        return change.inode == NULL ? -ENOENT : -EEXIST;
    }
    if (disk->lacks_links) {
        cover("hard links refused");
        return -EPERM;
    }
    snprintf(change.path, sizeof change.path, "%s", to);
    note_change(disk, change);
    names_change(disk, &disk->names, &change);
    return 0;
}

unsigned disk_count_names(const struct disk *disk, const struct inode *inode) {
    unsigned n = 0;
    for (size_t i = 0; i < disk->names.n; i++) {
        n += disk->names.items[i].inode == inode ? 1 : 0;
    }
    return n;
}

int disk_unlink(struct disk *disk, const char *path) {
    struct unsynced_dir_change change = {.change = NAME_REMOVED, .inode = disk_find(disk, path)};
    if (change.inode == NULL) {
        return -ENOENT;
    }
    snprintf(change.path, sizeof change.path, "%s", path);
    note_change(disk, change);
    names_change(disk, &disk->names, &change);
    return 0;
}

bool disk_has_entries(const struct disk *disk, const char *dir) {
    for (size_t i = 0; i < disk->names.n; i++) {
        if (path_is_in(disk->names.items[i].path, dir)) {
            return true;
        }
    }
    return false;
}

int disk_sync_dir(struct disk *disk, const char *dir) {
    if (disk_wait_or_fail(disk) != 0) {
        return -EIO;
    }
    disk_wait(disk, kernel_delay(disk->faults.sync_ns));
    persist_dir_changes(disk, dir, SIZE_MAX);
    return 0;
}

void disk_commit_dir(struct disk *disk, const char *dir) {
    persist_dir_changes(disk, dir, SIZE_MAX);
}

static void make_root(struct disk *disk) {
    struct inode *root;
    uint64_t capacity = disk->capacity;
    disk->capacity = UINT64_MAX; /* Even a full file system has a root directory. */
    (void)disk_create(disk, "/", true, &root);
    disk->capacity = capacity;
    persist_dir_changes(disk, "/", SIZE_MAX);
}

struct disk *disk_new(struct host *host) {
    struct disk *disk = sim_alloc(sizeof *disk);
    disk->host = host;
    disk->capacity = DISK_CAPACITY;
    disk->generation = 1;
    disk->faults = (struct disk_faults){
        .write_ns = 10 * SIM_US, .sync_ns = 300 * SIM_US, .survival_chance = -1};
    make_root(disk);
    return disk;
}

static void *duplicate(const void *data, size_t size) {
    return size > 0 ? memcpy(sim_realloc(NULL, size), data, size) : NULL;
}

static struct inode *clone_inode(struct disk *to, struct inode *inode) {
    if (inode->cloned_to != to) {
        struct inode *clone = sim_alloc(sizeof *clone);
        *clone = *inode;
        clone->refs = 0;
        clone->locked_by = NULL;
        clone->data = duplicate(inode->data, inode->capacity);
        clone->durable = duplicate(inode->durable, inode->durable_capacity);
        clone->dirty = duplicate(inode->dirty, inode->n_sectors * sizeof *inode->dirty);
        to->used += inode->size;
        inode->clone = clone;
        inode->cloned_to = to;
    }
    return inode->clone;
}

static void clone_names(struct disk *to, struct disk_names *names, const struct disk_names *from) {
    for (size_t i = 0; i < from->n; i++) {
        names_set(to, names, from->items[i].path, clone_inode(to, from->items[i].inode));
    }
}

struct disk *disk_clone(const struct disk *disk, struct host *host) {
    struct disk *clone = disk_new(host);
    clone->generation = disk->generation;
    clone->can_punch_holes = disk->can_punch_holes;
    clone->lacks_links = disk->lacks_links;
    clone_names(clone, &clone->names, &disk->names);
    clone_names(clone, &clone->durable, &disk->durable);
    for (size_t i = 0; i < disk->n_pending; i++) {
        struct unsynced_dir_change change = disk->pending[i];
        change.inode = clone_inode(clone, change.inode);
        note_change(clone, change);
    }
    return clone;
}

/* ---- bytes ---- */

static bool is_inspecting(void) {
    return process_current() != NULL && process_current()->is_inspecting;
}

void disk_wait(struct disk *disk, uint64_t ns) {
    if (thread_current() == NULL || is_inspecting()) {
        return;
    }
    process_io_point();
    thread_sleep(ns > 0 ? ns : kernel_delay(disk->faults.write_ns));
}

int disk_wait_or_fail(struct disk *disk) {
    if (is_inspecting()) {
        return 0;
    }
    disk_wait(disk, 0);
    return disk->calls_until_failure > 0 && --disk->calls_until_failure == 0 ? -EIO : 0;
}

void disk_wait_while_held(const struct disk *disk) {
    while (disk->faults.holds) {
        thread_sleep(SIM_MS);
    }
}

/* The allocation doubles, but `capacity` counts only the initialized bytes. The remaining pages are
 * neither touched nor cloned. */
static void grow(uint8_t **data, uint64_t *capacity, uint64_t size) {
    if (size > *capacity) {
        if (size > malloc_usable_size(*data)) {
            *data = sim_realloc(*data, 2 * size);
        }
        memset(*data + *capacity, 0, size - *capacity);
        *capacity = size;
    }
}

static void zero_range(uint8_t *data, uint64_t capacity, uint64_t from, uint64_t to) {
    uint64_t end = to < capacity ? to : capacity;
    if (from < end) {
        memset(data + from, 0, end - from);
    }
}

static void copy_out(uint8_t *to, const struct inode *inode, uint64_t offset, size_t size) {
    size_t stored = offset < inode->capacity ? (size_t)(inode->capacity - offset) : 0;
    stored = size < stored ? size : stored;
    if (stored > 0) {
        memcpy(to, inode->data + offset, stored);
    }
    zero_range(to, size, stored, size);
}

static void copy_in(struct inode *inode, uint64_t offset, const uint8_t *from, size_t size) {
    if (from[0] == 0 && memcmp(from, from + 1, size - 1) == 0) {
        zero_range(inode->data, inode->capacity, offset, offset + size);
    } else {
        grow(&inode->data, &inode->capacity, offset + size);
        memcpy(inode->data + offset, from, size);
    }
}

uint8_t *inode_bytes(struct inode *inode) {
    grow(&inode->data, &inode->capacity, inode->size);
    return inode->data;
}

static void mark_dirty(struct disk *disk, struct inode *inode, uint64_t from, uint64_t to) {
    uint64_t first = from / DISK_SECTOR_SIZE;
    uint64_t end = (to + DISK_SECTOR_SIZE - 1) / DISK_SECTOR_SIZE;
    if (end > inode->n_sectors) {
        uint64_t n = end > 2 * inode->n_sectors ? end : 2 * inode->n_sectors;
        inode->dirty = sim_realloc(inode->dirty, n * sizeof *inode->dirty);
        memset(inode->dirty + inode->n_sectors, 0, (n - inode->n_sectors) * sizeof *inode->dirty);
        inode->n_sectors = n;
    }
    for (uint64_t i = first; i < end; i++) {
        inode->dirty[i] = disk->generation;
    }
    if (inode->dirty_from == inode->dirty_to) {
        inode->dirty_from = first;
        inode->dirty_to = end;
    } else {
        inode->dirty_from = first < inode->dirty_from ? first : inode->dirty_from;
        inode->dirty_to = end > inode->dirty_to ? end : inode->dirty_to;
    }
}

/* One sector reaches the disk. */
static void write_back(struct inode *inode, uint64_t sector) {
    uint64_t from = sector * DISK_SECTOR_SIZE;
    uint64_t to = from + DISK_SECTOR_SIZE;
    if (from < inode->capacity) {
        grow(&inode->durable, &inode->durable_capacity, to);
        copy_out(inode->durable + from, inode, from, DISK_SECTOR_SIZE);
    } else {
        zero_range(inode->durable, inode->durable_capacity, from, to);
    }
    inode->dirty[sector] = 0;
}

/* A sync in progress covers the data that was written before it began. If that data is overwritten
 * meanwhile, the disk gets the old bytes and the page cache the new ones. */
static void write_back_syncing_sectors(struct inode *inode, uint64_t from, uint64_t to) {
    uint64_t first = from / DISK_SECTOR_SIZE;
    uint64_t end = (to + DISK_SECTOR_SIZE - 1) / DISK_SECTOR_SIZE;
    for (uint64_t i = first; i < end && i < inode->n_sectors; i++) {
        if (inode->dirty[i] != 0 && inode->dirty[i] <= inode->started_sync_generation) {
            write_back(inode, i);
        }
    }
}

ssize_t disk_read(struct disk *disk, struct inode *inode, void *data, size_t size,
                  uint64_t offset) {
    if (disk_wait_or_fail(disk) != 0) {
        return -EIO;
    }
    if (offset >= inode->size) {
        return 0;
    }
    size_t n = size < inode->size - offset ? size : (size_t)(inode->size - offset);
    copy_out(data, inode, offset, n);
    return (ssize_t)n;
}

static bool call_fails(double chance) {
    struct process *process = process_current();
    if (process == NULL || chance <= 0 || !kernel_chance(chance)) {
        return false;
    }
    process->io_failed = true;
    return true;
}

int disk_resize(struct disk *disk, struct inode *inode, uint64_t size) {
    if (disk->faults.fills_at_bytes > 0 && size >= inode->size + disk->faults.fills_at_bytes) {
        disk->capacity = 0;
    }
    if (size > inode->size && disk->used + size - inode->size > disk->capacity) {
        cover("ENOSPC");
        disk->n_refused_for_space++;
        return -ENOSPC;
    }
    if (size < inode->size) {
        write_back_syncing_sectors(inode, size, inode->size);
        zero_range(inode->data, inode->capacity, size, inode->size);
        mark_dirty(disk, inode, size, inode->size);
    }
    disk->used = disk->used + size - inode->size;
    inode->size = size;
    return 0;
}

int disk_punch_hole(struct disk *disk, struct inode *inode, uint64_t offset, uint64_t size) {
    if (!disk->can_punch_holes) {
        return -EOPNOTSUPP;
    }
    disk_wait(disk, 0);
    uint64_t end = offset + size < inode->size ? offset + size : inode->size;
    if (offset < end) {
        cover("holes punched");
        write_back_syncing_sectors(inode, offset, end);
        zero_range(inode->data, inode->capacity, offset, end);
        mark_dirty(disk, inode, offset, end);
    }
    return 0;
}

static bool write_hits_full_disk(struct disk *disk) {
    if (disk->writes_until_full == 0 || --disk->writes_until_full > 0) {
        return false;
    }
    disk->writes_until_full = disk->stays_full ? 1 : 0;
    return true;
}

ssize_t disk_write(struct disk *disk, struct inode *inode, const void *data, size_t size,
                   uint64_t offset) {
    /* A crash in this call precedes the write, and a crash in the next call follows it. */
    int failure = disk_wait_or_fail(disk);
    if (failure != 0 || call_fails(disk->faults.write_error)) {
        cover("failed write");
        return -EIO;
    }
    if (write_hits_full_disk(disk)) {
        return -ENOSPC;
    }
    if (size > 4096 && kernel_random(200) == 0) {
        size = 1 + (size_t)kernel_random(size); /* a short write */
    }
    if (offset + size > inode->size) {
        int result = disk_resize(disk, inode, offset + size);
        if (result != 0) {
            return result;
        }
    }
    if (size > 0) {
        write_back_syncing_sectors(inode, offset, offset + size);
        copy_in(inode, offset, data, size);
        mark_dirty(disk, inode, offset, offset + size);
    }
    return (ssize_t)size;
}

/* Writes back the sectors that are dirty up to generation `to`. A failed sync writes only some of
 * them, and marks the rest as clean. */
static void sync_sectors(struct inode *inode, uint32_t to, bool fails) {
    uint64_t from = inode->dirty_to;
    uint64_t end = inode->dirty_from;
    for (uint64_t i = inode->dirty_from; i < inode->dirty_to; i++) {
        if (inode->dirty[i] == 0) {
            continue;
        }
        if (inode->dirty[i] <= to) {
            if (!fails || kernel_random(2) == 0) {
                write_back(inode, i);
                continue;
            }
            inode->dirty[i] = SECTOR_LOST_BY_FAILED_SYNC;
        }
        from = i < from ? i : from;
        end = i + 1;
    }
    inode->dirty_from = from < end ? from : 0;
    inode->dirty_to = from < end ? end : 0;
}

int disk_sync(struct disk *disk, struct inode *inode) {
    if (disk->faults.ignores_syncs) {
        disk_wait(disk, 0);
        return 0;
    }
    uint32_t generation = disk->generation++;
    uint64_t size = inode->size;
    inode->started_sync_generation = generation;
    uint64_t ns = kernel_delay(disk->faults.sync_ns);
    if (disk->faults.stall > 0 && kernel_chance(disk->faults.stall)) {
        ns = kernel_delay(disk->faults.stall_ns);
        if (kernel_now() + ns > disk->stalled_until_ns) {
            disk->stalled_until_ns = kernel_now() + ns;
        }
        cover("stalled sync");
    }
    if (thread_current() != NULL) {
        disk_wait(disk, ns + disk->faults.sync_extra_ns);
        disk_wait_while_held(disk);
        process_io_point();
    }
    bool is_last = disk->calls_until_failure > 0 && --disk->calls_until_failure == 0;
    if (is_last || call_fails(inode->is_database ? disk->faults.database_sync_error
                                                 : disk->faults.sync_error)) {
        cover("failed sync");
        disk->has_failed_sync = true;
        disk->has_failed_database_sync = disk->has_failed_database_sync || inode->is_database;
        sync_sectors(inode, generation, true);
        return -EIO;
    }
    sync_sectors(inode, generation, false);
    /* A later sync may already have completed and recorded a newer size. */
    if (generation > inode->synced_generation) {
        inode->synced_generation = generation;
        inode->durable_size = size < inode->size ? size : inode->size;
    }
    return 0;
}

bool disk_is_synced(struct disk *disk, const char *path) {
    const struct inode *inode = disk_find(disk, path);
    return inode == NULL || inode->dirty_from == inode->dirty_to;
}

/* ---- power loss and corruption ---- */

static void inode_lose_power(struct disk *disk, struct inode *inode, double survival_chance) {
    uint64_t n_dirty = 0;
    uint64_t n_lost = 0;
    for (uint64_t i = inode->dirty_from; i < inode->dirty_to; i++) {
        if (inode->dirty[i] != 0) {
            n_dirty++;
            if (inode->dirty[i] != SECTOR_LOST_BY_FAILED_SYNC && kernel_chance(survival_chance)) {
                write_back(inode, i);
            } else {
                n_lost++;
            }
        }
    }
    if (n_dirty > 0) {
        cover(n_lost == 0         ? "power loss: unsynced sectors all kept"
              : n_lost == n_dirty ? "power loss: unsynced sectors all lost"
                                  : "power loss: unsynced sectors torn");
    }
    uint64_t size = inode->size;
    if (size != inode->durable_size && !kernel_chance(survival_chance)) {
        size = inode->durable_size;
    }
    uint64_t stored = size < inode->durable_capacity ? size : inode->durable_capacity;
    if (stored > 0) {
        copy_in(inode, 0, inode->durable, stored);
    }
    zero_range(inode->data, inode->capacity, stored, UINT64_MAX);
    zero_range(inode->durable, inode->durable_capacity, stored, UINT64_MAX);
    disk->used = disk->used + size - inode->size;
    inode->size = size;
    inode->durable_size = size;
    if (inode->n_sectors > 0) {
        memset(inode->dirty, 0, inode->n_sectors * sizeof *inode->dirty);
    }
    inode->dirty_from = 0;
    inode->dirty_to = 0;
}

void disk_lose_power(struct disk *disk) {
    double survival_chance = disk->faults.survival_chance;
    disk->has_failed_sync = false;
    disk->has_failed_database_sync = false;
    if (survival_chance < 0) {
        static const double chances[] = {0, 0.1, 0.5, 0.9, 1};
        survival_chance = chances[kernel_random(5)];
    }
    while (disk->n_pending > 0) {
        char dir[DISK_PATH_SIZE];
        size_t n = 0;
        snprintf(dir, sizeof dir, "%s", disk->pending[0].path);
        char *slash = strrchr(dir, '/');
        slash[slash == dir ? 1 : 0] = '\0';
        for (size_t i = 0; i < disk->n_pending; i++) {
            n += path_is_in(disk->pending[i].path, dir) ? 1 : 0;
        }
        size_t kept = survival_chance >= 1   ? n
                      : survival_chance <= 0 ? 0
                                             : (size_t)kernel_random(n + 1);
        cover(kept < n ? "power loss: names lost" : "power loss: names kept");
        persist_dir_changes(disk, dir, kept);
        size_t left = 0;
        for (size_t i = 0; i < disk->n_pending; i++) {
            if (path_is_in(disk->pending[i].path, dir)) {
                inode_unref(disk, disk->pending[i].inode);
            } else {
                disk->pending[left++] = disk->pending[i];
            }
        }
        disk->n_pending = left;
    }
    names_clear(disk, &disk->names);
    for (size_t i = 0; i < disk->durable.n; i++) {
        names_set(disk, &disk->names, disk->durable.items[i].path, disk->durable.items[i].inode);
    }
    for (size_t i = 0; i < disk->names.n; i++) {
        inode_lose_power(disk, disk->names.items[i].inode, survival_chance);
    }
}

void disk_wipe(struct disk *disk) {
    while (disk->n_pending > 0) {
        inode_unref(disk, disk->pending[--disk->n_pending].inode);
    }
    names_clear(disk, &disk->names);
    names_clear(disk, &disk->durable);
    make_root(disk);
}

static struct disk_name *some_file(struct disk *disk, const char *word) {
    struct disk_name *chosen = NULL;
    uint64_t seen = 0;
    for (size_t i = 0; i < disk->names.n; i++) {
        struct disk_name *name = &disk->names.items[i];
        if (!name->inode->is_dir && name->inode->size > 0 && strstr(name->path, word) != NULL &&
            kernel_random(++seen) == 0) {
            chosen = name;
        }
    }
    return chosen;
}

void inode_corrupt(struct inode *inode, uint64_t offset, uint8_t mask) {
    inode_bytes(inode)[offset] ^= mask;
    if (offset < inode->durable_size) {
        grow(&inode->durable, &inode->durable_capacity, inode->durable_size);
        inode->durable[offset] ^= mask;
    }
}

bool disk_flip_bit(struct disk *disk, const char *word, char *path, uint64_t *offset) {
    struct disk_name *name = some_file(disk, word);
    if (name == NULL) {
        return false;
    }
    struct inode *inode = name->inode;
    /* Skip trailing zeros, so that the flip hits data. */
    uint64_t used = inode->size;
    const uint8_t *bytes = inode_bytes(inode);
    while (used > 1 && bytes[used - 1] == 0) {
        used--;
    }
    *offset = kernel_random(used);
    inode_corrupt(inode, *offset, (uint8_t)(1U << kernel_random(8)));
    snprintf(path, DISK_PATH_SIZE, "%s", name->path);
    return true;
}

bool disk_lose_file(struct disk *disk, const char *word, char *path, bool *is_oldest) {
    struct disk_name *name = some_file(disk, word);
    if (name == NULL) {
        return false;
    }
    snprintf(path, DISK_PATH_SIZE, "%s", name->path);
    unsigned earlier = 0;
    unsigned later = 0;
    for (size_t i = 0; i < disk->names.n; i++) {
        const char *other = disk->names.items[i].path;
        earlier += strstr(other, word) != NULL && strcmp(other, path) < 0 ? 1 : 0;
        later += strstr(other, word) != NULL && strcmp(other, path) > 0 ? 1 : 0;
    }
    *is_oldest = earlier == 0 && later > 0;
    names_remove(disk, &disk->durable, path);
    names_remove(disk, &disk->names, path);
    return true;
}
