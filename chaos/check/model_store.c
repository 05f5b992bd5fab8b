/* The effects and results of commands on a project's keys. See history.h. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "chaos/check/model.h"

struct cell {
    uint32_t value;  /* text ID; 0 if the key is missing */
    uint32_t ttl_by; /* index + 1 of the operation that set its TTL, or 0 */
};

struct store {
    struct cell cells[MODEL_KEYS];
    /* For a single key, its version if a read has revealed it, and otherwise an exclusive lower
     * bound. */
    uint64_t version;
    uint32_t is_version_known;
    /* A key has had a TTL since the last clear, so counts may include expired keys. */
    uint32_t had_ttl;
};

static_assert(sizeof(struct store) <= sizeof(struct model_state), "a state of the search");
static_assert(sizeof(struct cell) == sizeof(uint64_t), "a word of the state");

static bool is_unknown(const struct op *op) {
    return op->outcome == OUTCOME_UNKNOWN;
}

static struct slice text_of(const struct model_context *context, uint32_t number) {
    return texts_get(&context->history->texts, number);
}

/* --- time ------------------------------------------------------------------------------------- */

struct expiry_range {
    uint64_t earliest; /* earliest expiry, in ns */
    uint64_t latest;   /* latest expiry, in ns */
};

static uint64_t add_time(uint64_t time, uint64_t more) {
    return time > TIME_NEVER - more ? TIME_NEVER : time + more;
}

static bool is_in_doubt(const struct model_context *context, uint64_t from, uint64_t to,
                        enum doubt_kind kind) {
    for (size_t i = 0; i < context->n_doubts; i++) {
        const struct doubt *doubt = &context->doubts[i];
        if (doubt->kind == kind && from <= doubt->to && to >= doubt->from) {
            return true;
        }
    }
    return false;
}

static struct expiry_range expiry_range_of(const struct model_context *context, uint32_t ttl_by) {
    const struct op *op = &context->history->ops[ttl_by - 1];
    uint64_t ttl = (uint64_t)op->arg * UINT64_C(1000000);
    uint64_t least = (uint64_t)((double)ttl * (1 - context->drift));
    uint64_t most = (uint64_t)((double)ttl * (1 + context->drift));
    least = least > context->early_ns ? least - context->early_ns : 0;
    struct expiry_range expiry_range = {.earliest = op->start + least, .latest = TIME_NEVER};
    if (!is_unknown(op)) {
        expiry_range.latest = add_time(add_time(op->end, most), context->late_ns);
    }
    if (is_in_doubt(context, op->start, expiry_range.earliest, DOUBT_WALLS_COUNT)) {
        expiry_range.earliest = op->start;
    }
    if (is_in_doubt(context, op->start, expiry_range.latest, DOUBT_WRONG_CLOCKS)) {
        expiry_range = (struct expiry_range){.earliest = op->start, .latest = TIME_NEVER};
    }
    expiry_range.latest =
        expiry_range.latest > context->late_from ? expiry_range.latest : context->late_from;
    return expiry_range;
}

/* If one leader has served both operations, only its own monotonic clock has measured the TTL. */
static bool is_late_under_one_leader(const struct model_context *context, uint32_t ttl_by,
                                     const struct op *op) {
    const struct op *set = &context->history->ops[ttl_by - 1];
    uint64_t ttl_ns = (uint64_t)((double)set->arg * 1e6 * (1 + context->drift));
    return op->start > add_time(add_time(set->end, ttl_ns), context->steady_late_ns) &&
           !is_in_doubt(context, set->start, op->end, DOUBT_NEW_LEADER) &&
           !is_in_doubt(context, set->start, op->end, DOUBT_WRONG_CLOCKS);
}

/* Whether some key should have expired before the operation began. */
static bool has_overdue(const struct model_context *context, const struct store *store,
                        const struct op *op) {
    for (unsigned i = 0; i < MODEL_KEYS; i++) {
        uint32_t ttl_by = store->cells[i].ttl_by;
        if (ttl_by != 0 && (op->start > expiry_range_of(context, ttl_by).latest ||
                            is_late_under_one_leader(context, ttl_by, op))) {
            return true;
        }
    }
    return false;
}

