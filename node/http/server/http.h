/* The HTTP server:
 *
 *   /livez, /readyz, /metrics   docs/metrics.md
 *   /api/v1/...                 docs/api.md
 *   GET /                       the console
 *   other paths                 the Upstash REST protocol, docs/upstash.md
 *
 * One thread with its own event loop serves all connections (loop_uv.c), so HTTP clients cannot
 * delay consensus. Health checks and metrics use a copy of the status, so they work while the main
 * loop is busy. Other requests run commands on the main loop through bridge_uv.h.
 *
 * Only the main loop may call these functions. */
#pragma once

#include "base/error.h"
#include "node/config/config.h"

struct audit_log;
struct credentials;
struct http;
struct listener;
struct memory_blame;
struct memory_ledger;
struct session_host;
struct status;
struct tls_keys;
struct uv_loop_s;

struct http_options {
    const struct config *config; /* used only during http_open() */
    struct uv_loop_s *loop;
    struct listener *listener; /* counts the sessions of requests */
    struct session_host *sessions;
    const struct credentials *credentials; /* until http_set_credentials() */
    struct audit_log *audit;               /* NULL: refusals are not recorded */
    const struct tls_keys *tls;            /* NULL without TLS; valid until http_set_tls() */
};

/* If the configured port is 0, HTTP is disabled: *http is NULL and the other functions do nothing.
 * The node is reported as not ready until the first http_publish_status(). */
enum error_code http_open(struct http **http, const struct http_options *options,
                          struct error *error);
/* Copies the status for health checks and metrics. */
void http_publish_status(struct http *http, const struct status *status);
/* Copies the HTTP thread's charges to the node's ledger. Small changes wait until `is_due`. */
void http_report_memory(struct http *http, struct memory_ledger *ledger, bool is_due);
void http_set_blame(struct http *http, const struct memory_blame *blame);
/* New connections use these keys from now on. */
void http_set_tls(struct http *http, const struct tls_keys *keys);
/* Invalidates all console sessions. */
void http_set_credentials(struct http *http, const struct credentials *credentials);
/* Returns whether a console session has signed out on this node since the last call. */
bool http_has_sign_out(struct http *http);
/* These write sign-outs to this node's health report and read them from a peer's; see
 * sign_outs.h. */
void http_write_sign_outs(struct http *http, struct buffer *out);
void http_merge_sign_outs(struct http *http, struct slice report);
/* Refuses new commands. Call it before listener_close(), which waits for those in flight. */
void http_drain(struct http *http, uint64_t grace_ms);
/* Ends all connections, once the listener has closed. The loop must run for another iteration. */
void http_close(struct http *http);
