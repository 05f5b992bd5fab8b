#include "node/sessions/tracking/redirect.h"

#include "base/mem.h"
#include "node/sessions/call.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/shared/project_limits.h"

enum { HEARTBEAT_MS = 900, GIVE_UP_MS = 20000, QUEUE_BYTES_MAX = 2 * SUBSCRIPTIONS_UNSENT_BYTES };
static_assert((int)GIVE_UP_MS < (int)REDIRECT_FORGET_MS,
              "no source is forgotten while it is in use");

struct redirect {
    struct session_host *host;
    struct session *source;
    struct buffer project;
    uint64_t project_key; /* the project charged in host->projects, or 0 */
    enum session_role role;
    uint64_t target;
    uint64_t id;
    bool has_left_project;

    struct buffer names; /* u32+ each */
    size_t charged_bytes;
    uint64_t n_flushes; /* unacknowledged invalidations of everything */

    struct op *op; /* in flight, or NULL */
    size_t sent_bytes;
    uint64_t sent_flushes;
    uint64_t sent_ms;
    uint64_t answered_ms;        /* when the last answered request was sent */
    enum redirect_status status; /* of the last request; after a failure, only ticks retry */
};

static struct redirect_request request_of(const struct redirect *redirect,
                                          enum redirect_action action) {
    return (struct redirect_request){.target = redirect->target,
                                     .id = redirect->id,
                                     .action = (uint8_t)action,
                                     .role = (uint8_t)redirect->role,
                                     .invalidates_all = redirect->n_flushes > 0,
                                     .names = buffer_slice(&redirect->names)};
}

static void encode_query(const struct redirect *redirect, enum redirect_action action,
                         struct buffer *query) {
    const struct redirect_request request = request_of(redirect, action);
    struct buffer encoded = {0};
    redirect_request_encode(&encoded, &request);
    const struct slice arg = buffer_slice(&encoded);
    channel_query_encode(query, CHANNEL_QUERY_REDIRECT, buffer_slice(&redirect->project), &arg, 1);
    buffer_free(&encoded);
}

struct redirect *redirect_new(struct session *source, uint64_t target, struct buffer *query) {
    struct redirect *redirect = mem_alloc(sizeof *redirect);
    *redirect = (struct redirect){.host = source->host,
                                  .source = source,
                                  .project_key = source->usage.project_key,
                                  .role = source->access.role,
                                  .target = target,
                                  .id = ++source->host->last_id,
                                  .answered_ms = session_host_now_ms(source->host),
                                  .status = REDIRECT_OK};
    buffer_assign(&redirect->project, session_project(source));
    encode_query(redirect, REDIRECT_OPEN, query);
    return redirect;
}

enum redirect_status redirect_status_of(const struct result *result) {
    struct reader answers = reader_make(buffer_slice(&result->data));
    while (result->kind == RESULT_BULK && answers.rest.size > 0 && !answers.failed) {
        struct reader answer = reader_make(reader_bytes(&answers));
        uint8_t status = reader_u8(&answer);
        if (status >= REDIRECT_OK && status <= REDIRECT_GONE) {
            return (enum redirect_status)status;
        }
    }
    return REDIRECT_UNANSWERED;
}

uint64_t redirect_target(const struct redirect *redirect) {
    return redirect->target;
}

bool redirect_is_broken(const struct redirect *redirect) {
    return redirect->status == REDIRECT_GONE || redirect->has_left_project;
}

void redirect_on_login(struct redirect *redirect) {
    redirect->has_left_project =
        !slice_equal(buffer_slice(&redirect->project), session_project(redirect->source));
}

/* ---- the queue ---- */

static bool is_empty(const struct redirect *redirect) {
    return redirect->names.size == 0 && redirect->n_flushes == 0;
}

static void update_charge(struct redirect *redirect) {
    int64_t added = (int64_t)redirect->names.size - (int64_t)redirect->charged_bytes;
    redirect->charged_bytes = redirect->names.size;
    if (added != 0 && redirect->project_key != 0) {
        memory_ledger_charge(&redirect->host->memory, redirect->project_key, MEMORY_TRACKING,
                             added);
    }
}

static void drop_names(struct redirect *redirect, size_t bytes) {
    if (bytes < redirect->names.size) {
        buffer_consume(&redirect->names, bytes);
    } else {
        buffer_free(&redirect->names);
    }
    redirect->sent_bytes = 0;
    update_charge(redirect);
}

static bool is_full(const struct redirect *redirect) {
    return redirect->names.size >= QUEUE_BYTES_MAX ||
           (redirect->status != REDIRECT_OK && redirect->project_key != 0 &&
            !project_limits_may_subscribe(redirect->host->projects, redirect->project_key));
}

