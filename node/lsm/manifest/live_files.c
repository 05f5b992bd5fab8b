/* Names, opens and releases the SSTables and blob files of a tree. */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/number.h"
#include "node/lsm/file/page_checksums.h"
#include "node/lsm/lsm_internal.h"
#include "os/files.h"

static const char *const kind_names[] = {[FILE_SSTABLE] = "-rows-", [FILE_BLOB] = "-values-"};

char *lsm_file_path(const struct lsm *lsm, enum file_kind kind, uint64_t number) {
    return bundle_path(lsm->path, kind, number);
}

uint64_t lsm_next_file(struct lsm *lsm) {
    pthread_mutex_lock(&lsm->lock);
    uint64_t number = ++lsm->last_file;
    pthread_mutex_unlock(&lsm->lock);
    return number;
}

static uint64_t remaining_budget(uint64_t most, uint64_t taken) {
    return most > taken ? most - taken : 0;
}

/* A file never gives memory back, so the oldest run leaves some for the newer ones. Those are
 * searched first and usually miss, whereas the oldest run's filters help only with absent keys. */
static struct sstable_budget sstable_memory_budget(struct lsm *lsm, bool is_oldest) {
    pthread_mutex_lock(&lsm->lock);
    uint64_t most = lsm->options.filter_bytes;
    uint64_t taken = lsm->filter_bytes;
    pthread_mutex_unlock(&lsm->lock);
    return (struct sstable_budget){
        .index_bytes = remaining_budget(is_oldest ? most - most / 8 : most, taken),
        .all_bytes = remaining_budget(is_oldest ? most / 2 : most, taken)};
}

void lsm_set_filter_budget(struct lsm *lsm, uint64_t bytes) {
    pthread_mutex_lock(&lsm->lock);
    lsm->options.filter_bytes = bytes;
    pthread_mutex_unlock(&lsm->lock);
}

static enum error_code open_legacy(const struct lsm *lsm, const char *path, uint64_t checksum,
                                   struct sstable *file, struct error *error) {
    enum error_code code = legacy_table_open(file, path, error);
    if (code == ERROR_NONE && !lsm_take_page_checksums(lsm, checksum, &file->page_checksums)) {
        code = legacy_table_check(path, &checksum, &file->page_checksums, error);
    }
    if (code != ERROR_NONE) {
        sstable_close(file);
        return code;
    }
    file->meta.salt = checksum;
    page_checksums_enforce(&file->file, buffer_slice(&file->page_checksums));
    return ERROR_NONE;
}

enum error_code lsm_open_sstable(struct lsm *lsm, uint64_t number, uint64_t salt, bool is_oldest,
                                 struct lsm_file **file, struct error *error) {
    char *path = lsm_file_path(lsm, FILE_SSTABLE, number);
    struct lsm_file *opened = mem_zalloc(1, sizeof *opened);
    opened->number = number;
    opened->refs = 1;
    opened->lacks_filter = lsm->options.defers_filters && number != LEGACY_FILE;
    const struct sstable_budget none = {0};
    const struct sstable_budget room =
        opened->lacks_filter ? none : sstable_memory_budget(lsm, is_oldest);
    enum error_code code = ERROR_NONE;
    if (number == LEGACY_FILE) {
        code = open_legacy(lsm, path, salt, &opened->sstable, error);
    } else if (!lsm_take_metadata(lsm, path, salt, &opened->sstable)) {
        code = sstable_open(&opened->sstable, path, salt, room, error);
    }
    mem_free(path);
    *file = NULL;
    if (code != ERROR_NONE) {
        mem_free(opened);
        return code;
    }
    if (number != LEGACY_FILE) {
        sstable_use_cache(&opened->sstable, lsm->options.files);
    }
    pthread_mutex_lock(&lsm->lock);
    lsm->filter_bytes += sstable_memory(&opened->sstable);
    pthread_mutex_unlock(&lsm->lock);
    *file = opened;
    return ERROR_NONE;
}

/* Errors are ignored here, and corruption is left for later reads to detect. */
bool lsm_load_filter(struct lsm *lsm) {
    const struct lsm_version *version = lsm->current;
    unsigned i = lsm->may_lack_filters ? 0 : version->n_parts;
    while (i < version->n_parts && !version->parts[i].file->lacks_filter) {
        i++;
    }
    if (i == version->n_parts) {
        lsm->may_lack_filters = false;
        return false;
    }
    struct lsm_file *file = version->parts[i].file;
    file->lacks_filter = false;
    (void)sstable_load_filter(
        &file->sstable, sstable_memory_budget(lsm, i >= version->runs[version->n_runs - 1]), NULL);
    pthread_mutex_lock(&lsm->lock);
    lsm->filter_bytes += sstable_memory(&file->sstable);
    pthread_mutex_unlock(&lsm->lock);
    return true;
}

