#include "node/sandbox/engine/working_set.h"

#include "base/crc32c.h"
#include "base/threshold.h"
#include "node/machine/keyspace/pages.h"

enum {
    MIRROR_RETAINED_BYTES = 16 << 20, /* of the mirror between batches */
    GUESS_BYTES = 16 << 10,
    /* A wrong guess wastes a batch, so a site guesses only if it errs less than once in 64 times.
     */
    TRUST_NEEDED = 8,
    TRUST_MAX = 64,
    TRUST_MIN = -256,
    READ_AHEAD_AFTER = 4, /* page misses of one command, which a single descent does not exceed */
    READ_AHEAD_BITS = 8,
    FORECAST_KEYS = 512
};

/* ---- the table ---- */

static struct batch_row *find_or_add(struct working_set *set, struct row_name name) {
    return row_table_find_or_add(&set->table, name);
}

struct batch_row *working_set_find(const struct working_set *set, struct slice key) {
    return row_table_find(&set->table, (struct row_name){ROW_OF_KEY, key});
}

static void discard_from(struct working_set *set, uint32_t script) {
    set->n_valid = script < set->n_valid ? script : set->n_valid;
}

void working_set_discard_script(struct working_set *set) {
    discard_from(set, set->script);
}

/* The batch's entry will advance the shard's clock. A script without an entry sees a key for as
 * long as other reads do. */
static bool has_expired(const struct working_set *set, const struct script_row *row) {
    return row->expires_at_ms != 0 && row->expires_at_ms <= set->time_ms &&
           (set->flags & SCRIPT_BATCH_UNLOGGED) == 0;
}

/* ---- guesses ---- */

/* Records what the mirror has for a wanted row, and uses that if the site is trusted. A head with
 * an ID that the mirror has invented is always wrong, and a page that a command needs always
 * exists. */
static void guess(struct working_set *set, struct batch_row *row, uint32_t argument) {
    struct script_row kept = mirror_get(set->mirror, batch_row_name(row));
    if (has_expired(set, &kept)) {
        kept = (struct script_row){0};
        mirror_put(set->mirror, batch_row_name(row), &kept);
    }
    if (kept.value.size > GUESS_BYTES || mirror_has_own_id(&kept) ||
        (row->space == ROW_OF_PAGE && !kept.exists)) {
        return;
    }
    enum { ARGUMENTS = 8 };
    const uint64_t parts[] = {set->site, argument < ARGUMENTS ? argument : ARGUMENTS, kept.exists,
                              row->space};
    struct buffer encoded = {0};
    script_row_encode(&encoded, &kept);
    row->guess = row_table_allocate(&set->table, sizeof *row->guess + encoded.size);
    *row->guess = (struct row_guess){.site = crc32c(0, parts, sizeof parts) % WORKING_SET_SITES,
                                     .script = set->script,
                                     .size = encoded.size};
    memcpy(row->guess->encoded, encoded.data, encoded.size);
    buffer_free(&encoded);
    if (set->trust[row->guess->site] >= TRUST_NEEDED) {
        row->state = ROW_GUESSED;
        set->n_guesses++;
    }
}

static void verify_guess(struct working_set *set, struct batch_row *row,
                         const struct script_row *actual) {
    struct reader reader = reader_make(slice_make(row->guess->encoded, row->guess->size));
    const struct script_row kept = script_row_read(&reader);
    bool is_right = !row->is_too_new && kept.exists == actual->exists &&
                    kept.type == actual->type && kept.expires_at_ms == actual->expires_at_ms &&
                    slice_equal(kept.value, actual->value);
    int trust = set->trust[row->guess->site] + (is_right ? 1 : -TRUST_MAX);
    set->trust[row->guess->site] = (int16_t)(trust < TRUST_MIN   ? TRUST_MIN
                                             : trust > TRUST_MAX ? TRUST_MAX
                                                                 : trust);
    if (row->state == ROW_GUESSED && !is_right) {
        discard_from(set, row->guess->script);
    }
    set->n_guesses -= row->state == ROW_GUESSED;
}

/* ---- fetching ---- */

/* A large payload moves all fields of a job out of its head. A loop over such jobs usually reads
 * only the small fields. */
