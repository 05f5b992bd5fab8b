/* The metadata of a shard's SSTables, copied for the child of a split. Clients wait while the child
 * opens, and with this copy it does not have to read any of the files. */
#include <stdlib.h>

#include "node/lsm/lsm_internal.h"

struct lsm_metadata {
    struct sstable *files; /* sorted by salt, which identifies the contents of a file */
    unsigned n;
    uint64_t legacy_checksum;   /* of the legacy file, or 0 if there is none */
    struct buffer legacy_pages; /* the checksums of its pages */
};

static int compare_salts(const void *a, const void *b) {
    uint64_t x = ((const struct sstable *)a)->meta.salt;
    uint64_t y = ((const struct sstable *)b)->meta.salt;
    return (x > y) - (x < y);
}

struct lsm_metadata *lsm_copy_metadata(struct lsm *lsm) {
    struct lsm_metadata *file_metadata = mem_zalloc(1, sizeof *file_metadata);
    pthread_mutex_lock(&lsm->lock);
    const struct lsm_version *version = lsm->current;
    file_metadata->files = mem_zalloc(version->n_parts + 1, sizeof *file_metadata->files);
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct sstable *file = &version->parts[i].file->sstable;
        if (version->parts[i].file->number != LEGACY_FILE) {
            file_metadata->files[file_metadata->n++] = sstable_copy_metadata(file);
        } else {
            file_metadata->legacy_checksum = file->meta.salt;
            buffer_assign(&file_metadata->legacy_pages, buffer_slice(&file->page_checksums));
        }
    }
    pthread_mutex_unlock(&lsm->lock);
    qsort(file_metadata->files, file_metadata->n, sizeof *file_metadata->files, compare_salts);
    return file_metadata;
}

void lsm_metadata_free(struct lsm_metadata *file_metadata) {
    if (file_metadata == NULL) {
        return;
    }
    for (unsigned i = 0; i < file_metadata->n; i++) {
        sstable_close(&file_metadata->files[i]);
    }
    buffer_free(&file_metadata->legacy_pages);
    mem_free(file_metadata->files);
    mem_free(file_metadata);
}

bool lsm_take_metadata(const struct lsm *lsm, const char *path, uint64_t salt,
                       struct sstable *file) {
    const struct lsm_metadata *file_metadata = lsm->options.file_metadata;
    const struct sstable wanted = {.meta.salt = salt};
    const struct sstable *found =
        file_metadata != NULL
            ? bsearch(&wanted, file_metadata->files, file_metadata->n, sizeof wanted, compare_salts)
            : NULL;
    if (found != NULL) {
        *file = sstable_copy_metadata(found);
        file->file.path = mem_strdup(path);
    }
    return found != NULL;
}

bool lsm_take_page_checksums(const struct lsm *lsm, uint64_t checksum, struct buffer *pages) {
    const struct lsm_metadata *file_metadata = lsm->options.file_metadata;
    if (file_metadata == NULL || checksum == 0 || file_metadata->legacy_checksum != checksum) {
        return false;
    }
    buffer_assign(pages, buffer_slice(&file_metadata->legacy_pages));
    return true;
}
