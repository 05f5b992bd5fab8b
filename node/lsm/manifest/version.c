#include "node/lsm/manifest/version.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/row/key_prefix.h"

/* ---- changes ---- */

static void add_pointer(struct row_file ***files, unsigned *n, struct row_file *file) {
    *files = mem_realloc(*files, (*n + 1) * sizeof **files);
    (*files)[(*n)++] = file;
}

void list_change_add_file(struct list_change *change, struct row_file *file) {
    add_pointer(&change->files, &change->n_files, file);
}

void list_change_add_values(struct list_change *change, struct row_file *file) {
    add_pointer(&change->values, &change->n_values, file);
}

void list_change_replace_values(struct list_change *change, struct value_range range) {
    change->replaced = mem_realloc(change->replaced, (change->n_replaced + 1) * sizeof range);
    change->replaced[change->n_replaced++] = range;
}

bool list_change_replaces(const struct list_change *change, const struct row_file *file) {
    for (unsigned i = 0; i < change->n_replaced; i++) {
        const struct value_range *range = &change->replaced[i];
        if (file->values.first >= range->first && file->values.first <= range->last) {
            return true;
        }
    }
    return false;
}

void list_change_free(struct list_change *change, struct row_file **gone) {
    for (unsigned i = 0; i < change->n_files; i++) {
        row_file_unref(change->files[i], gone);
    }
    for (unsigned i = 0; i < change->n_values; i++) {
        row_file_unref(change->values[i], gone);
    }
    buffer_free(&change->until);
    buffer_free(&change->since);
    buffer_free(&change->dead);
    mem_free(change->replaced);
    mem_free(change->files);
    mem_free(change->values);
    *change = (struct list_change){0};
}

/* ---- making lists ---- */

void row_list_add_part(struct row_list *list, struct row_file *file, uint64_t run,
                       struct slice from) {
    list->parts = mem_realloc(list->parts, (list->n_parts + 1) * sizeof *list->parts);
    struct row_part *part = &list->parts[list->n_parts++];
    *part = (struct row_part){.file = file, .run = run};
    buffer_append_slice(&part->from, from);
}

void row_list_add_values(struct row_list *list, struct row_file *file) {
    add_pointer(&list->values, &list->n_values, file);
}

int row_part_compare(const void *a, const void *b) {
    const struct row_part *x = a;
    const struct row_part *y = b;
    return x->run != y->run ? (x->run < y->run) - (x->run > y->run)
                            : slice_compare(buffer_slice(&x->from), buffer_slice(&y->from));
}

static int compare_values(const void *a, const void *b) {
    const struct row_file *x = *(struct row_file *const *)a;
    const struct row_file *y = *(struct row_file *const *)b;
    return (x->values.first > y->values.first) - (x->values.first < y->values.first);
}

static int compare_stretches(const void *a, const void *b) {
    const struct row_stretch *x = a;
    const struct row_stretch *y = b;
    return slice_compare(x->from, y->from);
}

static void make_stretches(struct row_list *list) {
    size_t n = list->n_parts;
    list->stretches = mem_realloc(list->stretches, n * sizeof *list->stretches);
    list->stretch_files =
        mem_realloc(list->stretch_files, n * list->n_runs * sizeof *list->stretch_files);
    for (size_t i = 0; i < n; i++) {
        list->stretches[i] = (struct row_stretch){.from = buffer_slice(&list->parts[i].from)};
    }
    qsort(list->stretches, n, sizeof *list->stretches, compare_stretches);
    for (size_t i = 0; i < n; i++) {
        struct row_stretch *stretch = &list->stretches[i];
        struct row_file **files = &list->stretch_files[i * list->n_runs];
        stretch->files = files;
        for (unsigned run = 0; run < list->n_runs; run++) {
            const struct row_part *part = row_list_find(list, run, stretch->from);
            if (part != NULL) {
                files[stretch->n_files++] = part->file;
            }
        }
    }
}