static void note_small_leaves(struct working_set *set, const struct script_row *row) {
    enum { PAGES_MAX = 8, LARGE_ELEMENT_BYTES = 512, NAMES_BYTES = 128 << 10 };
    struct buffer list = {0};
    struct head head;
    bool has_few = head_decode_prefix(row->value, &head) && head.id != 0 &&
                   page_list_of_head(&list, head.forest) &&
                   list.size <= (size_t)PAGES_MAX * PAGE_REF_SIZE;
    if (set->forecast_pages.size > NAMES_BYTES) {
        set->forecast_pages.size = 0;
    }
    for (struct page_ref ref; has_few && page_list_pop(&list, &ref);) {
        uint8_t bytes[PAGE_KEY_SIZE];
        if (ref.height == 0 && (ref.count > 1 || ref.bytes < LARGE_ELEMENT_BYTES)) {
            row_name_encode(&set->forecast_pages,
                            (struct row_name){ROW_OF_PAGE, page_key(head.id, ref.number, bytes)});
        }
    }
    buffer_free(&list);
}

static void load(struct working_set *set, struct batch_row *row, struct reader *rows,
                 uint64_t index) {
    struct script_row actual = script_row_read(rows);
    if (row->state == ROW_LOADED) {
        return;
    }
    row->is_pinned = set->is_held && actual.expires_at_ms == 0;
    if (has_expired(set, &actual)) {
        actual = (struct script_row){0};
    }
    row->is_too_new = index != set->index && actual.version > set->index &&
                      (row->space == ROW_OF_PAGE || mirror_has_pages(&actual));
    if (row->guess != NULL) {
        verify_guess(set, row, &actual);
    }
    row->is_unmirrored = row->is_forecast && !actual.exists && !row->is_changed;
    if (!row->is_changed && !row->is_unmirrored) {
        mirror_put(set->mirror, batch_row_name(row), &actual);
    }
    if (row->has_id && actual.type == KEY_HASH) {
        note_small_leaves(set, &actual);
    }
    row->state = ROW_LOADED;
    row->version = actual.version;
    row->existed = actual.exists;
    row->type = actual.type;
}

/* The rows are those of the first names. */
static void load_all(struct working_set *set, struct slice names, struct reader *rows,
                     uint64_t index) {
    struct reader list = reader_make(names);
    for (struct row_name name; rows->rest.size > 0 && row_name_next(&list, &name);) {
        load(set, find_or_add(set, name), rows, index);
    }
}

/* Rows that are fetched together tend to be all present or all missing. */
static void prefetch_wanted(const struct working_set *set, struct reader rows) {
    if (script_row_read(&rows).exists) {
        struct row_name names[MIRROR_PREFETCH];
        const struct batch_row *row = set->wanted;
        for (unsigned i = 0; i < MIRROR_PREFETCH; i++, row = row->next_wanted) {
            names[i] = batch_row_name(row);
        }
        mirror_prefetch(set->mirror, names);
    }
}

/* Makes one round trip, which loads at least the most recently wanted row. It also loads as many of
 * the `extra` names as fit. */
static void fetch(struct working_set *set, struct slice extra) {
    struct buffer names = {0}, answer = {0};
    unsigned n_wanted = 0;
    bool takes_many = (set->flags & SCRIPT_BATCH_LEVEL_5) != 0;
    for (const struct batch_row *row = set->wanted; row != NULL && names.size < SCRIPT_NAMES_BYTES;
         row = takes_many ? row->next_wanted : NULL) {
        row_name_encode(&names, batch_row_name(row));
        n_wanted++;
    }
    size_t extra_at = names.size;
    struct reader list = reader_make(extra);
    for (struct row_name name; names.size < SCRIPT_NAMES_BYTES && row_name_next(&list, &name);) {
        if (row_table_find(&set->table, name) == NULL) {
            row_name_encode(&names, name);
        }
    }
    struct reader rows =
        reader_make(engine_request(&set->port, SCRIPT_REQUEST_ROWS, buffer_slice(&names), &answer));
    uint64_t index = reader_u64(&rows);
    set->is_held = reader_u8(&rows) != 0;
    ASSERT(rows.rest.size > 0);
    for (; n_wanted > 0 && rows.rest.size > 0; n_wanted--) {
        if (n_wanted % MIRROR_PREFETCH == 0) {
            prefetch_wanted(set, rows);
        }
        load(set, set->wanted, &rows, index);
        set->wanted = set->wanted->next_wanted;
    }
    load_all(set, slice_make(names.data + extra_at, names.size - extra_at), &rows, index);
    while (set->wanted != NULL && set->wanted->state == ROW_LOADED) {
        set->wanted = set->wanted->next_wanted;
    }
    buffer_free(&names);
    buffer_free(&answer);
}

