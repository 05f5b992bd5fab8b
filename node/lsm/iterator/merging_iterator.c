#include "node/lsm/iterator/merging_iterator.h"

#include "node/lsm/file/page_checksums.h"
#include "node/lsm/row/key_prefix.h"

struct merging_source {
    const struct row_order *order; /* the memtable rows, or NULL for a run */
    struct row_cursor kept;

    const struct lsm_version *version;
    unsigned run;
    unsigned part;
    struct sstable own;
    bool has_own;
    bool begins_part;

    struct sstable_cursor cursor; /* holds the current row for both kinds of source */
    uint64_t head;                /* the key's head, after the queue's common prefix */
    unsigned age;                 /* 0: the newest */
    bool has_row;
    bool is_hidden; /* the previous source in the queue has the same key */
};

void dead_values_add(struct buffer *dead, const struct row *row) {
    struct dead_value value = {.number = row->large, .bytes = row->size};
    if (dead != NULL && row->large != 0) {
        buffer_append(dead, &value, sizeof value);
    }
}

static struct merging_source *add_source(struct merging_iterator *merger) {
    merger->sources = mem_realloc(merger->sources, (merger->n + 1) * sizeof merger->sources[0]);
    struct merging_source *source = mem_zalloc(1, sizeof *source);
    source->age = merger->n;
    merger->sources[merger->n++] = source;
    return source;
}

void merging_iterator_add_memtable(struct merging_iterator *merger, const struct row_order *order) {
    if (order->n_runs > 0) {
        add_source(merger)->order = order;
    }
}

void merging_iterator_add_run(struct merging_iterator *merger, const struct lsm_version *version,
                              unsigned run) {
    struct merging_source *source = add_source(merger);
    source->version = version;
    source->run = run;
}

/* ---- rows in memory ---- */

static void load_memtable_row(struct merging_source *source) {
    const struct memtable_row *kept = source->kept.row;
    struct sstable_cursor *cursor = &source->cursor;
    source->has_row = kept != NULL;
    if (kept == NULL) {
        return;
    }
    internal_key_encode(&cursor->key, memtable_row_internal_key(kept));
    cursor->row = (struct sstable_row){
        .key = buffer_slice(&cursor->key), .row = kept->row, .value = memtable_row_value(kept)};
    cursor->row.row.large = kept->has_value ? 0 : kept->row.large;
}

static void seek_order(const struct merging_iterator *merger, struct merging_source *source,
                       struct slice key) {
    static const struct internal_key end = {.project = UINT64_MAX, .epoch = UINT64_MAX};
    const struct row_order *order = source->order;
    struct internal_key place = key.size > 0 ? internal_key_decode(key) : (struct internal_key){0};
    source->kept = merger->is_descending ? row_order_before(order, key.size > 0 ? place : end)
                                         : row_order_seek(order, place);
    load_memtable_row(source);
}

/* ---- runs ---- */

static void close_part(struct merging_source *source) {
    sstable_cursor_free(&source->cursor);
    if (source->has_own) {
        sstable_close(&source->own);
        source->has_own = false;
    }
}

static enum error_code open_part(const struct merging_iterator *merger,
                                 struct merging_source *source, struct error *error) {
    struct lsm_file *file = source->version->parts[source->part].file;
    close_part(source);
    if (merger->is_owner) {
        source->cursor.file = &file->sstable;
        return ERROR_NONE;
    }
    char *path = lsm_file_path(merger->lsm, FILE_SSTABLE, file->number);
    enum error_code code = file->number == LEGACY_FILE
                               ? legacy_table_open(&source->own, path, error)
                               : sstable_open(&source->own, path, file->sstable.meta.salt,
                                              (struct sstable_budget){0}, error);
    mem_free(path);
    source->has_own = code == ERROR_NONE;
    if (source->has_own && file->sstable.page_checksums.size > 0) {
        page_checksums_enforce(&source->own.file, buffer_slice(&file->sstable.page_checksums));
    }
    source->cursor.file = &source->own;
    return code;
}

static void load_sstable_row(struct merging_source *source) {
    const struct run_part *part = &source->version->parts[source->part];
    source->has_row = source->cursor.has_row &&
                      slice_compare(source->cursor.row.key, buffer_slice(&part->from)) >= 0;
}

