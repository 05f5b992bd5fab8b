/* The limits on concurrent HTTP requests and their memory, and each project's share of them. The
 * request's session enforces the limits that also apply to RESP. */
#include "base/crc32c.h"
#include "base/fair_share.h"
#include "node/http/server/http_internal.h"
#include "node/machine/codec/project_name.h"

enum {
    /* A fiber takes two of the 65,530 memory mappings that Linux allows by default. */
    REQUESTS_MAX = 10000,
    STREAMS_MAX = 10000,
    CONCURRENT_SCRAPES_MAX = 64,
    SESSIONS_PER_CALLER = 1024,
    MEMORY_BUDGET_MIN = 16 * 1024 * 1024
};

void http_limits_init(struct http *http, const struct config *config) {
    http->max_connections = config->http_max_connections;
    http->project_reserved_max = MEMORY_BUDGET_MIN + 6 * config->max_value;
    /* A full share leaves room for another project's largest value or batch of keys. */
    http->reserved_bytes_max =
        http->project_reserved_max + MEMORY_BUDGET_MIN / 2 + 2 * config->max_value;
    list_init(&http->bulk_turns);
    list_init(&http->bulk_uploads);
    semaphore_init(&http->scrapes, CONCURRENT_SCRAPES_MAX);
    semaphore_init(&http->searches, 1);
    /* A burst from one caller queues here, before it exceeds its fair share of max_connections. */
    unsigned sessions = (config->max_connections + 3) / 4;
    sessions = sessions < SESSIONS_PER_CALLER ? sessions : SESSIONS_PER_CALLER;
    for (unsigned i = 0; i < HTTP_CALLER_BUCKETS; i++) {
        semaphore_init(&http->callers[i], sessions);
    }
    /* One credential may serve many projects, so none of them gets all of its sessions. */
    for (unsigned i = 0; i < HTTP_PROJECT_BUCKETS; i++) {
        semaphore_init(&http->shares[i].sessions, sessions - sessions / 4);
        semaphore_init(&http->shares[i].bulk_queue, 0);
        list_init(&http->shares[i].bulk_turn);
        list_init(&http->shares[i].evictable);
    }
}

static void set_work(struct http_connection *connection, enum http_work work) {
    struct http *http = connection->http;
    struct http_project_share *share = &http->shares[connection->share];
    if (connection->work == HTTP_WORK_REQUEST) {
        http->n_requests--;
        share->n_requests--;
    } else if (connection->work == HTTP_WORK_STREAM) {
        http->n_streams--;
        share->n_streams--;
    }
    if (work == HTTP_WORK_REQUEST) {
        http->n_requests++;
        share->n_requests++;
    } else if (work == HTTP_WORK_STREAM) {
        http->n_streams++;
        share->n_streams++;
    }
    connection->work = work;
    connection->socket.is_input_deferred = work == HTTP_WORK_STREAM;
}

static void set_reserved_bytes(struct http_connection *connection, uint64_t size) {
    struct http *http = connection->http;
    struct http_project_share *share = &http->shares[connection->share];
    http->held = http->held - connection->held + size;
    share->held = share->held - connection->held + size;
    connection->held = size;
    http_memory_update(connection);
}

static bool reclaim_memory(struct http *http, uint64_t missing_bytes, uint64_t own_bytes) {
    if (!http_can_evict(http, missing_bytes, own_bytes)) {
        return false;
    }
    for (uint64_t freed = 0; freed < missing_bytes;) {
        struct http_connection *victim = http_evict_next(http);
        freed += victim->held;
        set_reserved_bytes(victim, 0);
    }
    return true;
}

bool http_reserve_memory(struct http_connection *connection, uint64_t size) {
    struct http *http = connection->http;
    uint64_t own = http->shares[connection->share].held;
    uint64_t unused = http->reserved_bytes_max - http->held;
    bool fits = size <= http->project_reserved_max - own &&
                (size == 0 || !http_memory_is_frozen(connection, size)) &&
                (size <= unused || reclaim_memory(http, size - unused, own + size));
    set_reserved_bytes(connection, fits ? connection->held + size : 0);
    return fits;
}

void http_release(struct http_connection *connection) {
    set_reserved_bytes(connection, 0);
    set_work(connection, HTTP_WORK_NONE);
    connection->share = 0;
}

static bool refuse_busy(struct exchange *exchange, const char *text) {
    exchange->http->api.refuse(exchange, 429, "BUSY", text);
    return false;
}

/* The remaining connections are for health checks. */
static unsigned max_requests(const struct http *http) {
    unsigned max = http->max_connections - http->max_connections / 16;
    return max < REQUESTS_MAX ? max : REQUESTS_MAX;
}

bool http_begin_request(struct exchange *exchange) {
    if (exchange->http->n_requests >= max_requests(exchange->http)) {
        return refuse_busy(exchange,
                           "too many concurrent requests (http_max_connections); try again");
    }
    set_work(exchange->connection, HTTP_WORK_REQUEST);
    return true;
}

static bool refuse_queued(struct exchange *exchange) {
    return refuse_busy(exchange,
                       "too many concurrent requests: this one was queued for 10 s; try again");
}