void working_set_verify(struct working_set *set) {
    while (set->n_guesses > 0) {
        fetch(set, (struct slice){0});
    }
}

/* Returns false if the row is already wanted or loaded. */
static bool queue_row_fetch(struct working_set *set, struct batch_row *row) {
    if (row->state != ROW_UNKNOWN) {
        return false;
    }
    row->state = ROW_WANTED;
    row->next_wanted = set->wanted;
    set->wanted = row;
    return true;
}

/* Repeats the forecast's latest read on the key of another ID. */
static void read_reference(struct working_set *set, struct slice key) {
    struct buffer args = {0};
    struct result result = {0};
    const struct command read = key_forecast_read(&set->forecast, key, &args);
    set->is_peeking = true;
    bool is_read = mirror_peek(set->mirror, &read, &result) && result.kind == RESULT_BULK &&
                   result.data.size <= FORECAST_ID_BYTES;
    set->is_peeking = false;
    buffer_put_bytes(&set->forecast.neighbors,
                     is_read ? buffer_slice(&result.data) : (struct slice){0});
    buffer_free(&args);
    result_free(&result);
}

/* Replaces a neighbor's key with the one that the script would build from its reference. A script
 * builds several, so the references are kept, and `offset` is that of the next one. */
static bool follow_reference(struct working_set *set, const struct key_pattern *pattern,
                             size_t *offset, struct buffer *key) {
    const struct buffer *known = &set->forecast.neighbors;
    if (*offset == known->size) {
        read_reference(set, buffer_slice(key));
    }
    struct reader next = reader_make(slice_make(known->data + *offset, known->size - *offset));
    struct slice reference = reader_bytes(&next);
    *offset = known->size - next.rest.size;
    return reference.size > 0 && key_pattern_fill(pattern, reference, key);
}

static void queue_next_keys(struct working_set *set, struct reader *list, bool have_ids) {
    struct row_name names[ROW_TABLE_PREFETCH];
    unsigned n = 0;
    while (n < ROW_TABLE_PREFETCH && row_name_next(list, &names[n])) {
        n++;
    }
    row_table_prefetch(&set->table, names, n);
    for (unsigned i = 0; i < n; i++) {
        struct batch_row *row = find_or_add(set, names[i]);
        if (queue_row_fetch(set, row)) {
            row->is_forecast = true;
            row->has_id = have_ids;
            set->n_forecast++;
        }
    }
}

/* Queues the keys of neighboring IDs, or with a `reference`, the keys that those refer to. A script
 * gets at most about twice the keys that it has used. */
static void queue_neighbors(struct working_set *set, const struct key_pattern *pattern,
                            const struct key_pattern *reference) {
    struct buffer key = {0}, keys = {0};
    size_t offset = 0;
    for (uint32_t i = 1;
         i < FORECAST_KEYS && i <= set->n_touched / 8 &&
         set->n_forecast + i <= 2 * set->n_touched && keys.size < SCRIPT_NAMES_BYTES;
         i++) {
        if (key_forecast_build(&set->forecast, pattern, pattern->position ^ i, &key) &&
            (reference == NULL || follow_reference(set, reference, &offset, &key))) {
            row_name_encode(&keys, (struct row_name){ROW_OF_KEY, buffer_slice(&key)});
        }
    }
    for (struct reader list = reader_make(buffer_slice(&keys)); list.rest.size > 0;) {
        queue_next_keys(set, &list, reference == NULL);
    }
    buffer_free(&key);
    buffer_free(&keys);
}

/* Returns false if the key does not belong to a loop over many IDs. No command may be running. */
static bool fetch_ahead(struct working_set *set, struct batch_row *row) {
    struct slice key = batch_row_name(row).key;
    struct key_pattern pattern, reference;
    row->has_id = key_forecast_match(&set->forecast, key, &pattern);
    if ((!row->has_id &&
         !key_forecast_match_reference(&set->forecast, key, &pattern, &reference)) ||
        mirror_memory(set->mirror) > WORKING_SET_AHEAD_BYTES) {
        return false;
    }
    queue_neighbors(set, &pattern, row->has_id ? NULL : &reference);
    return true;
}