/* Expires key `i`, if that is possible by `now`. */
static bool expire(const struct model_context *context, unsigned i, uint64_t now,
                   struct model_state *next) {
    struct cell cell;
    memcpy(&cell, &next->words[i], sizeof cell);
    if (cell.ttl_by == 0 || now < expiry_range_of(context, cell.ttl_by).earliest) {
        return false;
    }
    next->words[i] = 0;
    return true;
}

/* --- results ---------------------------------------------------------------------------------- */

/* A nil result, as for a failed condition, counts as 0. */
static bool matches_count(const struct op *op, int64_t number) {
    return is_unknown(op) || op->out.integer == number;
}

static bool finds_text(const struct model_context *context, const struct op *op,
                       struct slice text) {
    return is_unknown(op) ||
           (op->out.type == VALUE_TEXT && slice_equal(text_of(context, op->out.text), text));
}

static bool parse(const struct model_context *context, uint32_t value, int64_t *number) {
    *number = 0;
    return value == 0 || number_parse_integer(text_of(context, value), number);
}

static bool finds(const struct model_context *context, const struct op *op, uint32_t value) {
    int64_t number;
    if (op->out.type == VALUE_INTEGER) {
        return parse(context, value, &number) && matches_count(op, number);
    }
    return is_unknown(op) || value == (op->out.type == VALUE_TEXT ? op->out.text : 0);
}

/* The first read of a version defines it. It must exceed all earlier versions. */
static bool finds_version(const struct op *op, struct store *store, uint32_t value) {
    uint64_t version = (uint64_t)op->result;
    if (value == 0 || store->is_version_known == 1) {
        return version == (value == 0 ? 0 : store->version);
    }
    bool is_later = version > store->version;
    store->version = version;
    store->is_version_known = 1;
    return is_later;
}

/* --- commands --------------------------------------------------------------------------------- */

static void put(struct store *store, struct cell *cell, uint32_t value, uint32_t ttl_by) {
    *cell = (struct cell){.value = value, .ttl_by = ttl_by};
    store->is_version_known = 0;
}

static struct cell *cell_of(const struct model_context *context, struct store *store,
                            uint32_t key) {
    return &store->cells[context->is_project ? model_key_slot(text_of(context, key)) : 0];
}

/* CASVER takes a version where others take a time to live. */
static uint32_t ttl_by(const struct op *op) {
    return op->kind != OP_CASVER && op->arg > 0 ? op->at + 1 : 0;
}

static bool set_if(struct store *store, struct cell *cell, const struct op *op, bool is_met) {
    if (is_met) {
        put(store, cell, op->in.text, ttl_by(op));
    }
    return matches_count(op, is_met);
}

static bool add(const struct model_context *context, struct cell *cell, const struct op *op) {
    char text[24];
    int64_t sum;
    if (!parse(context, cell->value, &sum)) {
        return is_unknown(op) || op->out.type == VALUE_NIL;
    }
    sum = (int64_t)((uint64_t)sum + (uint64_t)op->in.integer);
    (void)snprintf(text, sizeof text, "%" PRId64, sum);
    cell->value = texts_add(&context->history->texts, slice_of(text));
    return is_unknown(op) || (op->out.type == VALUE_INTEGER && op->out.integer == sum);
}

/* Overwrites the value from offset `at`. */
static bool write_at(const struct model_context *context, struct cell *cell, const struct op *op,
                     size_t at) {
    struct slice old = text_of(context, cell->value);
    struct slice text = text_of(context, op->in.text);
    struct buffer value = {0};
    buffer_append(&value, old.data, at);
    buffer_append_slice(&value, text);
    if (old.size > value.size) {
        buffer_append(&value, old.data + value.size, old.size - value.size);
    }
    int64_t size = (int64_t)value.size;
    cell->value = texts_add(&context->history->texts, buffer_slice(&value));
    buffer_free(&value);
    return matches_count(op, size);
}

