/* Decompresses a file with the installed gzip, zstd, xz, bzip2 or lz4. The whole file is written to
 * a scratch directory first, so a corrupt one is refused before the import changes anything. */
#pragma once

#include "client/cli/scratch.h"

/* A zeroed struct is closed. */
struct unpacked {
    bool is_open; /* false if the file is not compressed */
    struct scratch scratch;
    char path[PATH_MAX]; /* ends with the file's name, without a suffix such as .gz */
};

/* Returns an exit code. Call unpack_close() even after an error. */
int unpack_open(struct unpacked *unpacked, const struct cli *cli, const char *path);
void unpack_close(struct unpacked *unpacked);