void lsm_note_written(struct lsm *lsm, uint64_t bytes) {
    pthread_mutex_lock(&lsm->lock);
    lsm->written_bytes += bytes;
    pthread_mutex_unlock(&lsm->lock);
}

struct lsm_file *lsm_blob_file_new(uint64_t number, struct blob_file_meta meta) {
    struct lsm_file *file = mem_zalloc(1, sizeof *file);
    file->number = number;
    file->refs = 1;
    file->values = meta;
    return file;
}

enum error_code lsm_open_blob_file(struct lsm *lsm, struct lsm_file *file, struct error *error) {
    char *path = lsm_file_path(lsm, FILE_BLOB, file->number);
    enum error_code code = ERROR_NONE;
    if (lsm->options.defers_filters && file->number != LEGACY_FILE) {
        blob_file_open_lazily(&file->blob_file, path, file->values.salt, lsm->options.files);
    } else if ((code = blob_file_open(&file->blob_file, path, file->values.salt, error)) ==
               ERROR_NONE) {
        blob_file_use_cache(&file->blob_file, lsm->options.files);
    }
    mem_free(path);
    return code;
}

/* ---- removing ---- */

static void release_file(struct lsm *lsm, struct lsm_file *file) {
    enum file_kind kind = file->values.last != 0 ? FILE_BLOB : FILE_SSTABLE;
    ASSERT(file->refs == 0);
    bool is_reusable = kind == FILE_SSTABLE && file->number != LEGACY_FILE;
    uint64_t reusable_bytes = is_reusable ? file->sstable.meta.bytes : 0;
    pthread_mutex_lock(&lsm->lock);
    lsm->filter_bytes -= sstable_memory(&file->sstable);
    pthread_mutex_unlock(&lsm->lock);
    sstable_close(&file->sstable);
    blob_file_close(&file->blob_file);
    /* The file must be unmapped first: another thread may truncate or recycle it at once. */
    if (file->is_dropped) {
        lsm_remove_later(lsm, lsm_file_path(lsm, kind, file->number), reusable_bytes);
    }
    buffer_free(&file->dead);
    expiry_positions_free(&file->due);
    mem_free(file);
}

void lsm_release_files(struct lsm *lsm, struct lsm_file *gone) {
    while (gone != NULL) {
        struct lsm_file *next = gone->next;
        release_file(lsm, gone);
        gone = next;
    }
}

void lsm_discard_edit(struct lsm *lsm, struct version_edit *edit) {
    struct lsm_file *gone = NULL;
    for (unsigned i = 0; i < edit->n_files; i++) {
        edit->files[i]->is_dropped = true;
    }
    for (unsigned i = 0; i < edit->n_values; i++) {
        edit->values[i]->is_dropped = true;
    }
    pthread_mutex_lock(&lsm->lock);
    version_edit_free(edit, &gone);
    pthread_mutex_unlock(&lsm->lock);
    lsm_release_files(lsm, gone);
}

void lsm_close_obsolete(struct lsm *lsm) {
    pthread_mutex_lock(&lsm->lock);
    struct lsm_file *gone = lsm->gone;
    lsm->gone = NULL;
    pthread_mutex_unlock(&lsm->lock);
    lsm_release_files(lsm, gone);
}

/* The files of the manifest, for binary search. */
struct listed_files {
    struct lsm *lsm;
    uint64_t *ids;
    size_t n;
};

static uint64_t id_of(enum file_kind kind, uint64_t number) {
    return number << 1 | (kind == FILE_BLOB);
}

static bool is_listed(const struct listed_files *listed, enum file_kind kind, uint64_t number) {
    uint64_t id = id_of(kind, number);
    return bsearch(&id, listed->ids, listed->n, sizeof id, number_compare) != NULL;
}

/* Returns false if the suffix is not that of an SSTable or a blob file. */
static bool parse_name(const char *suffix, enum file_kind *kind, uint64_t *number) {
    for (*kind = FILE_SSTABLE; *kind <= FILE_BLOB; (*kind)++) {
        size_t size = strlen(kind_names[*kind]);
        if (strncmp(suffix, kind_names[*kind], size) == 0 && suffix[size] != '\0') {
            *number = strtoull(suffix + size, NULL, 10);
            return true;
        }
    }
    return false;
}

