#include "client/src/node.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/src/backoff.h"

enum {
    BACKOFF_FIRST_MS = 50,
    BACKOFF_MAX_MS = 2000,
    BACKOFF_REFUSED_MS = 500,  /* a lower maximum after ECONNREFUSED, which fails quickly */
    DOWN_MS = 3000,            /* longer than a node takes to restart */
    FAILURE_GAP_MAX_MS = 30000 /* failures that are further apart do not count as consecutive */
};

static void format_name(char name[CLIENT_ADDRESS_SIZE], const char *host, uint16_t port) {
    bool is_ipv6 = strchr(host, ':') != NULL;
    snprintf(name, CLIENT_ADDRESS_SIZE, is_ipv6 ? "[%s]:%u" : "%s:%u", host, port);
}

/* Finds a node by HOST:PORT. Brackets around an IPv6 address are optional. */
struct node *node_find(ikv_client *client, const char *name) {
    for (unsigned i = 0; i < client->n_nodes; i++) {
        struct node *node = client->nodes[i];
        char bare[CLIENT_ADDRESS_SIZE];
        snprintf(bare, sizeof bare, "%s:%u", node->host, node->port);
        if (strcmp(node->name, name) == 0 || strcmp(bare, name) == 0) {
            return node;
        }
    }
    return NULL;
}

struct node *node_find_id(ikv_client *client, uint32_t id) {
    for (unsigned i = 0; i < client->n_nodes; i++) {
        if (client->nodes[i]->id == id && client->nodes[i]->is_member) {
            return client->nodes[i];
        }
    }
    return NULL;
}

struct node *node_add(ikv_client *client, const struct url_seed *address) {
    char name[CLIENT_ADDRESS_SIZE];
    format_name(name, address->host, address->port);
    struct node *node = node_find(client, name);
    if (node != NULL || client->n_nodes == CLIENT_NODES_MAX) {
        return node;
    }
    node = calloc(1, sizeof *node);
    if (node == NULL) {
        return NULL;
    }
    node->client = client;
    node->port = address->port;
    memcpy(node->host, address->host, sizeof node->host);
    memcpy(node->name, name, sizeof node->name);
    client->nodes[client->n_nodes++] = node;
    return node;
}

bool node_is_usable(const struct node *node) {
    return node->client->now_ms >= node->usable_at_ms;
}

bool node_is_unproven(const struct node *node) {
    return node->error_text[0] != '\0' && node->refused_since_ms == 0 &&
           (node->ready & 1U << PURPOSE_CONTROL) == 0;
}

void node_record_failure(struct node *node, int error, bool refused, const char *text) {
    ikv_client *client = node->client;
    uint64_t now_ms = client->now_ms;
    if (!refused) {
        node->refused_since_ms = 0;
    } else if (node->refused_since_ms == 0 || now_ms - node->failed_at_ms > FAILURE_GAP_MAX_MS) {
        node->refused_since_ms = now_ms;
    }
    node->failures++;
    node->failed_at_ms = now_ms;
    node->usable_at_ms = now_ms + backoff_ms(&client->prng, node->failures, BACKOFF_FIRST_MS,
                                             refused ? BACKOFF_REFUSED_MS : BACKOFF_MAX_MS);
    snprintf(node->error_text, sizeof node->error_text, "%s", text);
    client_note_failure(client, error, text);
}

bool node_is_down(const struct node *node) {
    return !node_is_usable(node) && node->refused_since_ms != 0 &&
           node->failed_at_ms - node->refused_since_ms >= DOWN_MS;
}

void node_format_errors(const ikv_client *client, char text[NODE_ERRORS_SIZE]) {
    static const char more[] = "; and others";
    size_t size = 0;
    for (unsigned i = 0; i < client->n_nodes; i++) {
        const char *cause = client->nodes[i]->error_text;
        if (cause[0] == '\0') {
            continue;
        }
        if (size + strlen("; ") + strlen(cause) + sizeof more > NODE_ERRORS_SIZE) {
            snprintf(text + size, NODE_ERRORS_SIZE - size, "%s", more);
            return;
        }
        size += (size_t)snprintf(text + size, NODE_ERRORS_SIZE - size, "%s%s", size > 0 ? "; " : "",
                                 cause);
    }
    if (size == 0) {
        snprintf(text, NODE_ERRORS_SIZE, "%s", client->last_error_text);
    }
}

