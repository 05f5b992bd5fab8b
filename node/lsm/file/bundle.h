/* A bundle concatenates a shard's database and the files of its manifest, for a transfer.
 *
 *     | bytes |                                                                     |
 *     |-------|---------------------------------------------------------------------|
 *     | any   | the database, then each part                                        |
 *     | 32 n  | of each part: u64 kind (0 rows, 1 values), u64 number, salt, size   |
 *     | 4     | n                                                                   |
 *     | 8     | "IKVFILES"                                                          |
 *
 * SQLite's files are multiples of 512 bytes long, and a bundle is not: so no value at the end of a
 * database can pass for that of a bundle. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum file_kind { FILE_SSTABLE, FILE_BLOB };

/* The file number of a legacy database, which acts as both an SSTable and a blob file. */
enum { LEGACY_FILE = 0 };

/* A file that never changes. Two with the same salt are the same one. */
struct bundle_part {
    enum file_kind kind;
    uint64_t number;
    uint64_t salt;
    uint64_t size;
};

/* A zeroed struct is valid. */
struct bundle_parts {
    struct bundle_part *items;
    unsigned n;
};

void bundle_parts_add(struct bundle_parts *parts, struct bundle_part part);
void bundle_parts_free(struct bundle_parts *parts);

/* The name of such a file beside the database at `path`; mem_free() it. */
char *bundle_path(const char *path, enum file_kind kind, uint64_t number);

/* Appends what follows the last part. */
void bundle_put_end(const struct bundle_parts *parts, struct buffer *out);

/* Makes the bundle at `path` the database, with the parts beside it, synced; another file stays as
 * it is. It needs the room of one part at most. On error some parts may be there.
 */
enum error_code bundle_unpack(const char *path, struct error *error);
