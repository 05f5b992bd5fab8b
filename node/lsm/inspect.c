#include "node/lsm/inspect.h"

#include "node/lsm/iterator/merging_iterator.h"

struct inspection {
    struct lsm *lsm;
    const struct lsm_inspector *inspector;
    struct blob_file *blobs; /* one for each of the current version, opened on first use */
    struct buffer value;
    struct error error;
    bool has_failed;
};

void lsm_inspect_changes(const struct lsm *lsm,
                         void (*visit)(void *data, const struct memtable_row *kept), void *data) {
    for (size_t i = 0; i < lsm->memtable.n_buckets; i++) {
        for (const struct memtable_row *kept = lsm->memtable.buckets[i]; kept != NULL;
             kept = kept->next_in_bucket) {
            if (kept->is_changed) {
                visit(data, kept);
            }
        }
    }
}

const struct memtable_row *lsm_inspect_cached(const struct lsm *lsm, struct internal_key place) {
    return memtable_peek(&lsm->memtable, place);
}

struct lsm_extent lsm_inspect_extent(const struct lsm *lsm) {
    const struct lsm_version *version = lsm->current;
    struct lsm_extent extent = {.cached_rows = lsm->memtable.count,
                                .files = version->n_parts + version->n_values};
    for (unsigned i = 0; i < version->n_parts; i++) {
        extent.stored_rows += version->parts[i].file->sstable.meta.rows;
    }
    return extent;
}

static bool read_blob(struct inspection *inspection, uint64_t number) {
    const struct lsm_version *version = inspection->lsm->current;
    unsigned at = version_blob_index(version, number);
    if (at == version->n_values || version->values[at]->number == LEGACY_FILE) {
        return false;
    }
    struct blob_file *file = &inspection->blobs[at];
    enum error_code code = ERROR_NONE;
    if (file->file.path == NULL) {
        char *path = lsm_file_path(inspection->lsm, FILE_BLOB, version->values[at]->number);
        code = blob_file_open(file, path, version->values[at]->values.salt, &inspection->error);
        mem_free(path);
    }
    inspection->value.size = 0;
    return code == ERROR_NONE &&
           blob_file_read(file, number, &inspection->value, &inspection->error) == ERROR_NONE;
}

static bool is_wanted(const struct inspection *inspection, struct internal_key place) {
    return inspection->inspector->wants_project(inspection->inspector->data, place.project) &&
           !lsm_is_cleared(inspection->lsm, place.project, place.epoch);
}

static void visit_row(struct inspection *inspection, struct internal_key place,
                      const struct row *row, struct slice value, bool is_in_blob) {
    inspection->has_failed =
        inspection->has_failed || (is_in_blob && !read_blob(inspection, row->large));
    if (!inspection->has_failed) {
        inspection->inspector->visit(inspection->inspector->data, place, row,
                                     is_in_blob ? buffer_slice(&inspection->value) : value);
    }
}

static void visit_change(void *data, const struct memtable_row *kept) {
    const struct internal_key place = memtable_row_internal_key(kept);
    if (kept->row.exists && is_wanted(data, place)) {
        visit_row(data, place, &kept->row, memtable_row_value(kept), !kept->has_value);
    }
}

static void visit_files(struct inspection *inspection) {
    struct lsm *lsm = inspection->lsm;
    struct merging_iterator merger = {.lsm = lsm};
    struct buffer next = {0};
    for (unsigned run = 0; run < lsm->current->n_runs; run++) {
        merging_iterator_add_run(&merger, lsm->current, run);
    }
    enum error_code code =
        merging_iterator_seek(&merger, (struct slice){0}, false, &inspection->error);
    while (code == ERROR_NONE && merger.row != NULL) {
        const struct sstable_row *stored = merger.row;
        const struct internal_key place = internal_key_decode(stored->key);
        if (!inspection->inspector->wants_project(inspection->inspector->data, place.project)) {
            internal_key_encode(&next, (struct internal_key){.project = place.project + 1});
            code = merging_iterator_seek(&merger, buffer_slice(&next), false, &inspection->error);
            continue;
        }
        const struct memtable_row *kept = lsm_inspect_cached(lsm, place);
        if (stored->row.exists && (kept == NULL || !kept->is_changed) &&
            is_wanted(inspection, place)) {
            visit_row(inspection, place, &stored->row, stored->value, stored->row.large != 0);
        }
        code = merging_iterator_next(&merger, &inspection->error);
    }
    inspection->has_failed = inspection->has_failed || code != ERROR_NONE;
    buffer_free(&next);
    merging_iterator_free(&merger);
}

bool lsm_inspect_rows(struct lsm *lsm, const struct lsm_inspector *inspector) {
    for (unsigned i = 0; i < lsm->current->n_parts; i++) {
        if (lsm->current->parts[i].file->number == LEGACY_FILE) {
            return false;
        }
    }
    unsigned n_blobs = lsm->current->n_values;
    struct inspection inspection = {
        .lsm = lsm, .inspector = inspector, .blobs = mem_zalloc(n_blobs, sizeof(struct blob_file))};
    lsm_inspect_changes(lsm, visit_change, &inspection);
    visit_files(&inspection);
    for (unsigned i = 0; i < n_blobs; i++) {
        blob_file_close(&inspection.blobs[i]);
    }
    mem_free(inspection.blobs);
    buffer_free(&inspection.value);
    return !inspection.has_failed;
}
