/* BROWSE lists a project's keys as a tree, starting at any position. It skips the contents of
 * folders, so the cost of a page depends on its entries and not on the number of keys. */
#include "base/glob.h"
#include "base/limits.h"
#include "node/machine/machine_internal.h"

/* A folder needs a seek, so it counts as several keys. */
enum { FOLDER_STEPS = 8, ENTRIES_MAX = 1000 };
/* The limit on the values in a page. A single larger value is still returned. */
#define VALUES_MAX (4 * MIB)

struct browsing {
    struct machine *machine;
    const struct project *project;
    struct slice prefix;
    struct slice delimiter; /* empty: no folders */
    struct slice pattern;   /* matched against the full key */
    struct slice from;      /* inclusive lower bound */
    struct slice to;        /* exclusive upper bound; empty if there is none */
    struct buffer end;      /* the lower of `to` and the end of the prefix */
    bool is_reverse;
    bool has_values;
    uint64_t most; /* limit on entries */
    /* The next key is the first at or after this position or, in reverse, the last before it. In
     * reverse, an empty position is the end of all keys. */
    struct buffer place;
    struct buffer found; /* for each entry: u8 1 for a folder, u32+ bytes */
    uint64_t n_found;
    uint64_t steps;
    uint64_t bytes;
    uint64_t match_steps;
    bool is_done;
};

/* Finds the folder below the prefix that contains the key. Returns false if there is none. */
static bool find_folder(const struct browsing *browsing, struct slice key, struct slice *folder) {
    struct slice delimiter = browsing->delimiter;
    size_t begin = browsing->prefix.size;
    const uint8_t *at =
        delimiter.size > 0 && key.size > begin
            ? memmem(key.data + begin, key.size - begin, delimiter.data, delimiter.size)
            : NULL;
    if (at != NULL) {
        *folder = slice_make(key.data, (size_t)(at - key.data) + delimiter.size);
    }
    return at != NULL;
}

static void set_place(struct browsing *browsing, struct slice place) {
    buffer_assign(&browsing->place, place);
}

static void pass_folder(struct browsing *browsing, struct slice folder) {
    key_prefix_end(folder, &browsing->place);
    browsing->is_done = browsing->place.size == 0;
}

static void add(struct browsing *browsing, struct slice name, bool is_folder) {
    buffer_put_u8(&browsing->found, is_folder);
    buffer_put_bytes(&browsing->found, name);
    browsing->n_found++;
}

static bool has_room(const struct browsing *browsing) {
    return browsing->n_found < browsing->most && browsing->steps < LIMIT_SCAN_KEYS &&
           browsing->bytes < LIMIT_SCAN_BYTES && browsing->match_steps < READ_MATCH_STEPS &&
           (browsing->steps == 0 || !key_walk_should_stop(browsing->machine));
}

/* Collects keys until the next folder, the end of the page or the end of the prefix. */
static enum error_code walk(struct browsing *browsing, struct error *error) {
    struct buffer from = browsing->place; /* must not change during the walk */
    struct key_walk walk;
    struct slice key, folder;
    enum error_code code;
    bool found;
    browsing->place = (struct buffer){0};
    key_walk_begin(&walk, browsing->machine, browsing->project, buffer_slice(&from),
                   buffer_slice(&browsing->end));
    while ((code = key_walk_next(&walk, &key, &found, error)) == ERROR_NONE) {
        browsing->is_done = !found;
        if (browsing->is_done) {
            break;
        }
        if (!has_room(browsing)) {
            set_place(browsing, key);
            break;
        }
        browsing->bytes += key.size;
        bool is_live = !expiry_has_passed(browsing->machine, walk.expires_at_ms);
        if (is_live && find_folder(browsing, key, &folder)) {
            browsing->steps += FOLDER_STEPS;
            add(browsing, folder, true);
            pass_folder(browsing, folder);
            break;
        }
        browsing->steps++;
        if (is_live && glob_match_counted(browsing->pattern, key, &browsing->match_steps)) {
            add(browsing, key, false);
        }
    }
    key_walk_end(&walk);
    buffer_free(&from);
    return code;
}

/* The reverse of walk(), which repeatedly seeks the last key before the position. */
static enum error_code walk_back(struct browsing *browsing, struct error *error) {
    struct buffer last = {0};
    uint64_t expires_at_ms = 0;
    struct slice key, folder;
    enum error_code code;
    while ((code = key_walk_last(browsing->machine, browsing->project, browsing->from,
                                 buffer_slice(&browsing->place), &last, &expires_at_ms, error)) ==
           ERROR_NONE) {
        key = buffer_slice(&last);
        browsing->is_done = key.size == 0;
        if (browsing->is_done || !has_room(browsing)) {
            break;
        }
        browsing->steps += FOLDER_STEPS;
        browsing->bytes += key.size;
        bool is_live = !expiry_has_passed(browsing->machine, expires_at_ms);
        if (is_live && find_folder(browsing, key, &folder)) {
            add(browsing, folder, true);
            key = folder;
        } else if (is_live && glob_match_counted(browsing->pattern, key, &browsing->match_steps)) {
            add(browsing, key, false);
        }
        set_place(browsing, key);
    }
    buffer_free(&last);
    return code;
}