static void make_heads(struct row_list *list) {
    size_t n = list->n_parts;
    list->common = list->stretches[0].from;
    list->common.size = key_common(list->common, list->stretches[n - 1].from);
    list->heads = mem_realloc(list->heads, n * sizeof *list->heads);
    for (size_t i = 0; i < n; i++) {
        list->heads[i] = key_head(list->stretches[i].from, list->common.size);
    }
}

void row_list_settle(struct row_list *list) {
    list->runs = mem_realloc(list->runs, (list->n_parts + 1) * sizeof *list->runs);
    list->n_runs = 0;
    list->tombstones = 0;
    if (list->n_parts > 0) {
        qsort(list->parts, list->n_parts, sizeof *list->parts, row_part_compare);
    }
    if (list->n_values > 0) {
        qsort(list->values, list->n_values, sizeof *list->values, compare_values);
    }
    for (unsigned i = 0; i < list->n_parts; i++) {
        list->tombstones += list->parts[i].file->rows.about.marks;
        if (i == 0 || list->parts[i].run != list->parts[i - 1].run) {
            list->runs[list->n_runs++] = i;
        }
    }
    list->runs[list->n_runs] = list->n_parts;
    if (list->n_parts > 0) {
        make_stretches(list);
        make_heads(list);
    }
}

static void share_part(struct row_list *list, struct row_file *file, uint64_t run,
                       struct slice from) {
    file->refs++;
    row_list_add_part(list, file, run, from);
}

static void share_values(struct row_list *list, struct row_file *file) {
    file->refs++;
    row_list_add_values(list, file);
}

/* A part of a merged run, as far as the merge has left it. */
static void keep_rest(struct row_list *list, const struct row_part *part,
                      const struct list_change *change) {
    struct slice until = buffer_slice(&change->until);
    struct slice from = buffer_slice(&part->from);
    struct slice since = buffer_slice(&change->since);
    struct slice last = buffer_slice(&part->file->rows.about.last);
    if (slice_compare(last, since) < 0) {
        share_part(list, part->file, part->run, from);
        return;
    }
    ASSERT(slice_compare(from, since) >= 0);
    if (change->is_whole || slice_compare(last, until) < 0) {
        return;
    }
    share_part(list, part->file, part->run, slice_compare(from, until) < 0 ? until : from);
}

struct row_list *row_list_change(const struct row_list *list, const struct list_change *change) {
    struct row_list *next = mem_zalloc(1, sizeof *next);
    next->refs = 1;
    for (unsigned i = 0; i < list->n_parts; i++) {
        const struct row_part *part = &list->parts[i];
        if (change->has_merged && part->run <= change->newest && part->run >= change->oldest) {
            keep_rest(next, part, change);
        } else {
            share_part(next, part->file, part->run, buffer_slice(&part->from));
        }
    }
    for (unsigned i = 0; i < change->n_files; i++) {
        struct row_file *file = change->files[i];
        share_part(next, file, change->run, buffer_slice(&file->rows.about.first));
    }
    for (unsigned i = 0; i < list->n_values; i++) {
        struct row_file *file = list->values[i];
        if (!list_change_replaces(change, file)) {
            share_values(next, file);
        }
    }
    for (unsigned i = 0; i < change->n_values; i++) {
        share_values(next, change->values[i]);
    }
    row_list_settle(next);
    return next;
}

void row_file_unref(struct row_file *file, struct row_file **gone) {
    ASSERT(file->refs > 0);
    if (--file->refs == 0) {
        file->next = *gone;
        *gone = file;
    }
}

void row_list_unref(struct row_list *list, struct row_file **gone) {
    ASSERT(list->refs > 0);
    if (--list->refs > 0) {
        return;
    }
    for (unsigned i = 0; i < list->n_parts; i++) {
        buffer_free(&list->parts[i].from);
        row_file_unref(list->parts[i].file, gone);
    }
    for (unsigned i = 0; i < list->n_values; i++) {
        row_file_unref(list->values[i], gone);
    }
    mem_free(list->parts);
    mem_free(list->values);
    mem_free(list->runs);
    mem_free(list->stretches);
    mem_free(list->stretch_files);
    mem_free(list->heads);
    mem_free(list);
}

