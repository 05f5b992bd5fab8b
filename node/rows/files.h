/* The few things about files that SQLite does not do for us. */
#pragma once

#include <stdbool.h>

#include "base/error.h"

/* A file gets shorter by no more than this at a time. Where the file system tells the disk of free
 * blocks, all others' syncs wait for that: for hundreds of milliseconds when it is a GiB. */
enum { FILES_CUT_BYTES = 16 * 1024 * 1024 };

/* path + suffix; mem_free() it. */
char *files_join(const char *path, const char *suffix);
/* Makes the entries of the directory that holds `path` durable. A failed fsync does not return. */
enum error_code files_sync_directory_of(const char *path, struct error *error);
/* Makes the file's contents durable. A failed fsync does not return. */
enum error_code files_sync(const char *path, struct error *error);
/* Copies a file, and syncs the copy. */
enum error_code files_copy(const char *from, const char *to, struct error *error);
/* Removes path + suffix; one that is missing is fine. */
enum error_code files_remove(const char *path, const char *suffix, struct error *error);
enum error_code files_rename(const char *from, const char *to, struct error *error);
bool files_exists(const char *path, const char *suffix);
