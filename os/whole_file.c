#include "os/whole_file.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "os/fs.h"

enum { VERSION = 1, MAGIC_SIZE = 8, FILE_SIZE_MAX = 1024 * 1024 * 1024 };

enum error_code whole_file_path(char *out, const char *dir, const char *name, struct error *error) {
    int size = snprintf(out, PATH_MAX, "%s/%s", dir, name);
    if (size < 0 || size >= PATH_MAX) {
        return error_set(error, ERROR_INVALID, "path too long: %s/%s", dir, name);
    }
    return ERROR_NONE;
}

void whole_file_begin(struct buffer *out, const char *magic) {
    buffer_append(out, magic, MAGIC_SIZE);
    buffer_put_u32(out, VERSION);
}

enum error_code whole_file_replace(const char *dir, const char *name, struct buffer *bytes,
                                   struct error *error) {
    char path[PATH_MAX];
    enum error_code code = whole_file_path(path, dir, name, error);
    if (code != ERROR_NONE) {
        return code;
    }
    buffer_put_u32(bytes, crc32c(0, bytes->data, bytes->size));
    return fs_replace(path, buffer_slice(bytes)) == 0
               ? ERROR_NONE
               : error_set_errno(error, errno, "cannot write %s", path);
}

enum error_code whole_file_load(const char *dir, const char *name, const char *magic,
                                struct buffer *bytes, struct reader *body, bool *found,
                                struct error *error) {
    char path[PATH_MAX];
    *found = false;
    *body = reader_make((struct slice){0});
    enum error_code code = whole_file_path(path, dir, name, error);
    if (code != ERROR_NONE) {
        return code;
    }
    int file = fs_status(fs_open(path));
    if (file == -ENOENT) {
        return ERROR_NONE;
    }
    if (file < 0) {
        return error_set_errno(error, -file, "cannot open %s", path);
    }
    bytes->size = 0;
    int status = fs_status(fs_read_all(file, FILE_SIZE_MAX, bytes));
    close(file);
    if (status < 0) {
        return error_set_errno(error, -status, "cannot read %s", path);
    }
    *found = true;
    struct slice all = buffer_slice(bytes);
    if (all.size < MAGIC_SIZE + 8 || memcmp(all.data, magic, MAGIC_SIZE) != 0 ||
        bytes_get_u32(all.data + all.size - 4) != crc32c(0, all.data, all.size - 4)) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: rebuild this node from its peers (replace the node)",
                         path);
    }
    *body = reader_make(slice_make(all.data + MAGIC_SIZE, all.size - MAGIC_SIZE - 4));
    uint32_t version = reader_u32(body);
    if (version != VERSION) {
        return error_set(
            error, ERROR_VERSION,
            "%s has format version %" PRIu32
            ", but this release supports version %d: run the newer release that wrote it",
            path, version, VERSION);
    }
    return ERROR_NONE;
}

enum error_code whole_file_malformed(const char *dir, const char *name, struct error *error) {
    return error_set(error, ERROR_CORRUPT,
                     "%s/%s is corrupt: rebuild this node from its peers (replace the node)", dir,
                     name);
}
