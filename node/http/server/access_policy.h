/*
 * Admission checks that precede authentication. They reject requests that another site could make a
 * browser send, and apply to everything except /livez, /readyz and /metrics.
 *
 * Remote clients need TLS, and authentication must be enabled. The Host header must be an IP
 * address or one of the cluster's names, which prevents DNS rebinding. The Origin header must be
 * absent or name one of the cluster's consoles. A request that changes data needs a custom header,
 * which other sites cannot send.
 *
 * No I/O.
 */
#pragma once

#include <stdbool.h>

#include "node/http/server/request.h"
#include "node/metrics/status.h"

/* The settings and host names that the checks use. */
struct access_policy {
    bool has_auth;              /* clients must authenticate */
    const struct tls_keys *tls; /* NULL: no TLS */
    char listen[CONFIG_HOST_SIZE];
    struct config_url public_url;
    bool allows_plaintext; /* from other hosts, even without authentication */
    unsigned n_nodes;
    struct policy_node {
        char client[CONFIG_HOST_SIZE];
        unsigned client_port;
        bool is_leaving;
        char peer[CONFIG_HOST_SIZE];
        char console[STATUS_CONSOLE_SIZE];
    } nodes[LIMIT_NODES];
};

struct visitor {
    bool is_local; /* the client has a loopback address */
    bool has_tls;
};

enum policy_verdict {
    POLICY_ALLOWED,
    POLICY_INSECURE,      /* TLS or authentication is missing */
    POLICY_BAD_HOST,      /* the Host header does not name this cluster */
    POLICY_BAD_ORIGIN,    /* the request comes from another site's page */
    POLICY_NO_CSRF_HEADER /* X-Invoke-KV is missing */
};

enum { POLICY_MESSAGE_SIZE = 512 };

/* If the request is rejected, `message` receives the error message. */
enum policy_verdict access_policy_check(const struct access_policy *policy,
                                        const struct visitor *visitor,
                                        const struct http_request *request,
                                        char message[POLICY_MESSAGE_SIZE]);

/* Copies the addresses of the cluster's nodes from the status. */
void access_policy_set_nodes(struct access_policy *policy, const struct status *status);

/* Returns whether the request is cross-origin, so that its response needs CORS headers. */
bool http_is_cross_origin(const struct http_request *request);

/* Appends the nodes' origins for a Content-Security-Policy, each preceded by a space. */
void access_policy_write_origins(const struct access_policy *policy, struct buffer *out);

/* Returns whether the host is a loopback address or name. */
bool http_host_is_loopback(struct slice host);
