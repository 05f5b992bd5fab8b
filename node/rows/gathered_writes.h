/* SQLite writes page by page. For a file that is written once and in order, this VFS gathers the
 * pages that follow each other: the kernel takes them with fewer calls, and keeps them in larger
 * pieces, which are faster to map and to read.
 *
 * What the file had before counts for nothing: it is overwritten, and the sync cuts off the rest.
 *
 * An error of a write shows with a later one, or with the sync. Close without that loses pages. */
#pragma once

/* Its name for sqlite3_open_v2(). It stands upon the default VFS of the first call. */
const char *gathered_writes_vfs(void);
