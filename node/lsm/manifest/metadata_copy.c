/* The metadata of a shard's SSTables, copied for the child of a split. Clients wait while the child
 * opens, and with this copy it does not have to read any of the files. */
#include <stdlib.h>

#include "node/lsm/lsm_internal.h"

struct rows_spares {
    struct sorted_file *files; /* sorted by salt, which identifies the contents of a file */
    unsigned n;
};

static int compare_salts(const void *a, const void *b) {
    uint64_t x = ((const struct sorted_file *)a)->about.salt;
    uint64_t y = ((const struct sorted_file *)b)->about.salt;
    return (x > y) - (x < y);
}

struct rows_spares *rows_open_spares(struct rows *rows) {
    struct rows_spares *spares = mem_zalloc(1, sizeof *spares);
    pthread_mutex_lock(&rows->lock);
    const struct row_list *list = rows->list;
    spares->files = mem_zalloc(list->n_parts + 1, sizeof *spares->files);
    for (unsigned i = 0; i < list->n_parts; i++) {
        if (list->parts[i].file->number != OLD_FORM) {
            spares->files[spares->n++] = sorted_copy_metadata(&list->parts[i].file->rows);
        }
    }
    pthread_mutex_unlock(&rows->lock);
    qsort(spares->files, spares->n, sizeof *spares->files, compare_salts);
    return spares;
}

void rows_spares_free(struct rows_spares *spares) {
    if (spares == NULL) {
        return;
    }
    for (unsigned i = 0; i < spares->n; i++) {
        sorted_close(&spares->files[i]);
    }
    mem_free(spares->files);
    mem_free(spares);
}

bool rows_take_spare(const struct rows *rows, const char *path, uint64_t salt,
                     struct sorted_file *file) {
    const struct rows_spares *spares = rows->options.spares;
    const struct sorted_file wanted = {.about.salt = salt};
    const struct sorted_file *found =
        spares != NULL ? bsearch(&wanted, spares->files, spares->n, sizeof wanted, compare_salts)
                       : NULL;
    if (found != NULL) {
        *file = sorted_copy_metadata(found);
        file->file.path = mem_strdup(path);
    }
    return found != NULL;
}