/* Finds the first row at or after the key, starting with `part`. */
static enum error_code seek_parts_forward(const struct merging_iterator *merger,
                                          struct merging_source *source, unsigned part,
                                          struct slice key, struct error *error) {
    enum error_code code = ERROR_NONE;
    source->has_row = false;
    for (; part < source->version->runs[source->run + 1] && !source->has_row && code == ERROR_NONE;
         part++) {
        struct slice from = buffer_slice(&source->version->parts[part].from);
        source->part = part;
        code = open_part(merger, source, error);
        if (code == ERROR_NONE) {
            code = sstable_seek(&source->cursor, slice_compare(key, from) > 0 ? key : from, error);
        }
        if (code == ERROR_NONE) {
            load_sstable_row(source);
            source->begins_part = slice_compare(key, from) <= 0;
        }
    }
    return code;
}

/* Finds the last row before the key in the parts before `part`. An empty key means no limit. */
static enum error_code seek_parts_backward(const struct merging_iterator *merger,
                                           struct merging_source *source, unsigned part,
                                           struct slice key, struct error *error) {
    enum error_code code = ERROR_NONE;
    source->has_row = false;
    while (part > source->version->runs[source->run] && !source->has_row && code == ERROR_NONE) {
        source->part = --part;
        const struct lsm_file *file = source->version->parts[part].file;
        struct slice last = buffer_slice(&file->sstable.meta.last);
        bool is_within = key.size > 0 && slice_compare(key, last) <= 0;
        code = open_part(merger, source, error);
        if (code == ERROR_NONE) {
            code = sstable_seek(&source->cursor, is_within ? key : last, error);
        }
        if (code == ERROR_NONE && is_within) {
            code = sstable_previous(&source->cursor, error);
        }
        if (code == ERROR_NONE) {
            load_sstable_row(source);
        }
    }
    return code;
}

static enum error_code seek_run(const struct merging_iterator *merger,
                                struct merging_source *source, struct slice key,
                                struct error *error) {
    const struct lsm_version *version = source->version;
    if (!merger->is_descending) {
        return seek_parts_forward(merger, source, version_seek(version, source->run, key), key,
                                  error);
    }
    unsigned end = version->runs[source->run + 1];
    unsigned at = key.size > 0 ? version_seek(version, source->run, key) : end;
    if (at < end) {
        end = slice_compare(buffer_slice(&version->parts[at].from), key) < 0 ? at + 1 : at;
    }
    return seek_parts_backward(merger, source, end, key, error);
}

/* ---- merging ---- */

static enum error_code advance(const struct merging_iterator *merger, struct merging_source *source,
                               struct error *error) {
    if (source->order != NULL) {
        (merger->is_descending ? row_cursor_previous : row_cursor_next)(&source->kept);
        load_memtable_row(source);
        return ERROR_NONE;
    }
    enum error_code code = merger->is_descending ? sstable_previous(&source->cursor, error)
                                                 : sstable_next(&source->cursor, error);
    if (code != ERROR_NONE) {
        return code;
    }
    source->has_row = source->cursor.has_row;
    if (merger->is_descending) {
        load_sstable_row(source);
    }
    source->begins_part = false;
    if (source->has_row) {
        return ERROR_NONE;
    }
    return merger->is_descending
               ? seek_parts_backward(merger, source, source->part, (struct slice){0}, error)
               : seek_parts_forward(merger, source, source->part + 1, (struct slice){0}, error);
}

static int compare(const struct merging_iterator *merger, const struct merging_source *a,
                   const struct merging_source *b) {
    int order = a->head != b->head ? (a->head > b->head) - (a->head < b->head)
                                   : key_compare(a->cursor.row.key, b->cursor.row.key);
    return merger->is_descending ? -order : order;
}

/* Updates the head of the source at `at`, and of all later sources if the common prefix shrinks.
 * Earlier sources are about to advance, so they are skipped. */
