#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "chaos/check/report.h"

/* --- shapes ----------------------------------------------------------------------------------- */

/* The value types that an operation may carry, as bit masks of enum value_type. */
enum { NONE = 1 << VALUE_NONE, NIL = 1 << VALUE_NIL, INTEGER = 1 << VALUE_INTEGER };
enum { TEXT = 1 << VALUE_TEXT, LIST = 1 << VALUE_LIST, TEXTS = 1 << VALUE_TEXTS, ANY = 63 };
enum other_need { NO_OTHER, OLD, TO, OPTIONAL_TO };

/* Bit masks of enum workload. */
#define W(name) (1U << WORKLOAD_##name)
#define REGISTERS (W(REGISTER) | W(LARGE) | W(CAS) | W(TTL) | W(CLEAR) | W(KEY) | W(STORE))
#define COMMANDS (W(KEY) | W(STORE))
#define SUMS (W(COUNTER) | W(SESSION) | W(EVENTUAL))
/* Keys end in a number below MODEL_KEYS. */
#define SLOTS (W(CLEAR) | W(QUOTA) | W(BANK) | W(STORE) | W(COLLECTIONS))

struct shape {
    unsigned workloads;
    enum op_kind kind;
    bool has_key;
    unsigned in;
    unsigned out; /* allowed types of a successful result */
    enum other_need other;
};

static const struct shape shapes[] = {
    {REGISTERS, OP_SET, true, TEXT, ANY, NO_OTHER},
    {REGISTERS, OP_GET, true, NONE, NIL | TEXT, NO_OTHER},
    {REGISTERS | W(COLLECTIONS), OP_DELETE, true, NONE, INTEGER, NO_OTHER},
    {SUMS, OP_ADD, true, INTEGER, INTEGER, NO_OTHER},
    {SUMS, OP_GET, true, NONE, NIL | INTEGER, NO_OTHER},
    {W(CAS), OP_GETVER, true, NONE, NIL | TEXT, NO_OTHER},
    {W(CAS), OP_CASVER, true, TEXT, INTEGER, OLD},
    {W(CAS) | COMMANDS, OP_CAS, true, TEXT, NIL | INTEGER, OLD},
    {W(TTL) | COMMANDS | W(COLLECTIONS), OP_EXPIRE, true, NONE, INTEGER, NO_OTHER},
    {W(TTL) | COMMANDS | W(COLLECTIONS), OP_PERSIST, true, NONE, INTEGER, NO_OTHER},
    {W(CLEAR) | W(STORE), OP_CLEAR, false, NONE, ANY, NO_OTHER},
    {W(CLEAR) | W(STORE), OP_COUNT, false, NONE, INTEGER, NO_OTHER},
    {COMMANDS, OP_SETNX, true, TEXT, NIL | INTEGER, NO_OTHER},
    {COMMANDS, OP_SETXX, true, TEXT, NIL | INTEGER, NO_OTHER},
    {COMMANDS, OP_SETKEEP, true, TEXT, ANY, NO_OTHER},
    {COMMANDS, OP_GETSET, true, TEXT, NIL | TEXT, NO_OTHER},
    {COMMANDS, OP_GETEX, true, NONE, NIL | TEXT, NO_OTHER},
    {COMMANDS, OP_GETDEL, true, NONE, NIL | TEXT, NO_OTHER},
    {COMMANDS, OP_EXISTS, true, NONE, INTEGER, NO_OTHER},
    {COMMANDS, OP_ADD, true, INTEGER, NIL | INTEGER, NO_OTHER},
    {COMMANDS, OP_APPEND, true, TEXT, INTEGER, NO_OTHER},
    {COMMANDS, OP_SETRANGE, true, TEXT, INTEGER, NO_OTHER},
    {COMMANDS, OP_STRLEN, true, NONE, INTEGER, NO_OTHER},
    {COMMANDS, OP_GETRANGE, true, NONE, TEXT, NO_OTHER},
    {COMMANDS, OP_DELEX, true, NONE, INTEGER, OLD},
    {COMMANDS | W(COLLECTIONS), OP_TTL, true, NONE, INTEGER, NO_OTHER},
    {W(STORE), OP_DELETE, false, TEXTS, INTEGER, NO_OTHER},
    {W(STORE), OP_EXISTS, false, TEXTS, INTEGER, NO_OTHER},
    {W(STORE), OP_MSET, false, TEXTS, ANY, NO_OTHER},
    {W(STORE), OP_MSETNX, false, TEXTS, INTEGER, NO_OTHER},
    {W(STORE), OP_MGET, false, TEXTS, TEXTS, NO_OTHER},
    {W(STORE) | W(COLLECTIONS), OP_RENAME, true, NONE, NIL | INTEGER, TO},
    {W(STORE), OP_RENAMENX, true, NONE, NIL | INTEGER, TO},
    {W(STORE) | W(COLLECTIONS), OP_COPY, true, NONE, INTEGER, TO},
    {W(COLLECTIONS), OP_UPDATE, true, TEXT, TEXT, OPTIONAL_TO},
    {W(COLLECTIONS), OP_QUERY, true, TEXT, TEXT, OPTIONAL_TO},
    {W(QUOTA), OP_OPEN, false, INTEGER, ANY, NO_OTHER},
    {W(QUOTA), OP_SET, true, INTEGER, ANY, NO_OTHER},
    {W(QUOTA), OP_DELETE, true, NONE, INTEGER, NO_OTHER},
    {W(QUOTA), OP_INFO, false, NONE, LIST, NO_OTHER},
    {W(BANK), OP_OPEN, false, LIST, ANY, NO_OTHER},
    {W(BANK), OP_TRANSFER, true, NONE | LIST, NONE | LIST, TO},
    {W(BANK), OP_READ, false, NONE, LIST, NO_OTHER},
    {W(BANK), OP_PEEK, false, NONE, NIL | LIST, NO_OTHER},
    {W(WATCH), OP_SET, true, NONE | TEXT, ANY, NO_OTHER},
    {W(WATCH), OP_DELETE, true, NONE, INTEGER, NO_OTHER},
    {W(WATCH), OP_READY, false, NONE, NONE, NO_OTHER},
    {W(WATCH), OP_CHANGE, true, NONE, NONE, NO_OTHER},
    {W(WATCH), OP_PROGRESS, false, NONE, NONE, NO_OTHER},
    {W(WATCH), OP_GAP, false, NONE, NONE, NO_OTHER},
    {W(WATCH), OP_END, false, NONE, NONE, NO_OTHER},
};

