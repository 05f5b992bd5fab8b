#include "formats/transfer/loader.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/number.h"
#include "formats/input/field.h"
#include "os/clock.h"

enum { STAGING_TTL_MS = 5 * 60 * 1000, COMMAND_BYTES = 96, CELL_BYTES = 12, NUMBER_SIZE = 24 };
/* This exceeds any batch of several elements, and holds fewer cells than a transaction allows. */
enum { PART_BYTES = 192 * 1024 };

/* --- pieces ----------------------------------------------------------------------------------- */

/* Whether a batch is one stream entry that may not fit in a transaction. Older feature levels
 * cannot continue an entry, so it is cut only if it has to be, unless the level is known. */
static bool is_long_entry(const struct loader *loader, const struct chunk *chunk,
                          struct slice batch) {
    enum { OTHER_ARGUMENTS = 10 };
    struct reader reader = reader_make(batch);
    uint32_t n_cells = reader_u32(&reader);
    return chunk->type->n_cells == 0 && n_cells > 4 && n_cells % 2 == 0 &&
           slice_equal(reader_bytes(&reader), slice_of("entry")) &&
           (n_cells > LIMIT_RESP_ARGS - OTHER_ARGUMENTS ||
            (loader->has_level_6 && batch.size > PART_BYTES));
}

/* Passes an entry on as its first fields, followed by "fields" elements with the others. */
static int split_entry(struct loader *loader, struct entry piece,
                       int (*each)(void *data, const struct entry *piece), void *data) {
    struct reader cells = reader_make(piece.value);
    struct buffer part = {0};
    struct slice head[2];
    int code = 0;
    (void)reader_u32(&cells);
    head[0] = reader_bytes(&cells);
    head[1] = reader_bytes(&cells);
    for (; code == 0 && cells.rest.size > 0; head[0] = slice_of("fields")) {
        part.size = 0;
        elements_append(&part, 2, head);
        for (uint32_t n = 4; cells.rest.size > 0 && part.size < PART_BYTES; n += 2) {
            buffer_put_bytes(&part, reader_bytes(&cells));
            buffer_put_bytes(&part, reader_bytes(&cells));
            bytes_put_u32(part.data, n);
        }
        piece.value = buffer_slice(&part);
        piece.chunk.number = loader->n_pieces++;
        code = each(data, &piece);
    }
    buffer_free(&part);
    return code;
}

int loader_split(struct loader *loader, const struct entry *entry,
                 int (*each)(void *data, const struct entry *piece), void *data) {
    struct slice rest = entry->value;
    if (entry->chunk.type == NULL ||
        (chunk_is_whole(&entry->chunk) && elements_take_batch(&rest).size == entry->value.size &&
         !is_long_entry(loader, &entry->chunk, entry->value))) {
        return each(data, entry);
    }
    struct entry piece = *entry;
    int code = 0;
    loader->n_pieces = entry->chunk.number == 0 ? 0 : loader->n_pieces;
    rest = entry->value;
    piece.chunk.has_more = true;
    while (code == 0 && piece.chunk.has_more && (rest.size > 0 || !entry->chunk.has_more)) {
        piece.value = elements_take_batch(&rest);
        piece.chunk.has_more = piece.value.size > 0;
        if (is_long_entry(loader, &piece.chunk, piece.value)) {
            code = split_entry(loader, piece, each, data);
        } else {
            piece.chunk.number = loader->n_pieces++;
            code = each(data, &piece);
        }
    }
    return code;
}

size_t loader_request_size(const struct entry *piece, size_t project_name_size) {
    size_t command_size = COMMAND_BYTES + project_name_size;
    size_t size = command_size + piece->key.size + piece->value.size;
    return piece->chunk.type == NULL
               ? size
               : size + 4 * command_size + CELL_BYTES * elements_measure(piece->value).n_cells;
}

/* --- commands --------------------------------------------------------------------------------- */

/* The name is random, because several imports may write to one project. */
static struct slice staging_key(struct loader *loader) {
    if (loader->name_size == 0) {
        uint8_t id[8];
        size_t prefix_size = sizeof ENTRIES_INTERNAL_PREFIX - 1;
        if (getentropy(id, sizeof id) != 0) {
            bytes_put_u64(id, clock_monotonic_ns());
        }
        memcpy(loader->name, ENTRIES_INTERNAL_PREFIX, prefix_size);
        hex_encode(id, sizeof id, loader->name + prefix_size);
        loader->name_size = prefix_size + 2 * sizeof id;
    }
    return slice_make(loader->name, loader->name_size);
}

struct slice loader_scratch_key(struct loader *loader) {
    struct slice key = staging_key(loader);
    return slice_make(key.data, key.size - 1);
}

static struct slice format_number(char text[NUMBER_SIZE], int64_t number) {
    snprintf(text, NUMBER_SIZE, "%" PRId64, number);
    return slice_of(text);
}

