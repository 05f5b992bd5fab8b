#include "node/lsm/sstable/expiry_position.h"

#include "base/mem.h"
#include "base/search.h"

void expiry_positions_free(struct expiry_positions *positions) {
    for (size_t i = 0; i < positions->n_projects; i++) {
        buffer_free(&positions->projects[i].key);
    }
    mem_free(positions->projects);
    buffer_free(&positions->all.key);
}

void expiry_positions_rewind(struct expiry_positions *positions, uint64_t project) {
    size_t at = 0;
    LOWER_BOUND(at, positions->n_projects, i, positions->projects[i].project < project);
    if (at < positions->n_projects && positions->projects[at].project == project) {
        positions->projects[at].ms = 0;
    }
}

static struct expiry_position *position_of_project(struct expiry_positions *positions,
                                                   uint64_t project, uint64_t epoch) {
    size_t n = positions->n_projects;
    size_t at = 0;
    LOWER_BOUND(at, n, i, positions->projects[i].project < project);
    const struct expiry_position fresh = {.project = project, .epoch = epoch};
    if (at == n || positions->projects[at].project != project) {
        positions->projects = mem_realloc(positions->projects, (n + 1) * sizeof fresh);
        memmove(&positions->projects[at + 1], &positions->projects[at], (n - at) * sizeof fresh);
        positions->projects[at] = fresh;
        positions->n_projects++;
    } else if (positions->projects[at].epoch != epoch) {
        buffer_free(&positions->projects[at].key);
        positions->projects[at] = fresh;
    }
    return &positions->projects[at];
}

struct expiry_position *expiry_position_of(struct expiry_positions *positions,
                                           const struct sstable *file,
                                           const struct expiry_search_range *range) {
    const struct sstable_meta *meta = &file->meta;
    if (file->is_legacy ? meta->first.size == 0 : meta->n_expiry_entries == 0) {
        return NULL;
    }
    if (range->project == 0) {
        return &positions->all;
    }
    bool overlaps = internal_key_decode(buffer_slice(&meta->first)).project <= range->project &&
                    internal_key_decode(buffer_slice(&meta->last)).project >= range->project;
    return overlaps ? position_of_project(positions, range->project, range->epoch) : NULL;
}

/* ---- entries ---- */

static enum error_code go_to_entry(struct expiry_reader *reader, struct sstable *file,
                                   struct expiry_position *position, uint64_t entry,
                                   struct error *error) {
    struct expiry_page *piece = &reader->piece;
    bool is_end = entry == file->meta.n_expiry_entries;
    if (!is_end && (reader->piece_file != file || piece->number != entry / EXPIRY_PAGE_ENTRIES)) {
        reader->piece_file = NULL;
        reader->work++;
        enum error_code code =
            sstable_read_expiry_page(file, entry / EXPIRY_PAGE_ENTRIES, piece, error);
        if (code != ERROR_NONE) {
            position->ms = 0;
            return code;
        }
        reader->piece_file = file;
    }
    position->entry = entry;
    position->ms = is_end ? UINT64_MAX : piece->expires_at_ms[entry % EXPIRY_PAGE_ENTRIES];
    position->block = is_end ? 0 : piece->blocks[entry % EXPIRY_PAGE_ENTRIES];
    position->row = 0;
    position->has_key = false;
    return ERROR_NONE;
}

/* Goes to the first entry after `purged_ms`. In a new file, that is usually the very first one. */
static enum error_code seek(struct expiry_reader *reader, struct sstable *file,
                            struct expiry_position *position, uint64_t purged_ms,
                            struct error *error) {
    uint64_t low = position->ms == 0 ? 0 : position->entry + 1;
    uint64_t high = file->meta.n_expiry_entries;
    for (uint64_t probe = low; low < high; probe = low + (high - low) / 2) {
        enum error_code code = go_to_entry(reader, file, position, probe, error);
        if (code != ERROR_NONE) {
            return code;
        }
        if (position->ms <= purged_ms) {
            low = probe + 1;
        } else {
            high = probe;
        }
    }
    return go_to_entry(reader, file, position, low, error);
}

