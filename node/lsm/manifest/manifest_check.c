/* The invariants of a manifest, which checked programs assert before they save one. A manifest that
 * breaks them would hide rows or values, although all of its checksums are valid. */
#include "base/assert.h"
#include "node/lsm/lsm_internal.h"

/* A lookup reads only one file of each run, so the parts of a run must not overlap. */
static void check_runs(const struct lsm_version *version) {
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct run_part *part = &version->parts[i];
        if (part->file->number == LEGACY_FILE) {
            /* No checksum covers the key range of this file, so the range may be corrupt. */
            ASSERT(part->run == version->parts[version->n_parts - 1].run);
            continue;
        }
        struct slice from = buffer_slice(&part->from);
        struct slice last = buffer_slice(&part->file->sstable.meta.last);
        ASSERT(slice_compare(buffer_slice(&part->file->sstable.meta.first), from) <= 0);
        ASSERT(slice_compare(from, last) <= 0);
        if (i + 1 < version->n_parts && part[1].run == part->run) {
            ASSERT(slice_compare(last, buffer_slice(&part[1].from)) < 0);
        }
    }
}

/* A value's number must identify its file. */
static void check_blob_ranges(const struct lsm_version *version) {
    uint64_t previous = 0;
    for (unsigned i = 0; i < version->n_values; i++) {
        const struct blob_file_meta *values = &version->values[i]->values;
        ASSERT(previous < values->first && values->first <= values->last);
        previous = values->last;
    }
}

/* A number above its counter would be issued again after a restart. */
static void check_counters(const struct lsm *lsm, const struct lsm_version *version) {
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct run_part *part = &version->parts[i];
        ASSERT(part->run <= lsm->last_run);
        ASSERT(part->file->number == LEGACY_FILE || part->file->number <= lsm->last_file);
    }
    for (unsigned i = 0; i < version->n_values; i++) {
        const struct lsm_file *file = version->values[i];
        ASSERT(file->values.last <= lsm->last_value);
        ASSERT(file->number == LEGACY_FILE || file->number <= lsm->last_file);
    }
}

/* The order of the runs decides which row of a key is the newest. */
static void check_flush(const struct lsm_version *current, const struct version_edit *edit) {
    ASSERT(!edit->has_compacted && edit->n_replaced == 0);
    ASSERT(edit->n_files == 0 || current->n_parts == 0 || edit->run > current->parts[0].run);
}

/* The output of a compaction takes the place of its input. */
static void check_compaction(const struct version_edit *edit) {
    ASSERT(!edit->has_compacted || (edit->oldest <= edit->run && edit->run <= edit->newest));
    for (unsigned i = 0; i < edit->n_values; i++) {
        const struct lsm_file *file = edit->values[i];
        ASSERT(file->number == LEGACY_FILE || version_edit_replaces(edit, file));
    }
}

void manifest_check(const struct lsm *lsm, const struct lsm_version *next) {
    check_runs(next);
    check_blob_ranges(next);
    check_counters(lsm, next);
    check_flush(lsm->current, &lsm->written);
    if (lsm->is_saving_compacted) {
        check_compaction(&lsm->compacted);
    }
}
