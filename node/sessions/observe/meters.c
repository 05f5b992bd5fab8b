#include "node/sessions/observe/meters.h"

#include <limits.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/machine/codec/limits.h"
#include "node/machine/codec/state.h"
#include "node/process/logging.h"
#include "node/sessions/observe/statistics.h"
#include "node/sessions/shared/level.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/shared/settings.h"
#include "node/sessions/state/session.h"
#include "os/fs.h"
#include "os/whole_file.h"

enum {
    VISIT_MS = 1000,
    SAVE_MS = 5000, /* The longest interval, two visits and this add up to less than a minute. */
    VISITS_PER_TICK = 8192,
    REPORTS_PER_SHARD = 256, /* in flight, so that a shard without a leader delays no other */
    READS_MAX = 4096,        /* in flight */
    EARLY_REPORT_METER_COUNT = 32768, /* More meters report early, which frees the idle ones. */
    METERS_MAX = 1 << 19
};

static const char file_name[] = "usage";
static const char magic[] = "IKVUSAGE";

struct meters {
    struct session_host *host;
    const char *dir;
    uint64_t sender;
    uint64_t sequence;
    uint64_t interval_ms;
    uint64_t day; /* to which all counts belong */
    /* Whether the feature level allows reports. ERROR_NOLEADER means that it is unknown. */
    enum error_code level;
    uint64_t level_check_ms;
    bool needs_save; /* A report is overdue, or the file may exist. */
    bool is_saving;
    uint64_t save_ms;
    struct buffer saved; /* These two belong to the thread pool while is_saving is set. */
    struct error save_error;
    bool has_save_failed;
    bool is_full;
    struct hash_table by_key;
    struct list_node visits; /* all meters, by visit_ms */
    unsigned n_reads;
    uint16_t n_reports[LIMIT_SHARDS];
};

struct request {
    struct op op;
    struct meters *meters;
    struct meter *meter;
    unsigned shard; /* at submission */
    uint64_t limits_version;
};

static unsigned shard_of(const struct meters *meters, const struct meter *meter) {
    return slot_map_owner(session_host_slots(meters->host), meter->slot);
}

static struct command command_for(const struct meter *meter, enum command_kind kind) {
    return (struct command){
        .kind = kind, .token = COMMAND_TOKEN_SERVICE, .project = meter_project(meter)};
}

static struct request *request_new(struct meters *meters, struct meter *meter, op_done done) {
    struct request *request = mem_alloc(sizeof *request);
    unsigned shard = shard_of(meters, meter);
    *request = (struct request){.op = {.shard = shard, .done = done, .data = request},
                                .meters = meters,
                                .meter = meter,
                                .shard = shard};
    return request;
}

static void request_free(struct request *request) {
    op_free_command(&request->op);
    mem_free(request);
}

static void check_level(struct meters *meters) {
    struct error error;
    meters->level = session_host_require_level(meters->host, MACHINE_LEVEL_5, "", &error);
}

static bool is_level_too_low(const struct meters *meters) {
    return meters->level != ERROR_NONE && meters->level != ERROR_NOLEADER;
}

/* ---- limits ---- */

static void refresh_limits(struct meters *meters, struct meter *meter);

static void update_redelivers(struct session_host *host, struct meter *meter) {
    meter->redelivers =
        session_setting(host, PROJECT_SETTING_REDELIVER, buffer_slice(&meter->settings), 0) != 0 &&
        session_host_has_level(host, MACHINE_LEVEL_7);
}

static void on_limits(struct op *op, struct result *result) {
    struct request *request = op->data;
    struct meter *meter = request->meter;
    bool exists = result->kind == RESULT_INTEGERS;
    if (exists || result->code == ERROR_NOPROJECT) {
        buffer_free(&meter->settings);
        meter->settings = exists ? limits_decode(buffer_slice(&result->data)) : (struct buffer){0};
        struct slice record = buffer_slice(&meter->settings);
        meter->rate =
            (unsigned)session_setting(request->meters->host, PROJECT_SETTING_RATE, record, 0);
        meter->connections =
            (int32_t)setting_get(&project_settings[PROJECT_SETTING_CONNECTIONS], record, 0);
        meter->limits_version = request->limits_version;
        update_redelivers(request->meters->host, meter);
    }
    meter->is_reading = false;
    request->meters->n_reads--;
    if (meter->is_changed && exists) {
        refresh_limits(request->meters, meter);
    }
    request_free(request);
}