bool node_only_seeds_work(const ikv_client *client) {
    bool member_failed = false;
    bool seed_worked = false;
    for (unsigned i = 0; i < client->n_nodes; i++) {
        const struct node *node = client->nodes[i];
        if (node->is_member && node->has_connected) {
            return false;
        }
        member_failed = member_failed || (node->is_member && node->failures > 0);
        seed_worked = seed_worked || (node->is_seed && node->has_connected);
    }
    return member_failed && seed_worked;
}

/* Ranks unproven nodes last. Otherwise the preferred kind of node comes first, and connected nodes
 * come first within each kind. */
static int rank(const struct node *node, bool prefers_members) {
    return (node_is_unproven(node) ? 0 : 4) + (node->is_member == prefers_members ? 2 : 0) +
           (node->ready != 0 ? 1 : 0);
}

static struct node *pick_from(ikv_client *client, unsigned first,
                              const struct node *excluded_node) {
    struct node *best = NULL;
    struct node *last_resort = NULL;
    bool prefers_members = !node_only_seeds_work(client);
    for (unsigned i = 0; i < client->n_nodes; i++) {
        struct node *node = client->nodes[(first + i) % client->n_nodes];
        if (!node_is_usable(node)) {
            continue;
        }
        if (node == excluded_node) {
            last_resort = node;
        } else if (best == NULL || rank(node, prefers_members) > rank(best, prefers_members)) {
            best = node;
        }
    }
    return best != NULL ? best : last_resort;
}

struct node *node_pick(ikv_client *client, const struct node *excluded_node) {
    return pick_from(client, client->next_node, excluded_node);
}

struct node *node_pick_forwarder(ikv_client *client, const struct node *leader) {
    return pick_from(client, leader->id, leader);
}

/* --- connections ------------------------------------------------------------------------------ */

void node_connection_ready(struct node *node, enum purpose purpose) {
    if (node->ready == 0 && purpose < PURPOSE_COUNT) {
        client_notify(node->client, IKV_NOTICE_CONNECT, node->name, 0, "");
    }
    node->ready |= purpose < PURPOSE_COUNT ? 1U << purpose : 0; /* watches are not counted */
    node->has_connected = true;
    node->usable_at_ms = 0;
    node->failed_permanently = false;
    node->refused_since_ms = 0;
    node->error_text[0] = '\0';
    node->client->last_error = IKV_OK;
}

bool node_any_is_connected(const ikv_client *client, enum purpose purpose) {
    for (unsigned i = 0; i < client->n_nodes; i++) {
        if (client->nodes[i]->connections[purpose] != NULL) {
            return true;
        }
    }
    return false;
}

bool node_any_is_ready(const ikv_client *client) {
    for (unsigned i = 0; i < client->n_nodes; i++) {
        if (client->nodes[i]->ready != 0) {
            return true;
        }
    }
    return false;
}

bool node_all_failed(const ikv_client *client, bool waits) {
    for (unsigned i = 0; i < client->n_nodes; i++) {
        const struct node *node = client->nodes[i];
        if (!node->failed_permanently && (waits || !node_is_down(node))) {
            return false;
        }
    }
    return client->last_error != IKV_OK;
}

/* If no connection for `purpose` remains, reroutes the requests that wait for the nearest node. */
void node_lost_connection(struct node *node, enum purpose purpose, const char *text) {
    ikv_client *client = node->client;
    bool was_ready = node->ready != 0;
    node->connections[purpose] = NULL;
    node->ready &= ~(1U << purpose);
    if (purpose == PURPOSE_CONTROL) { /* a load balancer may choose another member next time */
        node->tunnel.member_id = 0;
        node->tunnel.is_in_use = false;
    }
    if (was_ready && node->ready == 0) {
        client_notify(client, IKV_NOTICE_DISCONNECT, node->name, 0, text);
    }
    if (client->nearest[purpose] == node) {
        client->nearest[purpose] = NULL;
    }
    if (client->nearest[purpose] == NULL && !node_any_is_connected(client, purpose)) {
        list_splice_tail(&client->to_route, &client->awaiting_nearest[purpose]);
    }
}
