/* PROJECT USAGE, PROJECT LIMITS and PROJECT SET-LIMITS. */
#include <time.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/codec/usage.h"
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
        call_error(call, "NOPERM", "this connection has not authenticated for project '%s'",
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
        struct reader numbers = reader_make(buffer_slice(&result->data));
        (void)reader_take(&numbers,
                          (size_t)(step->today - day) * USAGE_METRIC_COUNT * sizeof(uint64_t));
        resp_write_map(out, 1 + USAGE_METRIC_COUNT, session->version);
        resp_write_text_field(out, "date", format_date(day, date));
        for (unsigned i = 0; i < USAGE_METRIC_COUNT; i++) {
            resp_write_number_field(out, names[i], reader_u64(&numbers));
        }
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
        call_error(call, "ERR", "the first date must not be after the last one");
        return;
    }
    step.today = port->wall_ms != NULL ? (int64_t)(port->wall_ms(port->data) / USAGE_DAY_MS) : 0;
    /* A service sends the form without a name on behalf of a tenant. */
    const struct slice args[] = {SLICE_U64((uint64_t)step.today),
                                 SLICE_U64((uint64_t)!has_name(call))};
    submit(call, &step, COMMAND_USAGE_DAYS, args, 2);
}

/* ---- limits ---- */

static void write_limit(struct buffer *out, const char *name, uint64_t limit, int version) {
    resp_write_bulk(out, slice_of(name));
    if ((int64_t)limit == SETTING_DEFAULT) {
        resp_write_null(out, version);
    } else {
        resp_write_integer(out, (int64_t)limit);
    }
}

static bool write_limits(struct call_step *base, struct session *session,
                         const struct result *result, struct buffer *out) {
    const struct session_limits *defaults = &session->host->limits;
    if (result->kind != RESULT_INTEGERS) {
        return false;
    }
    struct reader numbers = reader_make(buffer_slice(&result->data));
    resp_write_map(out, 6, session->version);
    write_name(out, (const struct project_step *)base);
    write_limit(out, "requests_per_second", reader_u64(&numbers), session->version);
    write_limit(out, "max_connections", reader_u64(&numbers), session->version);
    uint64_t state = reader_u64(&numbers);
    resp_write_text_field(out, "state",
                          state == PROJECT_ACTIVE      ? "active"
                          : state == PROJECT_READ_ONLY ? "readonly"
                                                       : "suspended");
    resp_write_number_field(out, "default_requests_per_second", defaults->requests_per_second);
    resp_write_number_field(out, "default_max_connections", defaults->max_project_connections);
    return true;
}

void verb_project_limits(struct call *call) {
    if (args_require(call, call->argc <= 3)) {
        const struct project_step step = {.base.done = write_limits};
        submit(call, &step, COMMAND_PROJECT_LIMITS, NULL, 0);
    }
}

static bool parse_limit(struct call *call, struct slice word, int64_t *limit) {
    uint64_t number;
    bool is_number = number_parse_range(word, 0, SETTING_MAX, &number);
    *limit = is_number ? (int64_t)number : SETTING_DEFAULT;
    return is_number || slice_equal_nocase(word, "DEFAULT") ||
           REJECT(call, "a limit must be DEFAULT, 0 for unlimited, or a number up to %d",
                  SETTING_MAX);
}

static bool parse_state(struct call *call, struct slice word, int64_t *state) {
    *state = ARGS_KEYWORD(word, "ACTIVE", "READONLY", "SUSPENDED");
    return *state >= 0 || REJECT(call, "the state must be ACTIVE, READONLY or SUSPENDED");
}

/* An option must not repeat, because the audit log records only six words. */
void verb_project_set_limits(struct call *call) {
    int64_t rate = SETTING_UNCHANGED, connections = SETTING_UNCHANGED, state = SETTING_UNCHANGED;
    const struct arg_option *syntax = OPTIONS(
        {"RATE", .flag = 1, .excludes = 1, .integer = &rate, .parse = parse_limit},
        {"CONNECTIONS", .flag = 2, .excludes = 2, .integer = &connections, .parse = parse_limit},
        {"STATE", .flag = 4, .excludes = 4, .integer = &state, .parse = parse_state});
    unsigned flags = 0;
    if (args_options(call, 3, &flags, syntax)) {
        const struct slice args[] = {SLICE_U64((uint64_t)rate), SLICE_U64((uint64_t)connections),
                                     SLICE_U64((uint64_t)state)};
        submit(call, &(struct project_step){0}, COMMAND_PROJECT_SET_LIMITS, args, 3);
    }
}
