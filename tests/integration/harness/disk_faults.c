/* The tests preload this library into a process to inject disk faults.
 *
 * FAILING_SYNC_TRIGGER=FILE  Syncs fail with EIO while FILE exists.
 * HANGING_SYNC_TRIGGER=FILE  Syncs do not return while FILE exists.
 * UNREADABLE_FILE=FILE       While FILE exists, pread() and link() fail with EIO for the file
 *                            that it is a hard link to.
 * DISK_FAULT="KIND N TEXT"   A fault hits the Nth call that changes or syncs a file whose path
 *                            contains TEXT. "kill" kills the process before the call, "error" fails
 *                            the call with EIO, and "full" fails all writes from then on with
 *                            ENOSPC. "lose" skips a write() or pwrite() but reports success.
 *                            "count" injects nothing, and prints a line for each call. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum call { CALL_SYNC, CALL_WRITE, CALL_METADATA };

static atomic_ulong n_calls;

static bool fails_at(const char *name, enum call call, const char *path) {
    const char *fault = getenv("DISK_FAULT");
    if (fault == NULL) {
        return false;
    }
    char *text;
    unsigned long target = strtoul(fault + strcspn(fault, " "), &text, 10);
    if (strstr(path, text + 1) == NULL) {
        return false;
    }
    unsigned long number = ++n_calls;
    if (strncmp(fault, "count", 5) == 0) {
        fprintf(stderr, "disk call: %s %s\n", name, path);
        return false;
    }
    bool is_full = strncmp(fault, "full", 4) == 0;
    if (is_full ? number < target || call != CALL_WRITE : number != target) {
        return false;
    }
    if (strncmp(fault, "kill", 4) == 0) {
        (void)raise(SIGKILL);
    }
    if (strncmp(fault, "lose", 4) == 0) {
        errno = 0;
        return call == CALL_WRITE;
    }
    errno = is_full ? ENOSPC : EIO;
    return true;
}

static bool fails_on(const char *name, enum call call, int fd) {
    const char *hang_trigger = getenv("HANGING_SYNC_TRIGGER");
    while (call == CALL_SYNC && hang_trigger != NULL && access(hang_trigger, F_OK) == 0) {
        (void)usleep(20000);
    }
    const char *trigger = getenv("FAILING_SYNC_TRIGGER");
    if (call == CALL_SYNC && trigger != NULL && access(trigger, F_OK) == 0) {
        errno = EIO;
        return true;
    }
    char entry[32];
    char path[PATH_MAX] = "";
    snprintf(entry, sizeof entry, "/proc/self/fd/%d", fd);
    return readlink(entry, path, sizeof path - 1) > 0 && fails_at(name, call, path);
}

static bool is_unreadable(int fd, const char *path) {
    const char *trigger = getenv("UNREADABLE_FILE");
    struct stat bad;
    struct stat file;
    if (trigger == NULL || stat(trigger, &bad) != 0 ||
        fstatat(fd, path, &file, AT_EMPTY_PATH) != 0 || file.st_dev != bad.st_dev ||
        file.st_ino != bad.st_ino) {
        return false;
    }
    errno = EIO;
    return true;
}

/* POSIX guarantees that a function's address survives the conversion from void *. */
#define REAL(name) ((__typeof__(&(name)))dlsym(RTLD_NEXT, #name))

ssize_t pread(int fd, void *data, size_t size, off_t at) {
    return is_unreadable(fd, "") ? -1 : REAL(pread)(fd, data, size, at);
}

ssize_t pread64(int fd, void *data, size_t size, off64_t at) {
    return is_unreadable(fd, "") ? -1 : REAL(pread64)(fd, data, size, at);
}

int fsync(int fd) {
    return fails_on(__func__, CALL_SYNC, fd) ? -1 : REAL(fsync)(fd);
}

int fdatasync(int fd) {
    return fails_on(__func__, CALL_SYNC, fd) ? -1 : REAL(fdatasync)(fd);
}

/* fails_at() clears errno for a write that is lost. */
static ssize_t failed_write(size_t size) {
    return errno == 0 ? (ssize_t)size : -1;
}

ssize_t write(int fd, const void *data, size_t size) {
    return fails_on(__func__, CALL_WRITE, fd) ? failed_write(size) : REAL(write)(fd, data, size);
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t at) {
    return fails_on(__func__, CALL_WRITE, fd) ? failed_write(size)
                                              : REAL(pwrite)(fd, data, size, at);
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at) {
    return fails_on(__func__, CALL_WRITE, fd) ? failed_write(size)
                                              : REAL(pwrite64)(fd, data, size, at);
}

ssize_t pwritev(int fd, const struct iovec *parts, int n, off_t at) {
    return fails_on(__func__, CALL_WRITE, fd) ? -1 : REAL(pwritev)(fd, parts, n, at);
}

int rename(const char *from, const char *to) {
    return fails_at(__func__, CALL_METADATA, to) ? -1 : REAL(rename)(from, to);
}

int link(const char *from, const char *to) {
    return is_unreadable(AT_FDCWD, from) || fails_at(__func__, CALL_METADATA, to)
               ? -1
               : REAL(link)(from, to);
}

int unlink(const char *path) {
    bool exists = access(path, F_OK) == 0;
    return exists && fails_at(__func__, CALL_METADATA, path) ? -1 : REAL(unlink)(path);
}
