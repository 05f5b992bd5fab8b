/* Who may ask over HTTP at all, before it matters who they are: what a browser could be made to
 * send by other sites is turned away. For everything but /livez, /readyz and /metrics.
 *
 * - From other hosts only over TLS, and only where clients must authenticate.
 * - Only by names that are this cluster's own: a name that an attacker points at this address (DNS
 *   rebinding) is none. Addresses are always good.
 * - From pages of this cluster's nodes only, and from programs, which name no origin.
 * - What changes something carries a header that pages of other sites cannot send.
 *
 * Pure. */
#pragma once

#include <stdbool.h>

#include "node/http/server/request.h"
#include "node/metrics/status.h"

/* What this node knows of the cluster's names. */
struct doors {
    bool has_auth;              /* clients must authenticate */
    const struct tls_keys *tls; /* NULL: no TLS */
    char listen[CONFIG_HOST_SIZE];
    struct config_url public_url;
    bool allows_plaintext; /* from other hosts, even without authentication */
    unsigned n_nodes;
    struct door_node {
        char client[CONFIG_HOST_SIZE];
        char peer[CONFIG_HOST_SIZE];
        char console[STATUS_CONSOLE_SIZE];
    } nodes[LIMIT_NODES];
};

struct visitor {
    bool is_local; /* its address is one of this machine's own, loopback */
    bool has_tls;
};

enum door {
    DOOR_OPEN,
    DOOR_INSECURE, /* TLS or authentication is missing */
    DOOR_HOST,     /* the name is not the cluster's */
    DOOR_ORIGIN,   /* a page of another site asks */
    DOOR_MARK      /* X-Invoke-KV is missing */
};

enum { DOOR_WORDS = 512 };

/* `words`: why it stays closed, for people. */
enum door doors_try(const struct doors *doors, const struct visitor *visitor,
                    const struct http_request *request, char words[DOOR_WORDS]);

/* Takes over what the node tells of the others. */
void doors_learn(struct doors *doors, const struct status *status);

/* Whether the page that asks came from another node: then it needs to be told that it may. */
bool doors_is_foreign(const struct http_request *request);

/* Appends the nodes' origins, each behind a blank: for a Content-Security-Policy. */
void doors_write_origins(const struct doors *doors, struct buffer *out);

/* An address of loopback, or a name for it. */
bool doors_is_loopback(struct slice host);
