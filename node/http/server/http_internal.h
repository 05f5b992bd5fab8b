/* The state that the files of the HTTP server and the API share. It belongs to the HTTP thread,
 * except where a comment says otherwise. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "node/http/server/access_policy.h"
#include "node/http/server/fiber.h"
#include "node/http/server/gunzip.h"
#include "node/http/server/gzip.h"
#include "node/http/server/http.h"
#include "node/http/server/link.h"
#include "node/http/server/page.h"
#include "node/http/server/parser.h"
#include "node/http/server/pass.h"
#include "node/http/server/sign_outs.h"
#include "node/http/server/socket_uv.h"
#include "node/metrics/metrics.h"
#include "node/sessions/host.h"

enum {
    HTTP_UNRESERVED_BYTES =
        16 * 1024, /* headers and bodies up to this size need no http_reserve_memory() */
    HTTP_RECEIVE_TIMEOUT_MS = 10000, /* for the headers to arrive, and for a pause within a body */
    HTTP_QUEUE_TIMEOUT_MS = 10000,   /* for a request to wait for a permit */
    HTTP_CALLER_BUCKETS = 256,
    HTTP_PROJECT_BUCKETS = 1024
};

/* What the requests of a project use. Projects have one share together only if very many are
 * active. */
struct http_project_share {
    uint32_t project_hash; /* valid while the share has requests or streams */
    uint64_t held;
    unsigned n_requests;
    unsigned n_streams;
    unsigned n_bulk;
    struct semaphore sessions;
    struct semaphore bulk_queue; /* It has no permits; bulk_slots.c wakes each waiter. */
    struct list_node bulk_turn;  /* in http->bulk_turns while bulk_queue has waiters */
    struct list_node evictable;  /* of connections; see eviction.c */
};

struct exchange;

/* The server reaches the API only through these functions, because the API is built on it. */
struct http_api {
    void (*answer)(struct exchange *exchange);
    /* Returns whether a request outside /api/ is meant for the Upstash REST protocol. */
    bool (*is_rest)(const struct http_request *request);
    void (*answer_rest)(struct exchange *exchange);
    /* Returns whether the caller may read metrics, and refuses it otherwise. */
    bool (*may_monitor)(struct exchange *exchange);
    void (*refuse)(struct exchange *exchange, unsigned status, const char *code, const char *words);
};

struct http {
    /* Immutable. */
    struct http_api api;
    struct http_loop *loop;
    struct bridge *bridge;
    struct audit_log *audit;
    const struct project_limits *projects; /* only for project_limits_key() */
    char cluster[CONFIG_NAME_SIZE];
    uint32_t node_id;
    uint64_t max_value;
    uint64_t reserved_bytes_max;
    uint64_t project_reserved_max;
    unsigned max_connections; /* without event streams, which count as RESP connections */
    struct config_ips trusted_proxies;
    bool is_insecure; /* insecure_listen: health and metrics need no credential */

    /* Limits: see bounds.c. */
    unsigned n_requests;
    unsigned n_streams;
    uint64_t held;
    uint64_t body_bytes; /* of all connections */
    unsigned n_bulk;
    unsigned n_extra_bulk;         /* those beyond the first of each share */
    struct list_node bulk_turns;   /* of shares */
    struct list_node bulk_uploads; /* of exchanges that have a slot and wait for their body */
    struct semaphore scrapes;
    struct semaphore searches;
    struct semaphore callers[HTTP_CALLER_BUCKETS];
    struct http_project_share shares[HTTP_PROJECT_BUCKETS];

    struct gzip_budget gzip_budget;
    struct login_cache *logins;
    int64_t date_s;
    char date[64];           /* the Date header for date_s */
    unsigned key_generation; /* of the credentials from which `key` was derived */
    uint8_t key[PASS_KEY_SIZE];

    /* Shared with the main loop. */
    pthread_mutex_t memory_mutex;
    struct memory_ledger memory;        /* protected by memory_mutex; see memory.c */
    _Atomic uint64_t owner_limit_bytes; /* of a strict memory_blame, or else 0 */
    atomic_uint generation;             /* starts at 1, and grows when `credentials` changes */
    pthread_mutex_t mutex;              /* protects the rest */
    struct credentials credentials;
    uint64_t start_ms; /* of the process, since the Unix epoch; 0 if unknown */
    struct access_policy policy;
    struct status published;
    struct sign_outs sign_outs;
    bool has_sign_out; /* which has not been sent to the other nodes yet */
};

enum http_work { HTTP_WORK_NONE, HTTP_WORK_REQUEST, HTTP_WORK_STREAM };

