#include "client/src/pipeline.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/src/once.h"
#include "client/src/project.h"

enum {
    OUTPUT_BATCH_SIZE = 64 * 1024,    /* requests are batched up to this size before sending */
    OUTPUT_RETAINED_MAX = 256 * 1024, /* a larger output buffer is freed once it is empty */
    BODY_COPY_BYTES_MAX = 16 * 1024,  /* larger request bodies are sent without copying */
    IN_FLIGHT_COMMANDS_MAX = 32768,   /* limits the unanswered requests per connection */
    TOKENS_MAX = 1000 /* limits the tokens used per connection; the server allows 1024 */
};

/* --- ring of expected replies ----------------------------------------------------------------- */

struct entry *pipeline_entry(struct connection *connection, uint64_t number) {
    return &connection->ring[number & (connection->ring_capacity - 1)];
}

static bool grow_ring(struct connection *connection) {
    size_t count = (size_t)(connection->ring_tail - connection->ring_head);
    if (count < connection->ring_capacity) {
        return true;
    }
    size_t capacity = connection->ring_capacity > 0 ? connection->ring_capacity * 2 : 64;
    struct entry *ring = calloc(capacity, sizeof *ring);
    if (ring == NULL) {
        return false;
    }
    for (uint64_t i = connection->ring_head; i < connection->ring_tail; i++) {
        ring[i & (capacity - 1)] = *pipeline_entry(connection, i);
    }
    free(connection->ring);
    connection->ring = ring;
    connection->ring_capacity = capacity;
    return true;
}

/* Adds a ring entry for the command that will be written next. Returns NULL if out of memory. */
static struct entry *add_entry(struct connection *connection, enum entry_kind kind) {
    if (!grow_ring(connection)) {
        return NULL;
    }
    if (connection->ring_head == connection->ring_tail) {
        connection->awaiting_reply_since_ms = connection->client->now_ms;
    }
    struct entry *entry = pipeline_entry(connection, connection->ring_tail++);
    *entry = (struct entry){.kind = kind, .replies = 1, .start = connection->written};
    return entry;
}

/* --- commands that change connection state ---------------------------------------------------- */

static bool put_internal_command(struct connection *connection, enum entry_kind kind,
                                 uint64_t subject, unsigned argc, const char *const *argv) {
    struct entry *entry = add_entry(connection, kind);
    size_t before = connection->out.size;
    if (entry == NULL || !text_append_command(&connection->out, argc, argv)) {
        return false;
    }
    entry->subject = subject;
    connection->written += connection->out.size - before;
    return true;
}

bool pipeline_put_handshake(struct connection *connection) {
    const struct ikv_options *options = &connection->client->options;
    const char *auth[] = {"AUTH", options->user, options->secret};
    const char *ping[] = {"PING"};
    if (options->secret != NULL &&
        !put_internal_command(connection, ENTRY_HANDSHAKE_AUTH, 0, 3, auth)) {
        return false;
    }
    return put_internal_command(connection, ENTRY_PING, 0, 1, ping);
}

bool pipeline_put_command(struct connection *connection, size_t argc, const ikv_bytes *argv) {
    size_t before = connection->out.size;
    bool done = request_append_command(&connection->out, argc, argv);
    connection->written += connection->out.size - before;
    return done;
}

static bool put_project_switch(struct connection *connection, enum entry_kind kind,
                               const struct identity *identity, bool is_authorised) {
    const char *use[] = {"PROJECT", "USE", identity->name};
    const char *auth[] = {"AUTH", identity->name, identity->token != NULL ? identity->token : "-"};
    bool by_auth = connection->lacks_project_use || (!is_authorised && identity->token != NULL);
    if (by_auth && identity->token != NULL) {
        connection->used_token = true;
        connection->needs_no_token = false;
    }
    connection->last_requested_identity = identity->id;
    connection->current_identity = kind == ENTRY_AUTHORISE ? 0 : identity->id;
    if (connection->databases != DATABASES_UNTESTED) {
        connection->database = -1; /* A SELECT fails if the previous project's token is revoked. */
    }
    return put_internal_command(connection, kind, identity->name_id, 3, by_auth ? auth : use);
}

enum step { STEP_READY, STEP_WAITS, STEP_NO_MEMORY };

/* Queues RESET after the requests in flight, because the connection is close to the server's limit
 * on tokens. */
static bool put_reset(struct connection *connection) {
    const struct ikv_options *options = &connection->client->options;
    static const char *const reset[] = {"RESET"};
    const char *auth[] = {"AUTH", options->user, options->secret};
    identity_map_free(&connection->authorised);
    connection->current_identity = 0;
    connection->last_requested_identity = 0;
    connection->needs_no_token = false;
    connection->used_token = false;
    connection->redirect = -1;
    connection->is_consistency_set = false;
    connection->needs_priming = true;
    identity_map_free(&connection->primed);
    return put_internal_command(connection, ENTRY_SETTING, 0, 1, reset) &&
           (options->secret == NULL ||
            put_internal_command(connection, ENTRY_HANDSHAKE_AUTH, 0, 3, auth));
}