static bool persist(struct cell *cell, const struct op *op) {
    bool had_one = cell->ttl_by != 0;
    cell->ttl_by = 0;
    return matches_count(op, had_one);
}

static bool matches_ttl(const struct cell *cell, const struct op *op) {
    return cell->ttl_by != 0 ? op->out.integer >= 0 : matches_count(op, cell->value != 0 ? -1 : -2);
}

/* RENAME, RENAMENX and COPY. */
static bool move(const struct model_context *context, struct store *store, const struct op *op) {
    struct cell *from = cell_of(context, store, op->key);
    struct cell *to = cell_of(context, store, op->other);
    bool is_met = from->value != 0 && (op->kind == OP_RENAME || to->value == 0);
    if (is_met) {
        put(store, to, from->value, from->ttl_by);
    }
    if (is_met && op->kind != OP_COPY) {
        put(store, from, 0, 0);
    }
    return matches_count(op, is_met);
}

static int64_t count_keys(const struct store *store) {
    int64_t n = 0;
    for (unsigned i = 0; i < MODEL_KEYS; i++) {
        n += store->cells[i].value != 0 ? 1 : 0;
    }
    return n;
}

/* A command that takes a list of keys, or one. */
static bool on_keys(const struct model_context *context, struct store *store, const struct op *op) {
    const struct history *history = context->history;
    bool is_list = op->in.type == VALUE_TEXTS;
    unsigned step = op->kind == OP_MSET || op->kind == OP_MSETNX ? 2 : 1;
    struct cell *cells[HISTORY_LIST];
    unsigned n = is_list ? op->in.n / step : 1;
    int64_t n_there = 0;
    for (unsigned i = 0; i < n; i++) {
        uint32_t key = is_list ? (uint32_t)value_list_at(history, &op->in, i * step) : op->key;
        cells[i] = cell_of(context, store, key);
        n_there += cells[i]->value != 0 ? 1 : 0;
        if (op->kind == OP_DELETE) {
            put(store, cells[i], 0, 0);
        }
        if (op->kind == OP_MGET && value_list_at(history, &op->out, i) != cells[i]->value) {
            return false;
        }
    }
    if (step == 1) {
        return op->kind == OP_MGET || matches_count(op, n_there);
    }
    bool is_met = op->kind == OP_MSET || n_there == 0;
    for (unsigned i = 0; i < n && is_met; i++) {
        put(store, cells[i], (uint32_t)value_list_at(history, &op->in, i * step + 1), 0);
    }
    return op->kind == OP_MSET || matches_count(op, is_met);
}

static bool on_collection(const struct model_context *context, struct store *store,
                          struct cell *cell, const struct op *op) {
    struct cell none = {0};
    struct cell *to = op->other != 0 ? cell_of(context, store, op->other) : &none;
    bool matches = model_collection_step(&context->history->texts, op, &cell->value, &to->value);
    cell->ttl_by = cell->value != 0 ? cell->ttl_by : 0;
    return matches;
}