static bool is_slot(const struct history *history, int64_t key) {
    return key != 0 && model_key_slot(texts_get(&history->texts, (uint32_t)key)) < MODEL_KEYS;
}

/* Lists of keys, or of keys and their values. */
static bool fits_list(const struct history *history, const struct op *op) {
    unsigned step = op->kind == OP_MSET || op->kind == OP_MSETNX ? 2 : 1;
    bool is_good = op->in.n % step == 0 &&
                   (op->kind != OP_MGET || op->outcome != OUTCOME_OK || op->in.n == op->out.n);
    for (unsigned i = 0; i < op->in.n && is_good; i++) {
        int64_t text = value_list_at(history, &op->in, i);
        is_good = i % step == 0 ? is_slot(history, text) : text != 0;
    }
    return is_good;
}

static bool fits(const struct history *history, const struct shape *shape, const struct op *op) {
    bool has_slots = (SLOTS >> op->workload & 1) != 0;
    bool adds_one = op->kind != OP_ADD || op->in.integer == 1 ||
                    (op->workload != WORKLOAD_SESSION && op->workload != WORKLOAD_EVENTUAL);
    return (shape->workloads >> op->workload & 1) != 0 && shape->kind == op->kind &&
           shape->has_key == (op->key != 0) &&
           (!shape->has_key || !has_slots || is_slot(history, op->key)) &&
           (shape->in >> op->in.type & 1) != 0 &&
           (op->outcome != OUTCOME_OK || (shape->out >> op->out.type & 1) != 0) &&
           (shape->other != OLD || op->other != 0 || op->old_is_nil) &&
           (shape->other != TO || is_slot(history, op->other)) && adds_one &&
           (shape->other != OPTIONAL_TO || op->other == 0 || is_slot(history, op->other)) &&
           (op->in.type != VALUE_TEXTS || fits_list(history, op));
}

static bool is_as_described(const struct history *history, const struct op *op) {
    size_t i = 0;
    while (i < sizeof shapes / sizeof *shapes && !fits(history, &shapes[i], op)) {
        i++;
    }
    return i < sizeof shapes / sizeof *shapes;
}

static enum error_code check_shapes(const struct history *history, enum workload workload,
                                    struct error *error) {
    for (size_t i = 0; i < history->n; i++) {
        const struct op *op = &history->ops[i];
        if (op->workload == workload && !is_as_described(history, op)) {
            return error_set(error, ERROR_SYNTAX,
                             "line %" PRIu32 ": %s of the workload %s is not as "
                             "chaos/check/history.h describes it: operation, key or values",
                             op->line, op_kind_name((enum op_kind)op->kind),
                             workload_name(workload));
        }
    }
    return ERROR_NONE;
}

/* --- units ------------------------------------------------------------------------------------ */

/* A unit is a part of a workload that is checked separately: a key, or a project whose keys depend
 * on each other. The workload is linearizable exactly if all units are. This is Herlihy and Wing's
 * locality, which Horn and Kroening use in "Faster linearizability checking via P-compositionality"
 * (2015). */

