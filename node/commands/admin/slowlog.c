/* SLOWLOG and the hot key statistics. Nodes exchange both, so any node can reply for the
 * cluster. The replies contain keys, so a local read, which needs no leader, first checks that
 * the connection's token is still valid. */
#include <stdio.h>

#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "node/machine/codec/usage.h"
#include "node/sessions/incarnation.h"
#include "protocol/resp.h"

enum { SLOW_ALL = SLOW_LOG_PROJECTS_MAX * SLOW_LOG_PER_PROJECT, SLOW_SHOWN = 10, BUSY_SHOWN = 20 };

/* ---- authorization ---- */

struct query {
    struct slice project; /* empty: all projects */
    uint64_t incarnation;
    unsigned count;
};

typedef void (*slow_write)(struct session *session, struct query query, struct buffer *out);

struct slow_step {
    struct incarnation_check check;
    slow_write write;
    unsigned count;
};

static bool on_token_checked(struct call_step *base, struct session *session,
                             const struct result *result, struct buffer *out) {
    const struct slow_step *step = (const struct slow_step *)base;
    if (result->kind == RESULT_ERROR) {
        return false;
    }
    const struct query query = {.project = session_project(session),
                                .incarnation = incarnation_check_result(&step->check, result),
                                .count = step->count};
    step->write(session, query, out);
    return true;
}

static void reply_if_authorized(struct call *call, slow_write write, unsigned count) {
    struct slow_step *step = mem_zalloc(1, sizeof *step);
    step->write = write;
    step->count = count;
    /* The step blocks, because the connection must not switch projects in the meantime. */
    step->check.step =
        (struct call_step){.done = on_token_checked, .is_local = true, .blocks = true};
    incarnation_check_prepare(&step->check, call->session,
                              session_access_token(&call->session->access));
    call_submit_step(call, &step->check.step);
}

/* Parses an optional count, where -1 means all. Returns false after an error reply. */
static bool parse_count(struct call *call, unsigned at, unsigned initial, unsigned *count) {
    int64_t number = initial;
    if (call->argc > at + 1) {
        call_syntax_error(call);
        return false;
    }
    if (call->argc > at && !args_integer(call, call->argv[at], -1, &number)) {
        return false;
    }
    *count = number < 0 || number > SLOW_ALL ? SLOW_ALL : (unsigned)number;
    return true;
}

/* --- slow operations -------------------------------------------------------------------------- */

static void write_words(struct buffer *out, const struct slow_operation *operation) {
    struct reader words = reader_make(operation->words);
    resp_write_array(out, operation->n_words);
    for (uint32_t i = 0; i < operation->n_words; i++) {
        resp_write_bulk(out, reader_bytes(&words));
    }
}

/* Client libraries expect exactly Redis's six fields. */
static void write_entry(struct buffer *out, const struct slow_operation *operation, int version) {
    (void)version;
    resp_write_array(out, 6);
    resp_write_integer(out, (int64_t)operation->id);
    resp_write_integer(out, (int64_t)(operation->at_ms / 1000));
    resp_write_integer(out, (int64_t)operation->duration_us);
    write_words(out, operation);
    resp_write_bulk(out, operation->client);
    resp_write_bulk(out, operation->name);
}

static void write_detailed_entry(struct buffer *out, const struct slow_operation *operation,
                                 int version) {
    resp_write_map(out, 13, version);
    resp_write_number_field(out, "id", operation->id);
    resp_write_number_field(out, "at_ms", operation->at_ms);
    resp_write_number_field(out, "node", operation->node);
    resp_write_bulk(out, slice_of("project"));
    resp_write_bulk(out, operation->project);
    resp_write_number_field(out, "duration_us", operation->duration_us);
    resp_write_number_field(out, "failed", operation->failed);
    resp_write_bulk(out, slice_of("client"));
    resp_write_bulk(out, operation->client);
    resp_write_bulk(out, slice_of("name"));
    resp_write_bulk(out, operation->name);
    resp_write_bulk(out, slice_of("words"));
    write_words(out, operation);
    resp_write_number_field(out, "script_cpu_ms", operation->script_cpu_ms);
    resp_write_number_field(out, "db", operation->database);
    resp_write_bulk(out, slice_of("script"));
    resp_write_bulk(out, operation->script);
    resp_write_bulk(out, slice_of("wait"));
    resp_write_bulk(out, slice_of(wait_reason_name(operation->wait)));
}

/* `operations` must hold query.count entries, and at least SLOW_LOG_PER_PROJECT. A project sees no
 * entry that is so old that its shard could have forgotten a later deletion. */