/* A loop over many IDs does not guess, because one exception would waste the whole run. */
static void queue_fetch_or_guess(struct working_set *set, struct batch_row *row,
                                 uint32_t argument) {
    if (queue_row_fetch(set, row) && set->site != 0 && !row->is_forecast && !set->has_id_key) {
        guess(set, row, argument);
    }
}

static void queue_forecast_pages(struct working_set *set) {
    struct reader names = reader_make(buffer_slice(&set->forecast_pages));
    for (struct row_name name; row_name_next(&names, &name);) {
        (void)queue_row_fetch(set, find_or_add(set, name));
    }
    set->forecast_pages.size = 0;
}

/* A command that keeps missing pages reads a large part of its collection, so it gets ever larger
 * blocks of page numbers. */
static void read_ahead(struct working_set *set, const struct batch_row *row) {
    uint64_t id, number;
    if (++set->page_misses > READ_AHEAD_AFTER &&
        page_key_decode(batch_row_name(row).key, &id, &number)) {
        unsigned bits = set->page_misses - READ_AHEAD_AFTER;
        uint64_t size = UINT64_C(1) << (bits < READ_AHEAD_BITS ? bits : READ_AHEAD_BITS);
        for (uint64_t i = 1; i < size; i++) {
            uint8_t bytes[PAGE_KEY_SIZE];
            const struct row_name name = {ROW_OF_PAGE, page_key(id, number ^ i, bytes)};
            (void)queue_row_fetch(set, find_or_add(set, name));
        }
    }
}

/* ---- commands ---- */

static void touch(struct working_set *set, struct batch_row *row) {
    const struct script_row kept = row->is_changed || row->state == ROW_GUESSED
                                       ? mirror_get(set->mirror, batch_row_name(row))
                                       : (struct script_row){.exists = row->existed};
    row->is_touched = true;
    row->was_present = kept.exists;
    row->may_expire = row->is_changed && kept.expires_at_ms != 0;
    row->next_touched = NULL;
    *set->last_touched = row;
    set->last_touched = &row->next_touched;
    set->n_touched++;
}

static bool before_lookup(void *data, struct row_name name) {
    struct working_set *set = data;
    struct batch_row *row = find_or_add(set, name);
    if (set->is_peeking) {
        return row->state == ROW_LOADED && !row->is_too_new && !row->is_unmirrored;
    }
    queue_fetch_or_guess(set, row, 0);
    if (name.space == ROW_OF_PAGE && row->state == ROW_WANTED) {
        read_ahead(set, row);
        if (set->has_id_key) {
            queue_forecast_pages(set);
        }
    }
    while (row->state == ROW_WANTED) {
        fetch(set, set->unread_names);
        set->unread_names = (struct slice){0};
    }
    if (row->is_unmirrored) {
        row->is_unmirrored = false;
        mirror_put(set->mirror, name, &(struct script_row){0});
    }
    if (name.space == ROW_OF_KEY && !row->is_touched) {
        touch(set, row);
    }
    row->is_replayed |= command_is_write(set->kind) && set->kind != COMMAND_DELETE;
    return !row->is_too_new && working_set_is_valid(set);
}

static void on_change(void *data, struct row_name name, bool is_string) {
    struct working_set *set = data;
    struct batch_row *row = find_or_add(set, name);
    row->is_changed = true;
    row->is_indexed = false;
    set->has_changed = true;
    set->changes_collections = set->changes_collections || !is_string;
    if (name.space == ROW_OF_PAGE) { /* A new page is written without a lookup. */
        row->state = row->state == ROW_GUESSED ? ROW_GUESSED : ROW_LOADED;
        row->is_too_new = false;
    } else if (command_changes_only_expiry(set->kind)) {
        row->is_expiry_changed = true;
    } else {
        row->is_set = true;
        if (set->kind == COMMAND_DELETE) {
            buffer_put_bytes(&set->deleted, name.key);
        }
    }
}