struct http_connection {
    struct http_socket socket;
    struct list_node link;
    struct http *http;
    struct visitor visitor;
    bool is_trusted_proxy;
    char peer[SESSION_ADDRESS_SIZE];
    struct http_parser *parser; /* NULL between requests */
    struct fiber *fiber;        /* NULL until the headers are complete */
    uint64_t until_ms;          /* when to close a connection that has no fiber */
    enum http_work work;
    uint64_t held;              /* its part of http->held */
    unsigned share;             /* an index into http->shares; 0 while the request has no project */
    struct list_node evictable; /* in its share's list during http_wait_evictably() */
    bool is_evicted;            /* The request has lost its reservation or its bulk slot. */
    struct memory_account *account; /* in http->memory */
    uint64_t charged_bytes;
    uint64_t response_bytes; /* the part of it for a response */
    uint64_t body_bytes;     /* see http_memory_update_body() */
};

/* The progress of the body of a request that has a bulk slot; see bulk_slots.c. */
struct bulk_upload {
    struct list_node link;  /* in http->bulk_uploads during a wait */
    uint64_t wait_start_ms; /* of that wait */
    uint64_t waited_ms;     /* in earlier waits since the last progress */
    uint64_t bytes;         /* received since the last progress */
    bool has_lost_slot;
};

/* A request and its response. */
struct exchange {
    struct http_connection *connection;
    struct http *http;
    const struct http_request *request;
    char peer[SESSION_ADDRESS_SIZE]; /* the client, which may be behind a trusted proxy */
    bool is_forwarded;
    bool is_rest;
    struct semaphore *permit;
    struct semaphore *caller_permit;
    struct http_project_share *bulk_share; /* NULL unless the request has a bulk slot */
    struct semaphore *session_permit;
    struct bulk_upload upload;

    const struct api_route *route; /* NULL outside /api/ */
    struct api_value *params;      /* the values of the route's fields */
    unsigned n_params;
    unsigned element;         /* the list element that is being read, from 1, for error messages */
    const char *error_suffix; /* a static text that api_fail() appends to its message, or NULL */

    struct buffer received; /* the decoded body, or its current part */
    size_t received_at;     /* how much of that part http_read_body() has returned */
    struct slice body;      /* set by http_take_body() */
    bool has_body;
    struct gunzip *gunzip; /* NULL unless the body is compressed */

    struct http_reply reply;
    bool keeps_alive;
    size_t early_bytes;    /* how much of the status line has been sent ahead of the response */
    bool streams;          /* the response headers have been sent */
    struct gzip *gzip;     /* NULL unless a stream is compressed */
    bool is_one_reply;     /* The body is the reply to a single command. */
    bool is_truncated;     /* the stream is incomplete, and the client must notice that */
    bool is_command_error; /* the error comes from the session, which has audited it */

    /* The project that the request names. It pays once the caller has authenticated. */
    uint8_t project[LIMIT_PROJECT_NAME];
    size_t project_size;

    struct pass pass;
    struct buffer login; /* the user, a colon and the secret */
    size_t user_size;
    bool may_cache_login;
    bool is_login_cached;
    bool is_connection_exempt; /* see struct session */
    struct link link;
};

/* --- loop_uv.c; the main loop calls these --- */

enum error_code http_loop_start(struct http *http, const struct http_options *options,
                                struct error *error);
/* Sends the responses that are ready, closes all connections and joins the thread. */
void http_loop_stop(struct http *http);

/* --- serve.c --- */

/* Answers the request whose headers have been parsed. Returns false to close the connection. */
bool http_serve(struct http_connection *connection);

/* --- bounds.c; the functions for an exchange write the refusal if they return false --- */

void http_limits_init(struct http *http, const struct config *config);
/* Reserves memory until the response has been sent. On failure, the request must be refused. Its
 * earlier reservations are released at once, so that requests that grow together do not all fail.
 */
bool http_reserve_memory(struct http_connection *connection, uint64_t size);
/* Releases the request's memory reservation, and stops counting it as a concurrent request. */
void http_release(struct http_connection *connection);
/* Admits a request other than a health check or a scrape. */
bool http_begin_request(struct exchange *exchange);
/* Waits for a bulk slot, which the request keeps until http_end_request(). */
bool http_take_bulk_slot(struct exchange *exchange);
/* Waits for a permit, which the request keeps until http_end_request(). */
bool http_take_permit(struct exchange *exchange, struct semaphore *semaphore);
/* Charges the request to the share of a project, whose name is empty if there is none. */
bool http_charge_to_project(struct exchange *exchange, struct slice project);
/* Opens exchange->link as exchange->pass.who. */
bool http_open_link(struct exchange *exchange);
void http_close_link(struct exchange *exchange);
/* Exempts a long-lived event stream from the limits on requests. */
bool http_become_stream(struct exchange *exchange);
void http_end_request(struct exchange *exchange);

