#include "node/worker/snapshot_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/files.h"

struct snapshot_file {
    char *path;
    uint64_t database_size;
    struct bundle_parts parts;
    struct buffer end; /* the bundle's trailer */
    uint64_t size;
};

enum error_code snapshot_file_take(struct snapshot_file **taken, const char *path,
                                   struct bundle_parts *parts, struct error *error) {
    struct snapshot_file *file = mem_zalloc(1, sizeof *file);
    struct stat info;
    file->path = mem_strdup(path);
    if (parts != NULL) {
        file->parts = *parts;
        *parts = (struct bundle_parts){0};
        bundle_put_trailer(&file->parts, &file->end);
    }
    *taken = NULL;
    if (stat(path, &info) != 0) {
        enum error_code code = error_set_errno(error, errno, "cannot open %s", path);
        snapshot_file_close(file);
        return code;
    }
    file->database_size = (uint64_t)info.st_size;
    file->size = file->database_size + file->end.size;
    for (unsigned i = 0; i < file->parts.n; i++) {
        file->size += file->parts.items[i].size;
    }
    *taken = file;
    return ERROR_NONE;
}

uint64_t snapshot_file_size(const struct snapshot_file *file) {
    return file->size;
}

uint64_t snapshot_file_database_size(const struct snapshot_file *file) {
    return file->database_size;
}

const struct bundle_parts *snapshot_file_parts(const struct snapshot_file *file) {
    return &file->parts;
}

/* Returns the path of file `i`. File 0 is the database. */
static char *path_of(const struct snapshot_file *file, unsigned i) {
    const struct bundle_part *part = i > 0 ? &file->parts.items[i - 1] : NULL;
    return part != NULL ? bundle_path(file->path, part->kind, part->number)
                        : mem_strdup(file->path);
}

/* Opens the file for each read, because a snapshot may have more files than the descriptor limit
 * allows. */
static enum error_code read_one(const struct snapshot_file *file, unsigned i, uint64_t offset,
                                uint8_t *bytes, size_t size, struct error *error) {
    char *path = path_of(file, i);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    enum error_code code = fd >= 0 ? files_read_at(fd, path, offset, bytes, size, error)
                                   : error_set_errno(error, errno, "cannot open %s", path);
    if (fd >= 0) {
        (void)close(fd);
    }
    mem_free(path);
    return code;
}

enum error_code snapshot_file_read(const struct snapshot_file *file, uint64_t offset,
                                   uint8_t *bytes, size_t size, struct error *error) {
    if (offset > file->size || size > file->size - offset) {
        return error_set(error, ERROR_INVALID, "%s is truncated", file->path);
    }
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i <= file->parts.n && size > 0 && code == ERROR_NONE; i++) {
        uint64_t length = i > 0 ? file->parts.items[i - 1].size : file->database_size;
        if (offset >= length) {
            offset -= length;
            continue;
        }
        size_t some = size < length - offset ? size : (size_t)(length - offset);
        code = read_one(file, i, offset, bytes, some, error);
        bytes += some;
        size -= some;
        offset = 0;
    }
    if (code == ERROR_NONE && size > 0) {
        memcpy(bytes, file->end.data + offset, size);
    }
    return code;
}

void snapshot_file_close(struct snapshot_file *file) {
    if (file == NULL) {
        return;
    }
    for (unsigned i = 0; i <= file->parts.n; i++) {
        char *path = path_of(file, i);
        while (files_remove_step(path)) {
        }
        mem_free(path);
    }
    bundle_parts_free(&file->parts);
    buffer_free(&file->end);
    mem_free(file->path);
    mem_free(file);
}