void loader_add_elements(struct runner *runner, struct slice key, const struct entry *piece) {
    const struct element_type *type = piece->chunk.type;
    struct elements_totals totals = elements_measure(piece->value);
    struct slice *argv = mem_alloc((2 + totals.n_elements + totals.n_cells) * sizeof *argv);
    char *counts = mem_alloc(totals.n_elements * NUMBER_SIZE);
    struct reader reader = reader_make(piece->value);
    size_t argc = 0;
    argv[argc++] = slice_of(type->command);
    argv[argc++] = key;
    for (size_t i = 0; i < totals.n_elements; i++) {
        uint32_t n_cells = reader_u32(&reader);
        if (type->n_cells == 0) {
            argv[argc++] = format_number(counts + i * NUMBER_SIZE, n_cells);
        }
        for (uint32_t k = 0; k < n_cells; k++) {
            argv[argc + (type->has_score ? n_cells - 1 - k : k)] = reader_bytes(&reader);
        }
        argc += n_cells;
    }
    runner->add(runner, argc, argv);
    mem_free(counts);
    mem_free(argv);
}

void loader_add_expiry(struct runner *runner, struct slice key, int64_t ttl_ms) {
    char ttl[NUMBER_SIZE];
    const struct slice argv[] = {slice_of(ttl_ms > 0 ? "PEXPIRE" : "PERSIST"), key,
                                 format_number(ttl, field_clamp_ttl(ttl_ms))};
    runner->add(runner, ttl_ms > 0 ? 3 : 2, argv);
}

static void add_string(const struct loader *loader, const struct entry *entry) {
    char ttl[NUMBER_SIZE];
    struct slice argv[6] = {slice_of("SET"), entry->key, entry->value, slice_of("PX"),
                            format_number(ttl, field_clamp_ttl(entry->ttl_ms))};
    size_t argc = entry->ttl_ms > 0 ? 5 : 3;
    if (loader->keeps_existing) {
        argv[argc++] = slice_of("NX");
    }
    loader->runner->add(loader->runner, argc, argv);
}

/* Only RENAME touches the real key, and it fails if the temporary key was not created. */
static void add_rename(const struct loader *loader, struct slice from, const struct entry *piece) {
    struct runner *runner = loader->runner;
    struct slice rename = slice_of(loader->keeps_existing ? "RENAMENX" : "RENAME");
    loader_add_expiry(runner, from, piece->ttl_ms);
    runner->add(runner, 3, (const struct slice[]){rename, from, piece->key});
    runner_add_key(runner, "DEL", from);
}

bool loader_accepts(const struct loader *loader, const struct chunk *chunk) {
    return chunk->number == 0 || chunk->number == loader->next_piece;
}

void loader_add(struct loader *loader, const struct entry *piece) {
    struct runner *runner = loader->runner;
    const struct chunk *chunk = &piece->chunk;
    if (chunk->type == NULL) {
        add_string(loader, piece);
        return;
    }
    if (chunk_is_whole(chunk)) {
        loader_add_elements(runner, loader_scratch_key(loader), piece);
        add_rename(loader, loader_scratch_key(loader), piece);
        return;
    }
    struct slice key = staging_key(loader);
    runner_add_key(runner, chunk->number == 0 || chunk->is_discarded ? "DEL" : "EXISTS", key);
    if (chunk->has_more) {
        loader_add_elements(runner, key, piece);
        loader_add_expiry(runner, key, STAGING_TTL_MS);
    } else if (!chunk->is_discarded) {
        add_rename(loader, key, piece);
    }
}

/* --- results ---------------------------------------------------------------------------------- */

struct runner_result loader_result(struct loader *loader, const struct chunk *chunk) {
    struct runner *runner = loader->runner;
    struct runner_result result = runner->next(runner);
    if (chunk->type == NULL || chunk->is_discarded) {
        loader->n_kept += result.type == RUNNER_NIL;
        return result;
    }
    if (chunk->number > 0 && result.type == RUNNER_INTEGER && result.integer == 0) {
        result.type = RUNNER_ERROR;
        result.text = slice_of("ERR the unfinished collection was deleted, or expired because the "
                               "import paused for 5 minutes");
    }
    for (int n = chunk->has_more ? 2 : 3; n > 0; n--) {
        struct runner_result next = runner->next(runner);
        bool is_rename = !chunk->has_more && n == 2;
        loader->n_kept += is_rename && next.type == RUNNER_INTEGER && next.integer == 0;
        result = result.type == RUNNER_ERROR ? result : next;
    }
    if (!chunk_is_whole(chunk)) {
        loader->next_piece = result.type != RUNNER_ERROR && chunk->has_more ? chunk->number + 1 : 0;
        loader->may_have_staging_key = chunk->has_more;
        loader->staging_database = runner->database;
    }
    return result;
}

int loader_clean_up(struct loader *loader) {
    struct runner *runner = loader->runner;
    if (!loader->may_have_staging_key || runner->has_failed) {
        return 0;
    }
    loader->may_have_staging_key = false;
    loader->next_piece = 0;
    runner->database = loader->staging_database;
    runner_add_key(runner, "DEL", staging_key(loader));
    return runner->exec(runner);
}