/* Applies the operation, and returns whether its result matches the model. */
static bool apply_op(const struct model_context *context, struct store *store,
                     const struct op *op) {
    struct cell none = {0};
    struct cell *cell = op->key != 0 ? cell_of(context, store, op->key) : &none;
    uint32_t old = cell->value;
    struct slice text = text_of(context, old);
    switch (op->kind) {
    case OP_GET:
        return finds(context, op, old);
    case OP_GETVER:
        return finds(context, op, old) && finds_version(op, store, old);
    case OP_SET:
        put(store, cell, op->in.text, ttl_by(op));
        return true;
    case OP_SETKEEP:
        put(store, cell, op->in.text, cell->ttl_by);
        return true;
    case OP_GETSET:
        put(store, cell, op->in.text, ttl_by(op));
        return finds(context, op, old);
    case OP_SETNX:
        return set_if(store, cell, op, old == 0);
    case OP_SETXX:
        return set_if(store, cell, op, old != 0);
    case OP_CAS:
    case OP_CASVER:
        return set_if(store, cell, op, old == op->other);
    case OP_DELEX:
        if (old == op->other) {
            put(store, cell, 0, 0);
        }
        return matches_count(op, old == op->other);
    case OP_GETDEL:
        put(store, cell, 0, 0);
        return finds(context, op, old);
    case OP_GETEX:
    case OP_EXPIRE:
        cell->ttl_by = old != 0 ? ttl_by(op) : 0;
        return op->kind == OP_GETEX ? finds(context, op, old) : matches_count(op, old != 0);
    case OP_PERSIST:
        return persist(cell, op);
    case OP_TTL:
        return matches_ttl(cell, op);
    case OP_ADD:
        return add(context, cell, op);
    case OP_APPEND:
        return write_at(context, cell, op, text.size);
    case OP_SETRANGE:
        return write_at(context, cell, op, 0);
    case OP_STRLEN:
        return matches_count(op, (int64_t)text.size);
    case OP_GETRANGE:
        text.size = text.size <= (size_t)op->arg ? text.size : (size_t)op->arg + 1;
        return finds_text(context, op, text);
    case OP_RENAME:
    case OP_RENAMENX:
    case OP_COPY:
        return move(context, store, op);
    case OP_UPDATE:
    case OP_QUERY:
        return on_collection(context, store, cell, op);
    case OP_COUNT:
        return matches_count(op, count_keys(store)) ||
               (store->had_ttl && op->out.integer > count_keys(store) &&
                op->out.integer <= MODEL_KEYS);
    case OP_CLEAR:
        memset(store, 0, sizeof *store);
        return true;
    default:
        return on_keys(context, store, op);
    }
}

/* Whether the result proves that nothing changed. */
static bool has_refused(const struct op *op) {
    return !is_unknown(op) &&
           ((op->out.type == VALUE_NIL && op->kind != OP_GETSET) ||
            (op->out.type == VALUE_INTEGER && op->out.integer == 0 && op->kind != OP_ADD));
}

static enum step store_step(const struct model_context *context, const struct op *op,
                            struct model_state *next) {
    struct store store;
    memcpy(&store, next, sizeof store);
    if ((!is_unknown(op) && has_overdue(context, &store, op)) || !apply_op(context, &store, op)) {
        return STEP_NO;
    }
    for (unsigned i = 0; i < MODEL_KEYS && context->is_project; i++) {
        store.had_ttl |= store.cells[i].ttl_by != 0;
    }
    bool is_same = memcmp(&store, next, sizeof store) == 0;
    if (is_same && is_unknown(op)) {
        return STEP_NO;
    }
    memcpy(next, &store, sizeof store);
    bool is_pure = op_kind_is_read((enum op_kind)op->kind) || has_refused(op);
    return is_same && is_pure ? STEP_PURE : STEP_CHANGE;
}

/* --- for the search and its explanations ------------------------------------------------------ */

struct op_times model_times(const struct op *op) {
    return (struct op_times){.start = op->start, .end = op->end};
}

static struct op_times times_of_unique(const struct op *op) {
    bool is_read = op->outcome == OUTCOME_OK && op->out.type == VALUE_TEXT;
    return (struct op_times){.start = op->start,
                             .end = op->end,
                             .writes = op->in.type == VALUE_TEXT ? op->in.text : 0,
                             .reads = is_read ? op->out.text : 0};
}

static bool store_alike(const struct op *a, const struct op *b) {
    return a->kind == b->kind && a->key == b->key && a->other == b->other && a->arg == 0 &&
           b->arg == 0 && a->in.type == b->in.type && a->in.type != VALUE_TEXTS &&
           a->in.text == b->in.text && a->in.integer == b->in.integer;
}

