#include "node/http/server/access_policy.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/tls_keys.h"

/* --- names ------------------------------------------------------------------------------------ */

/* Splits "name:port", "[address]:port" and either without a port. */
static struct slice host_of(struct slice text, struct slice *port) {
    *port = text;
    if (text.size == 0) {
        return text;
    }
    const uint8_t *end = text.data[0] == '[' ? memchr(text.data, ']', text.size) : NULL;
    size_t size = end != NULL ? (size_t)(end - text.data) + 1 : 0;
    while (size < text.size && text.data[size] != ':') {
        size++;
    }
    *port = size < text.size ? slice_make(text.data + size + 1, text.size - size - 1)
                             : slice_make(text.data + size, 0);
    struct slice host = slice_make(text.data, size);
    return end != NULL && host.data[host.size - 1] == ']' ? slice_make(host.data + 1, host.size - 2)
                                                          : host;
}

/* Copies a host name in lowercase and without a trailing dot. Returns false if the name is empty,
 * too long or contains a NUL byte. */
static bool normalize_host(struct slice host, char text[CONFIG_HOST_SIZE]) {
    host.size -= host.size > 0 && host.data[host.size - 1] == '.';
    if (host.size == 0 || host.size >= CONFIG_HOST_SIZE ||
        memchr(host.data, '\0', host.size) != NULL) {
        return false;
    }
    for (size_t i = 0; i < host.size; i++) {
        text[i] = (char)ascii_lower(host.data[i]);
    }
    text[host.size] = '\0';
    return true;
}

/* Returns the text after "http://" or "https://", or an empty slice for an origin such as
 * "null". */
static struct slice authority_of(struct slice origin) {
    static const char *const schemes[] = {"http://", "https://"};
    for (size_t i = 0; i < sizeof schemes / sizeof schemes[0]; i++) {
        size_t size = strlen(schemes[i]);
        if (origin.size > size && memcmp(origin.data, schemes[i], size) == 0) {
            return slice_make(origin.data + size, origin.size - size);
        }
    }
    return slice_make(origin.data, 0);
}

static bool is_address(const char *host) {
    struct in6_addr address;
    return inet_pton(AF_INET, host, &address) == 1 || inet_pton(AF_INET6, host, &address) == 1;
}

bool http_host_is_loopback(struct slice host) {
    struct config_address address = {.port = 1};
    return normalize_host(host, address.host) && config_is_loopback(&address);
}

/* Compares IPv6 addresses by value, because browsers normalize their spelling. */
static bool is_same_host(const char *host, const char *other) {
    struct in6_addr address, other_address;
    return strcasecmp(host, other) == 0 || (inet_pton(AF_INET6, host, &address) == 1 &&
                                            inet_pton(AF_INET6, other, &other_address) == 1 &&
                                            memcmp(&address, &other_address, sizeof address) == 0);
}

/* Returns whether the host is a configured name or address of one of the cluster's nodes. */
static bool is_cluster_host(const struct access_policy *policy, const char *host) {
    bool found = is_same_host(host, policy->listen) ||
                 (policy->tls != NULL && tls_keys_have_name(policy->tls, host));
    for (unsigned i = 0; i < policy->n_nodes && !found; i++) {
        const struct policy_node *node = &policy->nodes[i];
        char console[CONFIG_HOST_SIZE];
        struct slice port;
        found = is_same_host(host, node->client) || is_same_host(host, node->peer) ||
                (normalize_host(host_of(authority_of(slice_of(node->console)), &port), console) &&
                 is_same_host(host, console));
    }
    return found;
}

static bool knows_host(const struct access_policy *policy, struct slice host) {
    char text[CONFIG_HOST_SIZE];
    return normalize_host(host, text) &&
           (is_address(text) || http_host_is_loopback(host) || is_cluster_host(policy, text) ||
            is_same_host(text, policy->public_url.host));
}

/* --- origins ---------------------------------------------------------------------------------- */

/* Browsers omit the scheme's default port. */
static struct slice port_or_default(struct slice port, struct slice origin) {
    return port.size > 0 ? port : slice_of(slice_has_prefix(origin, "https:") ? "443" : "80");
}

static bool is_console_port(const struct access_policy *policy, struct slice port) {
    for (unsigned i = 0; i < policy->n_nodes; i++) {
        struct slice own;
        (void)host_of(authority_of(slice_of(policy->nodes[i].console)), &own);
        if (own.size > 0 && slice_equal(own, port)) {
            return true;
        }
    }
    return false;
}

