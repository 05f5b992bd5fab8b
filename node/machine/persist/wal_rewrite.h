/* The WAL of an earlier process may exist only in the page cache: after a failed sync, the kernel
 * marks unwritten pages as clean, and a later sync reports success. The WAL is therefore rewritten
 * before anything relies on it, as the Raft log does when it continues after a database that is
 * ahead of it.
 *
 * The WAL format is part of SQLite's file format (sqlite.org/fileformat2.html, section 4). */
#pragma once

/* Rewrites and syncs the header and the newest generation of frames in the WAL of the database at
 * `path`. The same bytes are written in place, so an interruption is harmless. Does nothing without
 * a WAL. The database must be closed. Returns an SQLite result code. */
int wal_rewrite(const char *path);