static void update_key_head(struct merging_iterator *merger, unsigned at) {
    struct merging_source **queue = merger->queue;
    size_t common = key_common_prefix_size(queue[at]->cursor.row.key,
                                           queue[merger->n_queued - 1]->cursor.row.key);
    unsigned end = common < merger->common ? merger->n_queued : at + 1;
    merger->common = common < merger->common ? common : merger->common;
    for (; at < end; at++) {
        queue[at]->head = key_head(queue[at]->cursor.row.key, merger->common);
    }
}

/* Moves the source at `at`, which has advanced, to its new position in the queue, or removes it.
 * One run usually has most rows, and stays in front at the cost of one comparison. */
static void requeue_source(struct merging_iterator *merger, unsigned at) {
    struct merging_source **queue = merger->queue;
    struct merging_source *source = queue[at];
    source->is_hidden = false;
    if (source->has_row) {
        update_key_head(merger, at);
    }
    for (; at + 1 < merger->n_queued; at++) {
        struct merging_source *next = queue[at + 1];
        int order = source->has_row ? compare(merger, source, next) : 1;
        if (order < 0 || (order == 0 && source->age < next->age)) {
            next->is_hidden = order == 0;
            break;
        }
        source->is_hidden = order == 0;
        queue[at] = next;
    }
    queue[at] = source;
    merger->n_queued -= source->has_row ? 0 : 1;
}

/* How many sources have the first key. */
static unsigned count_at_first_key(const struct merging_iterator *merger) {
    unsigned n = merger->n_queued > 0 ? 1 : 0;
    while (n < merger->n_queued && merger->queue[n]->is_hidden) {
        n++;
    }
    return n;
}

/* Selects the newest row of the first key, and reports the blob values that it shadows as dead. */
static void select_newest_row(struct merging_iterator *merger) {
    merger->row = merger->n_queued > 0 ? &merger->queue[0]->cursor.row : NULL;
    for (unsigned i = count_at_first_key(merger); i > 1; i--) {
        const struct row *hidden = &merger->queue[i - 1]->cursor.row.row;
        if (hidden->large != merger->queue[0]->cursor.row.row.large) {
            dead_values_add(merger->dead, hidden);
        }
    }
}

static enum error_code end_with_error(struct merging_iterator *merger, enum error_code code) {
    merger->n_queued = 0;
    merger->row = NULL;
    return code;
}

enum error_code merging_iterator_seek(struct merging_iterator *merger, struct slice key,
                                      bool is_descending, struct error *error) {
    merger->is_descending = is_descending;
    mem_free(merger->queue);
    merger->queue = mem_dup(merger->sources, merger->n * sizeof merger->queue[0]);
    merger->n_queued = merger->n;
    merger->common = SIZE_MAX;
    for (unsigned i = merger->n; i > 0; i--) {
        struct merging_source *source = merger->sources[i - 1];
        enum error_code code = ERROR_NONE;
        if (source->order != NULL) {
            seek_order(merger, source, key);
        } else {
            code = seek_run(merger, source, key, error);
        }
        if (code != ERROR_NONE) {
            return end_with_error(merger, code);
        }
        requeue_source(merger, i - 1);
    }
    select_newest_row(merger);
    return ERROR_NONE;
}

enum error_code merging_iterator_next(struct merging_iterator *merger, struct error *error) {
    for (unsigned i = count_at_first_key(merger); i > 0; i--) {
        enum error_code code = advance(merger, merger->queue[i - 1], error);
        if (code != ERROR_NONE) {
            return end_with_error(merger, code);
        }
        requeue_source(merger, i - 1);
    }
    select_newest_row(merger);
    return ERROR_NONE;
}

bool merging_iterator_only_oldest(const struct merging_iterator *merger) {
    if (merger->n_queued != 1 || merger->n == 1) {
        return false;
    }
    const struct merging_source *source = merger->queue[0];
    return source->age == merger->n - 1 && source->begins_part &&
           run_part_is_whole(&source->version->parts[source->part]);
}

void merging_iterator_free(struct merging_iterator *merger) {
    for (unsigned i = 0; i < merger->n; i++) {
        struct merging_source *source = merger->sources[i];
        close_part(source);
        mem_free(source);
    }
    mem_free(merger->sources);
    mem_free(merger->queue);
    *merger = (struct merging_iterator){0};
}
