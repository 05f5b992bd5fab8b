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

/* An immutable file. Files with the same salt have the same contents. */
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

/* Returns the path of a data file of the database at `path`. Free it with mem_free(). */
char *bundle_path(const char *path, enum file_kind kind, uint64_t number);

/* Appends the bundle's trailer. */
void bundle_put_trailer(const struct bundle_parts *parts, struct buffer *out);

/* Splits the bundle at `path` in place into the database and its data files, and syncs them. A
 * plain database is left unchanged. Needs extra disk space for at most one part. An error may leave
 * some parts on disk. */
enum error_code bundle_unpack(const char *path, struct error *error);