/* A local replica shows when limits change. Without one, the projects that are in use poll. */
static void refresh_limits(struct meters *meters, struct meter *meter) {
    const struct session_port *port = &meters->host->port;
    uint64_t version = port->limits_version(port->data, shard_of(meters, meter));
    bool is_stale = version == LIMITS_VERSION_UNKNOWN
                        ? meter->is_used && meters->level == ERROR_NONE
                        : version != meter->limits_version;
    if (!(is_stale || meter->is_changed) || meter->is_reading || meters->n_reads == READS_MAX) {
        return;
    }
    const struct command command = command_for(meter, COMMAND_PROJECT_LIMITS);
    struct request *request = request_new(meters, meter, on_limits);
    command_encode(&request->op.command, &command, NULL, 0);
    request->op.level = meter->is_changed ? READ_LINEARIZABLE : READ_EVENTUAL;
    request->limits_version = version;
    meter->is_used = false;
    meter->is_changed = false;
    meter->read_ms = session_host_now_ms(meters->host);
    meter->is_reading = true;
    meters->n_reads++;
    port->submit(port->data, &request->op);
}

/* ---- reports ---- */

static bool has_counts(const struct meter *meter) {
    static const uint64_t zeros[USAGE_WORK + 1];
    return memcmp(meter->counts, zeros, sizeof zeros) != 0;
}

static bool has_overdue_counts(const struct meter *meter, uint64_t now_ms) {
    return now_ms >= meter->report_ms && has_counts(meter);
}

/* Appends a report of the counts, unless the feature level forbids it. The counts keep their number
 * until they are reset, so the shard adds either a saved copy or the final report, but not both. */
static void encode_counts(struct meters *meters, struct meter *meter, struct buffer *out) {
    enum { HEADER = 4 };
    if (!has_counts(meter) || is_level_too_low(meters)) {
        return;
    }
    if (meter->sequence == 0) {
        meter->sequence = ++meters->sequence;
    }
    bool has_work = meter->counts[USAGE_WORK] > 0;
    const struct command command =
        command_for(meter, has_work ? COMMAND_USAGE_ADD_WORK : COMMAND_USAGE_ADD);
    uint64_t numbers[HEADER + USAGE_COUNTERS + 1] = {meters->day, meters->sender, meter->sequence,
                                                     meter->first_index};
    struct buffer report = {0};
    memcpy(numbers + HEADER, meter->counts, USAGE_COUNTERS * sizeof numbers[0]);
    numbers[HEADER + USAGE_COUNTERS] = meter->counts[USAGE_WORK];
    command_encode_numbers(&report, &command, numbers, HEADER + USAGE_COUNTERS + has_work);
    buffer_put_bytes(out, buffer_slice(&report));
    buffer_free(&report);
}

/* Turns the counts into a report, or discards them below the required feature level. */
static void make_usage_report(struct meters *meters, struct meter *meter) {
    const struct statistics *all = meters->host->statistics;
    struct project_statistics *own = all != NULL ? statistics_find(all, meter->node.hash) : NULL;
    if (own != NULL) {
        own->totals[TOTAL_BYTES_RECEIVED] += meter->counts[USAGE_BYTES_RECEIVED];
        own->totals[TOTAL_BYTES_SENT] += meter->counts[USAGE_BYTES_SENT];
    }
    encode_counts(meters, meter, &meter->reports);
    memset(meter->counts, 0, sizeof meter->counts);
    meter->first_index = 0;
    meter->sequence = 0;
}

static void on_reported(struct op *op, struct result *result) {
    struct request *request = op->data;
    struct meters *meters = request->meters;
    struct meter *meter = request->meter;
    if (result->kind == RESULT_OK) {
        struct reader reports = reader_make(buffer_slice(&meter->reports));
        struct buffer rest = {0};
        (void)reader_bytes(&reports);
        buffer_append_slice(&rest, reports.rest);
        buffer_free(&meter->reports);
        meter->reports = rest;
    }
    meter->is_reporting = false;
    meters->n_reports[request->shard]--;
    request_free(request);
}

/* New counts wait behind an unconfirmed report, so that an outage does not pile up reports. */
static void report(struct meters *meters, struct meter *meter, uint64_t now_ms) {
    if (meter->is_reporting || meters->level == ERROR_NOLEADER ||
        meters->n_reports[shard_of(meters, meter)] == REPORTS_PER_SHARD) {
        return;
    }
    if (meter->reports.size == 0) {
        make_usage_report(meters, meter);
        meter->report_ms = now_ms + meters->interval_ms;
    }
    if (meter->reports.size > 0 && meters->level == ERROR_NONE) {
        struct reader reports = reader_make(buffer_slice(&meter->reports));
        struct request *request = request_new(meters, meter, on_reported);
        buffer_append_slice(&request->op.command, reader_bytes(&reports));
        request->op.is_write = true;
        meter->is_reporting = true;
        meters->n_reports[request->shard]++;
        meters->host->port.submit(meters->host->port.data, &request->op);
    }
}

/* ---- the file ---- */