static unsigned list_operations(const struct session_host *host, struct query query,
                                struct slow_operation *operations) {
    if (host->slow_log == NULL) {
        return 0;
    }
    if (query.project.size == 0) {
        return slow_log_list(host->slow_log, query.project, operations, query.count);
    }
    unsigned n_all = slow_log_list(host->slow_log, query.project, operations, SLOW_LOG_PER_PROJECT);
    unsigned n = 0;
    for (unsigned i = 0; i < n_all && n < query.count; i++) {
        if (incarnation_includes(query.incarnation, operations[i].index) &&
            operations[i].at_ms + USAGE_DAYS * USAGE_DAY_MS > host->port.wall_ms(host->port.data)) {
            operations[n++] = operations[i];
        }
    }
    return n;
}

static void write_list(const struct session *session, struct query query, struct buffer *out,
                       void (*write)(struct buffer *out, const struct slow_operation *operation,
                                     int version)) {
    struct slow_operation *operations =
        mem_zalloc(query.count + SLOW_LOG_PER_PROJECT, sizeof *operations);
    unsigned n = list_operations(session->host, query, operations);
    resp_write_array(out, n);
    for (unsigned i = 0; i < n; i++) {
        if (session->access.role == ROLE_TOKEN) {
            slow_operation_hide_service(&operations[i]);
        }
        write(out, &operations[i], session->version);
    }
    mem_free(operations);
}

static void write_slowlog(struct session *session, struct query query, struct buffer *out) {
    write_list(session, query, out, write_entry);
}

void verb_slowlog_get(struct call *call) {
    unsigned count;
    if (parse_count(call, 2, SLOW_SHOWN, &count)) {
        reply_if_authorized(call, write_slowlog, count);
    }
}

static void write_length(struct session *session, struct query query, struct buffer *out) {
    struct slow_operation operations[SLOW_LOG_PER_PROJECT];
    resp_write_integer(out, list_operations(session->host, query, operations));
}

void verb_slowlog_len(struct call *call) {
    reply_if_authorized(call, write_length, SLOW_LOG_PER_PROJECT);
}

static void reset(struct session *session, struct query query, struct buffer *out) {
    if (session->host->slow_log != NULL) {
        slow_log_reset(session->host->slow_log, query.project);
    }
    resp_write_simple(out, "OK");
}

void verb_slowlog_reset(struct call *call) {
    if (session_access_may_write(&call->session->access)) {
        reply_if_authorized(call, reset, 0);
    } else {
        call_error(call, ERROR_NOPERM, "this token is read-only");
    }
}

static void write_project(struct session *session, struct query query, struct buffer *out) {
    write_list(session, query, out, write_detailed_entry);
}

void verb_project_slowlog(struct call *call) {
    unsigned count;
    if (parse_count(call, 2, SLOW_SHOWN, &count)) {
        reply_if_authorized(call, write_project, count);
    }
}

void verb_cluster_slowlog(struct call *call) {
    unsigned count;
    if (parse_count(call, 2, SLOW_SHOWN, &count)) {
        write_list(call->session, (struct query){.count = count}, call_reply(call),
                   write_detailed_entry);
    }
}

/* ---- hot keys ---- */

static void write_rate(struct buffer *out, uint64_t per_1000s) {
    char text[32];
    snprintf(text, sizeof text, "%llu.%llu", (unsigned long long)(per_1000s / 1000),
             (unsigned long long)(per_1000s % 1000 / 100));
    resp_write_text_field(out, "requests_per_second", text);
}

static void write_keys(struct session *session, struct query query, struct buffer *out) {
    struct busy_keys *busy = session->host->busy_keys;
    struct busy_key keys[BUSY_KEYS_PER_PROJECT];
    uint64_t now_ms = session_host_now_ms(session->host);
    uint64_t per_1000s = 0;
    unsigned limit = query.count < BUSY_KEYS_PER_PROJECT ? query.count : BUSY_KEYS_PER_PROJECT;
    unsigned n = busy != NULL ? busy_keys_list(busy, query.project, query.incarnation, now_ms, keys,
                                               limit, &per_1000s)
                              : 0;
    resp_write_map(out, 2, session->version);
    write_rate(out, per_1000s);
    resp_write_array_field(out, "keys", n);
    for (unsigned i = 0; i < n; i++) {
        resp_write_map(out, 4, session->version);
        resp_write_bulk(out, slice_of("key"));
        resp_write_bulk(out, keys[i].key);
        resp_write_number_field(out, "key_bytes", keys[i].size);
        write_rate(out, keys[i].per_1000s);
        resp_write_number_field(out, "db", keys[i].database);
    }
}

void verb_project_hotkeys(struct call *call) {
    unsigned count;
    if (parse_count(call, 2, BUSY_SHOWN, &count)) {
        reply_if_authorized(call, write_keys, count);
    }
}