static enum error_code check_name(void *data, const char *path, struct error *error) {
    const struct listed_files *listed = data;
    struct lsm *lsm = listed->lsm;
    enum file_kind kind;
    uint64_t number;
    (void)error;
    if (!parse_name(path + strlen(lsm->path), &kind, &number)) {
        return ERROR_NONE;
    }
    lsm->last_file = number > lsm->last_file ? number : lsm->last_file;
    if (is_listed(listed, kind, number)) {
        return ERROR_NONE;
    }
    if (number == LEGACY_FILE) {
        (void)files_remove(path, "", NULL); /* a new file may need the name soon */
    } else {
        lsm_remove_later(lsm, mem_strdup(path), 0);
    }
    return ERROR_NONE;
}

void lsm_stats(struct lsm *lsm, struct lsm_stats *figures) {
    pthread_mutex_lock(&lsm->lock);
    const struct lsm_version *version = lsm->current;
    *figures = (struct lsm_stats){.runs = version->n_runs,
                                  .files = version->n_parts + version->n_values,
                                  .filter_bytes = lsm->filter_bytes,
                                  .written_bytes = lsm->written_bytes};
    for (unsigned i = 0; i < version->n_parts; i++) {
        figures->file_bytes += version->parts[i].file->sstable.meta.bytes;
    }
    for (unsigned i = 0; i < version->n_values; i++) {
        figures->file_bytes += version->values[i]->values.value_bytes;
    }
    pthread_mutex_unlock(&lsm->lock);
}

enum error_code lsm_remove_unlisted(struct lsm *lsm, struct error *error) {
    const struct lsm_version *version = lsm->current;
    struct listed_files listed = {.lsm = lsm};
    listed.ids = mem_zalloc(version->n_parts + version->n_values + 1, sizeof *listed.ids);
    for (unsigned i = 0; i < version->n_parts; i++) {
        listed.ids[listed.n++] = id_of(FILE_SSTABLE, version->parts[i].file->number);
    }
    for (unsigned i = 0; i < version->n_values; i++) {
        listed.ids[listed.n++] = id_of(FILE_BLOB, version->values[i]->number);
    }
    qsort(listed.ids, listed.n, sizeof *listed.ids, number_compare);
    enum error_code code = files_visit(lsm->path, "-", check_name, &listed, error);
    mem_free(listed.ids);
    return code;
}

enum error_code lsm_remove_files(const char *path, struct error *error) {
    struct lsm_version none = {0};
    struct lsm lsm = {.path = mem_strdup(path), .current = &none};
    int rc = pthread_mutex_init(&lsm.lock, NULL);
    ASSERT(rc == 0);
    enum error_code code = lsm_remove_unlisted(&lsm, error);
    while (lsm_remove_obsolete_step(&lsm, 0)) {
    }
    (void)pthread_mutex_destroy(&lsm.lock);
    mem_free(lsm.path);
    return code;
}

struct move {
    const char *from;
    const char *to;
    enum error_code (*how)(const char *from, const char *to, struct error *error);
};

static enum error_code move_one(void *data, const char *path, struct error *error) {
    const struct move *move = data;
    enum file_kind kind;
    uint64_t number;
    if (!parse_name(path + strlen(move->from), &kind, &number)) {
        return ERROR_NONE;
    }
    char *to = bundle_path(move->to, kind, number);
    enum error_code code = move->how(path, to, error);
    mem_free(to);
    return code;
}

static enum error_code move_all(struct move move, struct error *error) {
    enum error_code code = files_visit(move.from, "-", move_one, &move, error);
    return code == ERROR_NONE ? files_sync_directory_of(move.to, error) : code;
}

enum error_code lsm_move_files(const char *from, const char *to, struct error *error) {
    return move_all((struct move){.from = from, .to = to, .how = files_rename}, error);
}

enum error_code lsm_share_files(const char *from, const char *to, struct error *error) {
    return move_all((struct move){.from = from, .to = to, .how = files_link_or_copy}, error);
}

enum error_code lsm_read_blob(struct lsm *lsm, uint64_t number, struct buffer *value,
                              struct error *error) {
    struct lsm_file *file = version_blob_file(lsm->current, number);
    return file != NULL ? blob_file_read(&file->blob_file, number, value, error)
                        : error_set(error, ERROR_CORRUPT,
                                    "%s is corrupt: a key refers to large value %llu, which is in "
                                    "none of the shard's blob files; see docs/corruption.md",
                                    lsm->path, (unsigned long long)number);
}

bool lsm_is_cleared(const struct lsm *lsm, uint64_t project, uint64_t epoch) {
    return clears_have(&lsm->cleared, project, epoch) ||
           clears_have(&lsm->frozen_clears, project, epoch) ||
           clears_have(&lsm->clears, project, epoch);
}
