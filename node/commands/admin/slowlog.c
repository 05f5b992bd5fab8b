/* SLOWLOG and the hot key statistics. Nodes exchange both, so any node can reply for the
 * cluster. The replies contain keys, so a local read, which needs no leader, first checks that
 * the connection's token is still valid. */
#include <stdio.h>

#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "protocol/resp.h"

enum { SLOW_ALL = SLOW_LOG_PROJECTS_MAX * SLOW_LOG_PER_PROJECT, SLOW_SHOWN = 10, BUSY_SHOWN = 20 };

/* ---- authorization ---- */

typedef void (*slow_write)(struct session *session, unsigned count, struct buffer *out);

struct slow_step {
    struct call_step base;
    slow_write write;
    unsigned count;
};

static bool on_token_checked(struct call_step *base, struct session *session,
                             const struct result *result, struct buffer *out) {
    const struct slow_step *step = (const struct slow_step *)base;
    if (result->kind == RESULT_ERROR) {
        return false;
    }
    step->write(session, step->count, out);
    return true;
}

static void reply_if_authorized(struct call *call, slow_write write, unsigned count) {
    struct slow_step *step = mem_zalloc(1, sizeof *step);
    struct command command = {.kind = COMMAND_EXISTS};
    struct slice key = slice_of("-");
    command = call_with_project_and_token(call->session, &command);
    step->write = write;
    step->count = count;
    step->base.done = on_token_checked;
    step->base.is_local = true;
    step->base.blocks = true; /* The connection must not switch projects in the meantime. */
    call_step_prepare(&step->base, call->session, &command, &key, 1);
    call_submit_step(call, &step->base);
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
    resp_write_map(out, 9, version);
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
}

static void
write_list(const struct session *session, struct slice project, unsigned count, struct buffer *out,
           void (*write)(struct buffer *out, const struct slow_operation *operation, int version)) {
    const struct slow_log *log = session->host->slow_log;
    struct slow_operation *operations = mem_zalloc(count + 1, sizeof *operations);
    unsigned n = log != NULL ? slow_log_list(log, project, operations, count) : 0;
    resp_write_array(out, n);
    for (unsigned i = 0; i < n; i++) {
        write(out, &operations[i], session->version);
    }
    mem_free(operations);
}

static void write_slowlog(struct session *session, unsigned count, struct buffer *out) {
    write_list(session, session_project(session), count, out, write_entry);
}

void verb_slowlog_get(struct call *call) {
    unsigned count;
    if (parse_count(call, 2, SLOW_SHOWN, &count)) {
        reply_if_authorized(call, write_slowlog, count);
    }
}

static void write_length(struct session *session, unsigned count, struct buffer *out) {
    const struct slow_log *log = session->host->slow_log;
    struct slow_operation operations[SLOW_LOG_PER_PROJECT];
    (void)count;
    resp_write_integer(out, log != NULL ? slow_log_list(log, session_project(session), operations,
                                                        SLOW_LOG_PER_PROJECT)
                                        : 0);
}

void verb_slowlog_len(struct call *call) {
    reply_if_authorized(call, write_length, 0);
}

static void reset(struct session *session, unsigned count, struct buffer *out) {
    (void)count;
    if (session->host->slow_log != NULL) {
        slow_log_reset(session->host->slow_log, session_project(session));
    }
    resp_write_simple(out, "OK");
}

void verb_slowlog_reset(struct call *call) {
    if (session_access_may_write(&call->session->access)) {
        reply_if_authorized(call, reset, 0);
    } else {
        call_error(call, "NOPERM", "this token is read-only");
    }
}

static void write_project(struct session *session, unsigned count, struct buffer *out) {
    write_list(session, session_project(session), count, out, write_detailed_entry);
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
        write_list(call->session, slice_of(""), count, call_reply(call), write_detailed_entry);
    }
}

/* ---- hot keys ---- */

static void write_rate(struct buffer *out, uint64_t per_1000s) {
    char text[32];
    snprintf(text, sizeof text, "%llu.%llu", (unsigned long long)(per_1000s / 1000),
             (unsigned long long)(per_1000s % 1000 / 100));
    resp_write_text_field(out, "requests_per_second", text);
}

static void write_keys(struct session *session, unsigned count, struct buffer *out) {
    struct busy_keys *busy = session->host->busy_keys;
    struct busy_key keys[BUSY_KEYS_PER_PROJECT];
    uint64_t now_ms = session_host_now_ms(session->host);
    uint64_t per_1000s = 0;
    unsigned limit = count < BUSY_KEYS_PER_PROJECT ? count : BUSY_KEYS_PER_PROJECT;
    unsigned n = busy != NULL ? busy_keys_list(busy, session_project(session), now_ms, keys, limit,
                                               &per_1000s)
                              : 0;
    resp_write_map(out, 2, session->version);
    write_rate(out, per_1000s);
    resp_write_array_field(out, "keys", n);
    for (unsigned i = 0; i < n; i++) {
        resp_write_map(out, 3, session->version);
        resp_write_bulk(out, slice_of("key"));
        resp_write_bulk(out, keys[i].key);
        resp_write_number_field(out, "key_bytes", keys[i].size);
        write_rate(out, keys[i].per_1000s);
    }
}

void verb_project_hotkeys(struct call *call) {
    unsigned count;
    if (parse_count(call, 2, BUSY_SHOWN, &count)) {
        reply_if_authorized(call, write_keys, count);
    }
}
