/* Operations on the files of a data directory, built on os/fs.h. Errors name the file. A failed
 * sync stops the process, because what reached the disk is unknown. All functions block and are
 * thread-safe. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/error.h"

/* Returns path + suffix, which the caller frees with mem_free(). */
char *files_path_with_suffix(const char *path, const char *suffix);
/* Makes the entries of the directory that contains `path` durable. */
enum error_code files_sync_directory_of(const char *path, struct error *error);
/* Makes the contents of a file durable. */
enum error_code files_sync(const char *path, struct error *error);
void files_sync_data(int fd, const char *path);
/* Writes dirty pages back early, so that the final sync is short and delays other syncs little. If
 * `is_throttled`, it then sleeps for as long as the write-back took. */
void files_write_back(const char *path, bool is_throttled);
/* Makes `to` a hard link to an immutable file, or a copy if the link cannot be made. */
enum error_code files_link_or_copy(const char *from, const char *to, struct error *error);
/* Copies a file and syncs the copy. */
enum error_code files_copy(const char *from, const char *to, struct error *error);
/* Moves `size` bytes of the open file `from` to a new, synced file. This needs almost no free space
 * on a file system that supports holes. */
enum error_code files_move_range(int fd, const char *from, uint64_t offset, uint64_t size,
                                 const char *to, struct error *error);
/* Classifies the errno `number` from opening or reading a shard file. A lost or unreadable file is
 * ERROR_CORRUPT, so that the replica is rebuilt and the node keeps running. */
enum error_code files_read_error(const char *path, int number, struct error *error);
/* Reads exactly `size` bytes. A failure is classified by files_read_error(). */
enum error_code files_read_at(int fd, const char *path, uint64_t offset, uint8_t *bytes,
                              size_t size, struct error *error);
/* Does one bounded step of removing a file, and returns true if more steps are needed. A file that
 * cannot be removed is left for the cleanup at the next start. */
bool files_remove_step(const char *path);
/* Calls `visit` with each path that begins with path + suffix, until a call fails. The callback may
 * remove or rename the file. */
typedef enum error_code (*files_visit_fn)(void *data, const char *path, struct error *error);
enum error_code files_visit(const char *path, const char *suffix, files_visit_fn visit, void *data,
                            struct error *error);
/* Removes each file whose path begins with path + suffix. */
enum error_code files_remove_all(const char *path, const char *suffix, struct error *error);
/* Removes path + suffix. A missing file is not an error. */
enum error_code files_remove(const char *path, const char *suffix, struct error *error);
enum error_code files_rename(const char *from, const char *to, struct error *error);
bool files_exists(const char *path, const char *suffix);
