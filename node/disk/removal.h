/* Removes large files without stalling the event loop: freeing a GiB takes a file system about a
 * third of a second. The name is gone on return, and the thread pool frees the blocks. */
#pragma once

#include <uv.h>

#include "node/worker/snapshot_file.h"

void removal_of_file(uv_loop_t *loop, const char *path);
/* Removes a closed shard database with its SSTables and blob files. */
void removal_of_shard(uv_loop_t *loop, const char *path);
/* Closes a snapshot, which removes its files. Accepts NULL. */
void removal_of_snapshot(uv_loop_t *loop, struct snapshot_file *file);
