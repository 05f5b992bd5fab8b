#include "node/sessions/observe/monitors.h"

#include <stdlib.h>

#include "base/mem.h"
#include "node/sessions/observe/taps.h"
#include "protocol/slot.h"

enum { QUIET_POLL_MS = 60, TOKEN_CHECK_MS = 1000 };

static const char fell_behind[] = "the monitor fell behind its project's commands";

struct monitor {
    struct list_node link; /* in host->monitors */
    struct session_host *host;
    struct session *session; /* NULL once it has ended, until its taps are closed */
    const struct monitor_port *port;
    uint64_t id;
    struct buffer project;
    enum session_role role;
    uint64_t credential_id;
    uint64_t token;
    struct buffer lines; /* collected but not yet sent, in the format of taps.h */
    uint64_t poll_ms;    /* UINT64_MAX before the start */
    uint64_t check_ms;
    bool is_busy; /* `op` is in flight */
    op_done next; /* a read that the next tick has to submit, or NULL */
    struct op op;
};

static void monitor_free(struct monitor *monitor) {
    list_remove(&monitor->link);
    op_free_command(&monitor->op);
    buffer_free(&monitor->project);
    buffer_free(&monitor->lines);
    mem_free(monitor);
}

void monitor_end(struct session *session) {
    if (session->monitoring.monitor != NULL) {
        session->monitoring.monitor->session = NULL;
        session->monitoring.monitor = NULL;
    }
}

static void disconnect(struct monitor *monitor, const char *reason) {
    struct session *session = monitor->session;
    if (session != NULL) {
        monitor_end(session);
        monitor->port->drop(session, reason);
    }
}

/* ---- sending lines ---- */

struct line {
    uint64_t at_ms;
    struct slice text;
};

static int compare_lines(const void *a, const void *b) {
    const struct line *x = a, *y = b;
    if (x->at_ms != y->at_ms) {
        return x->at_ms < y->at_ms ? -1 : 1;
    }
    return (x->text.data > y->text.data) - (x->text.data < y->text.data);
}

/* `tokens` is the result of TOKEN_LIST. */
static bool is_listed(const struct result *tokens, uint64_t token) {
    enum { ENTRY_SIZE = 4 * sizeof(uint64_t) };
    bool found = token == COMMAND_TOKEN_SERVICE;
    for (size_t at = 0; !found && at + ENTRY_SIZE <= tokens->data.size; at += ENTRY_SIZE) {
        found = bytes_get_u64(tokens->data.data + at) == token;
    }
    return found;
}

/* Omits the commands of other tokens than `tokens`, unless that is NULL. */
static void send_lines(struct monitor *monitor, const struct result *tokens) {
    struct session *session = monitor->session;
    struct line *lines = NULL;
    size_t n = 0, capacity = 0;
    for (struct reader all = reader_make(buffer_slice(&monitor->lines));
         all.rest.size > 0 && !all.failed;) {
        uint64_t at_ms = reader_u64(&all);
        uint64_t token = reader_u64(&all);
        struct slice text = reader_bytes(&all);
        if (!all.failed && (tokens == NULL || is_listed(tokens, token))) {
            ARRAY_GROW(lines, n, capacity, 64);
            lines[n++] = (struct line){at_ms, text};
        }
    }
    if (n > 0 && session != NULL && !session->closing) {
        qsort(lines, n, sizeof *lines, compare_lines);
        struct buffer *out = monitor->port->begin_push(session);
        for (size_t i = 0; i < n; i++) {
            buffer_append_slice(out, lines[i].text);
        }
        monitor->port->end_push(session);
    }
    mem_free(lines);
    buffer_free(&monitor->lines);
}

/* ---- results ---- */

static struct monitor *finish(struct op *op) {
    struct monitor *monitor = op->data;
    monitor->is_busy = false;
    return monitor;
}

static void on_tokens(struct op *op, struct result *result) {
    struct monitor *monitor = finish(op);
    if (result->kind == RESULT_INTEGERS) {
        send_lines(monitor, result);
    }
}

/* While the shard is unavailable, the lines wait for a later check. */
static void on_checked(struct op *op, struct result *result) {
    struct monitor *monitor = finish(op);
    if (result->kind != RESULT_INTEGER) {
        if (result->code == ERROR_NOAUTH || result->code == ERROR_NOPERM) {
            disconnect(monitor, "the monitor's token no longer gives access to its project");
        }
    } else if (result->integer == 0 || monitor->lines.size == 0) {
        send_lines(monitor, NULL);
    } else {
        /* Clients of a deleted project with this name may still be sending commands. */
        monitor->next = on_tokens;
    }
}

/* Keeps the lines, and returns the worst status. */
static enum tap_status take_answers(struct monitor *monitor, const struct result *result) {
    uint8_t worst = TAP_OK;
    for (struct reader all = reader_make(buffer_slice(&result->data));
         all.rest.size > 0 && !all.failed;) {
        struct reader answer = reader_make(reader_bytes(&all));
        uint8_t status = reader_u8(&answer);
        worst = status > worst ? status : worst;
        buffer_append_slice(&monitor->lines, answer.rest);
    }
    return (enum tap_status)worst;
}

