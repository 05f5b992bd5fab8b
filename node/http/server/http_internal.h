/* Shared by the files that serve HTTP: http.c (life, connections), serve.c (requests), api*.c.
 *
 * Threads: each connection's own, but where it says under mutex. */
#pragma once

#include <arpa/inet.h>
#include <pthread.h>
#include <sys/socket.h>

#include "base/list.h"
#include "node/http/server/doors.h"
#include "node/http/server/gzip.h"
#include "node/http/server/http.h"
#include "node/http/server/link.h"
#include "node/http/server/page.h"
#include "node/http/server/pass.h"
#include "node/http/server/request.h"
#include "node/http/server/sign_outs.h"
#include "node/http/server/wire.h"
#include "node/sessions/metrics.h"

struct exchange;

/* The server reaches the API only through these functions, because the API is built on it. */
struct http_api {
    void (*answer)(struct exchange *exchange);
    /* Returns whether the caller may read metrics, and refuses it otherwise. */
    bool (*may_monitor)(struct exchange *exchange);
    void (*refuse)(struct exchange *exchange, unsigned status, const char *code, const char *words);
};

struct http {
    /* Immutable. */
    struct http_api api;
    int fd;
    pthread_t acceptor;
    struct bridge *bridge;
    struct audit_log *audit;
    char cluster[CONFIG_NAME_SIZE];
    uint32_t node_id;
    uint64_t max_value;
    uint64_t held_max;
    bool is_insecure; /* insecure_listen: whoever reaches the port sees health and figures */

    pthread_mutex_t mutex;
    /* Under mutex. */
    pthread_cond_t is_quiet;      /* the last connection has gone */
    struct list_node connections; /* the one that has had no request for longest first */
    unsigned n_connections;
    unsigned n_requests;
    unsigned n_streams;
    uint64_t held;     /* bytes of bodies and long heads */
    uint64_t start_ms; /* start of the process, since the Unix epoch; 0: not known */
    struct doors doors;
    struct status published;
    struct sign_outs sign_outs;
    bool has_sign_out; /* that other nodes were not told yet */

    struct gzip_time gzip_time;

    pthread_mutex_t search_mutex; /* one search through all projects at a time, whoever asks */
    pthread_mutex_t key_mutex;    /* held for as long as making the key takes */
    /* Under key_mutex. */
    struct credentials credentials;
    bool has_key; /* made of these */
    uint8_t key[PASS_KEY_SIZE];
};

/* What a connection has of those things that http.h bounds. */
enum http_work { HTTP_NOTHING = 0, HTTP_REQUEST, HTTP_STREAM };

struct http_connection {
    struct list_node link;
    struct http *http;
    struct wire wire;
    struct visitor visitor;
    struct sockaddr_storage address;
    char peer[SESSION_ADDRESS_SIZE];
    struct buffer head;    /* of the present request */
    enum http_work work;   /* counted in n_requests or n_streams; under mutex */
    struct buffer project; /* of HTTP_STREAM; under mutex */
    bool has_ended;        /* http_make_room() ended it; under mutex */
    uint64_t held;         /* counted in http->held */
};

/* A request, and its answer. */
struct exchange {
    struct http_connection *connection;
    struct http *http;
    const struct http_request *request;
    const struct api_route *route; /* of the API; NULL: another one */
    struct api_value *asked;       /* what it says for the fields of its route */
    unsigned n_asked;
    unsigned element;  /* of a list in the body, from 1, that is looked at: errors name it */
    struct slice body; /* by http_take_body() */
    bool has_body;
    uint64_t body_read; /* by http_read_body() */
    struct http_reply reply;
    bool keeps_alive;
    bool streams;          /* the head of the answer has left; chunks follow */
    bool has_chunks;       /* else what is sent ends with the connection */
    struct gzip *gzip;     /* of a stream; NULL: what is sent stays as it is */
    bool is_cut;           /* something is missing: the client must not take it for whole */
    bool is_command_error; /* the error comes from the session, which has audited it */
    struct pass pass;
    struct buffer login; /* Basic: user, colon, secret */
    size_t user_size;
    struct link link;
};

/* bounds.c */
/* Room for so many bytes more, until the request is answered. False: others hold too many, and the
 * request must be refused. What it held is theirs at once: else all that grow together could fail.
 */
bool http_hold(struct http_connection *connection, uint64_t size);
/* After the request: gives back all that it took. */
void http_release(struct http_connection *connection);
/* A request for more than health and figures begins. False: as many are under way as may be. */
bool http_begin_request(struct http_connection *connection);
/* That request will last, for the events of a project. False: no more streams for this one now. */
bool http_become_stream(struct http_connection *connection, struct slice project);
/* Under mutex: whether there is room for another connection, for which an idle one may end. */
bool http_make_room(struct http *http);

/* serve.c */
/* Answers one request after the other until the connection ends. */
void http_serve(struct http_connection *connection);
/* Receives the body, `max` bytes at most. False: the reply says why, or the connection ended. */
bool http_take_body(struct exchange *exchange, uint64_t max);
/* A body of any length, read as it comes. False: the reply says why not. */
bool http_begin_body(struct exchange *exchange);
/* The next bytes of it: how many, 0 at its end, negative when it ended too early. */
ssize_t http_read_body(struct exchange *exchange, void *bytes, size_t size);
/* Begins an answer that comes in pieces; status, type and headers are those of the reply. */
void http_begin_stream(struct exchange *exchange);
/* False: the client has gone. */
bool http_stream(struct exchange *exchange, struct slice bytes);

/* figures.c: what /metrics tells of the process, which needs no help of the loop thread. */
/* `start_ms`: since the Unix epoch; `taken_ms`: when the status was, monotonic. */
void figures_gather(struct metrics_process *process, uint64_t start_ms, uint64_t taken_ms);
