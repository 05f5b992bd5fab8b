/* Walks over the rows as they are. */
#include "base/assert.h"
#include "node/rows/join.h"

struct rows_walk {
    struct join join;
    struct buffer from;
    bool has_begun;
};

struct rows_walk *rows_walk_begin(struct rows *rows, struct row_place from) {
    struct rows_walk *walk = mem_zalloc(1, sizeof *walk);
    walk->join = (struct join){.rows = rows, .is_owner = true};
    place_encode(&walk->from, from);
    row_order_tidy(&rows->cache.changed, NULL);
    join_add_order(&walk->join, &rows->cache.changed);
    if (rows->is_committing) {
        join_add_order(&walk->join, rows_leaving(rows));
    }
    for (unsigned run = 0; run < rows->list->n_runs; run++) {
        join_add_run(&walk->join, rows->list, run);
    }
    return walk;
}

static enum error_code step(struct rows_walk *walk, bool goes_back, bool *found,
                            struct row_place *place, struct row *row, struct error *error) {
    struct join *join = &walk->join;
    enum error_code code;
    ASSERT(!walk->has_begun || join->goes_back == goes_back);
    do {
        code = walk->has_begun ? join_next(join, error)
                               : join_begin(join, buffer_slice(&walk->from), goes_back, error);
        walk->has_begun = true;
        *found = code == ERROR_NONE && join->row != NULL;
        if (*found) {
            *place = place_decode(join->row->key);
            *row = join->row->row;
        }
    } while (*found && (!row->exists || rows_is_cleared(join->rows, place->project, place->epoch)));
    return code;
}

enum error_code rows_walk_next(struct rows_walk *walk, bool *found, struct row_place *place,
                               struct row *row, struct error *error) {
    return step(walk, false, found, place, row, error);
}

enum error_code rows_walk_previous(struct rows_walk *walk, bool *found, struct row_place *place,
                                   struct row *row, struct error *error) {
    return step(walk, true, found, place, row, error);
}

enum error_code rows_walk_value(struct rows_walk *walk, struct buffer *value, struct error *error) {
    const struct packed_row *row = walk->join.row;
    ASSERT(row->row.exists);
    if (row->row.large == 0) {
        buffer_append_slice(value, row->value);
        return ERROR_NONE;
    }
    return rows_read_apart(walk->join.rows, row->row.large, value, error);
}

void rows_walk_end(struct rows_walk *walk) {
    join_free(&walk->join);
    buffer_free(&walk->from);
    mem_free(walk);
}
