#include "node/lsm/manifest/version.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/search.h"
#include "node/lsm/row/key_prefix.h"

/* ---- changes ---- */

static void add_pointer(struct lsm_file ***files, unsigned *n, struct lsm_file *file) {
    *files = mem_realloc(*files, (*n + 1) * sizeof **files);
    (*files)[(*n)++] = file;
}

void version_edit_add_sstable(struct version_edit *edit, struct lsm_file *file) {
    add_pointer(&edit->files, &edit->n_files, file);
}

void version_edit_add_blob_file(struct version_edit *edit, struct lsm_file *file) {
    add_pointer(&edit->values, &edit->n_values, file);
}

void version_edit_replace_blobs(struct version_edit *edit, struct value_range range) {
    edit->replaced = mem_realloc(edit->replaced, (edit->n_replaced + 1) * sizeof range);
    edit->replaced[edit->n_replaced++] = range;
}

bool version_edit_replaces(const struct version_edit *edit, const struct lsm_file *file) {
    for (unsigned i = 0; i < edit->n_replaced; i++) {
        const struct value_range *range = &edit->replaced[i];
        if (file->values.first >= range->first && file->values.first <= range->last) {
            return true;
        }
    }
    return false;
}

void version_edit_free(struct version_edit *edit, struct lsm_file **gone) {
    for (unsigned i = 0; i < edit->n_files; i++) {
        lsm_file_unref(edit->files[i], gone);
    }
    for (unsigned i = 0; i < edit->n_values; i++) {
        lsm_file_unref(edit->values[i], gone);
    }
    buffer_free(&edit->until);
    buffer_free(&edit->since);
    buffer_free(&edit->dead);
    mem_free(edit->replaced);
    mem_free(edit->files);
    mem_free(edit->values);
    *edit = (struct version_edit){0};
}

/* ---- building versions ---- */

void version_add_part(struct lsm_version *version, struct lsm_file *file, uint64_t run,
                      struct slice from) {
    version->parts = mem_realloc(version->parts, (version->n_parts + 1) * sizeof *version->parts);
    struct run_part *part = &version->parts[version->n_parts++];
    *part = (struct run_part){.file = file, .run = run};
    buffer_append_slice(&part->from, from);
}

void version_add_blob_file(struct lsm_version *version, struct lsm_file *file) {
    add_pointer(&version->values, &version->n_values, file);
}

bool run_part_is_whole(const struct run_part *part) {
    return slice_equal(buffer_slice(&part->from), buffer_slice(&part->file->sstable.meta.first));
}

int run_part_compare(const void *a, const void *b) {
    const struct run_part *x = a;
    const struct run_part *y = b;
    return x->run != y->run ? (x->run < y->run) - (x->run > y->run)
                            : slice_compare(buffer_slice(&x->from), buffer_slice(&y->from));
}

static int compare_values(const void *a, const void *b) {
    const struct lsm_file *x = *(struct lsm_file *const *)a;
    const struct lsm_file *y = *(struct lsm_file *const *)b;
    return (x->values.first > y->values.first) - (x->values.first < y->values.first);
}

static int compare_intervals(const void *a, const void *b) {
    const struct key_interval *x = a;
    const struct key_interval *y = b;
    return slice_compare(x->from, y->from);
}

static void build_intervals(struct lsm_version *version) {
    size_t n = version->n_parts;
    version->intervals = mem_realloc(version->intervals, n * sizeof *version->intervals);
    version->interval_files =
        mem_realloc(version->interval_files, n * version->n_runs * sizeof *version->interval_files);
    for (size_t i = 0; i < n; i++) {
        version->intervals[i] =
            (struct key_interval){.from = buffer_slice(&version->parts[i].from)};
    }
    qsort(version->intervals, n, sizeof *version->intervals, compare_intervals);
    for (size_t i = 0; i < n; i++) {
        struct key_interval *interval = &version->intervals[i];
        struct lsm_file **files = &version->interval_files[i * version->n_runs];
        interval->files = files;
        for (unsigned run = 0; run < version->n_runs; run++) {
            const struct run_part *part = version_find(version, run, interval->from);
            if (part != NULL) {
                files[interval->n_files++] = part->file;
            }
        }
    }
}

