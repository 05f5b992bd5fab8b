/* Lists, reads and prunes a cluster's archive files (backup/format/archive.h), which are stored
 * under `archive/NAME-ID/` in the backup target. */
#pragma once

#include "backup/format/archive.h"
#include "backup/format/backup.h"
#include "backup/store/store.h"

enum { ARCHIVED_DIR_SIZE = BACKUP_NAME_SIZE + 32 };

/* An archiver ends a file at ARCHIVE_FILE_TARGET_BYTES. Large final entries can extend it to
 * ARCHIVE_FILE_BYTES_MAX. */
#define ARCHIVE_FILE_TARGET_BYTES (8 * MIB)
#define ARCHIVE_FILE_BYTES_MAX (ARCHIVE_FILE_TARGET_BYTES + 2 * LIMIT_ENTRY_SIZE + MIB)

enum { ARCHIVE_JOIN_INPUTS_MAX = 12 /* maximum inputs per join; see backup/archive_writer.h */ };

/* "archive/NAME-ID/" */
void archived_dir(char dir[ARCHIVED_DIR_SIZE], const char *cluster, uint64_t cluster_id);

/* A file with the memory that its entries point into. */
struct archived {
    struct archive_file file;
    struct buffer bytes;
};
void archived_free(struct archived *archived);

/* Lists the archive files, oldest first, ignoring other files. The caller frees the list. */
enum error_code archived_list(struct store *store, const char *dir, struct store_list *list,
                              struct error *error);
/* Reads a file. Fails with ERROR_MISMATCH if it belongs to another cluster. The caller must free
 * `archived`, even on failure. */
enum error_code archived_get(struct store *store, const char *name, uint64_t cluster_id,
                             struct archived *archived, struct error *error);
/* Reads only the header of a file. */
enum error_code archived_get_header(struct store *store, const char *name,
                                    struct archive_file *file, struct error *error);
/* Sets *first to the position in `list` at which a replay on top of `backup` must start. */
enum error_code archived_find(struct store *store, const struct store_list *list,
                              const struct backup_manifest *backup, size_t *first,
                              struct error *error);
/* Lists the files that neither this backup nor a newer one needs. The caller frees the list.
 * ERROR_MISSING means that an archiver has merged files meanwhile. */
enum error_code archived_list_obsolete(struct store *store, const struct backup_manifest *oldest,
                                       struct store_list *list, struct error *error);