static void on_collected(struct op *op, struct result *result) {
    struct monitor *monitor = finish(op);
    uint64_t now_ms = session_host_now_ms(monitor->host);
    if (monitor->session == NULL || result->kind != RESULT_BULK) {
        return;
    }
    size_t backlog = monitor->session->replies.unsent + monitor->lines.size;
    enum tap_status status = take_answers(monitor, result);
    monitor->poll_ms = monitor->lines.size > 0 ? now_ms : now_ms + QUIET_POLL_MS;
    if (status != TAP_OK || backlog >= monitor->host->limits.max_output) {
        disconnect(monitor, status == TAP_REFUSED ? "a node has too many monitors" : fell_behind);
    } else if (monitor->role != ROLE_TOKEN) {
        send_lines(monitor, NULL);
    } else if (monitor->lines.size > 0 || now_ms >= monitor->check_ms) {
        monitor->check_ms = now_ms + TOKEN_CHECK_MS;
        monitor->next = on_checked;
    }
}

static void on_closed(struct op *op, struct result *result) {
    (void)result;
    monitor_free(op->data);
}

/* ---- operations ---- */

static void submit(struct monitor *monitor, struct command command, const struct slice *arg,
                   op_done done) {
    const struct session_host *host = monitor->host;
    command.project = buffer_slice(&monitor->project);
    op_free_command(&monitor->op);
    monitor->op =
        (struct op){.shard = slot_map_owner(session_host_slots(host), slot_of(command.project)),
                    .level = READ_LINEARIZABLE,
                    .done = done,
                    .data = monitor};
    command_encode(&monitor->op.command, &command, arg, arg != NULL);
    monitor->is_busy = true;
    monitor->next = NULL;
    host->port.submit(host->port.data, &monitor->op);
}

static void encode_action(const struct monitor *monitor, enum tap_action action,
                          struct buffer *out) {
    buffer_put_u64(out, monitor->id);
    buffer_put_u8(out, (uint8_t)action);
    buffer_put_u8(out, monitor->role == ROLE_TOKEN);
}

static void query_taps(struct monitor *monitor, enum tap_action action, op_done done) {
    struct buffer request = {0}, query = {0};
    encode_action(monitor, action, &request);
    struct slice arg = buffer_slice(&request);
    channel_query_encode(&query, CHANNEL_QUERY_TAP, buffer_slice(&monitor->project), &arg, 1);
    arg = buffer_slice(&query);
    submit(monitor, (struct command){.kind = COMMAND_CHANNEL_QUERY}, &arg, done);
    buffer_free(&request);
    buffer_free(&query);
}

static void advance(struct monitor *monitor, uint64_t now_ms) {
    if (monitor->session == NULL) {
        query_taps(monitor, TAP_CLOSE, on_closed);
    } else if (monitor->next == on_checked) {
        submit(monitor, (struct command){.kind = COMMAND_INCARNATION, .token = monitor->token},
               NULL, on_checked);
    } else if (monitor->next == on_tokens) {
        submit(monitor,
               (struct command){.kind = COMMAND_TOKEN_LIST, .token = COMMAND_TOKEN_SERVICE}, NULL,
               on_tokens);
    } else if (now_ms >= monitor->poll_ms) {
        query_taps(monitor, TAP_COLLECT, on_collected);
    }
}

void monitors_tick(struct session_host *host, uint64_t now_ms) {
    LIST_EACH_SAFE(struct monitor, monitor, &host->monitors, link) {
        const struct session *session = monitor->session;
        /* A revocation closes only the connections that still use the credential. */
        if (session != NULL && (session->access.role != monitor->role ||
                                session->access.credential_id != monitor->credential_id)) {
            disconnect(monitor, "the monitor has signed in with another credential");
        }
        if (!monitor->is_busy) {
            advance(monitor, now_ms);
        }
    }
    taps_expire(host, now_ms);
}

/* ---- starting ---- */

void monitor_prepare(struct session *session, const struct monitor_port *port, struct buffer *arg) {
    struct session_host *host = session->host;
    struct monitor *monitor = mem_alloc(sizeof *monitor);
    *monitor = (struct monitor){.host = host,
                                .session = session,
                                .port = port,
                                .id = ++host->last_id, /* unique in the cluster */
                                .role = session->access.role,
                                .credential_id = session->access.credential_id,
                                .token = session_access_token(&session->access),
                                .poll_ms = UINT64_MAX};
    buffer_append_slice(&monitor->project, session_project(session));
    list_push(&host->monitors, &monitor->link);
    session->monitoring.monitor = monitor;
    encode_action(monitor, TAP_OPEN, arg);
}

bool monitor_start(struct session *session, const struct result *result) {
    struct monitor *monitor = session->monitoring.monitor;
    if (monitor == NULL || result->kind != RESULT_BULK || take_answers(monitor, result) != TAP_OK) {
        monitor_end(session);
        return false;
    }
    monitor->poll_ms = 0;
    return true;
}

void monitors_free(struct session_host *host) {
    LIST_EACH_SAFE(struct monitor, monitor, &host->monitors, link) {
        ASSERT(monitor->session == NULL && !monitor->is_busy);
        monitor_free(monitor);
    }
    taps_expire(host, UINT64_MAX);
}
