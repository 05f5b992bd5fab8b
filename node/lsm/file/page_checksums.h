/* Checksums in memory for the pages of an immutable SQLite file that stores none.
 *
 * The table has a u32 CRC-32C for each PAGE_CHECKSUM_BYTES of the file, whatever the file's own
 * page size is. A partial last page is padded with zeros. */
#pragma once

#include "node/lsm/file/database.h"

enum { PAGE_CHECKSUM_BYTES = 4096 };

/* Extends the table of a file's first `offset` bytes by the bytes that follow them. */
void page_checksums_add(struct buffer *table, uint64_t offset, struct slice bytes);
/* Completes the table of a file that has `size` bytes. */
void page_checksums_finish(struct buffer *table, uint64_t size);
/* Makes each further read of the open database fail as corrupt unless it matches the table, which
 * must outlive the connection. */
void page_checksums_enforce(const struct database *database, struct slice table);