/* Replaces the file with `saved`, or removes it if there are no reports. A removal need not be
 * durable, because the shards would ignore the old reports. */
static void write_file(void *data) {
    struct meters *meters = data;
    struct buffer file = {0};
    char path[PATH_MAX];
    meters->save_error.code = ERROR_NONE;
    if (meters->saved.size > 0) {
        whole_file_begin(&file, magic);
        buffer_append_slice(&file, buffer_slice(&meters->saved));
        (void)whole_file_replace(meters->dir, file_name, &file, &meters->save_error);
    } else if (whole_file_path(path, meters->dir, file_name, &meters->save_error) == ERROR_NONE) {
        (void)fs_unlink(path);
    }
    buffer_free(&file);
}

static void on_file_written(void *data) {
    struct meters *meters = data;
    bool has_failed = meters->save_error.code != ERROR_NONE;
    if (has_failed && !meters->has_save_failed) {
        say_warn("cannot save usage counts", "reason=%s", meters->save_error.message);
    }
    meters->has_save_failed = has_failed;
    meters->is_saving = false;
    buffer_free(&meters->saved);
}

static void add_to_file(struct meters *meters, struct meter *meter) {
    buffer_append_slice(&meters->saved, buffer_slice(&meter->reports));
    encode_counts(meters, meter, &meters->saved);
}

static void save_overdue(struct meters *meters, uint64_t now_ms) {
    LIST_EACH(struct meter, meter, &meters->visits, link) {
        if (meter->reports.size > 0 || has_overdue_counts(meter, now_ms)) {
            add_to_file(meters, meter);
        }
    }
    meters->needs_save = meters->saved.size > 0;
    meters->save_ms = now_ms + (meters->interval_ms < SAVE_MS ? meters->interval_ms : SAVE_MS);
    meters->is_saving = true;
    meters->host->port.offload(meters->host->port.data, write_file, on_file_written, meters);
}

/* ---- meters ---- */

static void schedule_visit(struct meters *meters, struct meter *meter, uint64_t now_ms) {
    meter->visit_ms = now_ms + (meters->interval_ms < VISIT_MS ? meters->interval_ms : VISIT_MS);
    list_move(&meters->visits, &meter->link);
}

static struct meter *find_or_add(struct meters *meters, struct slice project) {
    uint64_t key = project_limits_key(meters->host->projects, project);
    struct meter *meter = HASH_FIND(struct meter, &meters->by_key, node, key);
    if (meter != NULL || meters->by_key.count == METERS_MAX) {
        return meter;
    }
    uint64_t now_ms = session_host_now_ms(meters->host);
    meter = mem_zalloc(1, sizeof *meter + project.size);
    meter->is_used = true;
    meter->rate = meters->host->limits.requests_per_second;
    meter->connections = SETTING_UNSET;
    meter->slot = (uint16_t)slot_of(project);
    meter->report_ms = now_ms + meters->interval_ms;
    meter->name_size = (uint16_t)project.size;
    memcpy(meter->name, project.data, project.size);
    hash_table_insert(&meters->by_key, &meter->node, key);
    list_init(&meter->link);
    schedule_visit(meters, meter, now_ms);
    return meter;
}

struct meter *meters_get(struct meters *meters, struct slice project) {
    size_t count = meters->by_key.count;
    struct meter *meter = find_or_add(meters, project);
    if (meter == NULL && !meters->is_full) {
        say_warn("too many active projects to count their usage", "limit=%d", METERS_MAX);
        meters->is_full = true;
    } else if (meter != NULL && meters->by_key.count > count) {
        refresh_limits(meters, meter);
    }
    return meter;
}

const struct meter *meters_find(const struct meters *meters, uint64_t key) {
    return HASH_FIND(struct meter, &meters->by_key, node, key);
}

void meters_refresh(struct meters *meters, struct meter *meter) {
    if (meters->level != ERROR_NONE) {
        check_level(meters);
    }
    /* Without a local replica, this causes a read. One per visit is enough. */
    meter->is_used |=
        meter->read_ms == 0 || session_host_now_ms(meters->host) >= meter->read_ms + VISIT_MS;
    refresh_limits(meters, meter);
}

void meters_note_change(struct meters *meters, struct slice project) {
    struct meter *meter = meters != NULL ? find_or_add(meters, project) : NULL;
    if (meter != NULL) {
        meter->is_changed = true;
        refresh_limits(meters, meter);
    }
}

void meters_add(struct meters *meters, struct slice project, uint64_t index,
                enum usage_metric figure, uint64_t amount) {
    struct meter *meter = meters != NULL ? find_or_add(meters, project) : NULL;
    if (meter != NULL) {
        meter->counts[figure] += amount;
        meter_note_index(meter, index);
    }
}

