/* Writes archive files (backup/format/archive.h). Each file contains only new entries and is never
 * overwritten, because some stores keep every version. Small files are joined later, because stores
 * charge per request and a restore reads files sequentially. Twelve files of one level become one
 * file of the next, up to 4 MiB or level three.
 *
 * A joined file takes the number of its first input, so it sorts before all files that follow its
 * inputs. An archiver removes a file only after it has itself written a joined file that contains
 * it. The newest file is always kept, because it shows where to resume. A crash during a join
 * leaves duplicate entries, which readers skip.
 *
 * The WRITER part of a name is random except for its low three bits, which are twice the level: 0,
 * 2, 4 or 6. Earlier releases use odd values and overwrite their files as they grow, so those files
 * are never joined. */
#pragma once

#include "backup/archived.h"

enum { ARCHIVE_CACHED_FILES_MAX = 48 };
#define ARCHIVE_JOIN_TARGET_BYTES (4 * MIB)

/* An in-memory copy of a stored file that may still be joined. */
struct archive_piece_file;

struct archive_writer {
    struct store *store;
    char dir[ARCHIVED_DIR_SIZE];
    uint32_t id;
    struct archive_piece_file *pieces[ARCHIVE_CACHED_FILES_MAX]; /* the oldest first */
    unsigned n;
    struct store_list joined; /* inputs of completed joins, waiting to be removed */
};

/* Reads the newest files to find where to resume. `last` receives the newest file number and each
 * shard's last contiguous range, without entries. If no file is usable, returns ERROR_MISSING or
 * ERROR_CORRUPT but still sets last->number, which is 0 for an empty archive. The caller must
 * always close the writer. */
enum error_code archive_writer_open(struct archive_writer *writer, struct store *store,
                                    const char *dir, const struct store_list *list,
                                    uint64_t cluster_id, struct archive_file *last,
                                    struct error *error);
void archive_writer_close(struct archive_writer *writer);

/* Writes a new file. After a failure the file may or may not exist, so the caller must open a new
 * writer. */
enum error_code archive_writer_put(struct archive_writer *writer, const struct archive_file *file,
                                   struct error *error);

/* Performs any joins that are due and removes their inputs. Call it after each file. A failure
 * loses nothing, and the next call resumes the work. */
enum error_code archive_writer_join(struct archive_writer *writer, struct error *error);
