#include "node/sandbox/engine/working_set.h"

#include "base/crc32c.h"
#include "base/mem.h"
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

static uint32_t hash_of(struct row_name name) {
    return crc32c(name.space, name.key.data, name.key.size);
}

static struct batch_row *find(const struct working_set *set, struct row_name name, uint32_t hash) {
    HASH_EACH_MATCH(struct batch_row, row, &set->rows, node, hash) {
        if (row->name.space == name.space && slice_equal(row->name.key, name.key)) {
            return row;
        }
    }
    return NULL;
}

static struct batch_row *find_or_add(struct working_set *set, struct row_name name) {
    uint32_t hash = hash_of(name);
    struct batch_row *row = find(set, name, hash);
    if (row == NULL) {
        row = mem_alloc(sizeof *row + name.key.size);
        *row = (struct batch_row){.next = set->all,
                                  .name = {name.space, slice_make(row->key, name.key.size)}};
        memcpy(row->key, name.key.data, name.key.size);
        hash_table_insert(&set->rows, &row->node, hash);
        set->all = row;
    }
    return row;
}

struct batch_row *working_set_find(const struct working_set *set, struct slice key) {
    const struct row_name name = {ROW_OF_KEY, key};
    return find(set, name, hash_of(name));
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
    struct script_row kept = mirror_get(set->mirror, row->name);
    if (has_expired(set, &kept)) {
        kept = (struct script_row){0};
        mirror_put(set->mirror, row->name, &kept);
    }
    if (kept.value.size > GUESS_BYTES || mirror_has_own_id(&kept) ||
        (row->name.space == ROW_OF_PAGE && !kept.exists)) {
        return;
    }
    enum { ARGUMENTS = 8 };
    const uint64_t parts[] = {set->site, argument < ARGUMENTS ? argument : ARGUMENTS, kept.exists,
                              row->name.space};
    row->site = crc32c(0, parts, sizeof parts) % WORKING_SET_SITES;
    script_row_encode(&row->guess, &kept);
    if (set->trust[row->site] >= TRUST_NEEDED) {
        row->state = ROW_GUESSED;
        row->guessed_by = set->script;
        set->n_guesses++;
    }
}

static void verify_guess(struct working_set *set, struct batch_row *row,
                         const struct script_row *actual) {
    struct reader reader = reader_make(buffer_slice(&row->guess));
    const struct script_row kept = script_row_read(&reader);
    bool is_right = !row->is_too_new && kept.exists == actual->exists &&
                    kept.type == actual->type && kept.expires_at_ms == actual->expires_at_ms &&
                    slice_equal(kept.value, actual->value);
    int trust = set->trust[row->site] + (is_right ? 1 : -TRUST_MAX);
    set->trust[row->site] = (int16_t)(trust < TRUST_MIN   ? TRUST_MIN
                                      : trust > TRUST_MAX ? TRUST_MAX
                                                          : trust);
    if (row->state == ROW_GUESSED && !is_right) {
        discard_from(set, row->guessed_by);
    }
    set->n_guesses -= row->state == ROW_GUESSED;
}

