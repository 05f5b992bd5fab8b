#include "node/shard/snapshot_file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"

struct snapshot_file {
    int fd;
    uint64_t size;
};

enum error_code snapshot_file_take(struct snapshot_file **file, const char *path,
                                   struct error *error) {
    struct stat info;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    enum error_code code = fd >= 0 && fstat(fd, &info) == 0
                               ? ERROR_NONE
                               : error_set_errno(error, errno, "open %s", path);
    *file = NULL;
    (void)unlink(path);
    if (code == ERROR_NONE) {
        *file = mem_zalloc(1, sizeof **file);
        **file = (struct snapshot_file){.fd = fd, .size = (uint64_t)info.st_size};
    } else if (fd >= 0) {
        (void)close(fd);
    }
    return code;
}

uint64_t snapshot_file_size(const struct snapshot_file *file) {
    return file->size;
}

enum error_code snapshot_file_read(const struct snapshot_file *file, uint64_t offset,
                                   uint8_t *bytes, size_t size, struct error *error) {
    while (size > 0) {
        ssize_t n = pread(file->fd, bytes, size, (off_t)offset);
        if (n <= 0) {
            return error_set_errno(error, n < 0 ? errno : EIO, "read a snapshot");
        }
        bytes += n;
        offset += (uint64_t)n;
        size -= (size_t)n;
    }
    return ERROR_NONE;
}

void snapshot_file_close(struct snapshot_file *file) {
    if (file != NULL) {
        (void)close(file->fd);
        mem_free(file);
    }
}
