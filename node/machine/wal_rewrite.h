/* What a WAL held when its process ended may be in memory only: after a failed sync the kernel
 * takes for written what never reached the disk, and a later sync claims success. So it is written
 * again before anybody relies on it, as the log does when it goes on behind a database that is
 * ahead of it.
 *
 * The format of a WAL is part of SQLite's file format (sqlite.org/fileformat2.html, section 4). */
#pragma once

/* Writes the header and frames of the newest generation in the WAL of the database at `path` again,
 * in place and with the same bytes, so that being cut short does no harm, and syncs them. Nothing
 * happens without a WAL. No connection may have the database open. SQLite's result code. */
int wal_rewrite(const char *path);
