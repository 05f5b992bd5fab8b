/* What expires next.
 *
 * Rows in memory stand in heaps. Each file has a list of its own, sorted when it was written, and a
 * place in that list before which all rows are gone or were changed since: what was passed once is
 * not looked at again. */
#include "base/assert.h"
#include "node/rows/rows_internal.h"

struct due {
    uint64_t expires_at_ms;
    struct buffer *key; /* encoded place */
};

static void offer(struct due *due, uint64_t expires_at_ms, struct slice key) {
    if (expires_at_ms < due->expires_at_ms ||
        (expires_at_ms == due->expires_at_ms && slice_compare(key, buffer_slice(due->key)) < 0)) {
        due->expires_at_ms = expires_at_ms;
        due->key->size = 0;
        buffer_append_slice(due->key, key);
    }
}

/* The first entry behind the clock. */
static enum error_code skip_to(struct row_file *file, uint64_t clock_ms, struct error *error) {
    uint64_t low = 0;
    uint64_t high = file->rows.about.n_due;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        uint64_t ms;
        uint64_t block;
        enum error_code code = sorted_due(&file->rows, middle, &ms, &block, error);
        if (code != ERROR_NONE) {
            return code;
        }
        if (ms <= clock_ms) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    file->due_at = low;
    return ERROR_NONE;
}

static enum error_code is_current(struct rows *rows, const struct row_part *part,
                                  const struct packed_row *packed, bool *current,
                                  struct error *error) {
    struct row_place place = place_decode(packed->key);
    struct row row = {0};
    enum error_code code = ERROR_NONE;
    *current = packed->row.expires_at_ms == part->file->due_ms &&
               slice_compare(packed->key, buffer_slice(&part->from)) >= 0 &&
               !rows_is_cleared(rows, place.project, place.epoch);
    if (*current) {
        code = rows_look(rows, place, &row, error);
        *current = row.exists && row.expires_at_ms == packed->row.expires_at_ms;
    }
    return code;
}

/* Looks through the block of the file's entry; the cursor stays at the row that is found. */
static enum error_code look_in_block(struct rows *rows, const struct row_part *part, uint64_t block,
                                     bool *found, struct error *error) {
    struct sorted_cursor *cursor = &rows->due_cursor;
    struct row_file *file = part->file;
    *found = false;
    sorted_cursor_turn(cursor, &file->rows);
    for (;; file->due_row++) {
        enum error_code code = sorted_go(cursor, block, file->due_row, error);
        if (code != ERROR_NONE || !cursor->has_row) {
            return code;
        }
        code = is_current(rows, part, &cursor->row, found, error);
        if (code != ERROR_NONE || *found) {
            return code;
        }
    }
}

/* The same where the table has an index. */
static enum error_code look_in_old_table(struct rows *rows, const struct row_part *part,
                                         uint64_t clock_ms, struct due *due, struct error *error) {
    struct row_file *file = part->file;
    struct row row = {0};
    enum error_code code = ERROR_NONE;
    if (file->due_ms == 0) {
        file->due_ms = clock_ms;
        place_encode(&file->due_key,
                     (struct row_place){.project = UINT64_MAX, .epoch = UINT64_MAX});
    }
    while (code == ERROR_NONE && file->due_ms <= due->expires_at_ms && file->due_ms != UINT64_MAX) {
        struct row_place place = place_decode(buffer_slice(&file->due_key));
        code = rows_look(rows, place, &row, error);
        if (code == ERROR_NONE && row.exists && row.expires_at_ms == file->due_ms &&
            !rows_is_cleared(rows, place.project, place.epoch)) {
            offer(due, file->due_ms, buffer_slice(&file->due_key));
            return code;
        }
        code = code == ERROR_NONE ? old_table_due(&file->rows, &file->due_ms, &file->due_key, error)
                                  : code;
    }
    return code;
}