static void make_heads(struct lsm_version *version) {
    size_t n = version->n_parts;
    version->common = version->intervals[0].from;
    version->common.size = key_common_prefix_size(version->common, version->intervals[n - 1].from);
    version->heads = mem_realloc(version->heads, n * sizeof *version->heads);
    for (size_t i = 0; i < n; i++) {
        version->heads[i] = key_head(version->intervals[i].from, version->common.size);
    }
}

void version_finish(struct lsm_version *version) {
    version->runs = mem_realloc(version->runs, (version->n_parts + 1) * sizeof *version->runs);
    version->n_runs = 0;
    version->tombstones = 0;
    if (version->n_parts > 0) {
        qsort(version->parts, version->n_parts, sizeof *version->parts, run_part_compare);
    }
    if (version->n_values > 0) {
        qsort(version->values, version->n_values, sizeof *version->values, compare_values);
    }
    for (unsigned i = 0; i < version->n_parts; i++) {
        version->tombstones += version->parts[i].file->sstable.meta.tombstones;
        if (i == 0 || version->parts[i].run != version->parts[i - 1].run) {
            version->runs[version->n_runs++] = i;
        }
    }
    version->runs[version->n_runs] = version->n_parts;
    if (version->n_parts > 0) {
        build_intervals(version);
        make_heads(version);
    }
}

static void share_part(struct lsm_version *version, struct lsm_file *file, uint64_t run,
                       struct slice from) {
    file->refs++;
    version_add_part(version, file, run, from);
}

static void share_values(struct lsm_version *version, struct lsm_file *file) {
    file->refs++;
    version_add_blob_file(version, file);
}

/* Keeps the range of an input part that the compaction has not consumed. */
static void keep_uncompacted_range(struct lsm_version *version, const struct run_part *part,
                                   const struct version_edit *edit) {
    struct slice until = buffer_slice(&edit->until);
    struct slice from = buffer_slice(&part->from);
    struct slice since = buffer_slice(&edit->since);
    struct slice last = buffer_slice(&part->file->sstable.meta.last);
    if (slice_compare(last, since) < 0) {
        share_part(version, part->file, part->run, from);
        return;
    }
    ASSERT(slice_compare(from, since) >= 0);
    if (edit->is_whole || slice_compare(last, until) < 0) {
        return;
    }
    share_part(version, part->file, part->run, slice_compare(from, until) < 0 ? until : from);
}

struct lsm_version *version_apply(const struct lsm_version *version,
                                  const struct version_edit *edit) {
    struct lsm_version *next = mem_zalloc(1, sizeof *next);
    next->refs = 1;
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct run_part *part = &version->parts[i];
        if (edit->has_compacted && part->run <= edit->newest && part->run >= edit->oldest) {
            keep_uncompacted_range(next, part, edit);
        } else {
            share_part(next, part->file, part->run, buffer_slice(&part->from));
        }
    }
    for (unsigned i = 0; i < edit->n_files; i++) {
        struct lsm_file *file = edit->files[i];
        share_part(next, file, edit->run, buffer_slice(&file->sstable.meta.first));
    }
    for (unsigned i = 0; i < version->n_values; i++) {
        struct lsm_file *file = version->values[i];
        if (!version_edit_replaces(edit, file)) {
            share_values(next, file);
        }
    }
    for (unsigned i = 0; i < edit->n_values; i++) {
        share_values(next, edit->values[i]);
    }
    version_finish(next);
    return next;
}

void lsm_file_unref(struct lsm_file *file, struct lsm_file **gone) {
    ASSERT(file->refs > 0);
    if (--file->refs == 0) {
        file->next = *gone;
        *gone = file;
    }
}

void version_unref(struct lsm_version *version, struct lsm_file **gone) {
    ASSERT(version->refs > 0);
    if (--version->refs > 0) {
        return;
    }
    for (unsigned i = 0; i < version->n_parts; i++) {
        buffer_free(&version->parts[i].from);
        lsm_file_unref(version->parts[i].file, gone);
    }
    for (unsigned i = 0; i < version->n_values; i++) {
        lsm_file_unref(version->values[i], gone);
    }
    mem_free(version->parts);
    mem_free(version->values);
    mem_free(version->runs);
    mem_free(version->intervals);
    mem_free(version->interval_files);
    mem_free(version->heads);
    mem_free(version);
}

/* ---- searching ---- */