/* Finds the value that an operation may leave, if there is only one. */
static bool leaves(const struct op *op, uint32_t *value) {
    *value = op->kind == OP_SET || op->kind == OP_CAS || op->kind == OP_CASVER ? op->in.text : 0;
    return ttl_by(op) == 0 && (*value != 0 || op->kind == OP_DELETE || op->kind == OP_CLEAR);
}

/* Whether the effect or result of `op` may depend on this value. */
static bool depends_on(const struct op *op, uint32_t value) {
    switch (op->kind) {
    case OP_SET:
    case OP_MSET:
    case OP_CLEAR:
        return false;
    case OP_GET:
    case OP_GETVER:
        return op->out.type == VALUE_INTEGER || op->out.text == value;
    case OP_DELETE:
        return !is_unknown(op) && (op->out.integer == 1) == (value != 0);
    case OP_CAS:
    case OP_CASVER:
        return (is_unknown(op) || op->out.integer == 1) == (value == op->other);
    default:
        return true;
    }
}

static bool store_aids(const struct model_context *context, const struct op *a,
                       const struct op *b) {
    uint32_t value;
    (void)context;
    if (op_kind_is_read((enum op_kind)a->kind) || has_refused(a) || b->end <= a->start ||
        (a->key != b->key && a->key != 0 && b->key != 0)) {
        return false;
    }
    return !leaves(a, &value) || depends_on(b, value);
}

/* Elements move between keys, so any earlier write may matter. */
static bool collections_aid(const struct model_context *context, const struct op *a,
                            const struct op *b) {
    (void)context;
    return !op_kind_is_read((enum op_kind)a->kind) && b->end > a->start;
}

static void describe_string(struct slice value, struct buffer *out) {
    buffer_printf(out, "\"%.*s\"", (int)(value.size < 40 ? value.size : 40),
                  (const char *)value.data);
}

static void describe_cells(const struct model_context *context, const struct model_state *state,
                           void (*describe)(struct slice, struct buffer *), char *text,
                           size_t size) {
    struct store store;
    struct buffer keys = {0};
    memcpy(&store, state, sizeof store);
    for (unsigned i = 0; i < MODEL_KEYS; i++) {
        const struct cell *cell = &store.cells[i];
        struct slice value = text_of(context, cell->value);
        if (cell->value == 0) {
            continue;
        }
        if (context->is_project) {
            buffer_printf(&keys, "%s%u=", keys.size > 0 ? " " : "", i);
        }
        describe(value, &keys);
        if (cell->ttl_by != 0) {
            struct expiry_range expiry_range = expiry_range_of(context, cell->ttl_by);
            buffer_printf(&keys, ", not gone before %" PRIu64 " ns, gone behind %" PRIu64 " ns",
                          expiry_range.earliest, expiry_range.latest);
        }
    }
    if (keys.size == 0) {
        buffer_printf(&keys, context->is_project ? "no key at all" : "missing");
    }
    (void)snprintf(text, size, "%.*s", (int)keys.size, (const char *)keys.data);
    buffer_free(&keys);
}

static void store_describe(const struct model_context *context, const struct model_state *state,
                           char *text, size_t size) {
    describe_cells(context, state, describe_string, text, size);
}

static void collections_describe(const struct model_context *context,
                                 const struct model_state *state, char *text, size_t size) {
    describe_cells(context, state, model_collection_describe, text, size);
}

#define STORE(times_of, n)                                                                         \
    {                                                                                              \
        .times = times_of, .step = store_step, .pass = expire, .n_passes = n,                      \
        .alike = store_alike, .aids = store_aids, .describe = store_describe                       \
    }

const struct model model_unique = STORE(times_of_unique, 1);
const struct model model_key = STORE(model_times, 1);
const struct model model_store = STORE(model_times, MODEL_KEYS);
const struct model model_collections = {.times = model_times,
                                        .step = store_step,
                                        .pass = expire,
                                        .n_passes = MODEL_KEYS,
                                        .alike = store_alike,
                                        .aids = collections_aid,
                                        .describe = collections_describe};
