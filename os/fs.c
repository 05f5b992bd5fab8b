#include "os/fs.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/threshold.h"

static int fail(int reason) {
    errno = reason;
    return -1;
}

/* Closes `fd` and returns `result` with its errno. */
static int close_with(int fd, int result) {
    int reason = errno;
    (void)close(fd);
    errno = reason;
    return result;
}

static int remove_after_failure(const char *path) {
    int reason = errno;
    (void)unlink(path);
    return fail(reason);
}

static int open_file(const char *path, int flags, mode_t mode) {
    return (int)TEMP_FAILURE_RETRY(open(path, flags | O_CLOEXEC, mode));
}

/* Fails with EMLINK if the file has more names than the caller holds. */
static int check_unshared(int fd, nlink_t own_names) {
    struct stat info;
    if (fstat(fd, &info) != 0) {
        return -1;
    }
    return info.st_nlink <= own_names ? 0 : fail(EMLINK);
}

int fs_status(int result) {
    return result < 0 ? -errno : result;
}

/* ---- opening ---- */

int fs_open(const char *path) {
    return open_file(path, O_RDWR, 0);
}

int fs_create(const char *path, mode_t mode) {
    if (unlink(path) != 0 && errno != ENOENT) {
        return -1;
    }
    return open_file(path, O_RDWR | O_CREAT | O_EXCL, mode);
}

int fs_open_to_overwrite(const char *path, mode_t mode) {
    int fd = open_file(path, O_RDWR | O_CREAT, mode);
    if (fd < 0 || check_unshared(fd, 1) == 0) {
        return fd;
    }
    (void)close(fd);
    return fs_create(path, mode);
}

/* ---- contents ---- */

ssize_t fs_read_at(int fd, uint64_t offset, void *data, size_t size) {
    size_t done = 0;
    for (ssize_t n = 1; n > 0 && done < size; done += (size_t)n) {
        n = TEMP_FAILURE_RETRY(
            pread(fd, (uint8_t *)data + done, size - done, (off_t)(offset + done)));
        if (n < 0) {
            return -1;
        }
    }
    return (ssize_t)done;
}

int fs_read_all(int fd, size_t max_size, struct buffer *out) {
    /* Larger than a private key, because a buffer that grows leaves a copy in freed memory. */
    enum { READ_CHUNK_BYTES = 64 * 1024 };
    while (out->size <= max_size) {
        if (out->size == out->capacity) {
            buffer_reserve(out, READ_CHUNK_BYTES);
        }
        ssize_t n = TEMP_FAILURE_RETRY(read(fd, out->data + out->size, out->capacity - out->size));
        if (n <= 0) {
            return (int)n;
        }
        out->size += (size_t)n;
    }
    return fail(EFBIG);
}

int fs_write(int fd, struct slice bytes) {
    for (size_t done = 0; done < bytes.size;) {
        ssize_t n = TEMP_FAILURE_RETRY(write(fd, bytes.data + done, bytes.size - done));
        if (n < 0) {
            return -1;
        }
        done += (size_t)n;
    }
    return 0;
}

int fs_write_at(int fd, uint64_t offset, struct slice bytes) {
    for (size_t done = 0; done < bytes.size;) {
        ssize_t n = TEMP_FAILURE_RETRY(
            pwrite(fd, bytes.data + done, bytes.size - done, (off_t)(offset + done)));
        if (n <= 0) {
            return n < 0 ? -1 : fail(ENOSPC);
        }
        done += (size_t)n;
    }
    return 0;
}

int fs_write_vectors(int fd, uint64_t offset, struct iovec *vectors, int n) {
    while (n > 0) {
        ssize_t done =
            TEMP_FAILURE_RETRY(pwritev(fd, vectors, n < IOV_MAX ? n : IOV_MAX, (off_t)offset));
        if (done <= 0) {
            return done < 0 ? -1 : fail(EIO);
        }
        offset += (uint64_t)done;
        size_t left = (size_t)done;
        for (; n > 0 && left >= vectors->iov_len; vectors++, n--) {
            left -= vectors->iov_len;
        }
        if (n > 0) {
            vectors->iov_base = (uint8_t *)vectors->iov_base + left;
            vectors->iov_len -= left;
        }
    }
    return 0;
}

int fs_write_zeros(int fd, uint64_t offset, uint64_t size) {
    /* A longer write would occupy a CPU for milliseconds. */
    static const uint8_t zeros[64 * 1024];
    int result = 0;
    for (uint64_t done = 0; done < size && result == 0; done += sizeof zeros) {
        size_t part = size - done < sizeof zeros ? (size_t)(size - done) : sizeof zeros;
        result = fs_write_at(fd, offset + done, slice_make(zeros, part));
    }
    return result;
}

int fs_size(int fd, uint64_t *size) {
    struct stat info;
    int result = fstat(fd, &info);
    *size = result == 0 ? (uint64_t)info.st_size : 0;
    return result;
}

int fs_allocate(int fd, uint64_t size) {
    return (int)TEMP_FAILURE_RETRY(fallocate(fd, 0, 0, (off_t)size));
}

