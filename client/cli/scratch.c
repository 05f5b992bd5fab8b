#include "client/cli/scratch.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/cli/read_file.h"
#include "os/fs.h"

static const char prefix[] = "invoke-kv-scratch.";

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk) {
    (void)status;
    (void)walk;
    (void)(kind == FTW_DP || kind == FTW_DNR ? fs_remove_directory(path) : fs_unlink(path));
    return 0;
}

void scratch_remove(const char *path) {
    enum { OPEN_DIRS_MAX = 16 };
    (void)nftw(path, remove_entry, OPEN_DIRS_MAX, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
}

/* The lock is released when the process that uses the directory exits. */
static int lock(const char *path) {
    int file = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (file >= 0 && flock(file, LOCK_EX | LOCK_NB) != 0) {
        close(file);
        file = -1;
    }
    return file;
}

static void remove_abandoned(void *base, const char *name) {
    char path[PATH_MAX];
    int size = snprintf(path, sizeof path, "%s/%s", (const char *)base, name);
    bool is_ours =
        slice_has_prefix(slice_of(name), prefix) && size > 0 && (size_t)size < sizeof path;
    int file = is_ours ? lock(path) : -1;
    if (file >= 0) {
        scratch_remove(path);
        close(file);
    }
}

static const char *default_base(void) {
    static const char *const names[] = {"CACHE_DIRECTORY", "TMPDIR"};
    for (unsigned i = 0; i < 2; i++) {
        const char *value = getenv(names[i]);
        if (value != NULL && value[0] == '/') {
            return value;
        }
    }
    return "/var/tmp";
}

static bool create_directory(const char *base, struct scratch *scratch) {
    int size = snprintf(scratch->path, sizeof scratch->path, "%s/%sXXXXXX", base, prefix);
    errno = ENAMETOOLONG;
    return size > 0 && (size_t)size < sizeof scratch->path && mkdtemp(scratch->path) != NULL;
}

/* Another process may have removed the directory as abandoned before it was locked. */
static bool directory_still_exists(const struct scratch *scratch) {
    struct stat status;
    return scratch->lock >= 0 && fstat(scratch->lock, &status) == 0 && status.st_nlink > 0;
}

int scratch_open(const struct cli *cli, const char *base, struct scratch *scratch) {
    enum { ATTEMPTS = 20 }; /* some file systems have no locks */
    base = base != NULL ? base : default_base();
    (void)fs_list(base, remove_abandoned, (void *)base);
    for (unsigned i = 0; i < ATTEMPTS; i++) {
        if (!create_directory(base, scratch)) {
            return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot create a directory in %s: %s", base,
                            strerror(errno));
        }
        scratch->lock = lock(scratch->path);
        if (directory_still_exists(scratch) || i + 1 == ATTEMPTS) {
            break;
        }
        scratch_close(scratch);
    }
    return EXIT_OK;
}

void scratch_close(struct scratch *scratch) {
    scratch_remove(scratch->path);
    if (scratch->lock >= 0) {
        close(scratch->lock);
    }
}

bool scratch_has_space(const struct scratch *scratch, uint64_t bytes) {
    return fs_free_bytes(scratch->path) >= bytes + SCRATCH_RESERVE;
}

/* Returns 0 or an error number. */
static int copy_bytes(const struct scratch *scratch, int input, int output) {
    char bytes[64 * 1024];
    while (!cli_interrupted) {
        ssize_t n = file_read(input, bytes, sizeof bytes);
        if (n <= 0) {
            return n == 0 ? 0 : errno;
        }
        if (!scratch_has_space(scratch, (uint64_t)n)) {
            return ENOSPC;
        }
        if (fs_write(output, slice_make(bytes, (size_t)n)) != 0) {
            return errno;
        }
    }
    return EINTR;
}

int scratch_append(const struct cli *cli, const struct scratch *scratch, const char *path,
                   int input) {
    int output = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    int result = output >= 0 ? copy_bytes(scratch, input, output) : errno;
    if (output >= 0) {
        close(output);
    }
    if (cli_interrupted) {
        return cli_fail(cli, EXIT_INTERRUPTED, "interrupted");
    }
    return result == 0 ? EXIT_OK
                       : cli_fail(cli, EXIT_LOCAL_ERROR, "cannot make the temporary copy %s: %s%s",
                                  path, strerror(result),
                                  result == ENOSPC
                                      ? " (512 MiB must stay free); set TMPDIR to a larger disk"
                                      : "");
}
