/* The archived entries of a cluster in their place: files of backup/format/archive.h below
 * `archive/NAME-ID/`. */
#pragma once

#include "backup/format/archive.h"
#include "backup/format/backup.h"
#include "backup/store/store.h"

enum { ARCHIVED_DIR_SIZE = BACKUP_NAME_SIZE + 32 };

/* What the largest file may have: a writer ends one at ARCHIVED_SIZE, unless the last entries that
 * it read are larger. */
#define ARCHIVED_SIZE (8 * MIB)
#define ARCHIVED_SIZE_MAX (ARCHIVED_SIZE + 2 * LIMIT_ENTRY_SIZE + MIB)

enum { ARCHIVE_JOINED = 12 /* at most so many files become one, see backup/archive_writer.h */ };

/* "archive/NAME-ID/" */
void archived_dir(char dir[ARCHIVED_DIR_SIZE], const char *cluster, uint64_t cluster_id);

/* A file with the memory that its entries point into. */
struct archived {
    struct archive_file file;
    struct buffer bytes;
};
void archived_free(struct archived *archived);

/* Names of the files, oldest first; others are passed over. The caller frees the list. */
enum error_code archived_list(struct store *store, const char *dir, struct store_list *list,
                              struct error *error);
/* ERROR_MISMATCH: it is another cluster's. The caller frees `archived` after a failure, too. */
enum error_code archived_get(struct store *store, const char *name, uint64_t cluster_id,
                             struct archived *archived, struct error *error);
/* Reads only the header of a file. */
enum error_code archived_get_head(struct store *store, const char *name, struct archive_file *file,
                                  struct error *error);
/* The first file that a restore needs for what follows the backup: an index of the list. */
enum error_code archived_find(struct store *store, const struct store_list *list,
                              const struct backup_manifest *backup, size_t *first,
                              struct error *error);
/* Removes what nobody needs who keeps this backup and newer ones. */
enum error_code archived_forget(struct store *store, const struct backup_manifest *oldest,
                                struct error *error);