static bool is_authorised(const struct connection *connection, const struct identity *identity) {
    return identity_map_get(&connection->authorised, identity->name_id) == identity->id ||
           (connection->needs_no_token && identity->token == NULL);
}

static bool put_switch_test(struct connection *connection) {
    static const char *const argv[] = {"CLIENT", "INFO"};
    connection->switching = SWITCH_TESTING;
    return put_internal_command(connection, ENTRY_CLIENT_INFO, 0, 2, argv);
}

static bool put_authorise(struct connection *connection, const struct identity *identity) {
    /* A connection that serves only one project does not need the test. */
    bool tests =
        connection->switching == SWITCH_UNTESTED && connection->last_requested_identity != 0;
    if (connection->authorised.table.count >= TOKENS_MAX &&
        connection->authorising.table.count == 0 && connection->priming.table.count == 0 &&
        !put_reset(connection)) {
        return false;
    }
    bool is_known = is_authorised(connection, identity);
    if (!is_known) {
        identity_map_remove(&connection->authorised, identity->name_id);
    }
    return identity_map_put(&connection->authorising, identity->name_id, identity->id) &&
           put_project_switch(connection, ENTRY_AUTHORISE, identity, is_known) &&
           (!tests || put_switch_test(connection));
}

static bool awaits_switch(const struct connection *connection) {
    return connection->switching != SWITCH_SAFE && connection->authorising.table.count > 0;
}

/* Lets all pending requests of the identity share one round trip for their switch. They do not
 * overtake a request that uses the same project with another token. */
static void gather_requests(struct connection *connection, const struct identity *identity) {
    LIST_EACH_SAFE(struct request, request, &connection->pending, link) {
        const struct identity *other = request->project != NULL ? request->project->identity : NULL;
        if (other == identity) {
            request_wait(request, &connection->awaiting_auth);
        } else if (other != NULL && other->name_id == identity->name_id) {
            return;
        }
    }
}

/* Selects the request's project, or makes the request wait until the project is selected. */
static enum step use_project(struct connection *connection, struct request *request) {
    const struct identity *identity = request->project->identity;
    if (connection->current_identity == identity->id) {
        return STEP_READY;
    }
    /* A request must not overtake earlier ones of its project that are waiting for a switch. */
    bool is_waiting = identity_map_get(&connection->authorising, identity->name_id) != 0;
    if (connection->switching == SWITCH_SAFE && !is_waiting &&
        is_authorised(connection, identity)) {
        return put_project_switch(connection, ENTRY_USE, identity, true) ? STEP_READY
                                                                         : STEP_NO_MEMORY;
    }
    request_wait(request, &connection->awaiting_auth);
    if (is_waiting) {
        return STEP_WAITS;
    }
    if (connection->switching != SWITCH_SAFE) {
        gather_requests(connection, identity);
    }
    return put_authorise(connection, identity) ? STEP_WAITS : STEP_NO_MEMORY;
}

/* Selects the request's database, or makes the request wait until a SELECT has succeeded. */
static enum step use_database(struct connection *connection, struct request *request) {
    int database = request->project->database;
    if (connection->database == database) {
        return STEP_READY;
    }
    char number[16];
    const char *argv[] = {"SELECT", number};
    snprintf(number, sizeof number, "%d", database);
    if (database == 0 || connection->databases == DATABASES_SUPPORTED) {
        connection->database = database;
        return put_internal_command(connection, ENTRY_USE, 0, 2, argv) ? STEP_READY
                                                                       : STEP_NO_MEMORY;
    }
    request_wait(request, &connection->awaiting_select);
    if (connection->databases == DATABASES_TESTING) {
        return STEP_WAITS;
    }
    connection->databases = DATABASES_TESTING;
    connection->database = -1;
    uint64_t name = request->project->identity->name_id;
    return put_internal_command(connection, ENTRY_SELECT, name, 2, argv) ? STEP_WAITS
                                                                         : STEP_NO_MEMORY;
}

static bool put_session_level(struct connection *connection) {
    static const char *const argv[] = {"CONSISTENCY", "SESSION"};
    connection->is_consistency_set = true;
    return put_internal_command(connection, ENTRY_SETTING, 0, 2, argv);
}

/* Primes a new session connection with a linearizable read. The read advances the connection's
 * session token past everything that earlier connections saw in the shard. Each slot is primed
 * separately, because a split that the client does not know of may have moved other slots. */