/* Accepts the console of this node, or of another node under one of the cluster's names. A request
 * over loopback may also come from another node's console port on loopback. */
static bool knows_origin(const struct access_policy *policy, const struct http_request *request) {
    struct slice authority = authority_of(request->origin);
    struct slice port, own_port;
    char text[CONFIG_HOST_SIZE];
    if (authority.size == 0 || slice_equal(authority, request->host) ||
        slice_equal_nocase(request->origin, policy->public_url.origin)) {
        return authority.size > 0;
    }
    struct slice host = host_of(authority, &port);
    port = port_or_default(port, request->origin);
    bool both_are_loopback =
        http_host_is_loopback(host) && http_host_is_loopback(host_of(request->host, &own_port));
    return normalize_host(host, text) && is_console_port(policy, port) &&
           (both_are_loopback || is_cluster_host(policy, text));
}

bool http_is_cross_origin(const struct http_request *request) {
    return request->origin.size > 0 && !slice_equal(authority_of(request->origin), request->host);
}

/* --- admission -------------------------------------------------------------------------------- */

static bool is_mutating(const struct http_request *request) {
    return !http_request_is(request, "GET") && !http_request_is(request, "HEAD") &&
           !http_request_is(request, "OPTIONS");
}

static enum policy_verdict refuse_insecure(const struct access_policy *policy,
                                           char message[POLICY_MESSAGE_SIZE]) {
    const char *what = "use https:// at the same port";
    if (!policy->has_auth) {
        what = "set auth = required and tls, or connect from the node's own host or through `ssh "
               "-L 7301:127.0.0.1:7301 HOST`";
    } else if (policy->tls == NULL) {
        what = "set tls and its certificate (docs/security.md), or connect through `ssh -L "
               "7301:127.0.0.1:7301 HOST`";
    }
    snprintf(message, POLICY_MESSAGE_SIZE, "remote access requires authentication and TLS: %s",
             what);
    return POLICY_INSECURE;
}

enum policy_verdict access_policy_check(const struct access_policy *policy,
                                        const struct visitor *visitor,
                                        const struct http_request *request,
                                        char message[POLICY_MESSAGE_SIZE]) {
    struct slice port;
    message[0] = '\0';
    if (!visitor->is_local && !policy->allows_plaintext &&
        (!visitor->has_tls || !policy->has_auth)) {
        return refuse_insecure(policy, message);
    }
    if (!knows_host(policy, host_of(request->host, &port))) {
        snprintf(message, POLICY_MESSAGE_SIZE,
                 "unrecognized Host header: use the node's address, or a name from its `node` line "
                 "or its certificate, or set http_public_url");
        return POLICY_BAD_HOST;
    }
    if (request->origin.data != NULL && !knows_origin(policy, request)) {
        snprintf(message, POLICY_MESSAGE_SIZE,
                 "cross-origin requests are allowed only from this cluster's console");
        return POLICY_BAD_ORIGIN;
    }
    if (is_mutating(request) && !request->has_csrf_header) {
        snprintf(message, POLICY_MESSAGE_SIZE,
                 "requests that change data require the header X-Invoke-KV: 1");
        return POLICY_NO_CSRF_HEADER;
    }
    return POLICY_ALLOWED;
}

void access_policy_set_nodes(struct access_policy *policy, const struct status *status) {
    policy->n_nodes = status->n_nodes;
    for (unsigned i = 0; i < status->n_nodes; i++) {
        const struct status_node *from = &status->nodes[i];
        struct policy_node *to = &policy->nodes[i];
        snprintf(to->client, sizeof to->client, "%s", from->client.host);
        to->client_port = from->client.port;
        to->is_leaving = from->is_leaving;
        snprintf(to->peer, sizeof to->peer, "%s", from->peer.host);
        snprintf(to->console, sizeof to->console, "%s", from->console);
    }
}

/* Content-Security-Policy has no syntax for IPv6 addresses, and browsers ignore sources that
 * contain one. The narrowest source that works is a wildcard host with the node's port. */
void access_policy_write_origins(const struct access_policy *policy, struct buffer *out) {
    for (unsigned i = 0; i < policy->n_nodes; i++) {
        const char *console = policy->nodes[i].console;
        const char *address = strchr(console, '[');
        const char *end = strchr(console, ']');
        if (address != NULL && end != NULL) {
            buffer_printf(out, " %.*s*%s", (int)(address - console), console, end + 1);
        } else if (console[0] != '\0') {
            buffer_printf(out, " %s", console);
        }
    }
}