int fs_truncate(int fd, uint64_t size) {
    return check_unshared(fd, 1) == 0 ? ftruncate(fd, (off_t)size) : -1;
}

int fs_punch_hole(int fd, uint64_t offset, uint64_t size) {
    const int mode = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
    return check_unshared(fd, 1) == 0 ? fallocate(fd, mode, (off_t)offset, (off_t)size) : -1;
}

int fs_recycle(const char *from, const char *to) {
    struct stat info;
    if (stat(from, &info) != 0) {
        return -1;
    }
    return info.st_nlink == 1 ? rename(from, to) : fail(EMLINK);
}

bool fs_truncate_step(int fd) {
    struct stat info;
    const uint64_t step = THRESHOLD(FS_TRUNCATE_STEP_BYTES);
    return fstat(fd, &info) == 0 && (uint64_t)info.st_size > step &&
           fs_truncate(fd, (uint64_t)info.st_size - step) == 0 && fdatasync(fd) == 0;
}

/* ---- names ---- */

int fs_ensure_directory(const char *path) {
    struct stat info;
    if (mkdir(path, 0700) == 0) {
        return fs_sync_parent(path);
    }
    int reason = errno;
    if (reason != EEXIST || stat(path, &info) != 0) {
        return fail(reason);
    }
    return S_ISDIR(info.st_mode) ? fs_sync_parent(path) : fail(ENOTDIR);
}

/* This is a separate function so that scripts/lib/tsan-suppressions can name this one call. */
static void close_listed_directory(DIR *directory) {
    (void)closedir(directory);
}

int fs_list(const char *path, void (*each)(void *data, const char *name), void *data) {
    DIR *directory = opendir(path);
    if (directory == NULL) {
        return -1;
    }
    const struct dirent *entry;
    for (errno = 0; (entry = readdir(directory)) != NULL; errno = 0) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            each(data, entry->d_name);
        }
    }
    int reason = errno;
    close_listed_directory(directory);
    return reason == 0 ? 0 : fail(reason);
}

int fs_link(const char *from, const char *to) {
    return link(from, to);
}

int fs_rename(const char *from, const char *to) {
    return rename(from, to);
}

int fs_unlink(const char *path) {
    return unlink(path);
}

int fs_remove_directory(const char *path) {
    return rmdir(path);
}

int fs_detach(const char *path) {
    int fd = open_file(path, O_WRONLY, 0);
    (void)unlink(path); /* If this fails, the file keeps a name and is left alone. */
    return fd < 0 || check_unshared(fd, 0) == 0 ? fd : close_with(fd, -1);
}

/* ---- durability ---- */

int fs_sync(int fd) {
    return fsync(fd);
}

int fs_sync_data(int fd) {
    return fdatasync(fd);
}

int fs_sync_directory(const char *path) {
    int fd = open_file(path, O_RDONLY | O_DIRECTORY, 0);
    return fd >= 0 ? close_with(fd, fsync(fd)) : -1;
}

int fs_sync_parent(const char *path) {
    char copy[PATH_MAX];
    if (snprintf(copy, sizeof copy, "%s", path) >= (int)sizeof copy) {
        return fail(ENAMETOOLONG);
    }
    return fs_sync_directory(dirname(copy));
}

int fs_write_back(int fd, uint64_t offset, uint64_t size, unsigned flags) {
    return sync_file_range(fd, (off_t)offset, (off_t)size, flags);
}

int fs_publish(int fd, const char *temporary, const char *path) {
    if (fsync(fd) != 0 || rename(temporary, path) != 0) {
        return remove_after_failure(temporary);
    }
    return fs_sync_parent(path);
}

int fs_replace(const char *path, struct slice bytes) {
    char temporary[PATH_MAX];
    if (snprintf(temporary, sizeof temporary, "%s.tmp", path) >= (int)sizeof temporary) {
        return fail(ENAMETOOLONG);
    }
    int fd = fs_create(temporary, 0600);
    if (fd < 0) {
        return -1;
    }
    return close_with(fd, fs_write_at(fd, 0, bytes) == 0 ? fs_publish(fd, temporary, path)
                                                         : remove_after_failure(temporary));
}

/* ---- free space ---- */

int fs_get_space(const char *path, struct fs_space *space) {
    struct statvfs disk;
    if (statvfs(path, &disk) != 0) {
        return -1;
    }
    *space = (struct fs_space){.free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize,
                               .total_bytes = (uint64_t)disk.f_blocks * disk.f_frsize};
    return 0;
}

uint64_t fs_free_bytes(const char *path) {
    struct fs_space space;
    return fs_get_space(path, &space) == 0 ? space.free_bytes : UINT64_MAX;
}

bool fs_may_fit(const char *path, uint64_t size) {
    struct statvfs disk;
    if (statvfs(path, &disk) != 0 || disk.f_blocks == 0) {
        return true;
    }
    /* Root may also use the reserved blocks. */
    uint64_t blocks = geteuid() == 0 && disk.f_bfree > disk.f_bavail ? disk.f_bfree : disk.f_bavail;
    return blocks * disk.f_frsize >= size;
}