struct unit_kind {
    const struct model *model;
    bool is_project;
};

static const struct unit_kind unit_kinds[WORKLOADS] = {
    [WORKLOAD_REGISTER] = {&model_unique, false},
    [WORKLOAD_LARGE] = {&model_unique, false},
    [WORKLOAD_COUNTER] = {&model_key, false},
    [WORKLOAD_CAS] = {&model_unique, false},
    [WORKLOAD_TTL] = {&model_unique, false},
    [WORKLOAD_CLEAR] = {&model_unique, true},
    [WORKLOAD_QUOTA] = {&model_quota, true},
    [WORKLOAD_BANK] = {&model_bank, true},
    [WORKLOAD_KEY] = {&model_key, false},
    [WORKLOAD_STORE] = {&model_store, true},
    [WORKLOAD_COLLECTIONS] = {&model_collections, true},
};

static uint64_t unit_of(const struct op *op, bool is_project) {
    return is_project ? op->project : (uint64_t)op->project << 32 | op->key;
}

static int by_project(const void *left, const void *right) {
    const struct op *a = *(const struct op *const *)left;
    const struct op *b = *(const struct op *const *)right;
    if (a->project != b->project) {
        return a->project < b->project ? -1 : 1;
    }
    return a < b ? -1 : a > b ? 1 : 0;
}

static int by_key(const void *left, const void *right) {
    const struct op *a = *(const struct op *const *)left;
    const struct op *b = *(const struct op *const *)right;
    if (unit_of(a, false) != unit_of(b, false)) {
        return unit_of(a, false) < unit_of(b, false) ? -1 : 1;
    }
    return a < b ? -1 : a > b ? 1 : 0;
}

/* Quota refusals reveal the state, so they are the only failures that are checked. */
static bool is_quota_refusal(const struct history *history, const struct op *op) {
    struct slice about = texts_get(&history->texts, op->about);
    return op->workload == WORKLOAD_QUOTA && op->kind == OP_SET && about.size >= 5 &&
           memcmp(about.data, "QUOTA", 5) == 0;
}

static bool counts(const struct history *history, const struct op *op) {
    switch (op->outcome) {
    case OUTCOME_OK:
        return op->kind != OP_PEEK;
    case OUTCOME_FAIL:
        return is_quota_refusal(history, op);
    default:
        return !op_kind_is_read((enum op_kind)op->kind);
    }
}

static void name_unit(const struct history *history, const struct op *op, bool is_project,
                      char *name, size_t size) {
    struct slice key = texts_get(&history->texts, op->key);
    if (is_project) {
        (void)snprintf(name, size, "project %" PRIu32, op->project);
    } else {
        (void)snprintf(name, size, "key %.*s", (int)(key.size < 80 ? key.size : 80),
                       (const char *)key.data);
    }
}

/* --- checks without a search ------------------------------------------------------------------ */

static const struct op *find_open(const struct op *const *ops, size_t n) {
    for (size_t i = 0; i < n; i++) {
        if (ops[i]->kind == OP_OPEN) {
            return ops[i];
        }
    }
    return NULL;
}

static int64_t sum_of(const struct history *history, const struct value *list) {
    uint64_t sum = 0; /* unsigned, so that any input wraps safely */
    for (unsigned i = 0; list->type == VALUE_LIST && i < list->n; i++) {
        sum += (uint64_t)value_list_at(history, list, i);
    }
    return (int64_t)sum;
}

/* Every read of a bank, even a stale one, must see the correct total. */
static void check_totals(const struct history *history, struct report *report,
                         const struct op *const *ops, size_t n, const struct op *open) {
    int64_t total = sum_of(history, &open->in);
    for (size_t i = 0; i < n; i++) {
        bool reads = ops[i]->kind == OP_READ || ops[i]->kind == OP_PEEK;
        /* A lagging replica may not have the bank yet. */
        bool is_before = ops[i]->kind == OP_PEEK && ops[i]->out.type == VALUE_NIL;
        if (reads && ops[i]->outcome == OUTCOME_OK && !is_before &&
            sum_of(history, &ops[i]->out) != total) {
            char why[120];
            (void)snprintf(why, sizeof why,
                           "project %" PRIu32 ": the total is %" PRId64 " and must be %" PRId64,
                           ops[i]->project, sum_of(history, &ops[i]->out), total);
            report_pair(report, history, ops[i], NULL, why);
        }
    }
}

