/* Removes large files without stalling the event loop: freeing a GiB takes a file system about a
 * third of a second. The name is gone on return, and the thread pool frees the blocks. */
#pragma once

#include <uv.h>

#include "node/worker/snapshot_file.h"

void remove_file_async(uv_loop_t *loop, const char *path);
/* Removes a closed shard database with its SSTables and blob files. */
void remove_shard_async(uv_loop_t *loop, const char *path);
/* Closes a snapshot, which removes its files. Accepts NULL. */
void remove_snapshot_async(uv_loop_t *loop, struct snapshot_file *file);
