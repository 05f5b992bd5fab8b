#include "node/machine/exec/usage.h"

#include "base/varint.h"
#include "node/machine/catalog/access.h"
#include "node/machine/codec/usage.h"

enum {
    SENDERS_MAX = 4 * LIMIT_NODES,
    REPORT_DELAY_MS = 120000 /* the age that is assumed for counts without a log index */
};
#define RETENTION_MS ((USAGE_DAYS + 1) * USAGE_DAY_MS)

/* The value of a row is one of these structs, as varints without the trailing zeros. */
struct summary {
    uint64_t stored_bytes;  /* as last measured */
    uint64_t deleted_index; /* of the latest deletion of a project with this name, or 0 */
    uint64_t deleted_ms;
    uint64_t evicted_keys; /* since that deletion */
};

struct day {
    uint64_t idle_bytes;              /* the stored size on the idle days before this one */
    uint64_t all[USAGE_METRIC_COUNT]; /* of all projects that have had this name */
    uint64_t deleted_index;           /* the summary's value when `own` was written */
    uint64_t own[USAGE_METRIC_COUNT]; /* since that deletion; unused if there was none */
    struct sender {
        uint64_t id;
        uint64_t sequence;  /* of its last report */
    } senders[SENDERS_MAX]; /* the most recent first */
    uint64_t all_work, own_work;
    uint64_t all_evicted, own_evicted;
};

/* ---- rows ---- */

static struct slice day_key(struct slice project, uint64_t day, struct buffer *key) {
    buffer_assign(key, project);
    buffer_put_u8(key, 0); /* No name contains this byte. */
    buffer_put_varint(key, day);
    return buffer_slice(key);
}

static struct project *find_ledger(const struct operation *op, bool creates) {
    uint8_t bytes[PROJECT_OF_USAGE_SIZE];
    struct slice name = project_of_usage(op->command->project, bytes);
    struct project *ledger = projects_find(&op->context->catalog->projects, name);
    return ledger == NULL && creates ? catalog_add_project(op->context->catalog, name, 0) : ledger;
}

/* A missing row reads as zeros. */
static struct key load(const struct operation *op, struct slice name, void *record, size_t size) {
    struct operation in_ledger = *op;
    struct buffer value = {0};
    in_ledger.project = find_ledger(op, false);
    const struct key key = keyspace_get(&in_ledger, name, &value);
    struct reader reader = reader_make(buffer_slice(&value));
    memset(record, 0, size);
    for (size_t at = 0; at < size && reader.rest.size > 0; at += sizeof(uint64_t)) {
        uint64_t number = reader_varint(&reader);
        memcpy((uint8_t *)record + at, &number, sizeof number);
    }
    buffer_free(&value);
    return key;
}

static void store(const struct operation *op, const struct key *old, const void *record,
                  size_t size, uint64_t expires_at_ms) {
    struct buffer value = {0};
    struct key key = {.size = 1, .expires_at_ms = expires_at_ms, .version = op->context->index};
    for (size_t at = 0; at < size; at += sizeof(uint64_t)) {
        uint64_t number;
        memcpy(&number, (const uint8_t *)record + at, sizeof number);
        buffer_put_varint(&value, number);
        key.size = number != 0 ? value.size : key.size;
    }
    if (op->context->code == ERROR_NONE) {
        row_put(op->context->keyspace, find_ledger(op, true), old, &key,
                slice_make(value.data, key.size), 0);
    }
    buffer_free(&value);
}

static uint64_t end_of_retention(const struct operation *op) {
    uint64_t now_ms = op->context->now_ms;
    return now_ms < INT64_MAX - RETENTION_MS ? now_ms + RETENTION_MS : 0;
}

/* ---- writing ---- */

struct report {
    uint64_t day;
    struct sender sender;  /* zeros for the shard's own measurement */
    bool follows_deletion; /* The figures include no usage of a deleted project of this name. */
    uint64_t figures[USAGE_WORK + 1];
    uint64_t evicted_keys;
};

/* Returns false for a report that was added before. A sender waits for each report's result before
 * it sends the next, so one number per sender is enough. */
static bool record_report_if_new(struct day *day, struct sender sender) {
    unsigned at = 0;
    while (at < SENDERS_MAX - 1 && day->senders[at].id != sender.id) {
        at++;
    }
    if (day->senders[at].id == sender.id && day->senders[at].sequence >= sender.sequence) {
        return false;
    }
    memmove(&day->senders[1], &day->senders[0], at * sizeof sender);
    day->senders[0] = sender;
    return true;
}

static void merge(uint64_t *totals, const uint64_t *figures) {
    for (unsigned i = 0; i < USAGE_COUNTERS; i++) {
        totals[i] += figures[i];
    }
    if (figures[USAGE_STORED_BYTES] > totals[USAGE_STORED_BYTES]) {
        totals[USAGE_STORED_BYTES] = figures[USAGE_STORED_BYTES];
    }
}

static void forget_deleted(struct day *day, const struct summary *summary) {
    if (day->deleted_index != summary->deleted_index) {
        day->deleted_index = summary->deleted_index;
        memset(day->own, 0, sizeof day->own);
        day->own_work = 0;
        day->own_evicted = 0;
    }
}

static void add_report(const struct operation *op, const struct summary *summary,
                       const struct report *report) {
    struct buffer name = {0};
    struct day day;
    struct key key = load(op, day_key(op->command->project, report->day, &name), &day, sizeof day);
    if (report->sender.sequence == 0 || record_report_if_new(&day, report->sender)) {
        day.idle_bytes = key.exists ? day.idle_bytes : summary->stored_bytes;
        merge(day.all, report->figures);
        day.all_work += report->figures[USAGE_WORK];
        day.all_evicted += report->evicted_keys;
        forget_deleted(&day, summary);
        if (report->follows_deletion && summary->deleted_index != 0) {
            merge(day.own, report->figures);
            day.own_work += report->figures[USAGE_WORK];
            day.own_evicted += report->evicted_keys;
        }
        store(op, &key, &day, sizeof day, key.exists ? key.expires_at_ms : end_of_retention(op));
    }
    buffer_free(&name);
}

