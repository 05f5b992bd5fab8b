/* How an archiver writes files of backup/format/archive.h. Each has only what is new, and none is
 * written over, since some stores keep every version. Small files are joined later, since stores
 * bill each request and a restore reads file after file: twelve become one, twelve such ones again,
 * and so on, until one has 4 MiB or stands for more than a thousand.
 *
 * A joined file has the number of the first one that it holds. So it is read before whatever
 * follows any of them, and they can go: a file is removed only when the same archiver has written
 * another that has all of it. The newest file always stays, which tells where to go on. Whoever
 * ends in between leaves entries twice, which readers pass over.
 *
 * The last part of a name, WRITER, is random but for its last three bits: 0 as written, 2, 4 and 6
 * after one, two and three times of joining. Earlier releases write odd numbers, and write such a
 * file over as it grows: it is left alone. */
#pragma once

#include "backup/archived.h"

enum { ARCHIVE_PIECES = 48 };
#define ARCHIVE_FULL (4 * MIB)

/* A file that is there and may still be joined, with its entries. */
struct archive_piece_file;

struct archive_writer {
    struct store *store;
    char dir[ARCHIVED_DIR_SIZE];
    uint32_t id;
    struct archive_piece_file *pieces[ARCHIVE_PIECES]; /* the oldest first */
    unsigned n;
    struct store_list joined; /* files that another one holds now */
};

/* Reads the newest files: `last` gets the newest one's number, and for each shard up to where the
 * archive goes without a gap; it has no entries. ERROR_MISSING or ERROR_CORRUPT: there is no good
 * one, but last->number is that of the newest, 0 without any. In any case the caller closes the
 * writer. */
enum error_code archive_writer_open(struct archive_writer *writer, struct store *store,
                                    const char *dir, const struct store_list *list,
                                    uint64_t cluster_id, struct archive_file *last,
                                    struct error *error);
void archive_writer_close(struct archive_writer *writer);

/* Writes a new file. After a failure nobody knows whether it is there, and another writer is to be
 * opened. */
enum error_code archive_writer_put(struct archive_writer *writer, const struct archive_file *file,
                                   struct error *error);

/* Joins what is to be joined, and removes what was. To be called after each file; a failure loses
 * nothing, and the next call goes on. */
enum error_code archive_writer_join(struct archive_writer *writer, struct error *error);
