/* The directory that keeps the files of rebuilt replicas for inspection, as
 * DATA/quarantine/UNIX_MS-shard-N.db*. The node never reads them, so errors are ignored.
 * All functions block and are thread-safe. */
#pragma once

#include <stdint.h>

/* Returns the size of the shard whose database is `path`, without opening it. */
uint64_t quarantine_dir_measure(const char *path);
/* The same without the files that are shared through hard links, whose removal frees nothing. */
uint64_t quarantine_dir_measure_unshared(const char *path);
/* Adds the files of that closed shard. The originals stay in place. */
void quarantine_dir_add(const char *path, uint64_t wall_ms);
/* Removes the oldest replicas until at most `max_bytes` are left, and returns what is left. */
uint64_t quarantine_dir_prune(const char *data_dir, uint64_t max_bytes);
