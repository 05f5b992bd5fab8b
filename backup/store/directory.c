/* The directory backend. Each file is written under a temporary name, synced and renamed. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backup/store/store_internal.h"
#include "base/mem.h"
#include "os/clock.h"
#include "os/fs.h"

static char *path_of(const struct store *store, const char *name) {
    struct buffer path = {0};
    buffer_printf(&path, "%s/%s", store->target.path, name);
    return (char *)path.data;
}

/* ---- detecting an unmounted disk ---- */

static bool stat_target(const struct store *store, struct stat *status) {
    return stat(store->target.path, status) == 0 && S_ISDIR(status->st_mode);
}

/* Records the device and inode of the target directory, if it exists. */
static enum error_code record_directory_identity(struct store *store, struct error *error) {
    struct stat status;
    bool is_there = stat_target(store, &status);
    if (!is_there && store->target.must_exist) {
        return error_set(
            error, ERROR_IO,
            "there is no directory %s: is its disk mounted? If so, create the directory",
            store->target.path);
    }
    store->directory.device = is_there ? status.st_dev : 0;
    store->directory.inode = is_there ? status.st_ino : 0;
    return ERROR_NONE;
}

/* Fails if the directory has changed, so that an unmounted disk does not cause writes to the
 * underlying file system. */
static enum error_code check_directory(struct store *store, struct error *error) {
    struct stat status;
    if (store->directory.inode == 0) {
        return record_directory_identity(store, error);
    }
    bool is_same = stat_target(store, &status) && store->directory.device == status.st_dev &&
                   store->directory.inode == status.st_ino;
    return is_same
               ? ERROR_NONE
               : error_set(error, ERROR_IO,
                           "%s has been replaced by a different directory: is its disk mounted?",
                           store->target.path);
}

/* --- putting ---------------------------------------------------------------------------------- */

/* Makes the directory entry of `path` durable. */
static enum error_code sync_parent(const char *path, struct error *error) {
    return fs_sync_parent(path) == 0 ? ERROR_NONE
                                     : stream_error(error, errno, "sync the directory of", path);
}

/* When running as root, gives the file to the target's owner, so that scheduled backups can still
 * access it. */
static void chown_to_target_owner(const struct store *store, const char *path) {
    struct stat status;
    if (geteuid() == 0 && stat_target(store, &status) && status.st_uid != 0 &&
        lchown(path, status.st_uid, status.st_gid) != 0) {
        errno = 0; /* network file systems may refuse chown */
    }
}

static enum error_code make_directory(const struct store *store, const char *path,
                                      struct error *error) {
    struct stat status;
    if (mkdir(path, 0700) == 0) {
        chown_to_target_owner(store, path);
        return sync_parent(path, error);
    }
    int reason = errno;
    return stat(path, &status) == 0 && S_ISDIR(status.st_mode)
               ? ERROR_NONE
               : stream_error(error, reason, "make", path);
}

/* Creates the parent directories of `path`. */
static enum error_code make_directories(const struct store *store, char *path,
                                        struct error *error) {
    enum error_code code = ERROR_NONE;
    for (char *slash = strchr(path + 1, '/'); slash != NULL && code == ERROR_NONE;
         slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        code = make_directory(store, path, error);
        *slash = '/';
    }
    return code;
}

static enum error_code write_temporary_file(const char *path, int file, struct source *source,
                                            const struct pace *pace, struct error *error) {
    struct file_sink sink;
    file_sink_init(&sink, path, file);
    return stream_copy(source, &sink.sink, pace, error);
}

static enum error_code put_at(const struct store *store, const char *path, struct source *source,
                              struct error *error) {
    struct buffer unfinished = {0};
    buffer_printf(&unfinished, "%.*s/%sXXXXXX", (int)(strrchr(path, '/') - path), path,
                  STORE_TEMPORARY_PREFIX);
    char *name = (char *)unfinished.data;
    int file = mkostemp(name, O_CLOEXEC); /* 0600 */
    enum error_code code = file < 0
                               ? stream_error(error, errno, "create a temporary file for", path)
                               : write_temporary_file(path, file, source, &store->pace, error);
    if (code == ERROR_NONE) {
        chown_to_target_owner(store, name);
        code = fs_publish(file, name, path) == 0 ? code : stream_error(error, errno, "write", path);
    } else if (file >= 0) {
        (void)fs_unlink(name);
    }
    if (file >= 0) {
        close(file);
    }
    buffer_free(&unfinished);
    return code;
}

static enum error_code put(struct store *store, const char *name, struct source *source,
                           struct error *error) {
    char *path = path_of(store, name);
    enum error_code code = check_directory(store, error);
    code = code == ERROR_NONE ? make_directories(store, path, error) : code;
    code = code == ERROR_NONE ? put_at(store, path, source, error) : code;
    mem_free(path);
    return code;
}

