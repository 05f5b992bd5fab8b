#include "node/worker/quarantine_dir.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "os/files.h"
#include "os/fs.h"

#define DIRECTORY "/quarantine"

static const char *name_of(const char *path) {
    return strrchr(path, '/') + 1;
}

static enum error_code add_size(void *bytes, const char *path, struct error *error) {
    struct stat info;
    (void)error;
    *(uint64_t *)bytes += stat(path, &info) == 0 ? (uint64_t)info.st_size : 0;
    return ERROR_NONE;
}

uint64_t quarantine_dir_measure(const char *path) {
    uint64_t bytes = 0;
    (void)add_size(&bytes, path, NULL);
    (void)files_visit(path, "-", add_size, &bytes, NULL);
    return bytes;
}

static enum error_code add_unshared_size(void *bytes, const char *path, struct error *error) {
    struct stat info;
    (void)error;
    *(uint64_t *)bytes += stat(path, &info) == 0 && info.st_nlink == 1 ? (uint64_t)info.st_size : 0;
    return ERROR_NONE;
}

uint64_t quarantine_dir_measure_unshared(const char *path) {
    uint64_t bytes = 0;
    (void)add_unshared_size(&bytes, path, NULL);
    (void)files_visit(path, "-", add_unshared_size, &bytes, NULL);
    return bytes;
}

/* SQLite's files are copied, because they are modified again if the node crashes now. */
static enum error_code add_file(void *prefix, const char *path, struct error *error) {
    const char *name = name_of(path);
    char *to = files_path_with_suffix(prefix, name);
    if (strstr(name, "-rows-") != NULL || strstr(name, "-values-") != NULL) {
        (void)fs_link(path, to);
    } else {
        (void)files_copy(path, to, error);
    }
    mem_free(to);
    return ERROR_NONE;
}

void quarantine_dir_add(const char *path, uint64_t wall_ms) {
    char prefix[PATH_MAX + 32];
    snprintf(prefix, PATH_MAX, "%.*s" DIRECTORY, (int)(name_of(path) - 1 - path), path);
    if (fs_ensure_directory(prefix) == 0) {
        snprintf(prefix + strlen(prefix), 32, "/%" PRIu64 "-", wall_ms);
        (void)add_file(prefix, path, NULL);
        (void)files_visit(path, "-", add_file, prefix, NULL);
    }
}

struct contents {
    uint64_t bytes;
    uint64_t oldest_ms;
};

/* Parses the timestamp in a quarantined file's name. Returns 0 for unrelated files. */
static uint64_t time_of(const char *path) {
    char *end = NULL;
    uint64_t wall_ms = strtoull(name_of(path), &end, 10);
    return strncmp(end, "-shard-", strlen("-shard-")) == 0 ? wall_ms : 0;
}

static enum error_code count_file(void *data, const char *path, struct error *error) {
    struct contents *contents = data;
    uint64_t wall_ms = time_of(path);
    if (wall_ms == 0) {
        return ERROR_NONE;
    }
    contents->oldest_ms = wall_ms < contents->oldest_ms ? wall_ms : contents->oldest_ms;
    return add_size(&contents->bytes, path, error);
}

static enum error_code remove_if_oldest(void *data, const char *path, struct error *error) {
    const struct contents *contents = data;
    (void)error;
    while (time_of(path) == contents->oldest_ms && files_remove_step(path)) {
    }
    return ERROR_NONE;
}

uint64_t quarantine_dir_prune(const char *data_dir, uint64_t max_bytes) {
    for (uint64_t removed_ms = 0;;) {
        struct contents contents = {.oldest_ms = UINT64_MAX};
        (void)files_visit(data_dir, DIRECTORY "/", count_file, &contents, NULL);
        if (contents.bytes <= max_bytes || contents.oldest_ms == removed_ms) {
            return contents.bytes;
        }
        (void)files_visit(data_dir, DIRECTORY "/", remove_if_oldest, &contents, NULL);
        removed_ms = contents.oldest_ms;
    }
}