static bool put_priming_read(struct connection *connection, uint64_t slot) {
    static const char *const strict[] = {"CONSISTENCY", "LINEARIZABLE"};
    static const char *const read[] = {"EXISTS", "invoke-kv"};
    return identity_map_put(&connection->priming, slot, 1) &&
           put_internal_command(connection, ENTRY_SETTING, 0, 2, strict) &&
           put_internal_command(connection, ENTRY_PRIMING_READ, slot, 2, read) &&
           put_session_level(connection);
}

static enum step prepare_session(struct connection *connection, struct request *request) {
    uint64_t slot = request->project->identity->slot + 1;
    if (connection->needs_priming && request->retry_safe &&
        identity_map_get(&connection->primed, slot) == 0) {
        request_wait(request, &connection->awaiting_priming_read);
        if (identity_map_get(&connection->priming, slot) != 0) {
            return STEP_WAITS;
        }
        return put_priming_read(connection, slot) ? STEP_WAITS : STEP_NO_MEMORY;
    }
    return connection->is_consistency_set || put_session_level(connection) ? STEP_READY
                                                                           : STEP_NO_MEMORY;
}

static enum step prepare_eventual(struct connection *connection, uint32_t max_stale_ms) {
    char number[16];
    const char *argv[] = {"CONSISTENCY", "EVENTUAL", "MAXSTALE", number};
    if (connection->is_consistency_set && connection->max_stale_ms == max_stale_ms) {
        return STEP_READY;
    }
    snprintf(number, sizeof number, "%u", max_stale_ms);
    connection->is_consistency_set = true;
    connection->max_stale_ms = max_stale_ms;
    bool done = put_internal_command(connection, ENTRY_SETTING, 0, max_stale_ms > 0 ? 4 : 2, argv);
    return done ? STEP_READY : STEP_NO_MEMORY;
}

static enum step prepare_redirect(struct connection *connection, bool redirect) {
    const char *argv[] = {"CLUSTER", "REDIRECT", redirect ? "ON" : "OFF"};
    if (connection->redirect == (redirect ? 1 : 0)) {
        return STEP_READY;
    }
    connection->redirect = redirect ? 1 : 0;
    return put_internal_command(connection, ENTRY_SETTING, 0, 3, argv) ? STEP_READY
                                                                       : STEP_NO_MEMORY;
}

static enum step prepare(struct connection *connection, struct request *request) {
    if (request->project == NULL) {
        return STEP_READY;
    }
    enum step step = use_project(connection, request);
    step = step == STEP_READY ? use_database(connection, request) : step;
    if (step != STEP_READY) {
        return step;
    }
    switch (connection->purpose) {
    case PURPOSE_SESSION:
        return prepare_session(connection, request);
    case PURPOSE_EVENTUAL:
        return prepare_eventual(connection, request->project->max_stale_ms);
    case PURPOSE_WRITE:
    case PURPOSE_READ:
    case PURPOSE_BULK:
        return prepare_redirect(connection, request->redirect);
    default:
        return STEP_READY;
    }
}

/* --- requests --------------------------------------------------------------------------------- */

static bool append_prefix(struct text *out, const struct request *request) {
    static const char *const multi[] = {"MULTI"};
    if (request->commands > 0) {
        return text_append_command(out, 1, multi);
    }
    unsigned extra = request->once != NULL ? once_argc() : 0;
    return text_append_header(out, '*', request->argc + extra) &&
           (request->once == NULL || once_append(out, request));
}

static bool append_suffix(struct text *out, const struct request *request) {
    static const char *const exec[] = {"EXEC"};
    if (request->commands == 0) {
        return true;
    }
    if (request->once == NULL) {
        return text_append_command(out, 1, exec);
    }
    return text_append_header(out, '*', once_argc() + 1) && once_append(out, request) &&
           text_append_bulk(out, exec[0], strlen(exec[0]));
}

/* A large single command is sent without copying. No output may be added until it has been sent. */
static bool is_sent_in_place(const struct request *request) {
    return request->commands == 0 && request->body_size > BODY_COPY_BYTES_MAX;
}

static bool put_request(struct connection *connection, struct request *request) {
    struct text *out = &connection->out;
    size_t before = out->size;
    bool in_place = is_sent_in_place(request);
    struct entry *entry = add_entry(connection, ENTRY_REQUEST);
    if (entry == NULL || !append_prefix(out, request) ||
        (!in_place && !text_append(out, request->body, request->body_size)) ||
        !append_suffix(out, request)) {
        return false;
    }
    entry->request = request;
    request->reply.sends++;
    request->connection = connection;
    entry->replies = request->commands > 0 ? request->commands + 2 : 1;
    request->number = connection->ring_tail - 1;
    request->state = REQUEST_SENT;
    list_remove(&request->link);
    connection->written += out->size - before;
    if (in_place) {
        connection->large_body = request->body;
        connection->large_size = request->body_size;
        connection->large_request = request;
        connection->written += request->body_size;
    }
    return true;
}