/* ---- fetching ---- */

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
                      (row->name.space == ROW_OF_PAGE || mirror_has_pages(&actual));
    if (row->guess.size > 0) {
        verify_guess(set, row, &actual);
    }
    if (!row->is_changed) {
        mirror_put(set->mirror, row->name, &actual);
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

/* Makes one round trip, which loads at least the most recently wanted row. It also loads as many of
 * the `extra` names as fit. */
static void fetch(struct working_set *set, struct slice extra) {
    struct buffer names = {0}, answer = {0};
    bool takes_many = (set->flags & SCRIPT_BATCH_LEVEL_5) != 0;
    for (const struct batch_row *row = set->wanted; row != NULL && names.size < SCRIPT_NAMES_BYTES;
         row = takes_many ? row->next_wanted : NULL) {
        row_name_encode(&names, row->name);
    }
    struct reader list = reader_make(extra);
    for (struct row_name name; names.size < SCRIPT_NAMES_BYTES && row_name_next(&list, &name);) {
        if (find(set, name, hash_of(name)) == NULL) {
            row_name_encode(&names, name);
        }
    }
    struct reader rows =
        reader_make(engine_request(&set->port, SCRIPT_REQUEST_ROWS, buffer_slice(&names), &answer));
    uint64_t index = reader_u64(&rows);
    set->is_held = reader_u8(&rows) != 0;
    ASSERT(rows.rest.size > 0);
    load_all(set, buffer_slice(&names), &rows, index);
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

/* Queues the keys of neighboring IDs, or returns false if the key has no ID. A script never gets
 * more than twice the keys that it has used. */
static bool fetch_ahead(struct working_set *set, struct slice key) {
    struct key_pattern pattern;
    struct buffer other = {0};
    if (!key_forecast_match(&set->forecast, key, &pattern) ||
        mirror_memory(set->mirror) > WORKING_SET_BYTES / 4 * 3) {
        return false;
    }
    for (uint32_t i = 1;
         i < FORECAST_KEYS && i <= set->n_touched / 8 && set->n_forecast < 2 * set->n_touched;
         i++) {
        if (key_forecast_build(&set->forecast, &pattern, pattern.position ^ i, &other)) {
            const struct row_name name = {ROW_OF_KEY, buffer_slice(&other)};
            set->n_forecast += queue_row_fetch(set, find_or_add(set, name));
        }
    }
    buffer_free(&other);
    return true;
}

/* A loop over many IDs does not guess, because one exception would waste the whole run. */
static void queue_fetch_or_guess(struct working_set *set, struct batch_row *row,
                                 uint32_t argument) {
    bool is_in_loop = row->state == ROW_UNKNOWN && row->name.space == ROW_OF_KEY &&
                      fetch_ahead(set, row->name.key);
    if (queue_row_fetch(set, row) && set->site != 0 && !is_in_loop) {
        guess(set, row, argument);
    }
}

/* A command that keeps missing pages reads a large part of its collection, so it gets ever larger
 * blocks of page numbers. */
static void read_ahead(struct working_set *set, const struct batch_row *row) {
    uint64_t id, number;
    if (++set->page_misses > READ_AHEAD_AFTER && page_key_decode(row->name.key, &id, &number)) {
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
                                       ? mirror_get(set->mirror, row->name)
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
    queue_fetch_or_guess(set, row, 0);
    if (name.space == ROW_OF_PAGE && row->state == ROW_WANTED) {
        read_ahead(set, row);
    }
    while (row->state == ROW_WANTED) {
        fetch(set, set->unread_names);
        set->unread_names = (struct slice){0};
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
    set->has_changed = true;
    set->changes_collections = set->changes_collections || !is_string;
    if (name.space == ROW_OF_PAGE) { /* A new page is written without a lookup. */
        row->state = row->state == ROW_GUESSED ? ROW_GUESSED : ROW_LOADED;
        row->is_too_new = false;
    } else if (set->kind == COMMAND_EXPIRE || set->kind == COMMAND_PERSIST ||
               set->kind == COMMAND_GETEX) {
        row->is_expiry_changed = true;
    } else {
        row->is_set = true;
        if (set->kind == COMMAND_DELETE) {
            buffer_put_bytes(&set->deleted, name.key);
        }
    }
}

/* The keys of one command share a round trip. */
static void prefetch_later_keys(struct working_set *set, const struct command *command) {
    const struct command_rule *rule = &command_rules[command->kind];
    struct reader args = reader_make(command->args);
    (void)command_next_arg(&args);
    for (uint32_t i = 1; i < command->n_args; i++) {
        const struct row_name name = {ROW_OF_KEY, command_next_arg(&args)};
        if (command_arg_letter(rule, i) == 'k') {
            queue_fetch_or_guess(set, find_or_add(set, name), i);
        }
    }
}

void working_set_execute(struct working_set *set, const struct command *command, uint64_t site,
                         struct result *result) {
    if (site == 0) {
        working_set_verify(set);
    }
    set->site = set->flags == SCRIPT_BATCH_LEVEL_5 ? site : 0;
    set->page_misses = 0;
    set->has_changed = false;
    set->kind = command->kind;
    set->deleted.size = 0;
    prefetch_later_keys(set, command);
    if (!working_set_is_valid(set) || !mirror_execute(set->mirror, command, result)) {
        working_set_discard_script(set);
        result_set_error(result, ERROR_BUSY, "the script has to run again");
    }
    key_forecast_observe(&set->forecast, result);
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
    set->n_forecast = 0;
    key_forecast_clear(&set->forecast);
    mirror_begin_script(set->mirror);
}

bool working_set_end_batch(struct working_set *set) {
    while (set->all != NULL) {
        struct batch_row *row = set->all;
        set->all = row->next;
        buffer_free(&row->guess);
        mem_free(row);
    }
    hash_table_free(&set->rows);
    set->rows = (struct hash_table){0};
    key_forecast_clear(&set->forecast);
    buffer_free(&set->deleted);
    set->wanted = NULL;
    set->touched = NULL;
    bool is_large = mirror_memory(set->mirror) > MIRROR_RETAINED_BYTES;
    if (is_large) {
        mirror_trim(set->mirror, MIRROR_RETAINED_BYTES / 4 * 3);
    }
    return is_large;
}
