/* The system calls that remove, truncate, link, replace and sync files, and that report free space.
 * No other code of the server or the CLI makes them; scripts/check-file-layer enforces that.
 *
 * Snapshots, incremental backups and the two shards of a split share files by hard link. The
 * invariant of this layer is that an operation on one name never changes the data that another name
 * refers to. In return, callers keep a name for every file that they have open or mapped, and never
 * link a file that they have begun to truncate or recycle.
 *
 * All functions block and are thread-safe. Like system calls, they return 0 or a descriptor on
 * success, and -1 with errno set on failure. os/files.h adds error messages and composite
 * operations. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "base/bytes.h"

/* Large files are truncated in steps of this size. On a file system that discards freed blocks,
 * freeing a GiB at once delays the syncs of all other files by hundreds of milliseconds. */
enum { FS_TRUNCATE_STEP_BYTES = 4 * 1024 * 1024 };

/* Turns a failure into -errno, for callers that clean up before they report it. */
int fs_status(int result);

/* ---- opening for reading and writing ---- */

int fs_open(const char *path);
/* Creates an empty file. An existing file of that name is unlinked, not truncated. */
int fs_create(const char *path, mode_t mode);
/* Like fs_create(), but keeps the blocks and contents of an existing file with no other name. */
int fs_open_to_overwrite(const char *path, mode_t mode);

/* ---- contents ---- */

/* Returns the number of bytes read, which is less than `size` only at the end of the file. */
ssize_t fs_read_at(int fd, uint64_t offset, void *data, size_t size);
/* Appends the rest of a file or pipe to `out`. Fails with EFBIG if `out` exceeds `max_size`. */
int fs_read_all(int fd, size_t max_size, struct buffer *out);
/* These write all bytes, continuing after short writes. fs_write_vectors() modifies `vectors`. */
int fs_write(int fd, struct slice bytes);
int fs_write_at(int fd, uint64_t offset, struct slice bytes);
int fs_write_vectors(int fd, uint64_t offset, struct iovec *vectors, int n);
int fs_write_zeros(int fd, uint64_t offset, uint64_t size);
int fs_size(int fd, uint64_t *size);
/* Allocates blocks for the first `size` bytes. */
int fs_allocate(int fd, uint64_t size);
/* The next three functions fail with EMLINK if the file has more than one name. A descriptor of an
 * unlinked file must come from fs_detach(). */
int fs_truncate(int fd, uint64_t size);
int fs_punch_hole(int fd, uint64_t offset, uint64_t size);
/* Renames an obsolete file so that its blocks can be overwritten. */
int fs_recycle(const char *from, const char *to);
/* Frees the last FS_TRUNCATE_STEP_BYTES of an obsolete file. Returns false if the file is shared,
 * if the rest is small enough to be freed at once, or on failure. */
bool fs_truncate_step(int fd);

/* ---- names ---- */

/* Creates a directory with mode 0700 unless it exists, and syncs its parent. */
int fs_ensure_directory(const char *path);
/* Calls `each` with every name in a directory except "." and "..". */
int fs_list(const char *path, void (*each)(void *data, const char *name), void *data);
int fs_link(const char *from, const char *to);
int fs_rename(const char *from, const char *to);
int fs_unlink(const char *path);
int fs_remove_directory(const char *path);
/* Unlinks a file without freeing its blocks yet, and returns a descriptor for fs_truncate_step().
 * Returns -1 if there is nothing to free, because the file is missing or has another name. */
int fs_detach(const char *path);

/* ---- durability ---- */

/* A failed sync must not be retried: the kernel may report the next one as successful. */
int fs_sync(int fd);
int fs_sync_data(int fd);
int fs_sync_directory(const char *path);
/* Syncs the directory that contains `path`. */
int fs_sync_parent(const char *path);
/* Starts or awaits write-back; see sync_file_range(2) for `flags`. This makes nothing durable. */
int fs_write_back(int fd, uint64_t offset, uint64_t size, unsigned flags);
/* Syncs the open file `temporary` and durably renames it to `path`, in the same directory. A crash
 * leaves the old file or the new one. On failure, `temporary` is removed. */
int fs_publish(int fd, const char *temporary, const char *path);
/* Writes `bytes` to PATH.tmp with mode 0600 and publishes that file. */
int fs_replace(const char *path, struct slice bytes);

/* ---- free space ---- */

struct fs_space {
    uint64_t free_bytes; /* available to unprivileged users */
    uint64_t total_bytes;
};
int fs_get_space(const char *path, struct fs_space *space);
/* Returns UINT64_MAX if the file system does not report its free space. */
uint64_t fs_free_bytes(const char *path);
/* Returns false only if the file system reports too little space for this process. */
bool fs_may_fit(const char *path, uint64_t size);