static void check_used(const struct history *history, struct report *report,
                       const struct op *const *ops, size_t n, const struct op *open) {
    for (size_t i = 0; i < n; i++) {
        const struct value *out = &ops[i]->out;
        if (ops[i]->kind == OP_INFO && ops[i]->outcome == OUTCOME_OK && out->type == VALUE_LIST &&
            out->n == 3 && value_list_at(history, out, 1) > open->in.integer) {
            report_pair(report, history, open, ops[i], "more is used than the quota allows");
        }
    }
}

static void search_unit(const struct unit_kind *kind, const struct model_context *context,
                        const struct op *const *ops, size_t n, const struct check_options *options,
                        struct report *report) {
    struct search_result result;
    char name[120];
    search_run(kind->model, context, ops, n, &options->limits, &result);
    report->steps += result.steps;
    report->peak_states =
        result.peak_states > report->peak_states ? result.peak_states : report->peak_states;
    name_unit(context->history, ops[0], kind->is_project, name, sizeof name);
    if (result.verdict == VERDICT_VIOLATION && report_violation(report)) {
        explain_violation(kind->model, context, ops, n, name, &options->limits, report);
    }
    if (result.verdict == VERDICT_UNDECIDED) {
        report->undecided++;
        report->verdict = report->verdict == VERDICT_GOOD ? VERDICT_UNDECIDED : report->verdict;
        report_print(report,
                     "  %s: undecided after %" PRIu64 " steps with %" PRIu64
                     " states in memory (%zu operations); --steps and --states allow more\n",
                     name, result.steps, result.peak_states, n);
    }
}

static uint64_t ns_of(uint64_t ms) {
    return ms == UINT64_MAX ? TIME_NEVER : ms * UINT64_C(1000000);
}

static void check_unit(struct history *history, const struct unit_kind *kind, const struct op **ops,
                       size_t n, const struct check_options *options, struct report *report) {
    struct model_context context = {.history = history,
                                    .is_project = kind->is_project,
                                    .late_from = options->late_from_ns,
                                    .early_ns = ns_of(options->early_ms),
                                    .late_ns = ns_of(options->late_ms),
                                    .steady_late_ns = ns_of(options->steady_late_ms),
                                    .drift = options->drift,
                                    .doubts = options->doubts,
                                    .n_doubts = options->n_doubts};
    const struct op *open = find_open(ops, n);
    uint64_t violations = report->violations;
    report->units++;
    if (open != NULL && kind->model == &model_bank) {
        check_totals(history, report, ops, n, open);
    }
    if (open != NULL && kind->model == &model_quota) {
        context.total = open->in.integer;
        check_used(history, report, ops, n, open);
    }
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        if (counts(history, ops[i])) {
            ops[kept++] = ops[i];
        }
    }
    if (kept > 0 && report->violations == violations) {
        search_unit(kind, &context, ops, kept, options, report);
    }
}

static void check_units(struct history *history, enum workload workload,
                        const struct check_options *options, struct report *report) {
    const struct unit_kind *kind = &unit_kinds[workload];
    const struct op **ops = mem_zalloc(history->n + 1, sizeof(const struct op *));
    size_t n = 0;
    for (size_t i = 0; i < history->n; i++) {
        if (history->ops[i].workload == workload) {
            ops[n++] = &history->ops[i];
        }
    }
    qsort(ops, n, sizeof(const struct op *), kind->is_project ? by_project : by_key);
    report->units_are = kind->is_project ? "projects" : "keys";
    for (size_t from = 0, to; from < n; from = to) {
        to = from + 1;
        while (to < n &&
               unit_of(ops[to], kind->is_project) == unit_of(ops[from], kind->is_project)) {
            to++;
        }
        check_unit(history, kind, ops + from, to - from, options, report);
    }
    mem_free(ops);
}

/* --- workloads -------------------------------------------------------------------------------- */

static void count_operations(const struct history *history, enum workload workload,
                             struct report *report) {
    for (size_t i = 0; i < history->n; i++) {
        const struct op *op = &history->ops[i];
        if (op->workload == workload) {
            report->operations++;
            report->unknown += op->outcome == OUTCOME_UNKNOWN ? 1 : 0;
            report->failed += op->outcome == OUTCOME_FAIL ? 1 : 0;
        }
    }
}

enum error_code check_workload(struct history *history, enum workload workload,
                               const struct check_options *options, struct report *report,
                               struct error *error) {
    *report = (struct report){.workload = workload, .units_are = "keys"};
    enum error_code code = check_shapes(history, workload, error);
    if (code != ERROR_NONE) {
        return code;
    }
    count_operations(history, workload, report);
    switch (workload) {
    case WORKLOAD_SESSION:
        check_session(history, report);
        break;
    case WORKLOAD_EVENTUAL:
        check_eventual(history, options, report);
        break;
    case WORKLOAD_WATCH:
        check_watch(history, report);
        break;
    default:
        check_units(history, workload, options, report);
        break;
    }
    return ERROR_NONE;
}