/* ---- searching ---- */

bool row_list_alike(const uint64_t *weights, unsigned n, unsigned least, uint64_t most,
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

struct row_stretch row_list_stretch(const struct row_list *list, struct slice key) {
    struct head_search search = {.heads = list->heads,
                                 .n = list->n_parts,
                                 .head = key_head(key, list->common.size),
                                 .up_to = list->n_parts};
    if (search.n > 0 && key_common(list->common, key) == list->common.size) {
        head_search_all(&search, 1);
    }
    uint64_t low = search.below;
    uint64_t high = search.up_to;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (key_compare(list->stretches[middle].from, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 ? list->stretches[low - 1] : (struct row_stretch){0};
}

unsigned row_stretch_next(struct row_stretch stretch, unsigned at, struct slice key,
                          uint64_t hash) {
    for (; at < stretch.n_files; at++) {
        const struct sorted_file *file = &stretch.files[at]->rows;
        if (key_filter_may_have(&file->filter, hash) &&
            key_compare(key, buffer_slice(&file->about.last)) <= 0) {
            break;
        }
    }
    return at;
}

/* How many parts of the run begin at or before the key. */
static unsigned count_before(const struct row_list *list, unsigned run, struct slice key) {
    unsigned low = list->runs[run];
    unsigned high = list->runs[run + 1];
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        if (slice_compare(buffer_slice(&list->parts[middle].from), key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low - list->runs[run];
}

const struct row_part *row_list_find(const struct row_list *list, unsigned run, struct slice key) {
    unsigned n = count_before(list, run, key);
    const struct row_part *part = n > 0 ? &list->parts[list->runs[run] + n - 1] : NULL;
    return part != NULL && slice_compare(key, buffer_slice(&part->file->rows.about.last)) <= 0
               ? part
               : NULL;
}

unsigned row_list_seek(const struct row_list *list, unsigned run, struct slice key) {
    unsigned n = count_before(list, run, key);
    unsigned at = list->runs[run] + n;
    bool is_within =
        n > 0 && slice_compare(key, buffer_slice(&list->parts[at - 1].file->rows.about.last)) <= 0;
    return is_within ? at - 1 : at;
}

unsigned row_list_value_index(const struct row_list *list, uint64_t number) {
    unsigned low = 0;
    unsigned high = list->n_values;
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        if (list->values[middle]->values.first <= number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 && number <= list->values[low - 1]->values.last ? low - 1 : list->n_values;
}

struct row_file *row_list_value_file(const struct row_list *list, uint64_t number) {
    unsigned at = row_list_value_index(list, number);
    return at < list->n_values ? list->values[at] : NULL;
}

bool row_list_has_legacy_rows(const struct row_list *list) {
    return list->n_parts > 0 && list->parts[list->n_parts - 1].file->number == OLD_FORM;
}

/* ---- garbage in blob files ---- */

void row_list_add_dead(const struct row_list *list, struct dead_value value) {
    struct row_file *file = row_list_value_file(list, value.number);
    if (file != NULL) {
        buffer_append(&file->dead, &value, sizeof value);
        file->dead_bytes += value.bytes;
    }
}

uint64_t blob_live_bytes(const struct row_file *file) {
    uint64_t bytes = file->values.value_bytes;
    return bytes > file->dead_bytes ? bytes - file->dead_bytes : 0;
}

struct blob_totals row_list_blob_totals(const struct row_list *list) {
    struct blob_totals totals = {0};
    for (unsigned i = 0; i < list->n_values; i++) {
        totals.bytes += list->values[i]->values.value_bytes;
        totals.live_bytes += blob_live_bytes(list->values[i]);
    }
    return totals;
}