/* Adds an entry to the page: [folder], or [key, value size, TTL in milliseconds, version] and
 * optionally the value. *fits is false if the value would exceed the page's limit. */
static enum error_code describe(const struct browsing *browsing, bool is_folder, struct slice name,
                                struct result *page, bool *fits, struct error *error) {
    struct machine *machine = browsing->machine;
    struct row row;
    struct buffer value = {0};
    *fits = true;
    if (is_folder) {
        result_add_array(page, 1);
        result_add_bulk(page, name);
        return ERROR_NONE;
    }
    enum error_code code = row_find(machine, browsing->project, name, &row, error);
    if (code == ERROR_NONE && browsing->has_values) {
        *fits = page->data.size == 0 || page->data.size + row.size <= VALUES_MAX;
        code = *fits ? row_get(machine, browsing->project, name, &row, &value, error) : code;
    }
    if (code == ERROR_NONE && *fits) {
        result_add_array(page, browsing->has_values ? 5 : 4);
        result_add_bulk(page, name);
        result_add_integer(page, (int64_t)row.size);
        result_add_integer(page, read_time_left(machine, &row));
        result_add_integer(page, (int64_t)row.version);
        if (browsing->has_values) {
            result_add_bulk(page, buffer_slice(&value));
        }
    }
    buffer_free(&value);
    return code;
}

/* Adds the collected entries to the page. If it fills up, the next page starts at that entry. */
static enum error_code fill(struct browsing *browsing, struct result *page, struct error *error) {
    struct reader found = reader_make(buffer_slice(&browsing->found));
    struct slice last = {0};
    enum error_code code = ERROR_NONE;
    for (uint64_t i = 0; i < browsing->n_found && code == ERROR_NONE; i++) {
        bool is_folder = reader_u8(&found) != 0;
        struct slice name = reader_bytes(&found);
        bool fits;
        code = describe(browsing, is_folder, name, page, &fits, error);
        if (!fits) {
            set_place(browsing, browsing->is_reverse ? last : name);
            browsing->is_done = false;
            browsing->n_found = i;
        }
        last = name;
    }
    return code;
}

static enum error_code answer(struct browsing *browsing, struct result *result,
                              struct error *error) {
    struct result page = {0};
    enum error_code code = fill(browsing, &page, error);
    result_begin_array(result, 2);
    if (browsing->is_done) {
        result_add_nil(result);
    } else {
        result_add_bulk(result, buffer_slice(&browsing->place));
    }
    result_add_array(result, (uint32_t)browsing->n_found);
    buffer_append_slice(&result->data, buffer_slice(&page.data));
    result_free(&page);
    return code;
}

static struct browsing begin(struct machine *machine, const struct project *project,
                             const struct command *command) {
    struct reader args = reader_make(command->args);
    bool has_range = command->kind == COMMAND_BROWSE_RANGE;
    struct browsing browsing = {.machine = machine, .project = project};
    browsing.prefix = command_next_arg(&args);
    browsing.delimiter = command_next_arg(&args);
    browsing.pattern = command_next_arg(&args);
    browsing.from = command_next_arg(&args);
    if (has_range) {
        browsing.to = command_next_arg(&args);
        browsing.is_reverse = (command->flags & COMMAND_FLAG_REVERSE) != 0;
        browsing.has_values = (command->flags & COMMAND_FLAG_VALUES) != 0;
    }
    uint64_t count = bytes_get_u64(command_next_arg(&args).data);
    browsing.most = count < 1 ? 1 : count < ENTRIES_MAX ? count : ENTRIES_MAX;
    browsing.is_done = project == NULL;
    if (slice_compare(browsing.from, browsing.prefix) < 0) {
        browsing.from = browsing.prefix;
    }
    return browsing;
}

static void set_first_place(struct browsing *browsing) {
    struct buffer *end = &browsing->end;
    key_prefix_end(browsing->prefix, end);
    if (browsing->to.size > 0 &&
        (end->size == 0 || slice_compare(browsing->to, buffer_slice(end)) < 0)) {
        buffer_assign(end, browsing->to);
    }
    set_place(browsing, browsing->is_reverse ? buffer_slice(end) : browsing->from);
}

enum error_code read_browse(struct machine *machine, const struct project *project,
                            const struct command *command, struct result *result,
                            struct error *error) {
    struct browsing browsing = begin(machine, project, command);
    enum error_code code = ERROR_NONE;
    set_first_place(&browsing);
    if (browsing.is_reverse && !browsing.is_done) {
        code = walk_back(&browsing, error);
    }
    while (!browsing.is_reverse && !browsing.is_done && has_room(&browsing) && code == ERROR_NONE) {
        code = walk(&browsing, error);
    }
    if (code == ERROR_NONE) {
        code = answer(&browsing, result, error);
    }
    buffer_free(&browsing.place);
    buffer_free(&browsing.end);
    buffer_free(&browsing.found);
    return code;
}
