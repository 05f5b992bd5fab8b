/* A snapshot on its way to a follower or a backup, read as one file. It is a database of the old
 * form, or a bundle (node/lsm/file/bundle.h) of files that have a second name for as long as it
 * lasts: so it takes no room of its own, and nothing that the shard does can take it away. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/error.h"
#include "node/lsm/file/bundle.h"

/* What its names have behind that of the shard's database. A start removes those that are left. */
#define SNAPSHOT_SUFFIX ".snapshot"

struct snapshot_file;

/* Takes over the database at `path`, and with `parts` these and their files; NULL: it is of the old
 * form. On error *file is NULL, and the files are gone. */
enum error_code snapshot_file_take(struct snapshot_file **file, const char *path,
                                   struct bundle_parts *parts, struct error *error);
uint64_t snapshot_file_size(const struct snapshot_file *file);
/* It begins with the database, which has so many bytes, and these follow. */
uint64_t snapshot_file_database_size(const struct snapshot_file *file);
const struct bundle_parts *snapshot_file_parts(const struct snapshot_file *file);
/* Within the size. On any thread. */
enum error_code snapshot_file_read(const struct snapshot_file *file, uint64_t offset,
                                   uint8_t *bytes, size_t size, struct error *error);
/* Removes its files, which may take seconds. On any thread; harmless on NULL. */
void snapshot_file_close(struct snapshot_file *file);