bool http_take_bulk_slot(struct exchange *exchange) {
    return http_acquire_bulk_slot(exchange) || refuse_queued(exchange);
}

static bool acquire(struct exchange *exchange, struct semaphore *from, struct semaphore **permit) {
    ASSERT(*permit == NULL);
    if (!semaphore_acquire(from, HTTP_QUEUE_TIMEOUT_MS)) {
        return refuse_queued(exchange);
    }
    *permit = from;
    return true;
}

static void release(struct semaphore **permit) {
    if (*permit != NULL) {
        semaphore_release(*permit);
        *permit = NULL;
    }
}

bool http_take_permit(struct exchange *exchange, struct semaphore *semaphore) {
    return acquire(exchange, semaphore, &exchange->permit);
}

/* Returns the share that the project is using, or else an unused one. Only if there is none does it
 * have to join another project, whose load can then get it refused. */
static unsigned find_share(struct http *http, struct slice project) {
    enum { PROBES = 8 };
    uint32_t hash = crc32c(0, project.data, project.size);
    unsigned unused = 0;
    for (unsigned i = 0; i < PROBES; i++) {
        unsigned at = 1 + (hash + i) % (HTTP_PROJECT_BUCKETS - 1);
        const struct http_project_share *share = &http->shares[at];
        if (share->n_requests + share->n_streams == 0) {
            unused = unused != 0 ? unused : at;
        } else if (share->project_hash == hash) {
            return at;
        }
    }
    if (unused == 0) {
        return 1 + hash % (HTTP_PROJECT_BUCKETS - 1);
    }
    http->shares[unused].project_hash = hash;
    return unused;
}

bool http_charge_to_project(struct exchange *exchange, struct slice project) {
    struct http_connection *connection = exchange->connection;
    const struct http *http = exchange->http;
    uint64_t for_headers = connection->held;
    http_release(connection);
    connection->share = project.size > 0 ? find_share(exchange->http, project) : 0;
    if (!fair_share_allows_transient(max_requests(http), http->n_requests,
                                     http->shares[connection->share].n_requests)) {
        return refuse_busy(exchange, "this project has its fair share of concurrent requests "
                                     "(http_max_connections); try again");
    }
    struct error error;
    exchange->project_size =
        project.size > 0 && project_name_check(project, &error) == ERROR_NONE ? project.size : 0;
    if (exchange->project_size > 0) {
        memcpy(exchange->project, project.data, project.size);
    }
    http_memory_follow_login(exchange);
    if (connection->account->node.hash != MEMORY_OWNER_NONE &&
        http_memory_is_frozen(connection, 0)) {
        return refuse_busy(exchange,
                           "this node is close to its memory limit (max_memory), and this "
                           "project's clients hold a large part of it; try again later");
    }
    set_work(connection, HTTP_WORK_REQUEST);
    return http_reserve_memory(connection, for_headers) ||
           refuse_busy(exchange, "memory limit for long headers reached; try again later");
}

bool http_open_link(struct exchange *exchange) {
    struct http *http = exchange->http;
    struct slice caller = exchange->login.size > 0 ? buffer_slice(&exchange->login)
                                                   : exchange->request->authorization;
    uint32_t queue =
        caller.size > 0 ? crc32c(0, caller.data, caller.size) % HTTP_CALLER_BUCKETS : 0;
    unsigned share = exchange->connection->share;
    if ((share != 0 &&
         !acquire(exchange, &http->shares[share].sessions, &exchange->session_permit)) ||
        !acquire(exchange, &http->callers[queue], &exchange->caller_permit)) {
        return false;
    }
    exchange->link.tunnel = tunnel_open(http->bridge, &exchange->pass.who, exchange->peer,
                                        !exchange->is_rest, exchange->is_connection_exempt);
    return true;
}

void http_close_link(struct exchange *exchange) {
    link_close(&exchange->link);
    release(&exchange->caller_permit);
    release(&exchange->session_permit);
}

bool http_become_stream(struct exchange *exchange) {
    const struct http *http = exchange->http;
    if (!fair_share_allows_transient(STREAMS_MAX, http->n_streams,
                                     http->shares[exchange->connection->share].n_streams)) {
        return refuse_busy(
            exchange,
            "this project has its fair share of the node's 10000 event streams; use another node");
    }
    release(&exchange->permit);
    release(&exchange->caller_permit);
    release(&exchange->session_permit);
    http_release_bulk_slot(exchange);
    /* A stream may last for days. Its session is charged for any commands that remain. */
    struct http_connection *connection = exchange->connection;
    size_t head_size = http_parser_head_size(connection->parser);
    if (connection->held > head_size) {
        set_reserved_bytes(connection, head_size);
    }
    set_work(connection, HTTP_WORK_STREAM);
    return true;
}

void http_end_request(struct exchange *exchange) {
    http_close_link(exchange);
    release(&exchange->permit);
    http_release_bulk_slot(exchange);
    http_release(exchange->connection);
    exchange->connection->is_evicted = false;
    http_memory_set_owner(exchange->connection, (struct slice){0});
}
