/* Several rows at once. The way to a row of a file leads through four places in memory that no
 * cache of the processor has: filter, index, the head of a block and the row. One after the other
 * each waits for the memory; side by side these waits overlap. So each step is begun for all rows,
 * before the first of them takes the next. They overlap only where little else is done between
 * them: what a step needs is found out in one loop, and asked for in another. */
#include <assert.h>

#include "node/lsm/lsm_internal.h"
#include "node/lsm/row/digest.h"
#include "os/clock.h"
#include "os/files.h"

enum { KEY_MOST = 1024 }; /* the room for longer ones would stay taken */

enum { DISK_US = 40 }; /* no disk is faster, and no memory slower */

static_assert((int)ROW_CACHE_FETCH_MAX <= (int)BLOCK_SEARCHES_MAX, "one search for each row");

struct wanted {
    struct row_place place;
    struct slice key; /* the same, encoded */
    uint64_t seed;
    uint64_t hash;
    struct row_stretch stretch;
    unsigned at;        /* the first of its files that may have the key */
    uint64_t number;    /* of its block there, which pins the file; 0: not known */
    struct slice block; /* where the file is mapped; empty: it is not, or that might wait */
};

static void begin_filters(const struct wanted *wanted, unsigned n) {
    enum { WORDS_MAX = 256 };
    const void *words[WORDS_MAX];
    unsigned n_words = 0;
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < wanted[i].stretch.n_files; k++) {
            words[n_words++] =
                key_filter_word(&wanted[i].stretch.files[k]->rows.filter, wanted[i].hash);
            if (n_words == WORDS_MAX) {
                memory_touch_each(words, n_words, 1);
                n_words = 0;
            }
        }
    }
    memory_touch_each(words, n_words, 1);
}

static struct sorted_file *file_of(const struct wanted *wanted) {
    return &wanted->stretch.files[wanted->at]->rows;
}

/* NULL: no further file has it. */
static struct sorted_file *next_file(struct wanted *wanted) {
    wanted->at = row_stretch_next(wanted->stretch, wanted->at, wanted->key, wanted->hash);
    return wanted->at < wanted->stretch.n_files ? file_of(wanted) : NULL;
}

/* A disk too reads several pages in the time of one. But to ask for a page costs more than to look
 * at one that is there: so that is done only while rows are waited for. */
static void begin_pages(struct rows *rows, const struct block_search *searches, unsigned n) {
    bool may_wait = !rows->cursor.must_not_wait;
    bool are_several = may_wait && n > 1;
    for (unsigned i = 0; i < n && are_several && rows->has_waited; i++) {
        block_index_read_ahead(searches[i].index, searches[i].found.high, 1);
    }
    uint64_t began_us = are_several ? clock_monotonic_us() : 0;
    block_index_fetch_pages(searches, n, may_wait);
    rows->has_waited =
        are_several ? clock_monotonic_us() - began_us > DISK_US + n : rows->has_waited;
}

static void begin_blocks(struct rows *rows, struct wanted *wanted, unsigned n) {
    struct block_search searches[ROW_CACHE_FETCH_MAX];
    struct wanted *searching[ROW_CACHE_FETCH_MAX];
    unsigned n_searches = 0;
    for (unsigned i = 0; i < n; i++) {
        struct sorted_file *file = next_file(&wanted[i]);
        wanted[i].number = 0;
        if (file != NULL && file->index.n > 0 && cached_file_try_pin(&file->index.cached)) {
            searching[n_searches] = &wanted[i];
            searches[n_searches++] =
                (struct block_search){.index = &file->index, .key = wanted[i].key};
        }
    }
    block_index_find(searches, n_searches);
    for (unsigned i = 0; i < n_searches; i++) {
        searching[i]->number = searches[i].found.high;
    }
    begin_pages(rows, searches, n_searches);
}

static void begin_rows(struct wanted *wanted, unsigned n, bool may_wait) {
    struct slice tagged[ROW_CACHE_FETCH_MAX];
    unsigned n_tagged = 0;
    for (struct wanted *one = wanted; one < wanted + n; one++) {
        one->block = (struct slice){0};
        if (one->number != 0 &&
            block_index_mapped(&file_of(one)->index, one->number, may_wait, &one->block)) {
            tagged[n_tagged++] = block_tagged(one->block, block_tag(one->hash));
        }
    }
    for (unsigned i = 0; i < n_tagged; i++) {
        memory_touch(tagged[i].data, tagged[i].size);
    }
}

/* False where the row alone does not tell: it is not there, has no value beside it, or is
 * damaged. */
static bool learn_by_tag(struct rows *rows, const struct wanted *wanted) {
    struct sorted_file *file = file_of(wanted);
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

/* A row may be wanted twice. Its tag mostly tells that it is not. */
static void learn(struct rows *rows, struct wanted *wanted, unsigned n) {
    bool has_tag[UINT8_MAX + 1] = {false};
    for (struct wanted *one = wanted; one < wanted + n; one++) {
        bool is_known = has_tag[block_tag(one->hash)] && rows_known(rows, one->place) != NULL;
        has_tag[block_tag(one->hash)] = true;
        if (one->number != 0) {
            is_known = is_known || learn_by_tag(rows, one);
            cached_file_unpin(&file_of(one)->index.cached);
        }
        if (!is_known) {
            learn_by_key(rows, one);
        }
    }
}

static void find_stretches(struct rows *rows, struct wanted *wanted, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        place_encode(&rows->wanted_keys[i], wanted[i].place);
        wanted[i].key = buffer_slice(&rows->wanted_keys[i]);
        wanted[i].hash = key_filter_hash(wanted[i].place);
    }
    for (unsigned i = 0; i < n; i++) { /* bytes that were just copied are slow to read */
        wanted[i].stretch = row_list_stretch(rows->list, wanted[i].key);
        wanted[i].at = 0;
    }
}

static void fetch_from_files(struct rows *rows, struct wanted *wanted, unsigned n) {
    find_stretches(rows, wanted, n);
    begin_filters(wanted, n);
    begin_blocks(rows, wanted, n);
    begin_rows(wanted, n, !rows->cursor.must_not_wait);
    learn(rows, wanted, n);
}

void rows_fetch(struct rows *rows, const struct row_place *places, const uint64_t *seeds,
                unsigned n, bool may_wait) {
    struct wanted wanted[ROW_CACHE_FETCH_MAX];
    bool is_known[ROW_CACHE_FETCH_MAX];
    unsigned n_wanted = 0;
    row_cache_fetch(&rows->cache, places, n, is_known);
    if (rows->list->n_runs == 0) {
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        if (!is_known[i] && places[i].key.size <= KEY_MOST) {
            wanted[n_wanted].place = places[i];
            wanted[n_wanted++].seed = seeds[i];
        }
    }
    if (n_wanted == 0) {
        return;
    }
    rows->cursor.must_not_wait = !may_wait;
    fetch_from_files(rows, wanted, n_wanted);
    rows->cursor.must_not_wait = false;
}
