#include "client/cli/read_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/redact.h"

enum { CHUNK_SIZE = 64 * 1024 };

static bool is_stdin(const char *path) {
    return path == NULL || strcmp(path, "-") == 0;
}

int file_open(const struct cli *cli, const char *path, int *file, uint64_t *size) {
    struct stat status;
    *size = 0;
    *file = is_stdin(path) ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
    if (*file < 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot read %s: %s", redact_value(path),
                        strerror(errno));
    }
    if (fstat(*file, &status) == 0) {
        if (S_ISDIR(status.st_mode)) {
            return cli_fail(cli, EXIT_LOCAL_ERROR, "%s is a directory",
                            is_stdin(path) ? "-" : path);
        }
        *size = S_ISREG(status.st_mode) ? (uint64_t)status.st_size : 0;
    }
    return EXIT_OK;
}

ssize_t file_read(int file, void *data, size_t size) {
    ssize_t n;
    do {
        n = read(file, data, size);
    } while (n < 0 && errno == EINTR && !cli_interrupted);
    return n;
}

int file_read_all(const struct cli *cli, const char *path, size_t max, struct buffer *out) {
    int file;
    uint64_t size;
    int code = file_open(cli, path, &file, &size);
    const char *name = is_stdin(path) ? "standard input" : path;
    ssize_t n = 1;
    while (code == EXIT_OK && n > 0) {
        buffer_reserve(out, CHUNK_SIZE);
        n = file_read(file, out->data + out->size, CHUNK_SIZE);
        if (n < 0) {
            code = cli_fail(cli, EXIT_LOCAL_ERROR, "cannot read %s: %s", name, strerror(errno));
        }
        out->size += n > 0 ? (size_t)n : 0;
        if (out->size > max) {
            code = cli_fail(cli, EXIT_LOCAL_ERROR,
                            "%s is larger than %zu bytes, the maximum value size", name, max);
        }
    }
    if (file > STDIN_FILENO) {
        close(file);
    }
    return code;
}

struct slice file_peek(const char *path, int64_t offset, void *data, size_t size) {
    struct stat status;
    bool is_regular = !is_stdin(path) && stat(path, &status) == 0 && S_ISREG(status.st_mode);
    int file = is_regular ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) {
        return slice_make(data, 0);
    }
    ssize_t n = pread(file, data, size, offset < 0 ? status.st_size + offset : offset);
    close(file);
    return slice_make(data, n > 0 ? (size_t)n : 0);
}

bool file_has_suffix(const char *name, const char *suffix) {
    size_t size = strlen(name), suffix_size = strlen(suffix);
    return size > suffix_size && strcasecmp(name + size - suffix_size, suffix) == 0;
}
