#include "os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "os/clock.h"
#include "os/fs.h"
#include "os/throttle.h"

static _Noreturn void sync_failed(const char *path) {
    assert_fatal("fsync of %s failed (%s): recent writes may not be on disk; check the disk and "
                 "restart the node",
                 path, strerror(errno));
}

static enum error_code sync_opened(const char *path, int flags, struct error *error) {
    /* Without a mode, _FORTIFY_SOURCE may call __open_2(), which the simulator does not wrap. */
    int fd = open(path, flags | O_CLOEXEC, 0);
    if (fd < 0) {
        return error_set_errno(error, errno, "cannot open %s to sync it", path);
    }
    if (fs_sync(fd) != 0) {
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

void files_sync_data(int fd, const char *path) {
    if (fs_sync_data(fd) != 0) {
        sync_failed(path);
    }
}

/* Avoids fsync(), which would also commit the file system's journal. Errors can be ignored, because
 * the later sync uses another descriptor and reports them. */
void files_write_back(const char *path, bool is_throttled) {
    enum { PAUSE_MAX_US = 100000 };
    uint64_t began_us = clock_monotonic_us();
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat info;
    if (fd >= 0 && fstat(fd, &info) == 0 && info.st_size > 0) {
        (void)fs_write_back(fd, 0, (uint64_t)info.st_size,
                            SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    if (is_throttled) {
        throttle_to_duty_cycle(began_us, 1, PAUSE_MAX_US);
    }
}

char *files_path_with_suffix(const char *path, const char *suffix) {
    size_t size = strlen(path) + strlen(suffix) + 1;
    char *joined = mem_alloc(size);
    snprintf(joined, size, "%s%s", path, suffix);
    return joined;
}

enum error_code files_read_error(const char *path, int number, struct error *error) {
    /* File systems report their own checksum failures as EIO, EBADMSG or EUCLEAN. */
    bool is_lost = number == ENOENT || number == EIO || number == EBADMSG || number == EUCLEAN;
    return is_lost ? error_set(error, ERROR_CORRUPT, "cannot read %s: %s", path, strerror(number))
                   : error_set_errno(error, number, "cannot read %s", path);
}

enum error_code files_read_at(int fd, const char *path, uint64_t offset, uint8_t *bytes,
                              size_t size, struct error *error) {
    ssize_t n = fs_read_at(fd, offset, bytes, size);
    return n == (ssize_t)size ? ERROR_NONE : files_read_error(path, n < 0 ? errno : EIO, error);
}

/* Starts write-back immediately, so that the final sync is short and barely delays other syncs. */
static enum error_code write_piece(int fd, const char *path, uint64_t offset, const uint8_t *bytes,
                                   size_t size, struct error *error) {
    if (fs_write_at(fd, offset, slice_make(bytes, size)) != 0) {
        return error_set_errno(error, errno, "cannot write %s", path);
    }
    (void)fs_write_back(fd, offset, size, SYNC_FILE_RANGE_WRITE);
    return ERROR_NONE;
}

static enum error_code copy_range(int fd, const char *from, uint64_t offset, uint64_t size,
                                  bool moves, const char *to, struct error *error) {
    enum { COPY_PIECE_BYTES = 128 << 10 };
    const size_t step = THRESHOLD(COPY_PIECE_BYTES);
    int out = fs_create(to, 0600);
    if (out < 0) {
        return error_set_errno(error, errno, "cannot create %s", to);
    }
    uint8_t *piece = mem_alloc(step);
    enum error_code code = ERROR_NONE;
    for (uint64_t at = 0; at < size && code == ERROR_NONE; at += step) {
        size_t some = size - at < step ? (size_t)(size - at) : step;
        code = files_read_at(fd, from, offset + at, piece, some, error);
        if (code == ERROR_NONE && moves) {
            (void)fs_punch_hole(fd, offset + at, some);
        }
        code = code == ERROR_NONE ? write_piece(out, to, at, piece, some, error) : code;
    }
    mem_free(piece);
    if (code == ERROR_NONE && fs_sync(out) != 0) {
        sync_failed(to);
    }
    close(out);
    return code;
}

enum error_code files_move_range(int fd, const char *from, uint64_t offset, uint64_t size,
                                 const char *to, struct error *error) {
    return copy_range(fd, from, offset, size, true, to, error);
}

enum error_code files_copy(const char *from, const char *to, struct error *error) {
    struct stat info;
    int fd = open(from, O_RDONLY | O_CLOEXEC);
    enum error_code code = fd >= 0 && fstat(fd, &info) == 0
                               ? copy_range(fd, from, 0, (uint64_t)info.st_size, false, to, error)
                               : error_set_errno(error, errno, "cannot copy %s to %s", from, to);
    if (fd >= 0) {
        close(fd);
    }
    return code;
}

enum error_code files_link_or_copy(const char *from, const char *to, struct error *error) {
    return fs_link(from, to) == 0 ? ERROR_NONE : files_copy(from, to, error);
}

bool files_remove_step(const char *path) {
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    bool has_more = fd >= 0 && fs_truncate_step(fd);
    if (fd >= 0) {
        (void)close(fd);
    }
    if (!has_more) {
        (void)fs_unlink(path);
    }
    return has_more;
}

struct matches {
    const char *prefix;
    struct buffer rests; /* the rest of each name that has the prefix, NUL-terminated */
};

static void add_match(void *data, const char *name) {
    struct matches *matches = data;
    size_t size = strlen(matches->prefix);
    if (strncmp(name, matches->prefix, size) == 0) {
        buffer_append(&matches->rests, name + size, strlen(name + size) + 1);
    }
}

enum error_code files_visit(const char *path, const char *suffix, files_visit_fn visit, void *data,
                            struct error *error) {
    char *prefix = files_path_with_suffix(path, suffix);
    const char *slash = strrchr(prefix, '/');
    struct matches matches = {.prefix = slash != NULL ? slash + 1 : prefix};
    char *copy = files_path_with_suffix(prefix, "x"); /* dirname() would ignore a trailing slash */
    enum error_code code =
        fs_list(dirname(copy), add_match, &matches) == 0
            ? ERROR_NONE
            : error_set_errno(error, errno, "cannot open the directory of %s", prefix);
    mem_free(copy);
    for (size_t at = 0; at < matches.rests.size && code == ERROR_NONE;) {
        const char *rest = (const char *)matches.rests.data + at;
        char *found = files_path_with_suffix(prefix, rest);
        code = visit(data, found, error);
        mem_free(found);
        at += strlen(rest) + 1;
    }
    mem_free(prefix);
    buffer_free(&matches.rests);
    return code;
}

static enum error_code remove_one(void *data, const char *path, struct error *error) {
    (void)data;
    return files_remove(path, "", error);
}

enum error_code files_remove_all(const char *path, const char *suffix, struct error *error) {
    return files_visit(path, suffix, remove_one, NULL, error);
}

enum error_code files_remove(const char *path, const char *suffix, struct error *error) {
    char *name = files_path_with_suffix(path, suffix);
    enum error_code code = ERROR_NONE;
    if (fs_unlink(name) != 0 && errno != ENOENT) {
        code = error_set_errno(error, errno, "cannot remove %s", name);
    }
    mem_free(name);
    return code;
}

enum error_code files_rename(const char *from, const char *to, struct error *error) {
    if (fs_rename(from, to) != 0) {
        return error_set_errno(error, errno, "cannot rename %s to %s", from, to);
    }
    return ERROR_NONE;
}

bool files_exists(const char *path, const char *suffix) {
    char *name = files_path_with_suffix(path, suffix);
    bool exists = access(name, F_OK) == 0;
    mem_free(name);
    return exists;
}
