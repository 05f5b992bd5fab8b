#include "node/lsm/iterator/merging_iterator.h"

#include "base/assert.h"
#include "node/lsm/row/key_prefix.h"

struct join_source {
    const struct row_order *order; /* of rows in memory; NULL: a run */
    struct row_cursor kept;

    const struct row_list *list;
    unsigned run;
    unsigned part;
    struct sorted_file own;
    bool has_own;
    bool begins_part;

    struct sorted_cursor cursor; /* has the row of either */
    uint64_t head;               /* of its key, behind what all in the queue have in common */
    unsigned age;                /* 0: the newest */
    bool has_row;
    bool is_hidden; /* the one before it in the queue has the same key */
};

void dead_add(struct buffer *dead, const struct row *row) {
    struct dead_value value = {.number = row->large, .bytes = row->size};
    if (dead != NULL && row->large != 0) {
        buffer_append(dead, &value, sizeof value);
    }
}

static struct join_source *add_source(struct join *join) {
    join->sources = mem_realloc(join->sources, (join->n + 1) * sizeof join->sources[0]);
    struct join_source *source = mem_zalloc(1, sizeof *source);
    source->age = join->n;
    join->sources[join->n++] = source;
    return source;
}

void join_add_order(struct join *join, const struct row_order *order) {
    if (order->n_runs > 0) {
        add_source(join)->order = order;
    }
}

void join_add_run(struct join *join, const struct row_list *list, unsigned run) {
    struct join_source *source = add_source(join);
    source->list = list;
    source->run = run;
}

/* ---- rows in memory ---- */

static void take_kept(struct join_source *source) {
    const struct kept_row *kept = source->kept.row;
    struct sorted_cursor *cursor = &source->cursor;
    source->has_row = kept != NULL;
    if (kept == NULL) {
        return;
    }
    place_encode(&cursor->key, kept_row_place(kept));
    cursor->row = (struct packed_row){
        .key = buffer_slice(&cursor->key), .row = kept->row, .value = kept_row_value(kept)};
    cursor->row.row.large = kept->has_value ? 0 : kept->row.large;
}

static void seek_order(const struct join *join, struct join_source *source, struct slice key) {
    static const struct row_place end = {.project = UINT64_MAX, .epoch = UINT64_MAX};
    const struct row_order *order = source->order;
    struct row_place place = key.size > 0 ? place_decode(key) : (struct row_place){0};
    source->kept = join->goes_back ? row_order_before(order, key.size > 0 ? place : end)
                                   : row_order_from(order, place);
    take_kept(source);
}

/* ---- runs ---- */

static void close_part(struct join_source *source) {
    sorted_cursor_free(&source->cursor);
    if (source->has_own) {
        sorted_close(&source->own);
        source->has_own = false;
    }
}

static enum error_code open_part(const struct join *join, struct join_source *source,
                                 struct error *error) {
    struct row_file *file = source->list->parts[source->part].file;
    close_part(source);
    if (join->is_owner) {
        source->cursor.file = &file->rows;
        return ERROR_NONE;
    }
    char *path = rows_file_path(join->rows, FILE_ROWS, file->number);
    enum error_code code = file->number == OLD_FORM
                               ? old_table_open(&source->own, path, error)
                               : sorted_open(&source->own, path, file->rows.about.salt,
                                             (struct sorted_room){0}, error);
    mem_free(path);
    source->has_own = code == ERROR_NONE;
    source->cursor.file = &source->own;
    return code;
}

static void take_cursor(struct join_source *source) {
    const struct row_part *part = &source->list->parts[source->part];
    source->has_row = source->cursor.has_row &&
                      slice_compare(source->cursor.row.key, buffer_slice(&part->from)) >= 0;
}

/* The first row of the parts from this one on that is not before the key. */
static enum error_code go_on(const struct join *join, struct join_source *source, unsigned part,
                             struct slice key, struct error *error) {
    enum error_code code = ERROR_NONE;
    source->has_row = false;
    for (; part < source->list->runs[source->run + 1] && !source->has_row && code == ERROR_NONE;
         part++) {
        struct slice from = buffer_slice(&source->list->parts[part].from);
        source->part = part;
        code = open_part(join, source, error);
        if (code == ERROR_NONE) {
            code = sorted_seek(&source->cursor, slice_compare(key, from) > 0 ? key : from, error);
        }
        if (code == ERROR_NONE) {
            take_cursor(source);
            source->begins_part = slice_compare(key, from) <= 0;
        }
    }
    return code;
}

/* The last row before the key, or the last one if it is empty, of the parts before `part`. */
static enum error_code go_back(const struct join *join, struct join_source *source, unsigned part,
                               struct slice key, struct error *error) {
    enum error_code code = ERROR_NONE;
    source->has_row = false;
    while (part > source->list->runs[source->run] && !source->has_row && code == ERROR_NONE) {
        source->part = --part;
        const struct row_file *file = source->list->parts[part].file;
        struct slice last = buffer_slice(&file->rows.about.last);
        bool is_within = key.size > 0 && slice_compare(key, last) <= 0;
        code = open_part(join, source, error);
        if (code == ERROR_NONE) {
            code = sorted_seek(&source->cursor, is_within ? key : last, error);
        }
        if (code == ERROR_NONE && is_within) {
            code = sorted_previous(&source->cursor, error);
        }
        if (code == ERROR_NONE) {
            take_cursor(source);
        }
    }
    return code;
}