static void remove_meter(struct meters *meters, struct meter *meter) {
    hash_table_remove(&meters->by_key, &meter->node);
    list_remove(&meter->link);
    buffer_free(&meter->reports);
    buffer_free(&meter->settings);
    mem_free(meter);
}

/* An open connection keeps its project's limits in force, even before its first request. */
static bool is_needed(const struct meters *meters, const struct meter *meter) {
    return meter->references > 0 || meter->is_reading ||
           project_limits_connections(meters->host->projects, meter->node.hash) > 0;
}

static void visit(struct meters *meters, struct meter *meter, uint64_t now_ms) {
    bool is_unconfirmed = meter->reports.size > 0;
    bool is_due = is_unconfirmed || now_ms >= meter->report_ms || meters->host->is_departing ||
                  (meters->by_key.count > EARLY_REPORT_METER_COUNT && meter->references == 0);
    bool is_idle = !has_counts(meter) && !is_unconfirmed;
    if (is_due && is_idle && !is_needed(meters, meter)) {
        remove_meter(meters, meter);
        return;
    }
    if (is_due) {
        report(meters, meter, now_ms);
    }
    meters->needs_save |= is_unconfirmed || has_overdue_counts(meter, now_ms);
    update_redelivers(meters->host, meter); /* The level may have risen. */
    refresh_limits(meters, meter);
    schedule_visit(meters, meter, now_ms);
}

static uint64_t today(const struct meters *meters) {
    return meters->host->port.wall_ms(meters->host->port.data) / USAGE_DAY_MS;
}

static void begin_day(struct meters *meters, uint64_t day) {
    check_level(meters);
    if (meters->level != ERROR_NOLEADER) {
        LIST_EACH(struct meter, meter, &meters->visits, link) {
            make_usage_report(meters, meter);
        }
        meters->day = day;
    }
}

void meters_tick(struct meters *meters, uint64_t now_ms) {
    if (meters->level != ERROR_NONE && meters->by_key.count > 0 &&
        now_ms >= meters->level_check_ms) {
        check_level(meters);
        meters->level_check_ms = now_ms + VISIT_MS;
    }
    if (today(meters) != meters->day) {
        begin_day(meters, today(meters));
    }
    for (unsigned n = 0; n < VISITS_PER_TICK && !list_empty(&meters->visits); n++) {
        struct meter *meter = LIST_ENTRY(meters->visits.next, struct meter, link);
        if (meter->visit_ms > now_ms) {
            break;
        }
        visit(meters, meter, now_ms);
    }
    if (meters->needs_save && !meters->is_saving && now_ms >= meters->save_ms &&
        !is_level_too_low(meters)) {
        save_overdue(meters, now_ms);
    }
}

/* ---- opening and closing ---- */

static void load_report(struct meters *meters, struct slice bytes) {
    struct command command;
    if (command_decode(bytes, &command, NULL) != ERROR_NONE ||
        (command.kind != COMMAND_USAGE_ADD && command.kind != COMMAND_USAGE_ADD_WORK)) {
        return;
    }
    struct meter *meter = find_or_add(meters, command.project);
    if (meter != NULL) {
        buffer_put_bytes(&meter->reports, bytes);
    }
}

struct meters *meters_open(struct session_host *host, const char *dir, uint64_t sender,
                           uint64_t interval_ms) {
    struct meters *meters = mem_alloc(sizeof *meters);
    *meters = (struct meters){.host = host,
                              .dir = dir,
                              .sender = sender,
                              .interval_ms = interval_ms,
                              .level = ERROR_NOLEADER};
    meters->day = today(meters);
    list_init(&meters->visits);
    struct buffer bytes = {0};
    struct reader body;
    struct error error;
    bool found = false;
    enum error_code code = whole_file_load(dir, file_name, magic, &bytes, &body, &found, &error);
    if (code != ERROR_NONE) {
        say_warn("saved usage counts are lost", "reason=%s", error.message);
    }
    meters->needs_save = found;
    while (code == ERROR_NONE && body.rest.size > 0 && !body.failed) {
        load_report(meters, reader_bytes(&body));
    }
    buffer_free(&bytes);
    return meters;
}

void meters_prepare_close(struct meters *meters) {
    check_level(meters);
}

void meters_close(struct meters *meters) {
    ASSERT(!meters->is_saving);
    LIST_EACH_SAFE(struct meter, meter, &meters->visits, link) {
        add_to_file(meters, meter);
        remove_meter(meters, meter);
    }
    if (meters->saved.size > 0 || meters->needs_save) {
        meters->has_save_failed = false; /* This failure is final, so it is always logged. */
        write_file(meters);
        on_file_written(meters);
    }
    hash_table_free(&meters->by_key);
    mem_free(meters);
}
