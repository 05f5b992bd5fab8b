/* PROJECT USAGE, PROJECT LIMITS and PROJECT SET-LIMITS. */
#include <time.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/limits.h"
#include "node/machine/codec/state.h"
#include "node/machine/codec/usage.h"
#include "node/sessions/shared/settings.h"
#include "protocol/resp.h"

enum { DATE_SIZE = 32, DAY_S = USAGE_DAY_MS / 1000 };

struct project_step {
    struct call_step base;
    int64_t today, from, to; /* PROJECT USAGE */
    size_t name_size;
    uint8_t name[LIMIT_PROJECT_NAME];
};

static bool has_name(const struct call *call) {
    return call->argc > 2 && call->argv[2].size > 0;
}

/* Submits an operation on the project in argv[2]. A missing or empty name means the connection's
 * project, but only for a read. */
static void submit(struct call *call, const struct project_step *wanted, enum command_kind kind,
                   const struct slice *args, unsigned n_args) {
    bool is_named = command_is_write(kind) || has_name(call);
    struct command command = {.kind = kind,
                              .project = is_named ? call->argv[2] : session_project(call->session)};
    if (!call_check_project(call, command.project)) {
        return;
    }
    if (!session_access_find(&call->session->access, command.project, &command.token)) {
        call_error(call, ERROR_NOPERM, "this connection has not authenticated for project '%s'",
                   project_label(command.project).text);
    } else if (call_check_level(call, command_rules[kind].level)) {
        struct project_step *step = mem_dup(wanted, sizeof *step);
        step->name_size = command.project.size;
        memcpy(step->name, command.project.data, step->name_size);
        call_step_prepare(&step->base, call->session, &command, args, n_args);
        call_submit_step(call, &step->base);
    }
}

static void write_name(struct buffer *out, const struct project_step *step) {
    resp_write_bulk(out, slice_of("name"));
    resp_write_bulk(out, slice_make(step->name, step->name_size));
}

/* ---- usage ---- */

static const char *format_date(int64_t day, char text[DATE_SIZE]) {
    const time_t seconds = day * DAY_S;
    struct tm date = {0};
    (void)gmtime_r(&seconds, &date);
    (void)strftime(text, DATE_SIZE, "%Y-%m-%d", &date);
    return text;
}

/* Formatting the result again rejects dates such as February 30. */
static bool parse_date(struct call *call, struct slice word, int64_t *day) {
    char text[DATE_SIZE];
    struct tm date = {0};
    slice_to_text(word, text, sizeof text);
    *day = strptime(text, "%Y-%m-%d", &date) != NULL ? timegm(&date) / DAY_S : -1;
    return (*day >= 0 && slice_equal(word, slice_of(format_date(*day, text)))) ||
           REJECT(call, "'%.*s' is not a date of the form YYYY-MM-DD", EXCERPT(word, DATE_SIZE));
}

/* Returns 0 for a figure that an earlier release does not report. */
static uint64_t number_at(const struct result *result, size_t position) {
    struct reader numbers = reader_make(buffer_slice(&result->data));
    (void)reader_take(&numbers, position * sizeof(uint64_t));
    return reader_u64(&numbers);
}

static bool write_usage(struct call_step *base, struct session *session,
                        const struct result *result, struct buffer *out) {
    static const char *const names[USAGE_METRIC_COUNT] = {
        "reads",         "writes",  "bytes_received", "bytes_sent",
        "script_cpu_us", "refused", "stored_bytes"};
    const struct project_step *step = (const struct project_step *)base;
    if (result->kind != RESULT_INTEGERS) {
        return false;
    }
    int64_t from =
        step->from > step->today - USAGE_DAYS ? step->from : step->today - USAGE_DAYS + 1;
    int64_t to = step->to < step->today ? step->to : step->today;
    resp_write_map(out, 2, session->version);
    write_name(out, step);
    resp_write_array_field(out, "days", from <= to ? (size_t)(to - from + 1) : 0);
    for (int64_t day = from; day <= to; day++) {
        char date[DATE_SIZE];
        size_t age = (size_t)(step->today - day);
        resp_write_map(out, 3 + USAGE_METRIC_COUNT, session->version);
        resp_write_text_field(out, "date", format_date(day, date));
        for (unsigned i = 0; i < USAGE_METRIC_COUNT; i++) {
            resp_write_number_field(out, names[i], number_at(result, age * USAGE_METRIC_COUNT + i));
        }
        resp_write_number_field(out, "extra_work",
                                number_at(result, (size_t)USAGE_DAYS * USAGE_METRIC_COUNT + age));
        resp_write_number_field(
            out, "evicted_keys",
            number_at(result, (size_t)USAGE_DAYS * (USAGE_METRIC_COUNT + 1) + age));
    }
    return true;
}