bool pick_similar_sizes(const uint64_t *weights, unsigned n, unsigned least, uint64_t most,
                        unsigned *from, unsigned *to) {
    for (*from = 0; *from + least <= n; (*from)++) {
        uint64_t largest = weights[*from];
        uint64_t sum = largest;
        *to = *from + 1;
        while (*to < n && weights[*to] <= 2 * largest && sum + weights[*to] <= most) {
            largest = weights[*to] > largest ? weights[*to] : largest;
            sum += weights[(*to)++];
        }
        if (*to - *from >= least) {
            return true;
        }
    }
    return false;
}

struct key_interval version_find_interval(const struct lsm_version *version, struct slice key) {
    struct head_search search = {.heads = version->heads,
                                 .n = version->n_parts,
                                 .head = key_head(key, version->common.size),
                                 .up_to = version->n_parts};
    if (search.n > 0 && key_common_prefix_size(version->common, key) == version->common.size) {
        head_search_all(&search, 1);
    }
    uint64_t low = search.below;
    LOWER_BOUND(low, search.up_to, i, key_compare(version->intervals[i].from, key) <= 0);
    return low > 0 ? version->intervals[low - 1] : (struct key_interval){0};
}

unsigned key_interval_next_file(struct key_interval interval, unsigned at, struct slice key,
                                uint64_t hash) {
    for (; at < interval.n_files; at++) {
        const struct sstable *file = &interval.files[at]->sstable;
        if (bloom_may_have(&file->filter, hash) &&
            key_compare(key, buffer_slice(&file->meta.last)) <= 0) {
            break;
        }
    }
    return at;
}

/* How many parts of the run begin at or before the key. */
static unsigned count_before(const struct lsm_version *version, unsigned run, struct slice key) {
    unsigned low = version->runs[run];
    LOWER_BOUND(low, version->runs[run + 1], i,
                slice_compare(buffer_slice(&version->parts[i].from), key) <= 0);
    return low - version->runs[run];
}

const struct run_part *version_find(const struct lsm_version *version, unsigned run,
                                    struct slice key) {
    unsigned n = count_before(version, run, key);
    const struct run_part *part = n > 0 ? &version->parts[version->runs[run] + n - 1] : NULL;
    return part != NULL && slice_compare(key, buffer_slice(&part->file->sstable.meta.last)) <= 0
               ? part
               : NULL;
}

unsigned version_seek(const struct lsm_version *version, unsigned run, struct slice key) {
    unsigned n = count_before(version, run, key);
    unsigned at = version->runs[run] + n;
    bool is_within =
        n > 0 &&
        slice_compare(key, buffer_slice(&version->parts[at - 1].file->sstable.meta.last)) <= 0;
    return is_within ? at - 1 : at;
}

unsigned version_blob_index(const struct lsm_version *version, uint64_t number) {
    unsigned low = 0;
    LOWER_BOUND(low, version->n_values, i, version->values[i]->values.first <= number);
    return low > 0 && number <= version->values[low - 1]->values.last ? low - 1 : version->n_values;
}

struct lsm_file *version_blob_file(const struct lsm_version *version, uint64_t number) {
    unsigned at = version_blob_index(version, number);
    return at < version->n_values ? version->values[at] : NULL;
}

bool version_has_legacy_rows(const struct lsm_version *version) {
    return version->n_parts > 0 && version->parts[version->n_parts - 1].file->number == LEGACY_FILE;
}

/* ---- garbage in blob files ---- */

void version_add_dead(const struct lsm_version *version, struct dead_value value) {
    struct lsm_file *file = version_blob_file(version, value.number);
    if (file != NULL) {
        buffer_append(&file->dead, &value, sizeof value);
        file->dead_bytes += value.bytes;
    }
}

uint64_t blob_live_bytes(const struct lsm_file *file) {
    uint64_t bytes = file->values.value_bytes;
    return bytes > file->dead_bytes ? bytes - file->dead_bytes : 0;
}

struct blob_totals version_blob_totals(const struct lsm_version *version) {
    struct blob_totals totals = {0};
    for (unsigned i = 0; i < version->n_values; i++) {
        totals.bytes += version->values[i]->values.value_bytes;
        totals.live_bytes += blob_live_bytes(version->values[i]);
    }
    return totals;
}
