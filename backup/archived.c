#include "backup/archived.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"

/* Files are only roughly ordered by their entries: concurrent archivers can be a few files apart,
 * and a joined file precedes its leftover inputs. A replay therefore starts this many files before
 * the result of the binary search. */
enum { REPLAY_OVERLAP_FILES = 16 };
static_assert((int)REPLAY_OVERLAP_FILES > (int)ARCHIVE_JOIN_INPUTS_MAX,
              "a joined file is found, and not removed too early");

void archived_dir(char dir[ARCHIVED_DIR_SIZE], const char *cluster, uint64_t cluster_id) {
    snprintf(dir, ARCHIVED_DIR_SIZE, "archive/%s-%016" PRIx64 "/", cluster, cluster_id);
}

void archived_free(struct archived *archived) {
    buffer_free(&archived->bytes);
}

static bool is_archived(const char *name) {
    const char *base = strrchr(name, '/');
    uint64_t number;
    uint32_t writer;
    return archive_parse_name(base != NULL ? base + 1 : name, &number, &writer);
}

enum error_code archived_list(struct store *store, const char *dir, struct store_list *list,
                              struct error *error) {
    enum error_code code = store_list(store, dir, list, error);
    size_t n = 0;
    for (size_t i = 0; i < list->n; i++) {
        if (is_archived(list->entries[i].name)) {
            struct store_entry entry = list->entries[i];
            list->entries[i] = list->entries[n];
            list->entries[n++] = entry;
        }
    }
    while (list->n > n) {
        mem_free(list->entries[--list->n].name);
    }
    return code;
}

enum error_code archived_get(struct store *store, const char *name, uint64_t cluster_id,
                             struct archived *archived, struct error *error) {
    archived->bytes.size = 0;
    enum error_code code = store_get(store, name, ARCHIVE_FILE_BYTES_MAX, &archived->bytes, error);
    code = code == ERROR_NONE ? archive_read(buffer_slice(&archived->bytes), &archived->file, error)
                              : code;
    if (code == ERROR_NONE && archived->file.cluster_id != cluster_id) {
        code = error_set(error, ERROR_MISMATCH,
                         "the archive file belongs to another cluster, with ID %016" PRIx64,
                         archived->file.cluster_id);
    }
    return code == ERROR_NONE ? code : error_wrap(error, "%s", name);
}

/* --- what a backup needs ---------------------------------------------------------------------- */

/* Returns true if the backup already contains all entries up to the end of this file. Shards that
 * the backup lacks need no check, because their entries follow a split that it also lacks. */
static bool is_covered_by_backup(const struct archive_file *file,
                                 const struct backup_manifest *backup) {
    for (unsigned i = 0; i < file->n_shards && i < backup->n_shards; i++) {
        if (file->parts[i].last > backup->shards[i].index) {
            return false;
        }
    }
    return true;
}

enum error_code archived_get_header(struct store *store, const char *name,
                                    struct archive_file *file, struct error *error) {
    struct buffer head = {0};
    enum error_code code =
        store_get_first_bytes(store, name, ARCHIVE_HEADER_SIZE_MAX, &head, error);
    if (code == ERROR_NONE) {
        code = archive_read_header(buffer_slice(&head), file, error);
        code = code == ERROR_NONE ? code : error_wrap(error, "%s", name);
    }
    buffer_free(&head);
    return code;
}

static enum error_code probe_file_coverage(struct store *store, const struct store_list *list,
                                           size_t at, const struct backup_manifest *backup,
                                           bool *past, struct error *error) {
    struct archive_file *file = mem_alloc(sizeof *file);
    enum error_code code = archived_get_header(store, list->entries[at].name, file, error);
    *past = code == ERROR_NONE && is_covered_by_backup(file, backup);
    mem_free(file);
    return code == ERROR_CORRUPT ? ERROR_NONE : code; /* starting too early is harmless */
}

enum error_code archived_find(struct store *store, const struct store_list *list,
                              const struct backup_manifest *backup, size_t *first,
                              struct error *error) {
    size_t low = 0;
    size_t high = list->n;
    enum error_code code = ERROR_NONE;
    while (low < high && code == ERROR_NONE) {
        size_t middle = low + (high - low) / 2;
        bool past;
        code = probe_file_coverage(store, list, middle, backup, &past, error);
        if (past) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *first = low > REPLAY_OVERLAP_FILES ? low - REPLAY_OVERLAP_FILES : 0;
    return code;
}

enum error_code archived_list_obsolete(struct store *store, const struct backup_manifest *oldest,
                                       struct store_list *list, struct error *error) {
    char dir[ARCHIVED_DIR_SIZE];
    size_t first = 0;
    archived_dir(dir, oldest->cluster, strtoull(oldest->cluster_id, NULL, 16));
    enum error_code code = archived_list(store, dir, list, error);
    /* The overlap also keeps the newest file, which tells an archiver where to continue. */
    code = code == ERROR_NONE ? archived_find(store, list, oldest, &first, error) : code;
    while (list->n > first) {
        mem_free(list->entries[--list->n].name);
    }
    return code;
}