void verb_project_usage(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    struct project_step step = {.base.done = write_usage, .to = INT64_MAX};
    const struct arg_option *syntax = OPTIONS({"FROM", .integer = &step.from, .parse = parse_date},
                                              {"TO", .integer = &step.to, .parse = parse_date});
    unsigned flags = 0;
    if (call->argc > 3 && !args_options(call, 3, &flags, syntax)) {
        return;
    }
    if (step.from > step.to) {
        call_error(call, ERROR_GENERIC, "the first date must not be after the last one");
        return;
    }
    step.today = port->wall_ms != NULL ? (int64_t)(port->wall_ms(port->data) / USAGE_DAY_MS) : 0;
    /* A service sends the form without a name on behalf of a tenant. */
    const struct slice args[] = {SLICE_U64((uint64_t)step.today),
                                 SLICE_U64((uint64_t)!has_name(call))};
    submit(call, &step, COMMAND_USAGE_DAYS, args, 2);
}

/* ---- limits ---- */

static void write_value(struct buffer *out, const struct project_setting *setting, int64_t value) {
    if (setting->choices == NULL) {
        resp_write_integer(out, value);
        return;
    }
    struct buffer text = {0};
    setting_format_value(setting, value, &text);
    resp_write_bulk(out, buffer_slice(&text));
    buffer_free(&text);
}

static bool is_nullable(const struct project_setting *setting) {
    return (setting->flags & SETTING_NOT_NULL) == 0;
}

static void write_setting(struct buffer *out, const struct session *session,
                          const struct project_setting *setting, struct slice record) {
    struct buffer text = {0};
    setting_format(setting, record, &text);
    resp_write_bulk(out, slice_of(setting->name));
    if (text.size == 0 && is_nullable(setting)) {
        resp_write_null(out, session->version);
    } else if (setting->is_by_database) {
        resp_write_bulk(out, buffer_slice(&text));
    } else {
        write_value(out, setting, session_setting(session->host, setting->id, record, 0));
    }
    buffer_free(&text);
}

static bool write_limits(struct call_step *base, struct session *session,
                         const struct result *result, struct buffer *out) {
    if (result->kind != RESULT_INTEGERS) {
        return false;
    }
    struct buffer record = limits_decode(buffer_slice(&result->data));
    size_t n_fields = 1;
    PROJECT_SETTINGS_EACH (setting) {
        n_fields += is_nullable(setting) ? 2 : 1;
    }
    resp_write_map(out, n_fields, session->version);
    write_name(out, (const struct project_step *)base);
    PROJECT_SETTINGS_EACH (setting) {
        write_setting(out, session, setting, buffer_slice(&record));
    }
    PROJECT_SETTINGS_EACH (setting) {
        if (is_nullable(setting)) {
            resp_write_bulk(out, slice_of(setting->default_name));
            write_value(out, setting, session_setting_default(session->host, setting->id));
        }
    }
    buffer_free(&record);
    return true;
}

void verb_project_limits(struct call *call) {
    if (args_require(call, call->argc <= 3)) {
        const struct project_step step = {.base.done = write_limits};
        submit(call, &step, COMMAND_PROJECT_LIMITS, NULL, 0);
    }
}

/* An option must not repeat, because the audit log has room for each only once. */
static bool parse_changes(struct call *call, struct buffer *changes) {
    bool is_named[PROJECT_SETTING_COUNT] = {false};
    for (unsigned i = 3; i < call->argc; i += 2) {
        const struct project_setting *setting = project_setting_find(call->argv[i], 0);
        struct error error;
        if (setting == NULL || is_named[setting->id] || i + 1 == call->argc) {
            call_syntax_error(call);
            return false;
        }
        is_named[setting->id] = true;
        if (setting_parse(setting, call->argv[i + 1], changes, &error) != ERROR_NONE) {
            return REJECT(call, "%s", error.message);
        }
        bool raises_work =
            setting_raises_work(setting, setting_get(setting, buffer_slice(changes), 0));
        if (!call_check_level(call, raises_work ? MACHINE_LEVEL_8 : setting->level)) {
            return false;
        }
    }
    return true;
}

void verb_project_set_limits(struct call *call) {
    struct buffer changes = {0};
    if (parse_changes(call, &changes)) {
        const struct slice record = buffer_slice(&changes);
        submit(call, &(struct project_step){0}, COMMAND_SET_SETTINGS, &record, 1);
    }
    buffer_free(&changes);
}
