/* Single rows. */
#include "base/assert.h"
#include "base/threshold.h"
#include "node/lsm/lsm_internal.h"

/* ---- looking ---- */

struct kept_row *rows_known(const struct rows *rows, struct row_place place) {
    return row_cache_find(&rows->cache, place);
}

/* The newest run that knows the key tells; the cursor has its row. */
static enum error_code find_in_files(struct rows *rows, struct row_place place, bool *found,
                                     struct error *error) {
    enum error_code code = ERROR_NONE;
    *found = false;
    place_encode(&rows->key, place);
    struct slice key = buffer_slice(&rows->key);
    uint64_t hash = key_filter_hash(place);
    struct row_stretch stretch = row_list_stretch(rows->list, key);
    for (unsigned i = 0; !*found && code == ERROR_NONE; i++) {
        i = row_stretch_next(stretch, i, key, hash);
        if (i == stretch.n_files) {
            break;
        }
        sorted_cursor_turn(&rows->cursor, &stretch.files[i]->rows);
        code = sorted_find(&rows->cursor, key, error);
        *found = code == ERROR_NONE && rows->cursor.has_row;
    }
    return code;
}

enum error_code rows_look(struct rows *rows, struct row_place place, struct row *row,
                          struct error *error) {
    const struct kept_row *kept = rows_known(rows, place);
    bool found = false;
    if (kept != NULL) {
        *row = kept->row;
        return ERROR_NONE;
    }
    enum error_code code = find_in_files(rows, place, &found, error);
    *row = found ? rows->cursor.row.row : (struct row){0};
    return code;
}

struct kept_row *rows_learn(struct rows *rows, struct row_place place, bool is_found) {
    static const struct packed_row none = {0};
    const struct packed_row *packed = is_found ? &rows->cursor.row : &none;
    return row_cache_learn(&rows->cache, place, &packed->row, packed->value);
}

enum error_code rows_find(struct rows *rows, struct row_place place, bool keeps_absence,
                          struct kept_row **kept, struct error *error) {
    struct kept_row *known = rows_known(rows, place);
    bool found = false;
    enum error_code code = known == NULL ? find_in_files(rows, place, &found, error) : ERROR_NONE;
    found = found && rows->cursor.row.row.exists;
    if (known == NULL && code == ERROR_NONE && (found || keeps_absence)) {
        known = rows_learn(rows, place, found);
    }
    *kept = known != NULL && known->row.exists ? known : NULL;
    return code;
}

bool rows_bring(struct rows *rows, struct row_place place, struct kept_row **kept) {
    *kept = rows_known(rows, place);
    if (*kept == NULL) {
        struct kept_row *found;
        rows->cursor.must_not_wait = true;
        enum error_code code = rows_find(rows, place, true, &found, NULL);
        rows->cursor.must_not_wait = false;
        *kept = code == ERROR_NONE ? rows_known(rows, place) : NULL;
    }
    return *kept != NULL && (*kept)->has_value;
}

enum error_code rows_value(struct rows *rows, struct kept_row **kept, struct buffer *value,
                           struct error *error) {
    if ((*kept)->has_value) {
        buffer_append_slice(value, kept_row_value(*kept));
        return ERROR_NONE;
    }
    size_t before = value->size;
    enum error_code code = rows_read_apart(rows, (*kept)->row.large, value, error);
    if (code == ERROR_NONE && !(*kept)->is_changed &&
        value->size - before <= THRESHOLD(ROW_KEPT_MAX) &&
        value->size - before == (*kept)->row.size) {
        *kept = row_cache_learn_value(&rows->cache, *kept,
                                      slice_make(value->data + before, value->size - before));
    }
    return code;
}

/* ---- changing ---- */

void rows_put(struct rows *rows, struct row_place place, bool is_stored, const struct row *row,
              struct slice value) {
    struct row changed = *row;
    changed.exists = true;
    changed.size = value.size;
    changed.large = 0;
    if (rows->gaps.n > 0) {
        place_encode(&rows->key, place);
        gaps_split(&rows->gaps, buffer_slice(&rows->key));
    }
    (void)row_cache_change(&rows->cache, place, is_stored, &changed, value);
}

void rows_remove(struct rows *rows, struct row_place place, bool is_stored) {
    (void)row_cache_change(&rows->cache, place, is_stored, &(struct row){0}, (struct slice){0});
}

void rows_touch(struct rows *rows, struct kept_row *kept, const struct row *row) {
    struct row changed = *row;
    changed.exists = true;
    (void)row_cache_touch(&rows->cache, kept, &changed);
}

void rows_clear(struct rows *rows, uint64_t project, uint64_t epoch, uint64_t bytes) {
    clears_add(&rows->cleared, (struct clear){.project = project, .epoch = epoch, .bytes = bytes});
    row_due_clear(&rows->cache.due, project, epoch);
}

/* ---- memory ---- */

struct rows_memory rows_memory(const struct rows *rows) {
    const struct row_cache *cache = &rows->cache;
    return (struct rows_memory){.bytes = cache->bytes,
                                .changed_bytes = cache->changed_bytes,
                                .leaving_bytes = rows->is_committing ? cache->leaving_bytes : 0,
                                .n_changed = cache->n_changed,
                                .n_changed_stored = cache->n_changed_stored};
}

void rows_forget(struct rows *rows, struct kept_row *kept) {
    row_cache_forget(&rows->cache, kept);
}

void rows_make_room(struct rows *rows, uint64_t most_bytes) {
    row_cache_shrink(&rows->cache, most_bytes);
}

void rows_shrink(struct rows *rows, uint64_t most_bytes) {
    if (rows->cache.bytes <= most_bytes) { /* a few blocks may keep as many chunks from going */
        row_stock_empty(&rows->cache.stock);
    }
    row_cache_shrink(&rows->cache, most_bytes);
    row_cache_age(&rows->cache);
}
