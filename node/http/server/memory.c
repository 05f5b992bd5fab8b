/* Charges HTTP connections and requests to their projects. The HTTP thread has a ledger of its own,
 * which the main loop copies into that of the node. */
#include "node/http/server/http_internal.h"
#include "node/sessions/shared/project_limits.h"

enum {
    PARSER_BYTES = 1024,
    FIBER_BYTES = 16 * 1024, /* the pages that a typical request touches */
    REPORT_STEP_BYTES = 1024 * 1024
};

static uint64_t connection_bytes(const struct http_connection *connection) {
    uint64_t bytes = sizeof *connection + connection->socket.input.capacity + connection->held +
                     (connection->socket.tls != NULL ? TLS_STREAM_BYTES : 0);
    if (connection->parser == NULL) {
        return bytes;
    }
    size_t head_size = http_parser_head_size(connection->parser);
    bytes += PARSER_BYTES + (head_size <= HTTP_UNRESERVED_BYTES ? head_size : 0);
    if (connection->fiber == NULL) {
        return bytes;
    }
    /* Larger heads and bodies are part of `held`. */
    const struct http_request *request = http_parser_request(connection->parser);
    uint64_t body_size = request->is_chunked ? HTTP_UNRESERVED_BYTES : request->length;
    return bytes + FIBER_BYTES + connection->response_bytes +
           (body_size <= HTTP_UNRESERVED_BYTES ? body_size : 0);
}

/* Charges first and refunds second, so that an account that stays is not freed in between. */
static void move_charge(struct http_connection *connection, uint64_t owner, struct slice name) {
    struct http *http = connection->http;
    struct memory_account *old = connection->account;
    uint64_t bytes = owner != 0 ? connection_bytes(connection) : 0;
    if (old != NULL && old->node.hash == owner && bytes == connection->charged_bytes) {
        return;
    }
    pthread_mutex_lock(&http->memory_mutex);
    connection->account = owner != 0 ? memory_ledger_open(&http->memory, owner, name) : NULL;
    if (connection->account != NULL) {
        memory_account_charge(&http->memory, connection->account, MEMORY_HTTP, (int64_t)bytes);
    }
    if (old != NULL) {
        memory_account_charge(&http->memory, old, MEMORY_HTTP, -(int64_t)connection->charged_bytes);
    }
    pthread_mutex_unlock(&http->memory_mutex);
    connection->charged_bytes = bytes;
}

void http_memory_update(struct http_connection *connection) {
    const struct memory_account *account = connection->account;
    move_charge(connection, account != NULL ? account->node.hash : MEMORY_OWNER_NONE,
                (struct slice){0});
}

void http_memory_update_body(struct exchange *exchange) {
    struct http_connection *connection = exchange->connection;
    size_t capacity = exchange->reply.body.capacity;
    uint64_t bytes = capacity > HTTP_UNRESERVED_BYTES ? capacity : 0;
    if (bytes != connection->body_bytes) {
        exchange->http->body_bytes = exchange->http->body_bytes - connection->body_bytes + bytes;
        connection->body_bytes = bytes;
        connection->response_bytes = bytes;
        http_memory_update(connection);
    }
}

void http_memory_set_owner(struct http_connection *connection, struct slice project) {
    const struct project_limits *projects = connection->http->projects;
    bool has_project = project.size > 0 && projects != NULL;
    move_charge(connection, has_project ? project_limits_key(projects, project) : MEMORY_OWNER_NONE,
                project);
}

void http_memory_follow_login(struct exchange *exchange) {
    if (exchange->pass.who.role != ROLE_NONE) {
        http_memory_set_owner(exchange->connection,
                              slice_make(exchange->project, exchange->project_size));
    }
}

void http_memory_release(struct http_connection *connection) {
    move_charge(connection, 0, (struct slice){0});
}

/* Only this thread changes the ledger, so it reads without the mutex. */
bool http_memory_is_frozen(const struct http_connection *connection, uint64_t size) {
    uint64_t limit = atomic_load(&connection->http->owner_limit_bytes);
    return limit != 0 && connection->account->total_bytes + size > limit;
}

/* --- main loop --- */

void http_report_memory(struct http *http, struct memory_ledger *ledger, bool is_due) {
    if (http == NULL) {
        return;
    }
    pthread_mutex_lock(&http->memory_mutex);
    uint64_t known = ledger->bytes[MEMORY_HTTP], held = http->memory.client_bytes;
    uint64_t change = held > known ? held - known : known - held;
    if (change >= REPORT_STEP_BYTES || (is_due && held + known > 0)) {
        memory_ledger_copy_kind(ledger, &http->memory, MEMORY_HTTP);
    }
    pthread_mutex_unlock(&http->memory_mutex);
}

void http_set_blame(struct http *http, const struct memory_blame *blame) {
    if (http != NULL) {
        atomic_store(&http->owner_limit_bytes, blame->is_strict ? blame->owner_limit_bytes : 0);
    }
}
