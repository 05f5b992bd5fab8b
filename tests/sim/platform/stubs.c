/* Replacements for parts of the server. Log lines become simulator events, a failed assertion ends
 * the run, and HTTP is omitted. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "node/http/server/http.h"
#include "node/metrics/readiness.h"
#include "node/process/logging.h"
#include "tests/sim/cluster.h"
#include "tests/sim/platform/kernel.h"

void assert_failed(const char *expression, const char *file, int line, const char *function) {
    const struct process *process = process_current();
    sim_fail("ASSERT host %u: %s (%s:%d, %s)", process == NULL ? 0 : process->host->number,
             expression, file, line, function);
}

/* A fatal error is allowed only after an injected disk fault. */
void assert_fatal(const char *format, ...) {
    char text[500];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    struct process *process = process_current();
    if (process != NULL &&
        (process->io_failed || (process->node != NULL && node_may_exit(process->node)))) {
        cover("process ended itself after a failed disk");
        process_kill(process, text);
    }
    sim_fail("FATAL host %u: %s", process == NULL ? 0 : process->host->number, text);
}

void __wrap__Exit(int status);
void __wrap__Exit(int status) {
    struct process *process = process_current();
    if (process->node == NULL || !process->node->damaged) {
        sim_fail("EXIT host %u exits with status %d", process->host->number, status);
    }
    process_kill(process, "exited");
}

bool assert_has_printed_trace(void) {
    return false;
}

void assert_note(const char *what, uint64_t a, uint64_t b) {
    (void)what;
    (void)a;
    (void)b;
}

void say_set_level(enum say_level level) {
    (void)level;
}

enum say_level say_level(void) {
    return SAY_DEBUG;
}

void say(enum say_level level, const char *event, const char *format, ...) {
    char text[300] = "";
    if (format != NULL) {
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(text, sizeof text, format, arguments);
        va_end(arguments);
    }
    const struct process *process = process_current();
    unsigned host = process == NULL ? 0 : process->host->number;
    sim_log("n%u %s %s", host, event, text);
    if (level <= SAY_INFO) {
        cover(event);
    }
    if (strstr(event, "digest differs") != NULL || strncmp(event, "replicas differ", 15) == 0) {
        sim_fail("DIGEST host %u says: %s %s", host, event, text);
    }
}

enum error_code http_open(struct http **http, const struct http_options *options,
                          struct error *error) {
    (void)options;
    (void)error;
    *http = NULL;
    return ERROR_NONE;
}

void http_publish_status(struct http *http, const struct status *status) {
    (void)http;
    node_set_ready(process_current()->node, readiness_is_ready(status));
}

void http_report_memory(struct http *http, struct memory_ledger *ledger, bool is_due) {
    (void)http;
    (void)ledger;
    (void)is_due;
}

void http_set_blame(struct http *http, const struct memory_blame *blame) {
    (void)http;
    (void)blame;
}

void http_set_tls(struct http *http, const struct tls_keys *keys) {
    (void)http;
    (void)keys;
}

void http_set_credentials(struct http *http, const struct credentials *credentials) {
    (void)http;
    (void)credentials;
}

bool http_has_sign_out(struct http *http) {
    (void)http;
    return false;
}

void http_write_sign_outs(struct http *http, struct buffer *out) {
    (void)http;
    (void)out;
}

void http_merge_sign_outs(struct http *http, struct slice report) {
    (void)http;
    (void)report;
}

void http_drain(struct http *http, uint64_t grace_ms) {
    (void)http;
    (void)grace_ms;
}

void http_close(struct http *http) {
    (void)http;
}