void apply_usage_add(struct operation *op) {
    struct summary summary;
    const struct key key = load(op, op->command->project, &summary, sizeof summary);
    struct report report = {.day = next_number(op)};
    report.sender.id = next_number(op);
    report.sender.sequence = next_number(op);
    uint64_t first_index = next_number(op);
    for (unsigned i = 0; i < USAGE_COUNTERS; i++) {
        report.figures[i] = next_number(op);
    }
    report.figures[USAGE_WORK] = op->args.rest.size > 0 ? next_number(op) : 0;
    bool follows_deletion = first_index != 0
                                ? first_index > summary.deleted_index
                                : op->context->now_ms > summary.deleted_ms + REPORT_DELAY_MS;
    if (op->project == NULL) {
        if (key.exists && !follows_deletion) { /* Names without a project must use no space. */
            add_report(op, &summary, &report);
        }
        return;
    }
    uint64_t stored_bytes = project_total_bytes(op->project);
    report.follows_deletion = follows_deletion;
    report.figures[USAGE_STORED_BYTES] = stored_bytes;
    add_report(op, &summary, &report);
    if (summary.stored_bytes != stored_bytes || key.expires_at_ms != 0) {
        summary.stored_bytes = stored_bytes;
        store(op, &key, &summary, sizeof summary, 0);
    }
}

void usage_note_deletion(struct operation *op) {
    if (op->project == NULL || op->context->catalog->state.level < MACHINE_LEVEL_5 ||
        project_is_hidden(op->command->project)) {
        return;
    }
    struct summary summary;
    const struct key key = load(op, op->command->project, &summary, sizeof summary);
    struct report report = {.day = op->context->now_ms / USAGE_DAY_MS};
    report.figures[USAGE_STORED_BYTES] = project_total_bytes(op->project);
    add_report(op, &summary, &report);
    summary =
        (struct summary){.deleted_index = op->context->index, .deleted_ms = op->context->now_ms};
    store(op, &key, &summary, sizeof summary, end_of_retention(op));
}

void usage_note_evictions(const struct operation *op, uint64_t n_keys) {
    if (n_keys == 0) {
        return;
    }
    struct command command = *op->command;
    struct operation of_owner = *op;
    command.project = project_owner(command.project);
    of_owner.command = &command;
    struct summary summary;
    const struct key key = load(&of_owner, command.project, &summary, sizeof summary);
    struct report report = {.day = op->context->now_ms / USAGE_DAY_MS,
                            .follows_deletion = true,
                            .evicted_keys = n_keys};
    report.figures[USAGE_STORED_BYTES] = project_total_bytes(op->project);
    add_report(&of_owner, &summary, &report);
    summary.stored_bytes = report.figures[USAGE_STORED_BYTES];
    summary.evicted_keys += n_keys;
    store(&of_owner, &key, &summary, sizeof summary, 0);
}

/* ---- reading ---- */

uint64_t usage_evicted_keys(const struct operation *op) {
    struct summary summary;
    (void)load(op, project_owner(op->command->project), &summary, sizeof summary);
    return summary.evicted_keys;
}

uint64_t usage_deleted_index(const struct operation *op) {
    struct summary summary;
    (void)load(op, project_owner(op->command->project), &summary, sizeof summary);
    return summary.deleted_index;
}

void read_usage_days(struct operation *op) {
    uint64_t today = next_number(op), token = op->command->token;
    struct summary summary;
    if (!load(op, op->command->project, &summary, sizeof summary).exists &&
        !access_require_project(op->project, op->command, op->result)) {
        return;
    }
    bool is_tenant =
        next_number(op) != 0 || (token != COMMAND_TOKEN_OPEN && token != COMMAND_TOKEN_SERVICE);
    bool hides_deleted = is_tenant && summary.deleted_index != 0;
    uint64_t idle_bytes = summary.stored_bytes;
    struct buffer name = {0}, work = {0}, evicted = {0};
    op->result->kind = RESULT_INTEGERS;
    for (unsigned age = 0; age < USAGE_DAYS; age++) {
        struct day day;
        uint64_t size[USAGE_METRIC_COUNT] = {0};
        if (load(op, day_key(op->command->project, today - age, &name), &day, sizeof day).exists) {
            bool is_hidden = hides_deleted && (day.deleted_index != summary.deleted_index ||
                                               today - age <= summary.deleted_ms / USAGE_DAY_MS);
            idle_bytes = is_hidden ? 0 : day.idle_bytes;
        } else {
            size[USAGE_STORED_BYTES] = idle_bytes;
        }
        if (age == 0 && op->project != NULL) {
            size[USAGE_STORED_BYTES] = project_total_bytes(op->project);
        }
        forget_deleted(&day, &summary);
        uint64_t *figures = hides_deleted ? day.own : day.all;
        merge(figures, size);
        for (unsigned i = 0; i < USAGE_METRIC_COUNT; i++) {
            buffer_put_u64(&op->result->data, figures[i]);
        }
        buffer_put_u64(&work, hides_deleted ? day.own_work : day.all_work);
        buffer_put_u64(&evicted, hides_deleted ? day.own_evicted : day.all_evicted);
    }
    buffer_append_slice(&op->result->data, buffer_slice(&work));
    buffer_append_slice(&op->result->data, buffer_slice(&evicted));
    buffer_free(&evicted);
    buffer_free(&work);
    buffer_free(&name);
}
