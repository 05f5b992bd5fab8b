#include "node/commands/admin/project_stats.h"

#include <inttypes.h>

#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/commands/node_query.h"

static const struct {
    const char *name;
    enum info_section section;
    const char *info_name;
} totals[PROJECT_TOTALS] = {
    [TOTAL_CALLS] = {"calls", SECTION_STATS, "total_commands_processed"},
    [TOTAL_FAILED] = {"failed", SECTION_STATS, "total_error_replies"},
    [TOTAL_HITS] = {"hits", SECTION_STATS, "keyspace_hits"},
    [TOTAL_MISSES] = {"misses", SECTION_STATS, "keyspace_misses"},
    [TOTAL_BYTES_RECEIVED] = {"bytes_received", SECTION_STATS, "total_net_input_bytes"},
    [TOTAL_BYTES_SENT] = {"bytes_sent", SECTION_STATS, "total_net_output_bytes"},
    [TOTAL_CONNECTIONS_RECEIVED] = {"connections_received", SECTION_STATS,
                                    "total_connections_received"},
    [TOTAL_CONNECTIONS] = {"connections", SECTION_CLIENTS, "connected_clients"},
    [TOTAL_BLOCKED] = {"blocked", SECTION_CLIENTS, "blocked_clients"},
};

/* ---- INFO ---- */

bool project_stats_has_field(struct slice name) {
    for (unsigned i = 0; i < PROJECT_TOTALS; i++) {
        if (slice_equal(name, slice_of(totals[i].info_name))) {
            return true;
        }
    }
    return false;
}

void project_stats_write_fields(struct buffer *out, const struct statistics_report *report,
                                enum info_section section) {
    if (report->n_nodes == 0) {
        return;
    }
    for (unsigned i = 0; i < PROJECT_TOTALS; i++) {
        if (totals[i].section == section) {
            buffer_printf(out, "%s:%" PRIu64 "\r\n", totals[i].info_name, report->totals[i]);
        }
    }
    if (section == SECTION_STATS) {
        buffer_printf(out, "nodes_counted:%u\r\n", report->n_nodes);
    }
}

void project_stats_write_commands(struct buffer *out, const struct statistics_report *report) {
    for (unsigned i = 0; i < report->n_commands; i++) {
        const struct command_statistics *command = &report->commands[i];
        if (command->verb != NULL) {
            requests_write_command(out, command->verb->name, histogram_count(&command->duration),
                                   command->duration.sum_us, command->failed);
        }
    }
}

void project_stats_write_errors(struct buffer *out, const struct statistics_report *report) {
    for (unsigned i = 0; i < REQUESTS_RESULTS; i++) {
        requests_write_error(out, i, report->errors[i]);
    }
}

void project_stats_write_latency(struct buffer *out, const struct statistics_report *report) {
    for (unsigned i = 0; i < report->n_commands; i++) {
        const struct command_statistics *command = &report->commands[i];
        if (command->verb != NULL) {
            buffer_printf(
                out,
                "latency_percentiles_usec_%s:p50=%" PRIu64 ",p99=%" PRIu64 ",p99.9=%" PRIu64 "\r\n",
                command->verb->name, statistics_quantile_us(command, 500),
                statistics_quantile_us(command, 990), statistics_quantile_us(command, 999));
        }
    }
}

/* ---- PROJECT STATS ---- */

static void write_command(struct buffer *out, const struct command_statistics *command,
                          int version) {
    resp_write_map(out, 7, version);
    resp_write_text_field(out, "name", requests_verb_name(requests_verb_index(command->verb)));
    resp_write_number_field(out, "calls", histogram_count(&command->duration));
    resp_write_number_field(out, "failed", command->failed);
    resp_write_number_field(out, "total_us", command->duration.sum_us);
    resp_write_number_field(out, "p50_us", statistics_quantile_us(command, 500));
    resp_write_number_field(out, "p99_us", statistics_quantile_us(command, 990));
    resp_write_number_field(out, "max_us", command->max_us);
}

static void write_errors(struct buffer *out, const struct statistics_report *report, int version) {
    unsigned n = 0;
    for (unsigned i = 0; i < REQUESTS_RESULTS; i++) {
        n += report->errors[i] > 0;
    }
    resp_write_array_field(out, "errors", n);
    for (unsigned i = 0; i < REQUESTS_RESULTS; i++) {
        if (report->errors[i] > 0) {
            resp_write_map(out, 2, version);
            resp_write_text_field(out, "code", requests_result_name(i));
            resp_write_number_field(out, "count", report->errors[i]);
        }
    }
}

static bool write_report(struct session *session, const struct result *result, struct buffer *out) {
    if (result->kind != RESULT_BULK) {
        return false;
    }
    const struct statistics_report report = statistics_report_of(buffer_slice(&result->data));
    resp_write_map(out, PROJECT_TOTALS + 4, session->version);
    resp_write_number_field(out, "nodes", report.n_nodes);
    resp_write_number_field(out, "since_ms", report.since_ms);
    for (unsigned i = 0; i < PROJECT_TOTALS; i++) {
        resp_write_number_field(out, totals[i].name, report.totals[i]);
    }
    resp_write_array_field(out, "commands", report.n_commands);
    for (unsigned i = 0; i < report.n_commands; i++) {
        write_command(out, &report.commands[i], session->version);
    }
    write_errors(out, &report, session->version);
    mem_free(report.commands);
    return true;
}

void verb_project_stats(struct call *call) {
    call_gather(call, CHANNEL_QUERY_STATISTICS, (struct slice){0}, write_report);
}
