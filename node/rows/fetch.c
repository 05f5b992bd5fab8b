/* Several rows at once. The way to a row of a file leads through four places in memory that no
 * cache of the processor has: filter, index, the head of a block and the row. One after the other
 * each waits for the memory; side by side these waits overlap. So each step is begun for all rows,
 * before the first of them takes the next. */
#include "node/rows/digest.h"
#include "node/rows/files.h"
#include "node/rows/rows_internal.h"

enum { KEY_MOST = 1024 }; /* the room for longer ones would stay taken */

enum { DISK_US = 40 }; /* no disk is faster, and no memory slower */

struct wanted {
    struct row_place place;
    struct slice key; /* the same, encoded */
    uint64_t seed;
    uint64_t hash;
    struct sorted_file *files[RUNS_MAX]; /* whose range has the key, the newest first */
    unsigned n_files;
    unsigned at;                     /* the first of them that may have it */
    const struct block_group *group; /* NULL: it has no index */
    uint64_t number;                 /* of its block there; 0: not known */
    struct slice block; /* where the file is mapped; empty: it is not, or that might wait */
};

static void begin_filters(const struct row_list *list, struct wanted *wanted) {
    wanted->hash = key_filter_hash(wanted->place);
    wanted->n_files = 0;
    wanted->at = 0;
    for (unsigned run = 0; run < list->n_runs; run++) {
        const struct row_part *part = row_list_find(list, run, wanted->key);
        if (part != NULL) {
            wanted->files[wanted->n_files++] = &part->file->rows;
            key_filter_fetch(&part->file->rows.filter, wanted->hash);
        }
    }
}

/* NULL: no further file has it. */
static struct sorted_file *next_file(struct wanted *wanted) {
    while (wanted->at < wanted->n_files &&
           !key_filter_may_have(&wanted->files[wanted->at]->filter, wanted->hash)) {
        wanted->at++;
    }
    return wanted->at < wanted->n_files ? wanted->files[wanted->at] : NULL;
}

static void begin_index(struct wanted *wanted) {
    const struct sorted_file *file = next_file(wanted);
    bool has_index = file != NULL && file->index.n > 0;
    wanted->group = has_index ? block_index_group(&file->index, wanted->key) : NULL;
}

static void begin_block(struct wanted *wanted) {
    wanted->number = 0;
    if (wanted->group != NULL) {
        const struct block_index *index = &wanted->files[wanted->at]->index;
        wanted->number = block_index_find(index, wanted->group, wanted->key).high;
        block_index_fetch_page(index, wanted->number);
    }
}

static void begin_row(struct wanted *wanted, bool may_wait) {
    wanted->block = (struct slice){0};
    if (wanted->number != 0 && block_index_mapped(&wanted->files[wanted->at]->index, wanted->number,
                                                  may_wait, &wanted->block)) {
        block_fetch_row(wanted->block, block_tag(wanted->hash));
    }
}

/* A disk too reads several pages in the time of one. But to ask for a page costs more than to look
 * at one that is there: so that is done only while rows are waited for. */
static void begin_rows(struct rows *rows, struct wanted *wanted, unsigned n) {
    bool may_wait = !rows->cursor.must_not_wait;
    bool are_several = may_wait && n > 1;
    for (unsigned i = 0; i < n && are_several && rows->has_waited; i++) {
        if (wanted[i].number != 0) {
            block_index_read_ahead(&wanted[i].files[wanted[i].at]->index, wanted[i].number, 1);
        }
    }
    uint64_t began_us = are_several ? files_now_us() : 0;
    for (unsigned i = 0; i < n; i++) {
        begin_row(&wanted[i], may_wait);
    }
    rows->has_waited = are_several ? files_now_us() - began_us > DISK_US : rows->has_waited;
}

/* False where the row alone does not tell: it is not there, has no value beside it, or is
 * damaged. */
static bool learn_by_tag(struct rows *rows, const struct wanted *wanted) {
    struct sorted_file *file = wanted->files[wanted->at];
    struct slice block = wanted->block;
    struct packed_row packed;
    uint8_t page[BLOCK_PAGE];
    bool has_block =
        block.size > 0 || block_index_read(&file->index, wanted->number,
                                           !rows->cursor.must_not_wait, page, &block) == BLOCK_READ;
    if (!has_block ||
        !block_peek(block, file->about.salt, wanted->key, block_tag(wanted->hash), &packed) ||
        packed.row.hash !=
            digest_row(wanted->seed, wanted->place.key, packed.value, packed.row.expires_at_ms)) {
        return false;
    }
    row_cache_learn(&rows->cache, wanted->place, &packed.row, packed.value)->is_unchecked = false;
    return true;
}

/* What goes wrong is left to be found by who asks for the row. */
static void learn_by_key(struct rows *rows, struct wanted *wanted) {
    struct sorted_file *file;
    bool found = false;
    for (; !found && (file = next_file(wanted)) != NULL; wanted->at++) {
        sorted_cursor_turn(&rows->cursor, file);
        if (sorted_find(&rows->cursor, wanted->key, NULL) != ERROR_NONE) {
            return;
        }
        found = rows->cursor.has_row;
    }
    (void)rows_learn(rows, wanted->place, found);
}

static void learn(struct rows *rows, struct wanted *wanted) {
    bool is_wanted_twice = rows_known(rows, wanted->place) != NULL;
    if (!is_wanted_twice && (wanted->number == 0 || !learn_by_tag(rows, wanted))) {
        learn_by_key(rows, wanted);
    }
}

static void encode_keys(struct rows *rows, struct wanted *wanted, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        place_encode(&rows->wanted_keys[i], wanted[i].place);
        wanted[i].key = buffer_slice(&rows->wanted_keys[i]);
    }
}

static void fetch_from_files(struct rows *rows, struct wanted *wanted, unsigned n) {
    encode_keys(rows, wanted, n);
    for (unsigned i = 0; i < n; i++) {
        begin_filters(rows->list, &wanted[i]);
    }
    for (unsigned i = 0; i < n; i++) {
        begin_index(&wanted[i]);
    }
    for (unsigned i = 0; i < n; i++) {
        begin_block(&wanted[i]);
    }
    begin_rows(rows, wanted, n);
    for (unsigned i = 0; i < n; i++) {
        learn(rows, &wanted[i]);
    }
}

void rows_fetch(struct rows *rows, const struct row_place *places, const uint64_t *seeds,
                unsigned n, bool may_wait) {
    struct wanted wanted[ROW_CACHE_FETCH_MAX];
    bool is_known[ROW_CACHE_FETCH_MAX];
    unsigned n_wanted = 0;
    row_cache_fetch(&rows->cache, places, n, is_known);
    if (rows->list->n_runs == 0 || rows->list->n_runs > RUNS_MAX) {
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        if (!is_known[i] && places[i].key.size <= KEY_MOST) {
            wanted[n_wanted].place = places[i];
            wanted[n_wanted++].seed = seeds[i];
        }
    }
    rows->cursor.must_not_wait = !may_wait;
    fetch_from_files(rows, wanted, n_wanted);
    rows->cursor.must_not_wait = false;
}