/* ---- rows ---- */

/* A project's rows are adjacent, so most entries of other projects can be told by their block. */
static enum error_code find_blocks(struct expiry_reader *reader, struct expiry_position *position,
                                   struct error *error) {
    uint64_t blocks[2] = {0};
    for (unsigned i = 0; i < 2; i++) {
        const struct internal_key start = {.project = position->project,
                                           .epoch = position->epoch + i};
        internal_key_encode(&position->key, start);
        reader->work++;
        enum error_code code = sstable_seek(&reader->cursor, buffer_slice(&position->key), error);
        if (code != ERROR_NONE) {
            return code;
        }
        blocks[i] = reader->cursor.number;
    }
    position->first_block = blocks[0];
    position->last_block = blocks[1];
    return ERROR_NONE;
}

static bool covers_block(const struct expiry_position *position) {
    return position->project == 0 ||
           (position->block >= position->first_block && position->block <= position->last_block);
}

static bool covers_key(const struct expiry_position *position, struct slice key) {
    struct internal_key place = internal_key_decode(key);
    return position->project == 0 ||
           (place.project == position->project && place.epoch == position->epoch);
}

/* Looks for the next row of the current entry in its block. */
static enum error_code find_row(struct expiry_reader *reader, struct expiry_position *position,
                                struct error *error) {
    struct sstable_cursor *cursor = &reader->cursor;
    reader->work += cursor->number != position->block;
    for (;; position->row++) {
        enum error_code code =
            sstable_seek_expiring(cursor, position->block, position->row, position->ms, error);
        if (code != ERROR_NONE || !cursor->has_row) {
            return code;
        }
        position->row = cursor->at;
        if (covers_key(position, cursor->row.key)) {
            position->has_key = true;
            buffer_assign(&position->key, cursor->row.key);
            return ERROR_NONE;
        }
    }
}

/* A legacy file has an SQLite index in place of the list. */
static enum error_code load_legacy(struct expiry_reader *reader, struct sstable *file,
                                   struct expiry_position *position,
                                   const struct expiry_search_range *range, struct error *error) {
    if (position->ms <= range->purged_ms) {
        position->ms = range->purged_ms;
        position->has_key = false;
        internal_key_encode(&position->key,
                            (struct internal_key){.project = UINT64_MAX, .epoch = UINT64_MAX});
    }
    if (position->has_key || position->ms > range->until_ms) {
        return ERROR_NONE;
    }
    const struct internal_key only = {.project = position->project, .epoch = position->epoch};
    enum error_code code =
        legacy_table_next_expiring(file, only, &position->ms, &position->key, &reader->work, error);
    position->ms = code == ERROR_NONE ? position->ms : 0;
    position->has_key = code == ERROR_NONE && position->ms != UINT64_MAX;
    return code;
}

enum error_code expiry_position_load(struct expiry_reader *reader, struct sstable *file,
                                     struct expiry_position *position,
                                     const struct expiry_search_range *range, uint64_t work_limit,
                                     struct error *error) {
    if (file->is_legacy) {
        return load_legacy(reader, file, position, range, error);
    }
    enum error_code code = position->ms <= range->purged_ms
                               ? seek(reader, file, position, range->purged_ms, error)
                               : ERROR_NONE;
    while (code == ERROR_NONE && !position->has_key && position->ms <= range->until_ms &&
           reader->work < work_limit) {
        work_meter_add(reader->meter, 1);
        sstable_cursor_set_file(&reader->cursor, file);
        if (position->project != 0 && position->first_block == 0) {
            code = find_blocks(reader, position, error);
        }
        if (code == ERROR_NONE && covers_block(position)) {
            code = find_row(reader, position, error);
        }
        if (code == ERROR_NONE && !position->has_key) {
            code = go_to_entry(reader, file, position, position->entry + 1, error);
        }
    }
    return code;
}
