/* A snapshot on its way to a follower or a backup: a file that has no name any more, so that
 * nothing is left of it when the process ends. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/error.h"

struct snapshot_file;

/* Takes the file over and removes its name. On error *file is NULL, and the file is gone. */
enum error_code snapshot_file_take(struct snapshot_file **file, const char *path,
                                   struct error *error);
uint64_t snapshot_file_size(const struct snapshot_file *file);
/* Within the size. On any thread. */
enum error_code snapshot_file_read(const struct snapshot_file *file, uint64_t offset,
                                   uint8_t *bytes, size_t size, struct error *error);
/* Harmless on NULL. */
void snapshot_file_close(struct snapshot_file *file);