static struct batch_row *request_key(struct working_set *set, struct slice key, uint32_t argument) {
    struct batch_row *row = find_or_add(set, (struct row_name){ROW_OF_KEY, key});
    if (row->state == ROW_UNKNOWN) {
        row->is_forecast = fetch_ahead(set, row);
        queue_fetch_or_guess(set, row, argument);
    }
    set->has_id_key |= row->has_id;
    return row;
}

/* The keys of one command share a round trip. */
static void request_keys(struct working_set *set, const struct command *command) {
    const struct command_rule *rule = &command_rules[command->kind];
    struct reader args = reader_make(command->args);
    for (uint32_t i = 0; i < command->n_args; i++) {
        struct slice arg = command_next_arg(&args);
        if (command_arg_letter(rule, i) == 'k') {
            (void)request_key(set, arg, i);
        }
    }
}

/* Does the same for a DELETE, and drops the keys that are known to be missing. Job queues delete
 * several optional keys with each job. */
static void request_deleted_keys(struct working_set *set, struct command *command) {
    struct reader args = reader_make(command->args);
    set->needed.size = 0;
    for (uint32_t i = 0; args.rest.size > 0; i++) {
        struct slice key = command_next_arg(&args);
        struct batch_row *row = request_key(set, key, i);
        if (row->is_unmirrored && !row->is_touched) {
            touch(set, row);
            command->n_args--;
        } else {
            buffer_put_bytes(&set->needed, key);
        }
    }
    command->args = buffer_slice(&set->needed);
}

void working_set_execute(struct working_set *set, const struct command *command, uint64_t site,
                         struct result *result) {
    if (site == 0) {
        working_set_verify(set);
    }
    set->site = set->flags == SCRIPT_BATCH_LEVEL_5 ? site : 0;
    set->page_misses = 0;
    set->has_id_key = false;
    set->has_changed = false;
    set->kind = command->kind;
    set->deleted.size = 0;
    struct command reduced = *command;
    if (command->kind == COMMAND_DELETE) {
        request_deleted_keys(set, &reduced);
    } else {
        request_keys(set, command);
    }
    if (!working_set_is_valid(set) || !mirror_execute(set->mirror, &reduced, result)) {
        working_set_discard_script(set);
        result_set_error(result, ERROR_BUSY, "the script has to run again");
    }
}

/* ---- lifecycle ---- */

void working_set_init(struct working_set *set, const struct engine_port *engine_port) {
    set->port = *engine_port;
    const struct mirror_port port = {set, before_lookup, on_change};
    set->mirror = mirror_new(&port);
}

void working_set_begin_batch(struct working_set *set, struct slice database, uint64_t time_ms,
                             unsigned flags, struct slice names, struct slice rows) {
    struct reader row_list = reader_make(rows);
    mirror_select(set->mirror, database, time_ms);
    set->time_ms = time_ms;
    set->flags = flags;
    set->index = reader_u64(&row_list);
    set->is_held = reader_u8(&row_list) != 0;
    set->n_valid = UINT32_MAX;
    bool is_unread = row_list.rest.size == 0 && (flags & SCRIPT_BATCH_LEVEL_5) != 0;
    set->unread_names = is_unread ? names : (struct slice){0};
    load_all(set, names, &row_list, set->index);
}

void working_set_begin_script(struct working_set *set, uint32_t position) {
    for (struct batch_row *row = set->touched; row != NULL; row = row->next_touched) {
        row->is_touched = false;
        row->is_set = false;
        row->is_expiry_changed = false;
    }
    set->script = position;
    set->touched = NULL;
    set->last_touched = &set->touched;
    set->n_touched = 0;
    set->changes_collections = false;
    set->scan_cursor = 0;
    set->n_forecast = 0;
    set->forecast_pages.size = 0;
    key_forecast_clear(&set->forecast);
    mirror_begin_script(set->mirror);
}

bool working_set_end_batch(struct working_set *set) {
    row_table_free(&set->table);
    buffer_free(&set->needed);
    buffer_free(&set->forecast_pages);
    key_forecast_clear(&set->forecast);
    buffer_free(&set->deleted);
    set->wanted = NULL;
    set->touched = NULL;
    bool is_large = mirror_memory(set->mirror) > THRESHOLD(MIRROR_RETAINED_BYTES);
    if (is_large) {
        mirror_trim(set->mirror, THRESHOLD(MIRROR_RETAINED_BYTES) / 4 * 3);
    }
    return is_large;
}
