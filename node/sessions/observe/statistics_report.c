#include "node/sessions/observe/statistics_report.h"

#include <stdlib.h>

#include "base/mem.h"
#include "node/machine/codec/incarnation.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/shared/project_limits.h"

enum { RECORD_ERROR = 'e', RECORD_COMMAND = 'c' };

/* ---- one node ---- */

/* A meter passes its byte counts on only when it reports them. Those from before the restart are
 * cancelled in advance, by unsigned wraparound. */
static void restart(const struct session_host *host, struct project_statistics *project) {
    const struct meter *meter = meters_find(host->meters, project->node.hash);
    statistics_restart(host->statistics, project);
    if (meter != NULL) {
        project->totals[TOTAL_BYTES_RECEIVED] -= meter->counts[USAGE_BYTES_RECEIVED];
        project->totals[TOTAL_BYTES_SENT] -= meter->counts[USAGE_BYTES_SENT];
    }
}

void statistics_reset(struct session_host *host) {
    if (host->statistics != NULL) {
        LIST_EACH(struct project_statistics, project, &host->statistics->eviction_order, link) {
            restart(host, project);
        }
    }
}

static void put_totals(const struct session_host *host, uint64_t key,
                       const struct project_statistics *project, struct buffer *out) {
    const struct meter *meter = meters_find(host->meters, key);
    uint64_t totals[PROJECT_TOTALS] = {0};
    if (project != NULL) {
        memcpy(totals, project->totals, sizeof totals);
        for (const struct command_statistics *at = project->commands; at != NULL; at = at->next) {
            totals[TOTAL_CALLS] += histogram_count(&at->duration);
            totals[TOTAL_FAILED] += at->failed;
            totals[TOTAL_HITS] += at->hits;
            totals[TOTAL_MISSES] += at->misses;
        }
        totals[TOTAL_BYTES_RECEIVED] += meter != NULL ? meter->counts[USAGE_BYTES_RECEIVED] : 0;
        totals[TOTAL_BYTES_SENT] += meter != NULL ? meter->counts[USAGE_BYTES_SENT] : 0;
    }
    totals[TOTAL_CONNECTIONS] = project_limits_connections(host->projects, key);
    totals[TOTAL_BLOCKED] = meter != NULL ? meter->n_blocked : 0;
    buffer_put_u64(out, project != NULL ? project->since_ms : 0);
    for (unsigned i = 0; i < PROJECT_TOTALS; i++) {
        buffer_put_u64(out, totals[i]);
    }
}

static void put_records(const struct project_statistics *project, struct buffer *out) {
    for (unsigned i = 0; i < REQUESTS_RESULTS && project->errors != NULL; i++) {
        if (project->errors[i] > 0) {
            buffer_put_u8(out, RECORD_ERROR);
            buffer_put_bytes(out, slice_of(requests_result_name(i)));
            buffer_put_u64(out, project->errors[i]);
        }
    }
    for (const struct command_statistics *at = project->commands; at != NULL; at = at->next) {
        buffer_put_u8(out, RECORD_COMMAND);
        buffer_put_bytes(out, slice_of(requests_verb_name(requests_verb_index(at->verb))));
        buffer_put_u64(out, at->failed);
        buffer_put_u64(out, at->max_us);
        buffer_put_u64(out, at->duration.sum_us);
        for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++) {
            buffer_put_u64(out, at->duration.counts[i]);
        }
    }
}

void statistics_answer(struct session_host *host, const struct channel_query *query,
                       struct buffer *out) {
    if (host->statistics == NULL) {
        return;
    }
    uint64_t key = project_limits_key(host->projects, query->project);
    struct project_statistics *project = statistics_find(host->statistics, key);
    if (project != NULL && !incarnation_includes(query->incarnation, project->index)) {
        restart(host, project);
        project->index = query->incarnation + 1;
    }
    put_totals(host, key, project, out);
    if (project != NULL && query->kind == CHANNEL_QUERY_STATISTICS) {
        put_records(project, out);
    }
}

/* ---- all nodes ---- */

static const struct verb *find_verb(struct slice name) {
    const struct verb *verb = verb_find(slice_cut(&name, '|'));
    return verb != NULL && name.size > 0 ? verb_find_subcommand(verb, name) : verb;
}

static struct command_statistics *command_in(struct statistics_report *report,
                                             const struct verb *verb) {
    for (unsigned i = 0; i < report->n_commands; i++) {
        if (report->commands[i].verb == verb) {
            return &report->commands[i];
        }
    }
    if (report->commands == NULL) {
        report->commands = mem_alloc(REQUESTS_VERBS * sizeof *report->commands);
    }
    report->commands[report->n_commands] = (struct command_statistics){.verb = verb};
    return &report->commands[report->n_commands++];
}

static void add_command(struct command_statistics *sum, struct reader *answer) {
    sum->failed += reader_u64(answer);
    uint64_t max_us = reader_u64(answer);
    sum->max_us = max_us > sum->max_us ? max_us : sum->max_us;
    sum->duration.sum_us += reader_u64(answer);
    for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++) {
        sum->duration.counts[i] += reader_u64(answer);
    }
}

static void add_answer(struct statistics_report *report, struct reader answer) {
    uint64_t since_ms = reader_u64(&answer);
    if (since_ms != 0 && (report->since_ms == 0 || since_ms < report->since_ms)) {
        report->since_ms = since_ms;
    }
    for (unsigned i = 0; i < PROJECT_TOTALS; i++) {
        report->totals[i] += reader_u64(&answer);
    }
    report->n_nodes += !answer.failed;
    while (answer.rest.size > 0) {
        uint8_t kind = reader_u8(&answer);
        struct slice name = reader_bytes(&answer);
        if (answer.failed || (kind != RECORD_ERROR && kind != RECORD_COMMAND)) {
            return;
        }
        if (kind == RECORD_ERROR) {
            report->errors[requests_result_index(name)] += reader_u64(&answer);
        } else {
            add_command(command_in(report, find_verb(name)), &answer);
        }
    }
}

static int compare_time(const void *a, const void *b) {
    const struct command_statistics *x = a, *y = b;
    if (x->duration.sum_us != y->duration.sum_us) {
        return x->duration.sum_us < y->duration.sum_us ? 1 : -1;
    }
    return (int)requests_verb_index(x->verb) - (int)requests_verb_index(y->verb);
}

struct statistics_report statistics_report_of(struct slice answers) {
    struct statistics_report report = {0};
    for (struct reader all = reader_make(answers); all.rest.size > 0 && !all.failed;) {
        add_answer(&report, reader_make(reader_bytes(&all)));
    }
    if (report.n_commands > 0) {
        qsort(report.commands, report.n_commands, sizeof *report.commands, compare_time);
    }
    return report;
}

uint64_t statistics_quantile_us(const struct command_statistics *command, unsigned thousandths) {
    uint64_t bound_us = histogram_quantile(&(struct histogram){0}, &command->duration, thousandths);
    return bound_us < command->max_us ? bound_us : command->max_us;
}
