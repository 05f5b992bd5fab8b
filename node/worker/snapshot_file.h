/* Presents a snapshot as a single file, for sending to a follower or a backup. It is either a
 * database in the legacy format or a bundle (node/lsm/file/bundle.h). A bundle consists of hard
 * links, so it needs no copy of the data and is unaffected when the shard removes its own files. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/error.h"
#include "node/lsm/file/bundle.h"

/* Appended to the shard's database path to name snapshot files. Leftovers are removed at
 * startup. */
#define SNAPSHOT_SUFFIX ".snapshot"

struct snapshot_file;

/* Takes ownership of the database at `path`, and of `parts` and their files. `parts` is NULL for
 * the legacy format. On error, *file is NULL and the files are removed. */
enum error_code snapshot_file_take(struct snapshot_file **file, const char *path,
                                   struct bundle_parts *parts, struct error *error);
uint64_t snapshot_file_size(const struct snapshot_file *file);
/* A snapshot starts with a database of this size, followed by the parts. */
uint64_t snapshot_file_database_size(const struct snapshot_file *file);
const struct bundle_parts *snapshot_file_parts(const struct snapshot_file *file);
/* Reads a range, which must lie within the snapshot. May be called on any thread. */
enum error_code snapshot_file_read(const struct snapshot_file *file, uint64_t offset,
                                   uint8_t *bytes, size_t size, struct error *error);
/* Removes the snapshot's files, which may take seconds. May be called on any thread. Accepts
 * NULL. */
void snapshot_file_close(struct snapshot_file *file);
