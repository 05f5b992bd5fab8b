#include "raft/log/log_files.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/threshold.h"
#include "os/fs.h"
#include "raft/log/log_newest.h"

static bool unfinished_path(char path[PATH_MAX], const char *dir, const char *name) {
    char unfinished[LOG_SPARE_NAME_SIZE + 4];
    snprintf(unfinished, sizeof unfinished, "%s.tmp", name);
    return log_path(path, dir, unfinished);
}

/* Creates and allocates the temporary file. Returns its descriptor or -errno. Sets *fill if the
 * file system cannot preallocate blocks. */
static int begin_file(const char *dir, const char *name, uint64_t size, bool *fill) {
    char path[PATH_MAX];
    if (!unfinished_path(path, dir, name)) {
        return -ENAMETOOLONG;
    }
    int file = fs_status(fs_create(path, 0600));
    if (file < 0) {
        return file;
    }
    int result = fs_status(fs_allocate(file, size));
    if (result == -EOPNOTSUPP || result == -ENOSYS) {
        *fill = true;
    } else if (result != 0) {
        close(file);
        (void)fs_unlink(path);
        return result;
    }
    return file;
}

/* The first write to a preallocated block also updates file system metadata. Writing zeros now
 * takes that cost off later log syncs. Each step is synced, so that it delays other syncs only
 * briefly. */
static int fill_step(int file, uint64_t size, uint64_t *filled) {
    uint64_t left = size - *filled;
    uint64_t step = left < THRESHOLD(LOG_FILL_STEP) ? left : THRESHOLD(LOG_FILL_STEP);
    int result = fs_status(fs_write_zeros(file, *filled, step));
    if (result == 0) {
        result = fs_status(fs_sync_data(file));
    }
    *filled += result == 0 ? step : 0;
    return result;
}

static int finish_file(const char *dir, const char *name, int file) {
    char path[PATH_MAX];
    char final_path[PATH_MAX];
    if (!unfinished_path(path, dir, name) || !log_path(final_path, dir, name)) {
        return -ENAMETOOLONG;
    }
    int result = fs_status(fs_sync_data(file));
    return result == 0 ? fs_status(fs_rename(path, final_path)) : result;
}

void log_file_abandon(const char *dir, struct log_spare *spare) {
    char path[PATH_MAX];
    close(spare->file);
    spare->file = -1;
    if (unfinished_path(path, dir, spare->name)) {
        (void)fs_unlink(path); /* on failure, the next startup removes it */
    }
}

int log_file_prepare_step(const char *dir, struct log_spare *spare, uint64_t size,
                          uint64_t *filled) {
    if (spare->file < 0) {
        bool fill = true;
        *filled = 0;
        /* An allocation takes all free space before it fails, so other writes would fail too. */
        if (!fs_may_fit(dir, size)) {
            return -ENOSPC;
        }
        spare->file = begin_file(dir, spare->name, size, &fill);
        return spare->file < 0 ? spare->file : 0;
    }
    int result = fill_step(spare->file, size, filled);
    if (result == 0 && *filled == size) {
        result = finish_file(dir, spare->name, spare->file);
    }
    if (result != 0) {
        log_file_abandon(dir, spare);
    }
    return result;
}

int log_file_prepare(const char *dir, const char *name, uint64_t size, bool fill) {
    struct log_spare spare = {.file = begin_file(dir, name, size, &fill)};
    if (spare.file < 0) {
        return spare.file;
    }
    snprintf(spare.name, sizeof spare.name, "%s", name);
    int result = 0;
    for (uint64_t filled = 0; fill && result == 0 && filled < size;) {
        result = fill_step(spare.file, size, &filled);
    }
    if (result == 0) {
        result = finish_file(dir, name, spare.file);
    }
    if (result != 0) {
        log_file_abandon(dir, &spare);
        return result;
    }
    return spare.file;
}

int log_file_activate(const struct log_files *files, const struct log_spare *spare, uint64_t number,
                      uint64_t base_sequence, uint64_t size) {
    char name[LOG_SEGMENT_NAME_SIZE];
    char from[PATH_MAX];
    char to[PATH_MAX];
    log_segment_name(number, name);
    if (!log_path(from, files->dir, spare->name) || !log_path(to, files->dir, name)) {
        return -ENAMETOOLONG;
    }
    const struct log_segment_header header = {
        .number = number,
        .identity = files->identity,
        .base_sequence = base_sequence,
        .size = size,
        .n_groups = files->n_groups,
    };
    uint8_t block[LOG_BLOCK];
    log_segment_header_encode(&header, block);
    int result = fs_status(fs_write_at(spare->file, 0, slice_make(block, sizeof block)));
    if (result == 0) {
        result = fs_status(fs_sync_data(spare->file));
    }
    if (result == 0) {
        result = fs_status(fs_rename(from, to));
    }
    if (result == 0) {
        result = fs_status(fs_sync_directory(files->dir));
    }
    return result == 0 ? log_newest_store(files, number) : result;
}

void log_spare_name(uint32_t number, char name[LOG_SPARE_NAME_SIZE]) {
    snprintf(name, LOG_SPARE_NAME_SIZE, "spare-%08" PRIx32, number);
}

bool log_spare_name_parse(const char *name, uint32_t *number) {
    if (strlen(name) != 14 || strncmp(name, "spare-", 6) != 0 ||
        strspn(name + 6, "0123456789abcdef") != 8) {
        return false;
    }
    *number = (uint32_t)strtoul(name + 6, NULL, 16);
    return true;
}

static int recycle(const struct log_files *files, const char *path, struct log_spare *spare) {
    char to[PATH_MAX];
    if (!log_path(to, files->dir, spare->name)) {
        return -ENAMETOOLONG;
    }
    int result = fs_status(fs_rename(path, to));
    if (result == 0) {
        /* The rename must be durable before the file's header is overwritten. */
        result = fs_status(fs_sync_directory(files->dir));
    }
    if (result != 0) {
        return result;
    }
    int file = fs_status(fs_open(to));
    if (file < 0) {
        (void)fs_unlink(to);
        return 0; /* the segment is removed, although it was not recycled */
    }
    spare->file = file;
    return 0;
}

int log_file_retire(const struct log_files *files, uint64_t number, struct log_spare *spare) {
    char name[LOG_SEGMENT_NAME_SIZE];
    char path[PATH_MAX];
    log_segment_name(number, name);
    if (!log_path(path, files->dir, name)) {
        return -ENAMETOOLONG;
    }
    int result;
    if (spare != NULL) {
        spare->file = -1;
        result = recycle(files, path, spare);
    } else {
        result = fs_status(fs_unlink(path));
        if (result == 0) {
            /* Sync before the next segment is removed, so that a crash cannot leave a gap. */
            result = fs_status(fs_sync_directory(files->dir));
        }
    }
    /* ENOENT means that an earlier attempt already removed or renamed the file. */
    return result == -ENOENT ? fs_status(fs_sync_directory(files->dir)) : result;
}
