#include "node/sessions/meters.h"

#include <limits.h>

#include "base/mem.h"
#include "node/machine/catalog/settings.h"
#include "node/process/logging.h"
#include "node/sessions/project_limits.h"
#include "node/sessions/session.h"
#include "os/fs.h"
#include "os/whole_file.h"

enum {
    VISIT_MS = 1000,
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
    size_t n_saved; /* unconfirmed reports from the file */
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
    return (struct command){.kind = kind,
                            .token = COMMAND_TOKEN_SERVICE,
                            .project = slice_make(meter->name, meter->name_size)};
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

/* ---- limits ---- */

static void on_limits(struct op *op, struct result *result) {
    struct request *request = op->data;
    struct meter *meter = request->meter;
    bool exists = result->kind == RESULT_INTEGERS;
    if (exists || result->code == ERROR_NOPROJECT) {
        struct reader numbers = reader_make(buffer_slice(&result->data));
        meter->rate = exists ? (int32_t)reader_u64(&numbers) : SETTING_DEFAULT;
        meter->connections = exists ? (int32_t)reader_u64(&numbers) : SETTING_DEFAULT;
        meter->limits_version = request->limits_version;
    }
    meter->is_reading = false;
    request->meters->n_reads--;
    request_free(request);
}

/* A local replica shows when limits change. Without one, the projects that are in use poll. */
static void refresh_limits(struct meters *meters, struct meter *meter) {
    const struct session_port *port = &meters->host->port;
    uint64_t version = port->limits_version(port->data, shard_of(meters, meter));
    bool is_stale = version == LIMITS_VERSION_UNKNOWN
                        ? meter->is_used && meters->level == ERROR_NONE
                        : version != meter->limits_version;
    if (!is_stale || meter->is_reading || meters->n_reads == READS_MAX) {
        return;
    }
    const struct command command = command_for(meter, COMMAND_PROJECT_LIMITS);
    struct request *request = request_new(meters, meter, on_limits);
    command_encode(&request->op.command, &command, NULL, 0);
    request->op.level = READ_EVENTUAL;
    request->limits_version = version;
    meter->is_used = false;
    meter->is_reading = true;
    meters->n_reads++;
    port->submit(port->data, &request->op);
}

/* ---- reports ---- */

static bool has_counts(const struct meter *meter) {
    static const uint64_t zeros[USAGE_COUNTERS];
    return memcmp(meter->counts, zeros, sizeof zeros) != 0;
}

/* Turns the counts into a report, or discards them below the required feature level. */
static void make_usage_report(struct meters *meters, struct meter *meter) {
    enum { HEADER = 4 };
    if (has_counts(meter) && meters->level == ERROR_NONE) {
        const struct command command = command_for(meter, COMMAND_USAGE_ADD);
        uint64_t numbers[HEADER + USAGE_COUNTERS] = {meters->day, meters->sender,
                                                     ++meters->sequence, meter->first_index};
        struct buffer report = {0};
        memcpy(numbers + HEADER, meter->counts, sizeof meter->counts);
        command_encode_numbers(&report, &command, numbers, HEADER + USAGE_COUNTERS);
        buffer_put_bytes(&meter->reports, buffer_slice(&report));
        buffer_free(&report);
    }
    memset(meter->counts, 0, sizeof meter->counts);
    meter->first_index = 0;
}

static uint64_t sender_of(struct slice report) {
    struct reader args = reader_make(command_view(report).args);
    (void)command_next_arg(&args);
    return bytes_get_u64(command_next_arg(&args).data);
}

/* The removal need not be durable, because the shards would ignore the file's reports. */
static void remove_file(const struct meters *meters) {
    char path[PATH_MAX];
    struct error error;
    if (whole_file_path(path, meters->dir, file_name, &error) == ERROR_NONE) {
        (void)fs_unlink(path);
    }
}

static void on_reported(struct op *op, struct result *result) {
    struct request *request = op->data;
    struct meters *meters = request->meters;
    struct meter *meter = request->meter;
    if (result->kind == RESULT_OK) {
        struct reader reports = reader_make(buffer_slice(&meter->reports));
        struct buffer rest = {0};
        if (sender_of(reader_bytes(&reports)) != meters->sender && --meters->n_saved == 0) {
            remove_file(meters);
        }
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
    meter->rate = SETTING_DEFAULT;
    meter->connections = SETTING_DEFAULT;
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
    mem_free(meter);
}

static void visit(struct meters *meters, struct meter *meter, uint64_t now_ms) {
    bool is_due = now_ms >= meter->report_ms || meters->host->is_departing ||
                  (meters->by_key.count > EARLY_REPORT_METER_COUNT && meter->references == 0);
    bool is_idle = !has_counts(meter) && meter->reports.size == 0;
    if (is_due && is_idle && meter->references == 0 && !meter->is_reading) {
        remove_meter(meters, meter);
        return;
    }
    if (is_due) {
        report(meters, meter, now_ms);
    }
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
}

/* ---- the file ---- */

static void load_report(struct meters *meters, struct slice bytes) {
    struct command command;
    if (command_decode(bytes, &command, NULL) != ERROR_NONE || command.kind != COMMAND_USAGE_ADD) {
        return;
    }
    struct meter *meter = find_or_add(meters, command.project);
    if (meter != NULL) {
        buffer_put_bytes(&meter->reports, bytes);
        meters->n_saved++;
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
    if (whole_file_load(dir, file_name, magic, &bytes, &body, &found, &error) != ERROR_NONE) {
        say_warn("saved usage counts are lost", "reason=%s", error.message);
        remove_file(meters);
        found = false;
    }
    while (found && body.rest.size > 0 && !body.failed) {
        load_report(meters, reader_bytes(&body));
    }
    buffer_free(&bytes);
    return meters;
}

void meters_prepare_close(struct meters *meters) {
    check_level(meters);
}

void meters_close(struct meters *meters) {
    struct buffer bytes = {0};
    struct error error;
    whole_file_begin(&bytes, magic);
    size_t empty_size = bytes.size;
    LIST_EACH_SAFE(struct meter, meter, &meters->visits, link) {
        make_usage_report(meters, meter);
        buffer_append_slice(&bytes, buffer_slice(&meter->reports));
        remove_meter(meters, meter);
    }
    if (bytes.size > empty_size &&
        whole_file_replace(meters->dir, file_name, &bytes, &error) != ERROR_NONE) {
        say_warn("cannot save usage counts", "reason=%s", error.message);
    }
    buffer_free(&bytes);
    hash_table_free(&meters->by_key);
    mem_free(meters);
}