/* Moves one batch of pending requests to the output buffer. Returns false if out of memory. */
static bool fill_output(struct connection *connection) {
    while (connection->state == CONNECTION_READY && !list_empty(&connection->pending) &&
           !awaits_switch(connection) && connection->large_body == NULL &&
           connection->out.size < OUTPUT_BATCH_SIZE &&
           connection->ring_tail - connection->ring_head < IN_FLIGHT_COMMANDS_MAX) {
        struct request *request =
            LIST_ENTRY(list_first(&connection->pending), struct request, link);
        enum step step = prepare(connection, request);
        if (step == STEP_NO_MEMORY || (step == STEP_READY && !put_request(connection, request))) {
            return false;
        }
    }
    return true;
}

/* --- sending ---------------------------------------------------------------------------------- */

static void consume_large(struct connection *connection, size_t size) {
    connection->large_body += size;
    connection->large_size -= size;
    if (connection->large_size == 0) {
        connection->large_body = NULL;
        connection->large_request = NULL;
        free(connection->large_memory);
        connection->large_memory = NULL;
    }
}

static void consume_out(struct connection *connection, size_t size) {
    struct text *out = &connection->out;
    connection->out_offset += size;
    if (connection->out_offset == out->size) {
        connection->out_offset = 0;
        out->size = 0;
        if (out->capacity > OUTPUT_RETAINED_MAX) {
            text_free(out);
        }
    }
}

static bool has_output(const struct connection *connection) {
    return connection->out.size > connection->out_offset || connection->large_body != NULL;
}

static enum socket_status send_some(struct connection *connection, struct socket_failure *failure) {
    bool from_out = connection->out.size > connection->out_offset;
    const char *data =
        from_out ? connection->out.data + connection->out_offset : connection->large_body;
    size_t size = from_out ? connection->out.size - connection->out_offset : connection->large_size;
    size_t sent = 0;
    enum socket_status status = socket_send(connection, data, size, &sent, failure);
    if (status == SOCKET_OK) {
        connection->sent += sent;
        if (from_out) {
            consume_out(connection, sent);
        } else {
            consume_large(connection, sent);
        }
    }
    return status;
}

/* Returns true if encrypted bytes are still unsent. They are no longer counted in `out`. */
static bool has_ciphertext(const struct connection *connection) {
    return connection->tls != NULL && connection->ciphertext.size > connection->ciphertext_offset;
}

static enum socket_status flush_ciphertext(struct connection *connection,
                                           struct socket_failure *failure) {
    size_t sent = 0;
    return socket_send(connection, NULL, 0, &sent, failure);
}

enum socket_status pipeline_flush(struct connection *connection, struct socket_failure *failure) {
    enum socket_status status = SOCKET_OK;
    while (status == SOCKET_OK) {
        if (!has_output(connection) && !fill_output(connection)) {
            *failure = (struct socket_failure){.error = IKV_ERR_NOMEM,
                                               .text = "out of memory while queueing requests"};
            return SOCKET_FAILED;
        }
        if (has_output(connection)) {
            status = send_some(connection, failure);
        } else if (has_ciphertext(connection)) {
            status = flush_ciphertext(connection, failure);
        } else {
            socket_want_output(connection, false);
            return SOCKET_OK;
        }
    }
    return status;
}

void pipeline_mark_dirty(struct connection *connection) {
    if (list_empty(&connection->dirty_link)) {
        list_push(&connection->client->dirty, &connection->dirty_link);
    }
}

void pipeline_push(struct connection *connection, struct request *request) {
    request_wait(request, &connection->pending);
    if (connection->state == CONNECTION_READY) {
        pipeline_mark_dirty(connection);
    }
}

/* --- abandoned requests ----------------------------------------------------------------------- */

bool pipeline_has_sent(const struct request *request) {
    struct connection *connection = request->connection;
    return connection->sent > pipeline_entry(connection, request->number)->start;
}

void pipeline_orphan(struct request *request) {
    struct connection *connection = request->connection;
    pipeline_entry(connection, request->number)->request = NULL;
    if (connection->large_request == request) {
        /* The rest of the body must still be sent, or the node could not parse later commands. */
        connection->large_memory = request->body_memory;
        request->body_memory = NULL;
        connection->large_request = NULL;
    }
}

void pipeline_forget_identity(struct connection *connection, const struct request *request) {
    if (request->project == NULL) {
        return;
    }
    const struct identity *identity = request->project->identity;
    if (identity_map_get(&connection->authorised, identity->name_id) == identity->id) {
        identity_map_remove(&connection->authorised, identity->name_id);
    }
    if (connection->current_identity == identity->id) {
        connection->current_identity = 0;
    }
}
