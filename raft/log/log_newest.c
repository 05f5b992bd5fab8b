#include "raft/log/log_newest.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "os/fs.h"

enum { VERSION = 1, FILE_SIZE = LOG_NEWEST_SLOTS * LOG_BLOCK };

static const uint8_t magic[8] = {'I', 'K', 'V', 'N', 'E', 'W', 'S', '\n'};
static const char file_name[] = "newest";

void log_newest_encode(const struct log_newest *newest, uint8_t *out) {
    memcpy(out, magic, sizeof magic);
    bytes_put_u32(out + 8, VERSION);
    bytes_put_u64(out + 12, newest->number);
    bytes_put_u64(out + 20, newest->identity);
    bytes_put_u32(out + 28, crc32c(0, out, 28));
}

enum error_code log_newest_decode(struct slice bytes, struct log_newest *newest,
                                  struct error *error) {
    if (bytes.size < LOG_NEWEST_SLOT_SIZE || memcmp(bytes.data, magic, sizeof magic) != 0 ||
        bytes_get_u32(bytes.data + 28) != crc32c(0, bytes.data, 28)) {
        return error_set(error, ERROR_CORRUPT,
                         "the file that records the newest log segment is invalid");
    }
    uint32_t version = bytes_get_u32(bytes.data + 8);
    if (version != VERSION) {
        return error_set(
            error, ERROR_VERSION,
            "the file has format version %" PRIu32
            ", but this release supports version %d: run the newer release that wrote it",
            version, VERSION);
    }
    newest->number = bytes_get_u64(bytes.data + 12);
    newest->identity = bytes_get_u64(bytes.data + 20);
    return ERROR_NONE;
}

/* Selects the highest number among the valid slots. An invalid slot was either never written, or
 * torn by a crash before anything depended on it. */
static enum error_code choose_slot(const struct log_files *files, struct slice bytes,
                                   uint64_t *number, struct error *error) {
    for (size_t k = 0; k < LOG_NEWEST_SLOTS && k * LOG_BLOCK < bytes.size; k++) {
        struct slice slot =
            slice_make(bytes.data + k * LOG_BLOCK, bytes.size - k * (size_t)LOG_BLOCK);
        struct log_newest newest = {0};
        enum error_code code = log_newest_decode(slot, &newest, error);
        if (code == ERROR_CORRUPT) {
            continue;
        }
        if (code != ERROR_NONE) {
            return error_wrap(error, "%s/%s", files->dir, file_name);
        }
        if (newest.identity != files->identity) {
            return error_set(error, ERROR_MISMATCH,
                             "%s/%s belongs to another data directory (incarnation %016" PRIx64
                             ", expected %016" PRIx64 "): restore this node's own log directory",
                             files->dir, file_name, newest.identity, files->identity);
        }
        *number = newest.number > *number ? newest.number : *number;
    }
    return ERROR_NONE;
}

/* Returns a file descriptor or -errno. */
static int open_file(const struct log_files *files, bool creates) {
    char path[PATH_MAX];
    if (!log_path(path, files->dir, file_name)) {
        return -ENAMETOOLONG;
    }
    return creates ? fs_status(fs_create(path, 0600)) : log_files_open(files, path);
}

enum error_code log_newest_load(const struct log_files *files, bool must_exist, uint64_t *number,
                                struct error *error) {
    uint8_t bytes[FILE_SIZE];
    *number = 0;
    int file = open_file(files, false);
    if (file < 0 && file != -ENOENT) {
        return error_set_errno(error, -file, "cannot open %s/%s", files->dir, file_name);
    }
    if (file >= 0) {
        ssize_t size = log_files_read(files, file, bytes, sizeof bytes);
        close(file);
        if (size < 0) {
            return error_set_errno(error, (int)-size, "cannot read %s/%s", files->dir, file_name);
        }
        enum error_code code = choose_slot(files, slice_make(bytes, (size_t)size), number, error);
        if (code != ERROR_NONE) {
            return code;
        }
    }
    if (*number == 0 && must_exist) {
        return error_set(error, ERROR_CORRUPT,
                         "%s/%s, which names the newest log segment, is %s: that segment may be "
                         "lost; " LOG_REBUILD_ADVICE,
                         files->dir, file_name, file < 0 ? "missing" : "corrupt");
    }
    return ERROR_NONE;
}

static int write_slot(const struct log_files *files, int file, uint64_t number) {
    const struct log_newest newest = {.number = number, .identity = files->identity};
    uint8_t slot[LOG_NEWEST_SLOT_SIZE];
    log_newest_encode(&newest, slot);
    uint64_t offset = number % LOG_NEWEST_SLOTS * LOG_BLOCK;
    int result = fs_status(fs_write_at(file, offset, slice_make(slot, sizeof slot)));
    return result == 0 ? fs_status(fs_sync_data(file)) : result;
}

/* Creates the `newest` file when the directory's first segment is recorded. */
static int create_file(const struct log_files *files, uint64_t number) {
    int file = open_file(files, true);
    if (file < 0) {
        return file;
    }
    int result = fs_status(fs_write_zeros(file, 0, FILE_SIZE));
    if (result == 0) {
        result = write_slot(files, file, number);
    }
    close(file);
    return result == 0 ? fs_status(fs_sync_directory(files->dir)) : result;
}

int log_newest_store(const struct log_files *files, uint64_t number) {
    int file = open_file(files, false);
    if (file == -ENOENT) {
        return create_file(files, number);
    }
    if (file < 0) {
        return file;
    }
    int result = write_slot(files, file, number);
    close(file);
    return result;
}
