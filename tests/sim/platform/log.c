/* The event log, failures, and coverage counters. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "tests/sim/platform/kernel.h"

enum { LOG_RING_LINES = 400, LOG_LINE_SIZE = 400, COVERAGE_COUNTERS_MAX = 256 };

static char ring[LOG_RING_LINES][LOG_LINE_SIZE];
static uint64_t n_lines;
static bool to_output;
static char replay[600];
static bool quiet;

static struct {
    const char *name;
    uint64_t n;
} counters[COVERAGE_COUNTERS_MAX];
static unsigned n_counters;

void sim_log_to_output(bool on) {
    to_output = on;
}

void sim_set_failure_report(const char *command, bool with_log) {
    snprintf(replay, sizeof replay, "%s", command);
    quiet = !with_log;
}

void sim_log(const char *format, ...) {
    char *line = ring[n_lines++ % LOG_RING_LINES];
    uint64_t now = kernel_now();
    int n = snprintf(line, LOG_LINE_SIZE, "%6" PRIu64 ".%06" PRIu64 " ", now / SIM_S,
                     now % SIM_S / SIM_US);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line + n, LOG_LINE_SIZE - (size_t)n, format, arguments);
    va_end(arguments);
    for (const char *c = line; *c != '\0'; c++) {
        kernel_mix((uint64_t)*c);
    }
    if (to_output) {
        puts(line);
    }
}

void sim_print_log_tail(void) {
    uint64_t first = n_lines > LOG_RING_LINES ? n_lines - LOG_RING_LINES : 0;
    for (uint64_t i = first; i < n_lines; i++) {
        puts(ring[i % LOG_RING_LINES]);
    }
}

void sim_fail(const char *format, ...) {
    char text[2000];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (!to_output && !quiet) {
        sim_print_log_tail();
    }
    printf("FAILED at %" PRIu64 ".%03" PRIu64 " s: %s\n", kernel_now() / SIM_S,
           kernel_now() % SIM_S / SIM_MS, text);
    printf("replay with: sim %s --log\n", replay);
    cover_print(stdout, "COVER ");
    fflush(stdout);
    _exit(1);
}

void cover_add(const char *name, uint64_t n) {
    for (unsigned i = 0; i < n_counters; i++) {
        if (counters[i].name == name || strcmp(counters[i].name, name) == 0) {
            counters[i].n += n;
            return;
        }
    }
    ASSERT(n_counters < COVERAGE_COUNTERS_MAX);
    counters[n_counters].name = name;
    counters[n_counters++].n = n;
}

void cover(const char *name) {
    cover_add(name, 1);
}

static int by_name(const void *a, const void *b) {
    const struct {
        const char *name;
        uint64_t n;
    } *x = a, *y = b;
    return strcmp(x->name, y->name);
}

void cover_print(void *file, const char *prefix) {
    qsort(counters, n_counters, sizeof counters[0], by_name);
    for (unsigned i = 0; i < n_counters; i++) {
        fprintf(file, "%s%s\t%" PRIu64 "\n", prefix, counters[i].name, counters[i].n);
    }
}