static enum error_code seek_run(const struct join *join, struct join_source *source,
                                struct slice key, struct error *error) {
    const struct row_list *list = source->list;
    if (!join->goes_back) {
        return go_on(join, source, row_list_seek(list, source->run, key), key, error);
    }
    unsigned end = list->runs[source->run + 1];
    unsigned at = key.size > 0 ? row_list_seek(list, source->run, key) : end;
    if (at < end) {
        end = slice_compare(buffer_slice(&list->parts[at].from), key) < 0 ? at + 1 : at;
    }
    return go_back(join, source, end, key, error);
}

/* ---- all ---- */

static enum error_code advance(const struct join *join, struct join_source *source,
                               struct error *error) {
    if (source->order != NULL) {
        (join->goes_back ? row_cursor_previous : row_cursor_next)(&source->kept);
        take_kept(source);
        return ERROR_NONE;
    }
    enum error_code code = join->goes_back ? sorted_previous(&source->cursor, error)
                                           : sorted_next(&source->cursor, error);
    if (code != ERROR_NONE) {
        return code;
    }
    source->has_row = source->cursor.has_row;
    if (join->goes_back) {
        take_cursor(source);
    }
    source->begins_part = false;
    if (source->has_row) {
        return ERROR_NONE;
    }
    return join->goes_back ? go_back(join, source, source->part, (struct slice){0}, error)
                           : go_on(join, source, source->part + 1, (struct slice){0}, error);
}

static int compare(const struct join *join, const struct join_source *a,
                   const struct join_source *b) {
    int order = a->head != b->head ? (a->head > b->head) - (a->head < b->head)
                                   : key_compare(a->cursor.row.key, b->cursor.row.key);
    return join->goes_back ? -order : order;
}

/* Of the source at `at`, and of those behind it if they have less in common by it. Those before it
 * are about to go on. */
static void take_head(struct join *join, unsigned at) {
    struct join_source **queue = join->queue;
    size_t common =
        key_common(queue[at]->cursor.row.key, queue[join->n_queued - 1]->cursor.row.key);
    unsigned end = common < join->common ? join->n_queued : at + 1;
    join->common = common < join->common ? common : join->common;
    for (; at < end; at++) {
        queue[at]->head = key_head(queue[at]->cursor.row.key, join->common);
    }
}

/* The source at `at` of the queue has gone on: it falls back to its new place, or out. One run
 * mostly has more rows than all others, and stays in front at the price of one comparison. */
static void fall_back(struct join *join, unsigned at) {
    struct join_source **queue = join->queue;
    struct join_source *source = queue[at];
    source->is_hidden = false;
    if (source->has_row) {
        take_head(join, at);
    }
    for (; at + 1 < join->n_queued; at++) {
        struct join_source *next = queue[at + 1];
        int order = source->has_row ? compare(join, source, next) : 1;
        if (order < 0 || (order == 0 && source->age < next->age)) {
            next->is_hidden = order == 0;
            break;
        }
        source->is_hidden = order == 0;
        queue[at] = next;
    }
    queue[at] = source;
    join->n_queued -= source->has_row ? 0 : 1;
}

/* How many sources have the first key. */
static unsigned count_first(const struct join *join) {
    unsigned n = join->n_queued > 0 ? 1 : 0;
    while (n < join->n_queued && join->queue[n]->is_hidden) {
        n++;
    }
    return n;
}

/* Values of rows that the chosen one hides have no row any more. */
static void choose(struct join *join) {
    join->row = join->n_queued > 0 ? &join->queue[0]->cursor.row : NULL;
    for (unsigned i = count_first(join); i > 1; i--) {
        const struct row *hidden = &join->queue[i - 1]->cursor.row.row;
        if (hidden->large != join->queue[0]->cursor.row.row.large) {
            dead_add(join->dead, hidden);
        }
    }
}

static enum error_code give_up(struct join *join, enum error_code code) {
    join->n_queued = 0;
    join->row = NULL;
    return code;
}

enum error_code join_begin(struct join *join, struct slice key, bool goes_back,
                           struct error *error) {
    join->goes_back = goes_back;
    mem_free(join->queue);
    join->queue = mem_dup(join->sources, join->n * sizeof join->queue[0]);
    join->n_queued = join->n;
    join->common = SIZE_MAX;
    for (unsigned i = join->n; i > 0; i--) {
        struct join_source *source = join->sources[i - 1];
        enum error_code code = ERROR_NONE;
        if (source->order != NULL) {
            seek_order(join, source, key);
        } else {
            code = seek_run(join, source, key, error);
        }
        if (code != ERROR_NONE) {
            return give_up(join, code);
        }
        fall_back(join, i - 1);
    }
    choose(join);
    return ERROR_NONE;
}

enum error_code join_next(struct join *join, struct error *error) {
    for (unsigned i = count_first(join); i > 0; i--) {
        enum error_code code = advance(join, join->queue[i - 1], error);
        if (code != ERROR_NONE) {
            return give_up(join, code);
        }
        fall_back(join, i - 1);
    }
    choose(join);
    return ERROR_NONE;
}

bool join_is_through(const struct join *join) {
    return join->n_queued == 1 && join->n > 1 && join->queue[0]->age == join->n - 1 &&
           join->queue[0]->begins_part;
}

void join_free(struct join *join) {
    for (unsigned i = 0; i < join->n; i++) {
        struct join_source *source = join->sources[i];
        close_part(source);
        mem_free(source);
    }
    mem_free(join->sources);
    mem_free(join->queue);
    *join = (struct join){0};
}
