/* Converts entries to the commands that recreate them in Redis, for `redis-cli --pipe`.
 *
 * Redis can create a pending entry only while the stream has that entry, and can add entries only
 * in order. A stream is therefore spooled to a temporary file until its pending entries are known.
 * The deleted ones among them are added as placeholders, claimed, and deleted again. */
#pragma once

#include <stdio.h>

#include "client/cli/scratch.h"
#include "formats/transfer/export.h"

/* The caller sets the first two members and zeroes the others. */
struct resp_file {
    const struct cli *cli;
    struct exporter *exporter; /* provides the output */
    unsigned database;
    struct scratch scratch;
    FILE *spool;
    uint64_t n_spooled; /* chunks */
    struct pending_id *pending;
    size_t n_pending;
    size_t capacity;
};

/* Returns 0, or prints the error and returns an exit code. */
int resp_file_add(struct resp_file *file, const struct entry *entry);
void resp_file_free(struct resp_file *file);
