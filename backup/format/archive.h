/* The format of log archive files. `invoke-kv archive` writes the committed entries of all shards
 * every few seconds, and `invoke-kvd restore --until` replays them on top of a backup.
 *
 *     u8[8]  "IKVARCH1": the last character is the version
 *     u64    id of the cluster
 *     u64    number of the file: the files of a cluster are read in this order
 *     u32    number of shards
 *     for each shard:
 *       u64  since: this and earlier files contain all entries from this index to `last`
 *       u64  first index in this file; last + 1 if there is none
 *       u64  last index in this file
 *       u64  covered: all writes acknowledged before this cluster time are archived; 0 if unknown
 *       u64  size of its entries in bytes
 *     u32    CRC-32C of the header
 *     the entries of shard 0, of shard 1 and so on; each of them:
 *       u64  index
 *       u64  term
 *       u32  size of the payload
 *       u32  kind: 1 commands, 2 barrier, 3 configuration, as in the log
 *       u32  CRC-32C of these 24 bytes and the payload
 *       ...  payload, as in the log: a batch of commands has its cluster time
 *
 * Committed entries are identical on every node, so files may overlap, for example when two
 * archivers run. A reader skips duplicates. If a shard's entries resume at a later index than
 * expected, the archive has a gap, and restoring past it requires a newer backup.
 *
 * Splits add shards. A child's entries start after the index of its split, and never appear in an
 * earlier file than the parent's split entry. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"

enum {
    ARCHIVE_NAME_SIZE = 48,
    ARCHIVE_HEADER_SIZE_MAX = 8 + 8 + 8 + 4 + 40 * LIMIT_SHARDS + 4,
    ARCHIVE_ENTRY_HEADER_SIZE = 8 + 8 + 4 + 4 + 4
};

/* While nothing is written, an empty file at this interval records the time that has passed. */
enum { ARCHIVE_IDLE_INTERVAL_MS = 30000 };

/* `project undo-clear` deletes a key with this name after the prefix of internal keys, and waits
 * until the archive has that deletion. The argument is a random uint64_t. */
#define ARCHIVE_MARKER_FORMAT "archive-marker:%" PRIu64

enum archive_kind { ARCHIVE_COMMANDS = 1, ARCHIVE_BARRIER = 2, ARCHIVE_CONFIG = 3 };

struct archive_entry {
    uint64_t index;
    uint64_t term;
    enum archive_kind kind;
    struct slice payload;
};

struct archive_part {
    uint64_t contiguous_from;
    uint64_t first;
    uint64_t last;
    uint64_t covered_ms;
    uint64_t size;        /* total size of the entries in bytes */
    struct slice entries; /* empty if only the header was read */
};

struct archive_file {
    uint64_t cluster_id;
    uint64_t number;
    unsigned n_shards;
    struct archive_part parts[LIMIT_SHARDS];
};

/* Formats the file name "NUMBER-WRITER" in hexadecimal, so that names sort by number. `writer`
 * distinguishes concurrent archivers. */
void archive_name(char name[ARCHIVE_NAME_SIZE], uint64_t number, uint32_t writer);
/* Returns false if `name` is not an archive file name. */
bool archive_parse_name(const char *name, uint64_t *number, uint32_t *writer);

void archive_put_entry(struct buffer *out, const struct archive_entry *entry);
/* Reads and verifies the next entry, whose payload points into `entries`. Fails with ERROR_CORRUPT
 * if it is truncated or corrupt. */
enum error_code archive_next_entry(struct reader *entries, struct archive_entry *entry,
                                   struct error *error);

/* Appends the encoded file. Each part's size is taken from its `entries`, not from `size`. */
void archive_write(const struct archive_file *file, struct buffer *out);
/* Validates the header and the total size. The parts point into `bytes`, and archive_next_entry()
 * verifies their entries. Fails with ERROR_CORRUPT, or with ERROR_VERSION if a newer release wrote
 * the file. */
enum error_code archive_read(struct slice bytes, struct archive_file *file, struct error *error);
/* Reads only the header, for which the first ARCHIVE_HEADER_SIZE_MAX bytes of the file are enough.
 */
enum error_code archive_read_header(struct slice bytes, struct archive_file *file,
                                    struct error *error);