/* --- bulk_slots.c --- */

/* Waits for a slot. Returns false if the wait times out or is canceled. */
bool http_acquire_bulk_slot(struct exchange *exchange);
/* Does nothing if the request has no slot. */
void http_release_bulk_slot(struct exchange *exchange);
/* Like http_wait_evictably(), for more of the body. A request that makes no progress can also lose
 * its slot during the wait. It must then end, which upload.has_lost_slot indicates. */
bool http_await_body(struct exchange *exchange, uint64_t until_ms);
/* Counts bytes of the body toward the request's progress. */
void http_count_body(struct exchange *exchange, size_t size);

/* --- eviction.c --- */

/* Like fiber_wait(), for a wait that the client can prolong. It also fails after an eviction. */
bool http_wait_evictably(struct http_connection *connection, uint64_t until_ms);
/* Whether evictions can free `missing_bytes` of the reserved memory, at the expense of projects
 * that hold more than both an equal part and `own_bytes`. */
bool http_can_evict(const struct http *http, uint64_t missing_bytes, uint64_t own_bytes);
/* Ends a request's http_wait_evictably(). The request resumes later. */
void http_evict(struct http_connection *victim);
/* Evicts the next request that http_can_evict() has counted. The caller releases its memory. */
struct http_connection *http_evict_next(struct http *http);

/* --- memory.c --- */

/* Charges for what the connection holds now. */
void http_memory_update(struct http_connection *connection);
/* Charges for the buffer of a large response body. Call it before the fiber yields with such a
 * buffer, and after freeing it. */
void http_memory_update_body(struct exchange *exchange);
/* Moves the connection's charge to a project, or to no project if the name is empty. */
void http_memory_set_owner(struct http_connection *connection, struct slice project);
/* Moves it to exchange->project if the caller has authenticated. */
void http_memory_follow_login(struct exchange *exchange);
void http_memory_release(struct http_connection *connection);
/* Whether the connection's owner, with `size` more bytes, is to blame for a shortage of memory. */
bool http_memory_is_frozen(const struct http_connection *connection, uint64_t size);

/* --- body.c; these write the refusal if they return false --- */

/* Refuses a body that would be stored wrongly: a fragment, or one in an unknown encoding. */
bool http_check_body(struct exchange *exchange);
/* Receives the whole body, which may have `max` bytes after decompression. */
bool http_take_body(struct exchange *exchange, uint64_t max);
/* Prepares to read a body of any length in parts. */
bool http_begin_body(struct exchange *exchange);
/* Returns the number of bytes, 0 at the end, or -1 if the body is malformed or truncated. */
ssize_t http_read_body(struct exchange *exchange, void *bytes, size_t size);

/* --- response.c; these return false if the client has gone --- */

void http_reply_text(struct exchange *exchange, unsigned status, const char *text);
/* Sends the next of the bytes with which every response starts, before its status is known. */
void http_send_early_byte(struct exchange *exchange);
/* Sends the status and headers of exchange->reply. http_stream() sends the body in parts. */
void http_begin_stream(struct exchange *exchange);
bool http_stream(struct exchange *exchange, struct slice bytes);
/* Sends the reply, or the end of the stream. */
bool http_finish_response(struct exchange *exchange);

/* --- half_close.c; these can send the first bytes of the response --- */

/* Whether a blocking command should go on waiting. No event reports a change of the result once the
 * socket has stopped reading. */
bool http_client_is_waiting(struct exchange *exchange);
/* Whether the client is still there to receive popped elements. This can wait for a second. */
bool http_confirm_recipient(struct exchange *exchange);

/* --- events.c --- */

/* Starts a response of server-sent events. Returns false, with the refusal written, at the limit.
 */
bool http_begin_events(struct exchange *exchange);
/* Waits for the session's next push. Returns false if the client or the session has gone, or at
 * `until_ms` of clock_coarse_ms(). */
bool http_await_event(struct exchange *exchange, uint64_t until_ms, struct slice *push);

/* --- assets.c --- */

struct asset_entry;
/* Returns the console's file at a path such as /app.js, or NULL. */
const struct asset_entry *asset_find(struct slice path);
void asset_answer(struct exchange *exchange, const struct asset_entry *asset);

/* --- process_metrics.c --- */

/* Measures the process without the main loop. `start_ms` is wall time, and `taken_ms` is the
 * monotonic time of the published status. */
void process_metrics_gather(struct metrics_process *process, uint64_t start_ms, uint64_t taken_ms);