static enum error_code copy(struct store *store, const char *from, const char *to,
                            struct error *error) {
    char *old = path_of(store, from);
    char *path = path_of(store, to);
    enum error_code code = check_directory(store, error);
    code = code == ERROR_NONE ? make_directories(store, path, error) : code;
    if (code == ERROR_NONE) {
        (void)fs_unlink(path);
        code = fs_link(old, path) == 0 ? sync_parent(path, error)
                                       : stream_error(error, errno, "link", old);
    }
    mem_free(old);
    mem_free(path);
    return code;
}

/* --- getting ---------------------------------------------------------------------------------- */

static enum error_code get(struct store *store, const char *name, struct sink *sink,
                           struct error *error) {
    char *path = path_of(store, name);
    struct file_source file;
    enum error_code code = file_source_open(&file, path, error);
    if (code == ERROR_NONE) {
        code = stream_copy(&file.source, sink, &store->pace, error);
        file_source_close(&file);
    }
    mem_free(path);
    return code;
}

/* --- listing ---------------------------------------------------------------------------------- */

struct listing {
    const struct store *store;
    const char *prefix;
    struct store_list *list;
    struct store_list pending_dirs; /* queue of directories to read */
};

static bool is_either_prefix(const char *a, const char *b) {
    size_t a_size = strlen(a);
    size_t b_size = strlen(b);
    return memcmp(a, b, a_size < b_size ? a_size : b_size) == 0;
}

/* Handles one directory entry. Also removes old temporary files of interrupted writes. */
static void visit_directory_entry(struct listing *listing, const char *name, const char *last) {
    struct stat status;
    char *path = path_of(listing->store, name);
    if (lstat(path, &status) != 0) {
        status.st_mode = 0; /* removed concurrently */
    }
    if (strncmp(last, STORE_TEMPORARY_PREFIX, sizeof STORE_TEMPORARY_PREFIX - 1) == 0) {
        if (!listing->store->target.is_read_only && S_ISREG(status.st_mode) &&
            clock_wall_s() - status.st_mtime > STORE_ABANDONED_S) {
            (void)fs_unlink(path);
        }
    } else if (S_ISDIR(status.st_mode) && is_either_prefix(name, listing->prefix)) {
        store_list_add(&listing->pending_dirs, name, strlen(name), 0);
    } else if (S_ISREG(status.st_mode) &&
               strncmp(name, listing->prefix, strlen(listing->prefix)) == 0) {
        store_list_add(listing->list, name, strlen(name), (uint64_t)status.st_size);
    }
    mem_free(path);
}

/* An empty `name` is the target directory itself. */
static enum error_code read_directory(struct listing *listing, const char *name,
                                      struct error *error) {
    char *path = path_of(listing->store, name);
    DIR *directory = opendir(path);
    enum error_code code = ERROR_NONE;
    if (directory == NULL) {
        code = stream_error(error, errno, "list", path);
        mem_free(path);
        return code == ERROR_MISSING ? ERROR_NONE : code;
    }
    const struct dirent *entry;
    while (errno = 0, (entry = readdir(directory)) != NULL) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            struct buffer inner = {0};
            buffer_printf(&inner, "%s%s%s", name, name[0] != '\0' ? "/" : "", entry->d_name);
            visit_directory_entry(listing, (const char *)inner.data, entry->d_name);
            buffer_free(&inner);
        }
    }
    if (errno != 0) {
        code = stream_error(error, errno, "list", path);
    }
    closedir(directory);
    mem_free(path);
    return code;
}

static enum error_code list_files(struct store *store, const char *prefix, struct store_list *list,
                                  struct error *error) {
    struct listing listing = {.store = store, .prefix = prefix, .list = list};
    enum error_code code = record_directory_identity(store, error);
    code = code == ERROR_NONE ? read_directory(&listing, "", error) : code;
    for (size_t i = 0; i < listing.pending_dirs.n && code == ERROR_NONE; i++) {
        code = read_directory(&listing, listing.pending_dirs.entries[i].name, error);
    }
    store_list_free(&listing.pending_dirs);
    return code;
}

/* --- removing --------------------------------------------------------------------------------- */

static enum error_code remove_file(struct store *store, const char *name, struct error *error) {
    char *path = path_of(store, name);
    size_t target = strlen(store->target.path);
    enum error_code code = ERROR_NONE;
    if (fs_unlink(path) != 0 && errno != ENOENT && errno != ENOTDIR) {
        code = stream_error(error, errno, "remove", path);
    }
    /* Remove empty parent directories, to match the behavior of S3. */
    char *slash = strrchr(path, '/');
    while (code == ERROR_NONE && slash > path + target) {
        *slash = '\0';
        slash = fs_remove_directory(path) == 0 ? strrchr(path, '/') : path;
    }
    mem_free(path);
    return code;
}

static enum error_code remove_files(struct store *store, const struct store_list *files,
                                    struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < files->n && code == ERROR_NONE; i++) {
        code = remove_file(store, files->entries[i].name, error);
    }
    return code;
}

const struct store_backend store_directory = {
    .put = put, .copy = copy, .get = get, .list = list_files, .remove = remove_files};
