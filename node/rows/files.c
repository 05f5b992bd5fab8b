#include "node/rows/files.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"

static _Noreturn void sync_failed(const char *path) {
    assert_fatal("fsync of %s failed (%s): what reached the disk is unknown; check the disk "
                 "and start again",
                 path, strerror(errno));
}

static enum error_code sync_opened(const char *path, int flags, struct error *error) {
    int fd = open(path, flags | O_CLOEXEC);
    if (fd < 0) {
        return error_set_errno(error, errno, "open %s to sync it", path);
    }
    if (fsync(fd) != 0) {
        sync_failed(path);
    }
    close(fd);
    return ERROR_NONE;
}

enum error_code files_sync_directory_of(const char *path, struct error *error) {
    char *copy = mem_strdup(path);
    enum error_code code = sync_opened(dirname(copy), O_RDONLY | O_DIRECTORY, error);
    mem_free(copy);
    return code;
}

enum error_code files_sync(const char *path, struct error *error) {
    return sync_opened(path, O_RDONLY, error);
}

char *files_join(const char *path, const char *suffix) {
    size_t size = strlen(path) + strlen(suffix) + 1;
    char *joined = mem_alloc(size);
    snprintf(joined, size, "%s%s", path, suffix);
    return joined;
}

enum error_code files_copy(const char *from, const char *to, struct error *error) {
    enum { PIECE = 1 << 20 };
    int in = open(from, O_RDONLY | O_CLOEXEC);
    int out = open(to, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    uint8_t *piece = mem_alloc(PIECE);
    ssize_t n = in < 0 || out < 0 ? -1 : 1;
    while (n > 0 && (n = read(in, piece, PIECE)) > 0) {
        errno = ENOSPC; /* when it takes but a part */
        n = write(out, piece, (size_t)n) == n ? n : -1;
    }
    enum error_code code =
        n < 0 ? error_set_errno(error, errno, "copy %s to %s", from, to) : ERROR_NONE;
    mem_free(piece);
    if (in >= 0) {
        close(in);
    }
    if (out >= 0) {
        close(out);
    }
    return code == ERROR_NONE ? files_sync(to, error) : code;
}

enum error_code files_remove(const char *path, const char *suffix, struct error *error) {
    char *name = files_join(path, suffix);
    enum error_code code = ERROR_NONE;
    if (unlink(name) != 0 && errno != ENOENT) {
        code = error_set_errno(error, errno, "remove %s", name);
    }
    mem_free(name);
    return code;
}

enum error_code files_rename(const char *from, const char *to, struct error *error) {
    if (rename(from, to) != 0) {
        return error_set_errno(error, errno, "rename %s to %s", from, to);
    }
    return ERROR_NONE;
}

bool files_exists(const char *path, const char *suffix) {
    char *name = files_join(path, suffix);
    bool exists = access(name, F_OK) == 0;
    mem_free(name);
    return exists;
}