bool redirect_has_room(const struct redirect *redirect) {
    return redirect_is_broken(redirect) || redirect->names.size < SUBSCRIPTIONS_UNSENT_BYTES;
}

/* ---- sending ---- */

static void report_broken(const struct redirect *redirect) {
    struct session *source = redirect->source;
    if (source->version == 3 && subscriptions_may_push(source)) {
        struct buffer *out = session_begin_push(source);
        buffer_put_text(out, ">2\r\n$21\r\ntracking-redir-broken\r\n");
        resp_write_integer(out, (int64_t)redirect->target);
        session_end_push(source);
    }
}

static void take_status(struct redirect *redirect, enum redirect_status status) {
    if (!redirect_has_room(redirect)) {
        session_notify(redirect->source);
    }
    redirect->status = status;
    if (status != REDIRECT_UNANSWERED) {
        redirect->answered_ms = redirect->sent_ms;
    }
    if (status == REDIRECT_OK) {
        drop_names(redirect, redirect->sent_bytes);
        redirect->n_flushes -= redirect->sent_flushes;
    } else if (status == REDIRECT_GONE && !is_empty(redirect)) {
        drop_names(redirect, SIZE_MAX);
        report_broken(redirect);
    }
}

static void send_queue(struct redirect *redirect);

static void on_answer(struct op *op, struct result *result) {
    struct redirect *redirect = op->data;
    op_free_command(op);
    mem_free(op);
    if (redirect != NULL) {
        redirect->op = NULL;
        take_status(redirect, redirect_status_of(result));
        if (redirect->status == REDIRECT_OK && !is_empty(redirect)) {
            send_queue(redirect);
        }
    }
}

/* A target on this node answers at once. Otherwise this sets redirect->op. */
static enum redirect_status send_request(struct redirect *redirect, enum redirect_action action) {
    const struct redirect_request request = request_of(redirect, action);
    const struct command command = {.kind = COMMAND_CHANNEL_QUERY,
                                    .project = buffer_slice(&redirect->project)};
    enum redirect_status status =
        redirect_target_handle(redirect->host, command.project, 0, &request);
    if (status == REDIRECT_UNANSWERED) {
        struct buffer query = {0};
        encode_query(redirect, action, &query);
        const struct slice arg = buffer_slice(&query);
        redirect->op = mem_alloc(sizeof *redirect->op);
        *redirect->op =
            (struct op){.done = on_answer, .data = action == REDIRECT_SEND ? redirect : NULL};
        command_encode(&redirect->op->command, &command, &arg, 1);
        buffer_free(&query);
        redirect->host->port.submit(redirect->host->port.data, redirect->op);
    }
    return status;
}

static void send_queue(struct redirect *redirect) {
    redirect->sent_bytes = redirect->names.size;
    redirect->sent_flushes = redirect->n_flushes;
    redirect->sent_ms = session_host_now_ms(redirect->host);
    enum redirect_status status = send_request(redirect, REDIRECT_SEND);
    if (status != REDIRECT_UNANSWERED) {
        take_status(redirect, status);
    }
}

void redirect_push(struct redirect *redirect, const struct slice *name) {
    if (redirect_is_broken(redirect)) {
        report_broken(redirect);
        return;
    }
    if (name == NULL || is_full(redirect)) {
        redirect->n_flushes++;
    } else {
        buffer_put_bytes(&redirect->names, *name);
    }
    if (redirect->op == NULL && redirect->status == REDIRECT_OK) {
        send_queue(redirect);
    }
    update_charge(redirect);
}

void redirect_tick(struct redirect *redirect, uint64_t now_ms) {
    if (redirect->status == REDIRECT_GONE) {
        return;
    }
    if (redirect->op == NULL &&
        (redirect->status != REDIRECT_OK || now_ms >= redirect->sent_ms + HEARTBEAT_MS)) {
        send_queue(redirect);
    }
    if (now_ms >= redirect->answered_ms + GIVE_UP_MS) {
        session_drop(redirect->source,
                     "the node that receives this connection's invalidations does not answer");
    }
}

void redirect_free(struct redirect *redirect) {
    if (redirect == NULL) {
        return;
    }
    if (redirect->op != NULL) {
        redirect->op->data = NULL;
    }
    if (redirect->status != REDIRECT_GONE) {
        (void)send_request(redirect, REDIRECT_CLOSE);
    }
    drop_names(redirect, SIZE_MAX);
    buffer_free(&redirect->project);
    mem_free(redirect);
}
