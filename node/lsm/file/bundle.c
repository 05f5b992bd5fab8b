#include "node/lsm/file/bundle.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/files.h"
#include "os/fs.h"

enum {
    SECTOR_SIZE = 512,
    PART_ENTRY_SIZE = 32,
    MAGIC_SIZE = 8,
    FOOTER_SIZE = 4 + MAGIC_SIZE,
    PARTS_MAX = 1 << 20
};

static const char magic[] = "IKVFILES";

void bundle_parts_add(struct bundle_parts *parts, struct bundle_part part) {
    parts->items = mem_realloc(parts->items, (parts->n + 1) * sizeof part);
    parts->items[parts->n++] = part;
}

void bundle_parts_free(struct bundle_parts *parts) {
    mem_free(parts->items);
    *parts = (struct bundle_parts){0};
}

char *bundle_path(const char *path, enum file_kind kind, uint64_t number) {
    struct buffer name = {0};
    buffer_printf(&name, "%s-%s-%llu", path, kind == FILE_SSTABLE ? "rows" : "values",
                  (unsigned long long)number);
    buffer_put_u8(&name, 0);
    return (char *)name.data;
}

void bundle_put_trailer(const struct bundle_parts *parts, struct buffer *out) {
    for (unsigned i = 0; i < parts->n; i++) {
        buffer_put_u64(out, parts->items[i].kind);
        buffer_put_u64(out, parts->items[i].number);
        buffer_put_u64(out, parts->items[i].salt);
        buffer_put_u64(out, parts->items[i].size);
    }
    buffer_put_u32(out, parts->n);
    buffer_append(out, magic, MAGIC_SIZE);
}

/* ---- unpacking ---- */

struct unpacking {
    const char *path;
    int fd;
    uint64_t size; /* bytes not yet unpacked */
};

static enum error_code invalid_bundle_error(const struct unpacking *bundle, struct error *error) {
    return error_set(error, ERROR_CORRUPT, "%s is neither a shard database nor a shard snapshot",
                     bundle->path);
}

static enum error_code read_from_end(struct unpacking *bundle, uint8_t *bytes, size_t size,
                                     struct error *error) {
    if (size > bundle->size) {
        return invalid_bundle_error(bundle, error);
    }
    bundle->size -= size;
    return files_read_at(bundle->fd, bundle->path, bundle->size, bytes, size, error);
}

/* Reads the list of parts from the trailer, in reverse order. */
static enum error_code read_part_list(struct unpacking *bundle, struct bundle_parts *parts,
                                      struct error *error) {
    uint8_t bytes[PART_ENTRY_SIZE] = {0};
    enum error_code code = read_from_end(bundle, bytes, FOOTER_SIZE, error);
    uint32_t n = bytes_get_u32(bytes);
    if (code == ERROR_NONE && (memcmp(bytes + 4, magic, MAGIC_SIZE) != 0 || n > PARTS_MAX)) {
        return invalid_bundle_error(bundle, error);
    }
    while (code == ERROR_NONE && parts->n < n) {
        code = read_from_end(bundle, bytes, PART_ENTRY_SIZE, error);
        bundle_parts_add(parts, (struct bundle_part){
                                    .kind = bytes_get_u64(bytes) == 0 ? FILE_SSTABLE : FILE_BLOB,
                                    .number = bytes_get_u64(bytes + 8),
                                    .size = bytes_get_u64(bytes + 24)});
    }
    return code;
}

static enum error_code truncate_bundle(const struct unpacking *bundle, struct error *error) {
    return fs_truncate(bundle->fd, bundle->size) == 0
               ? ERROR_NONE
               : error_set_errno(error, errno, "cannot truncate %s", bundle->path);
}

static enum error_code extract_part(struct unpacking *bundle, const struct bundle_part *part,
                                    struct error *error) {
    if (part->size >= bundle->size) {
        return invalid_bundle_error(bundle, error);
    }
    char *path = bundle_path(bundle->path, part->kind, part->number);
    bundle->size -= part->size;
    enum error_code code =
        files_move_range(bundle->fd, bundle->path, bundle->size, part->size, path, error);
    mem_free(path);
    return code == ERROR_NONE ? truncate_bundle(bundle, error) : code;
}

static enum error_code unpack(struct unpacking *bundle, struct error *error) {
    struct bundle_parts parts = {0};
    enum error_code code = read_part_list(bundle, &parts, error);
    for (unsigned i = 0; i < parts.n && code == ERROR_NONE; i++) {
        code = extract_part(bundle, &parts.items[i], error);
    }
    bundle_parts_free(&parts);
    return code == ERROR_NONE ? truncate_bundle(bundle, error) : code;
}

enum error_code bundle_unpack(const char *path, struct error *error) {
    struct stat info;
    struct unpacking bundle = {.path = path, .fd = open(path, O_RDWR | O_CLOEXEC)};
    enum error_code code = ERROR_NONE;
    if (bundle.fd < 0 || fstat(bundle.fd, &info) != 0) {
        code = error_set_errno(error, errno, "cannot open %s", path);
    } else if (info.st_size % SECTOR_SIZE != 0) {
        bundle.size = (uint64_t)info.st_size;
        code = unpack(&bundle, error);
    }
    if (bundle.fd >= 0) {
        (void)close(bundle.fd);
    }
    return code;
}
