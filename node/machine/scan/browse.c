/* BROWSE lists a project's keys as a tree, starting at any position. It skips the contents of
 * folders, so the cost of a page depends on its entries and not on the number of keys. */
#include "base/glob.h"
#include "base/limits.h"
#include "node/machine/keyspace/charges.h"
#include "node/machine/keyspace/key_walk.h"

/* A folder needs a seek, so it counts as several keys. */
enum { FOLDER_STEPS = 8, ENTRIES_MAX = 1000 };
/* BROWSE_RANGE has one more argument, the upper bound. */
enum { BROWSE_ARGS = 5 };
/* The limit on the values in a page. A single larger value is still returned. */
#define VALUES_MAX (4 * MIB)

struct browsing {
    struct operation *op;
    struct slice prefix;
    struct slice delimiter; /* empty: no folders */
    struct slice pattern;   /* matched against the full key */
    struct slice from;      /* inclusive lower bound */
    struct slice to;        /* exclusive upper bound; empty if there is none */
    struct buffer end;      /* the lower of `to` and the end of the prefix */
    bool is_reverse;
    bool has_values;
    uint64_t limit; /* limit on entries */
    /* The next key is the first at or after this position or, in reverse, the last before it. In
     * reverse, an empty position is the end of all keys. */
    struct buffer position;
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

static void set_position(struct browsing *browsing, struct slice position) {
    buffer_assign(&browsing->position, position);
}

static void skip_folder(struct browsing *browsing, struct slice folder) {
    key_prefix_end(folder, &browsing->position);
    browsing->is_done = browsing->position.size == 0;
}

static void add(struct browsing *browsing, struct slice name, bool is_folder) {
    buffer_put_u8(&browsing->found, is_folder);
    buffer_put_bytes(&browsing->found, name);
    browsing->n_found++;
}

static bool page_has_space(const struct browsing *browsing) {
    return browsing->n_found < browsing->limit && browsing->steps < LIMIT_SCAN_KEYS &&
           browsing->bytes < LIMIT_SCAN_BYTES && browsing->match_steps < READ_MATCH_STEPS &&
           (browsing->steps == 0 || !key_walk_should_stop(browsing->op));
}

/* Collects keys until the next folder, the end of the page or the end of the prefix. */
static void walk(struct browsing *browsing) {
    struct buffer from = browsing->position; /* must not change during the walk */
    struct slice folder;
    browsing->position = (struct buffer){0};
    struct key_walk walk =
        key_walk_begin(browsing->op, buffer_slice(&from), buffer_slice(&browsing->end));
    while (!(browsing->is_done = !key_walk_next(&walk))) {
        struct slice key = walk.key;
        if (!page_has_space(browsing)) {
            set_position(browsing, key);
            break;
        }
        browsing->bytes += key.size;
        (void)charge_scanned_key(browsing->op, key); /* The limits of a page bound the rest. */
        bool is_live = !expiry_has_passed(browsing->op->context->catalog, walk.expires_at_ms);
        if (is_live && find_folder(browsing, key, &folder)) {
            browsing->steps += FOLDER_STEPS;
            add(browsing, folder, true);
            skip_folder(browsing, folder);
            break;
        }
        browsing->steps++;
        if (is_live && glob_match_bounded(browsing->pattern, key, &browsing->match_steps)) {
            add(browsing, key, false);
        }
    }
    key_walk_end(&walk);
    buffer_free(&from);
}

/* The reverse of walk(), which repeatedly seeks the last key before the position. */
static void walk_back(struct browsing *browsing) {
    struct buffer last = {0};
    struct slice folder;
    for (;;) {
        uint64_t expires_at_ms =
            key_walk_last(browsing->op, browsing->from, buffer_slice(&browsing->position), &last);
        struct slice key = buffer_slice(&last);
        browsing->is_done = key.size == 0;
        if (browsing->is_done || !page_has_space(browsing)) {
            break;
        }
        browsing->steps += FOLDER_STEPS;
        browsing->bytes += key.size;
        bool is_live = !expiry_has_passed(browsing->op->context->catalog, expires_at_ms);
        if (is_live && find_folder(browsing, key, &folder)) {
            add(browsing, folder, true);
            key = folder;
        } else if (is_live && glob_match_bounded(browsing->pattern, key, &browsing->match_steps)) {
            add(browsing, key, false);
        }
        set_position(browsing, key);
    }
    buffer_free(&last);
}

/* Adds an entry to the page: [folder], or [key, value size, TTL in milliseconds, version] and
 * optionally the value. A collection has nil as its value, then its type and length. Returns false
 * if the value would exceed the page's limit. */
static bool add_page_entry(const struct browsing *browsing, bool is_folder, struct slice name,
                           struct result *page) {
    if (is_folder) {
        result_add_array(page, 1);
        result_add_bulk(page, name);
        return true;
    }
    const struct key key = keyspace_find(browsing->op, name);
    bool is_string = key.type == KEY_STRING;
    if (is_string && browsing->has_values && page->data.size > 0 &&
        page->data.size + key.size > VALUES_MAX) {
        return false;
    }
    result_add_array(page, !is_string ? 7 : browsing->has_values ? 5 : 4);
    result_add_bulk(page, name);
    result_add_integer(page, (int64_t)key.size);
    result_add_integer(page, keyspace_ttl_ms(browsing->op, &key));
    result_add_integer(page, (int64_t)key.version);
    if (!is_string) {
        result_add_nil(page);
        result_add_bulk(page, slice_of(key_type_name(key.type)));
        result_add_integer(page, (int64_t)keyspace_length(browsing->op, &key));
    } else if (browsing->has_values) {
        struct buffer value = {0};
        (void)keyspace_get(browsing->op, name, &value);
        result_add_bulk(page, buffer_slice(&value));
        buffer_free(&value);
    }
    return true;
}

/* Adds the collected entries to the page. If it fills up, the next page starts at that entry. */
static void fill_page(struct browsing *browsing, struct result *page) {
    struct reader found = reader_make(buffer_slice(&browsing->found));
    struct slice last = {0};
    for (uint64_t i = 0; i < browsing->n_found; i++) {
        bool is_folder = reader_u8(&found) != 0;
        struct slice name = reader_bytes(&found);
        if (!add_page_entry(browsing, is_folder, name, page)) {
            set_position(browsing, browsing->is_reverse ? last : name);
            browsing->is_done = false;
            browsing->n_found = i;
        }
        last = name;
    }
}

static void reply_page(struct browsing *browsing, struct result *result) {
    struct result page = {0};
    fill_page(browsing, &page);
    result_begin_array(result, 2);
    if (browsing->is_done) {
        result_add_nil(result);
    } else {
        result_add_bulk(result, buffer_slice(&browsing->position));
    }
    result_add_array(result, (uint32_t)browsing->n_found);
    buffer_append_slice(&result->data, buffer_slice(&page.data));
    result_free(&page);
}

static struct browsing begin(struct operation *op) {
    struct browsing browsing = {.op = op};
    browsing.prefix = next_arg(op);
    browsing.delimiter = next_arg(op);
    browsing.pattern = next_arg(op);
    browsing.from = next_arg(op);
    if (op->command->n_args > BROWSE_ARGS) {
        browsing.to = next_arg(op);
        browsing.is_reverse = has_flag(op, COMMAND_FLAG_REVERSE);
        browsing.has_values = has_flag(op, COMMAND_FLAG_VALUES);
    }
    uint64_t count = next_number(op);
    browsing.limit = count < 1 ? 1 : count < ENTRIES_MAX ? count : ENTRIES_MAX;
    browsing.is_done = op->project == NULL;
    if (slice_compare(browsing.from, browsing.prefix) < 0) {
        browsing.from = browsing.prefix;
    }
    return browsing;
}

static void set_first_position(struct browsing *browsing) {
    struct buffer *end = &browsing->end;
    key_prefix_end(browsing->prefix, end);
    if (browsing->to.size > 0 &&
        (end->size == 0 || slice_compare(browsing->to, buffer_slice(end)) < 0)) {
        buffer_assign(end, browsing->to);
    }
    set_position(browsing, browsing->is_reverse ? buffer_slice(end) : browsing->from);
}

void read_browse(struct operation *op) {
    struct browsing browsing = begin(op);
    set_first_position(&browsing);
    if (browsing.is_reverse && !browsing.is_done) {
        walk_back(&browsing);
    }
    while (!browsing.is_reverse && !browsing.is_done && page_has_space(&browsing)) {
        walk(&browsing);
    }
    (void)charge_match_steps(op, browsing.match_steps);
    reply_page(&browsing, op->result);
    buffer_free(&browsing.position);
    buffer_free(&browsing.end);
    buffer_free(&browsing.found);
}
