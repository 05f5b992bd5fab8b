/* Health, figures, the console and its API over HTTP, for load balancers, orchestrators, Prometheus
 * and people:
 *
 *   GET /livez     200 while the process runs
 *   GET /readyz    200, or 503 and a line for each reason; ?format=json for programs
 *   GET /metrics   docs/metrics.md
 *   /api/v1/...    docs/api.md, for those whom doors.h lets in
 *   GET /          the console's page, for the same
 *
 * Each connection has a thread while it is there, so that health is told although the loop is busy,
 * and nothing here holds up the loop. The first three work on copies of what the loop thread
 * publishes. The API gives commands to sessions of its own, which the loop serves like those of
 * clients (link.h).
 *
 * Bounds: HTTP_CONNECTIONS, of which the idle ones make room for new ones; HTTP_REQUESTS of the API
 * and the page at a time; HTTP_STREAMS of events, of which a project has as many at most as are
 * left for the others; HTTP_IDLE_S of silence, and for the head of a request to arrive; memory for
 * bodies and long heads of all connections together.
 *
 * Threads: the functions are for the loop thread. */
#pragma once

#include "base/error.h"
#include "node/config/config.h"

struct audit_log;
struct credentials;
struct http;
struct listener;
struct status;
struct tls_keys;
struct uv_loop_s;

enum {
    HTTP_REQUESTS = 64,
    HTTP_STREAMS = 128,
    HTTP_CONNECTIONS = HTTP_REQUESTS + HTTP_STREAMS + 64,
    HTTP_IDLE_S = 10
};

struct http_options {
    const struct config *config; /* looked at while it opens */
    struct uv_loop_s *loop;
    struct listener *listener;             /* gives sessions to the API; outlives it */
    const struct credentials *credentials; /* until http_set_credentials() */
    struct audit_log *audit;               /* NULL: refusals are not recorded */
    const struct tls_keys *tls;            /* as for clients, NULL: no TLS; until http_set_tls() */
};

/* Port 0 in the address: no HTTP, *http is NULL and the other functions do nothing. Not ready until
 * something was published. */
enum error_code http_open(struct http **http, const struct http_options *options,
                          struct error *error);
/* Takes a copy. */
void http_publish(struct http *http, const struct status *status);
/* New connections use these keys from now on. */
void http_set_tls(struct http *http, const struct tls_keys *keys);
/* Ends all sessions of browsers. */
void http_set_credentials(struct http *http, const struct credentials *credentials);
/* Whether a session was ended here since the last call. */
bool http_has_sign_out(struct http *http);
/* For the report on how this node is, and out of another's: sign_outs.h. */
void http_write_sign_outs(struct http *http, struct buffer *out);
void http_hear_sign_outs(struct http *http, struct slice report);
/* Ends all connections. The loop has to go on for an iteration. */
void http_close(struct http *http);
