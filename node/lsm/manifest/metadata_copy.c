/* The metadata of a shard's SSTables, copied for the child of a split. Clients wait while the child
 * opens, and with this copy it does not have to read any of the files. */
#include <stdlib.h>

#include "node/lsm/lsm_internal.h"

struct lsm_metadata {
    struct sstable *files; /* sorted by salt, which identifies the contents of a file */
    unsigned n;
};

static int compare_salts(const void *a, const void *b) {
    uint64_t x = ((const struct sstable *)a)->meta.salt;
    uint64_t y = ((const struct sstable *)b)->meta.salt;
    return (x > y) - (x < y);
}

struct lsm_metadata *lsm_copy_metadata(struct lsm *lsm) {
    struct lsm_metadata *spares = mem_zalloc(1, sizeof *spares);
    pthread_mutex_lock(&lsm->lock);
    const struct lsm_version *version = lsm->current;
    spares->files = mem_zalloc(version->n_parts + 1, sizeof *spares->files);
    for (unsigned i = 0; i < version->n_parts; i++) {
        if (version->parts[i].file->number != LEGACY_FILE) {
            spares->files[spares->n++] = sstable_copy_metadata(&version->parts[i].file->sstable);
        }
    }
    pthread_mutex_unlock(&lsm->lock);
    qsort(spares->files, spares->n, sizeof *spares->files, compare_salts);
    return spares;
}

void lsm_metadata_free(struct lsm_metadata *spares) {
    if (spares == NULL) {
        return;
    }
    for (unsigned i = 0; i < spares->n; i++) {
        sstable_close(&spares->files[i]);
    }
    mem_free(spares->files);
    mem_free(spares);
}

bool lsm_take_metadata(const struct lsm *lsm, const char *path, uint64_t salt,
                       struct sstable *file) {
    const struct lsm_metadata *spares = lsm->options.spares;
    const struct sstable wanted = {.meta.salt = salt};
    const struct sstable *found =
        spares != NULL ? bsearch(&wanted, spares->files, spares->n, sizeof wanted, compare_salts)
                       : NULL;
    if (found != NULL) {
        *file = sstable_copy_metadata(found);
        file->file.path = mem_strdup(path);
    }
    return found != NULL;
}