static enum error_code look_in_file(struct rows *rows, const struct row_part *part,
                                    uint64_t clock_ms, struct due *due, struct error *error) {
    struct row_file *file = part->file;
    if (file->number == OLD_FORM) {
        return look_in_old_table(rows, part, clock_ms, due, error);
    }
    enum error_code code = file->due_ms == 0 ? skip_to(file, clock_ms, error) : ERROR_NONE;
    while (code == ERROR_NONE && file->due_at < file->rows.about.n_due) {
        uint64_t block;
        bool found = false;
        code = sorted_due(&file->rows, file->due_at, &file->due_ms, &block, error);
        if (code != ERROR_NONE || file->due_ms > due->expires_at_ms) {
            return code;
        }
        code = look_in_block(rows, part, block, &found, error);
        if (code == ERROR_NONE && found) {
            offer(due, file->due_ms, rows->due_cursor.row.key);
            return code;
        }
        file->due_at += code == ERROR_NONE;
        file->due_row = code == ERROR_NONE ? 0 : file->due_row;
    }
    file->due_ms = code == ERROR_NONE ? UINT64_MAX : file->due_ms;
    return code;
}

/* A row of files is known to be the first until it is changed or cleared, or the list is. */
static bool is_stored_due_known(const struct rows *rows) {
    const struct stored_due *stored = &rows->stored_due;
    if (!stored->is_known || stored->expires_at_ms == UINT64_MAX) {
        return stored->is_known;
    }
    struct row_place place = place_decode(buffer_slice(&stored->key));
    const struct kept_row *kept = rows_known(rows, place);
    return !rows_is_cleared(rows, place.project, place.epoch) &&
           (kept == NULL || kept->row.expires_at_ms == stored->expires_at_ms);
}

static enum error_code find_stored_due(struct rows *rows, uint64_t clock_ms, struct error *error) {
    struct stored_due *stored = &rows->stored_due;
    struct due due = {.expires_at_ms = UINT64_MAX, .key = &stored->key};
    enum error_code code = ERROR_NONE;
    stored->key.size = 0;
    for (unsigned i = 0; i < rows->list->n_parts && code == ERROR_NONE; i++) {
        const struct row_part *part = &rows->list->parts[i];
        if (part->file->due_ms <= due.expires_at_ms && part->file->due_ms != UINT64_MAX) {
            code = look_in_file(rows, part, clock_ms, &due, error);
        }
    }
    stored->expires_at_ms = due.expires_at_ms;
    stored->is_known = code == ERROR_NONE;
    return code;
}

/* The first in memory that is not cleared; NULL: none. */
static const struct kept_row *first_in_memory(struct rows *rows) {
    struct kept_row *kept;
    while ((kept = row_due_first(&rows->cache.due)) != NULL &&
           rows_is_cleared(rows, kept->project, kept->epoch)) {
        row_due_remove(&rows->cache.due, kept);
    }
    return kept;
}

enum error_code rows_first_due(struct rows *rows, uint64_t clock_ms, bool *found,
                               uint64_t *expires_at_ms, struct row_place *place,
                               struct error *error) {
    struct due due = {.expires_at_ms = UINT64_MAX, .key = &rows->due_key};
    const struct kept_row *kept = first_in_memory(rows);
    enum error_code code = ERROR_NONE;
    rows->due_key.size = 0;
    if (kept != NULL) {
        place_encode(&rows->due_key, kept_row_place(kept));
        due.expires_at_ms = kept->row.expires_at_ms;
    }
    if (rows->stored_due.expires_at_ms <= due.expires_at_ms || !rows->stored_due.is_known) {
        code = is_stored_due_known(rows) ? ERROR_NONE : find_stored_due(rows, clock_ms, error);
        if (rows->stored_due.expires_at_ms != UINT64_MAX) {
            offer(&due, rows->stored_due.expires_at_ms, buffer_slice(&rows->stored_due.key));
        }
    }
    *found = code == ERROR_NONE && due.expires_at_ms != UINT64_MAX;
    if (*found) {
        *expires_at_ms = due.expires_at_ms;
        *place = place_decode(buffer_slice(&rows->due_key));
    }
    return code;
}

/* What files have is looked for again only once memory has nothing that expires earlier: the last
 * such row must not go in passing either. */
bool rows_is_next_due(const struct rows *rows, const struct kept_row *kept) {
    uint64_t at_ms = kept->row.expires_at_ms;
    uint64_t stored_ms = rows->stored_due.expires_at_ms;
    return !rows->stored_due.is_known ||
           (at_ms != 0 &&
            (at_ms == stored_ms || (at_ms < stored_ms && !is_stored_due_known(rows))));
}
