/* The few things about files that SQLite does not do for us. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

#include "base/error.h"

/* A file gets shorter by no more than this at a time. Where the file system tells the disk of free
 * blocks, all others' syncs wait for that: for hundreds of milliseconds when it is a GiB. */
enum { FILES_CUT_BYTES = 4 * 1024 * 1024 };

/* path + suffix; mem_free() it. */
char *files_join(const char *path, const char *suffix);
/* Makes the entries of the directory that holds `path` durable. A failed fsync does not return. */
enum error_code files_sync_directory_of(const char *path, struct error *error);
/* Makes the file's contents durable. A failed fsync does not return. */
enum error_code files_sync(const char *path, struct error *error);
/* The same of one that is open. */
void files_sync_data(int fd, const char *path);
/* Has the disk take what was written, so that the last sync is short, and others' syncs wait for no
 * more than that. `gives_way`: and rests for as long as it took. */
void files_write_back(const char *path, bool gives_way);
/* A second name for a file that never changes, or where there is none a copy. `to` must not exist.
 */
enum error_code files_share(const char *from, const char *to, struct error *error);
/* Copies a file, and syncs the copy. */
enum error_code files_copy(const char *from, const char *to, struct error *error);
/* The same of `size` bytes of an open file, which is called `from` and loses them on the way: where
 * the file system can make holes this takes next to no room. */
enum error_code files_move_range(int fd, const char *from, uint64_t offset, uint64_t size,
                                 const char *to, struct error *error);
/* All of these bytes, or an error. */
enum error_code files_read_at(int fd, const char *path, uint64_t offset, uint8_t *bytes,
                              size_t size, struct error *error);
/* The same the other way; returns 0 or an errno. */
int files_write_at(int fd, uint64_t offset, const uint8_t *bytes, size_t size);
/* Takes a piece off the end of a file that is to go; false when the rest may go at once, or has
 * another name, under which it is still needed. */
bool files_cut(const char *path);
/* Calls `visit` with each path that begins with path + suffix, until it fails. It may remove or
 * rename them. */
typedef enum error_code (*files_visit_fn)(void *data, const char *path, struct error *error);
enum error_code files_visit(const char *path, const char *suffix, files_visit_fn visit, void *data,
                            struct error *error);
/* Removes all of those. */
enum error_code files_remove_all(const char *path, const char *suffix, struct error *error);
/* Removes path + suffix; one that is missing is fine. */
enum error_code files_remove(const char *path, const char *suffix, struct error *error);
enum error_code files_rename(const char *from, const char *to, struct error *error);
bool files_exists(const char *path, const char *suffix);
/* Of the disk that holds `path`; UINT64_MAX where it does not tell. */
uint64_t files_free_bytes(const char *path);

/* A clock to tell how long the disk has taken. */
static inline uint64_t files_now_us(void) {
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}
