/* Archived entries: what the shards of a cluster committed, in files that `invoke-kv archive`
 * writes every few seconds and `invoke-kvd restore --until` applies to a backup. A file:
 *
 *     u8[8]  "IKVARCH1": the last character is the version
 *     u64    id of the cluster
 *     u64    number of the file: the files of a cluster are read in this order
 *     u32    number of shards
 *     for each shard:
 *       u64  since    together with the files before, everything from here ...
 *       u64  first  \  ... to `last` is archived; these entries are here, first == last + 1: none
 *       u64  last   /
 *       u64  covered: what was acknowledged before this cluster time is among them; 0: not known
 *       u64  size of its entries in bytes
 *     u32    CRC-32C of all this
 *     the entries of shard 0, of shard 1 and so on; each of them:
 *       u64  index
 *       u64  term
 *       u32  size of the payload
 *       u32  kind: 1 commands, 2 barrier, 3 configuration, as in the log
 *       u32  CRC-32C of these 24 bytes and the payload
 *       ...  payload, as in the log: a batch of commands has its cluster time
 *
 * Committed entries are the same on every node. So files may overlap, as those of two archivers do:
 * a reader passes over what it has. A shard whose next entries begin later than expected has a gap,
 * which only a newer backup gets over.
 *
 * The number of shards grows with splits. A child's entries begin behind the index of its split,
 * and in no earlier file than the one that has this entry of its parent. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"

enum {
    ARCHIVE_NAME_SIZE = 48,
    ARCHIVE_HEAD_MAX = 8 + 8 + 8 + 4 + 40 * LIMIT_SHARDS + 4,
    ARCHIVE_ENTRY_HEAD = 8 + 8 + 4 + 4 + 4
};

enum archive_kind { ARCHIVE_COMMANDS = 1, ARCHIVE_BARRIER = 2, ARCHIVE_CONFIG = 3 };

struct archive_entry {
    uint64_t index;
    uint64_t term;
    enum archive_kind kind;
    struct slice payload;
};

struct archive_part {
    uint64_t since;
    uint64_t first;
    uint64_t last;
    uint64_t covered_ms;
    uint64_t size;        /* of the entries */
    struct slice entries; /* empty where only the head was read */
};

struct archive_file {
    uint64_t cluster_id;
    uint64_t number;
    unsigned n_shards;
    struct archive_part parts[LIMIT_SHARDS];
};

/* "NUMBER-WRITER", in hexadecimal, so that names sort by number; `writer` tells two archivers apart
 * that write at the same time. */
void archive_name(char name[ARCHIVE_NAME_SIZE], uint64_t number, uint32_t writer);
/* False: no file of an archive. */
bool archive_parse_name(const char *name, uint64_t *number, uint32_t *writer);

void archive_put_entry(struct buffer *out, const struct archive_entry *entry);
/* Reads the next entry, whose payload points into `entries`. ERROR_CORRUPT: it is damaged. */
enum error_code archive_next_entry(struct reader *entries, struct archive_entry *entry,
                                   struct error *error);

/* Appends the file: its head, and each part's `entries`; `size` is taken from them. */
void archive_write(const struct archive_file *file, struct buffer *out);
/* Checks the head and the size of the whole; entries are checked one by one when they are read, and
 * point into `bytes`. ERROR_CORRUPT, or ERROR_VERSION when a newer release wrote it. */
enum error_code archive_read(struct slice bytes, struct archive_file *file, struct error *error);
/* The same from the first ARCHIVE_HEAD_MAX bytes, or from all when there are fewer: no entries. */
enum error_code archive_read_head(struct slice bytes, struct archive_file *file,
                                  struct error *error);
