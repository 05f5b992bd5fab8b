#include "client/src/resolve.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/src/client.h"

enum { DNS_CACHE_TTL_MS = 30000, ADDRESSES_MAX = 8 };

struct resolution {
    struct list_node link; /* in client->resolved, protected by the client's mutex */
    ikv_client *client;    /* holds a reference, because the lookup may outlive ikv_close() */
    struct node *node;     /* NULL if the lookup was abandoned; loop thread only */
    char host[URL_HOST_SIZE];
    char port[8];
    struct sockaddr_storage addresses[ADDRESSES_MAX];
    unsigned n_addresses;
    int error;
};

_Static_assert(offsetof(struct resolution, link) == 0, "client_free() frees it by its link");

static unsigned copy_addresses(const struct addrinfo *list, struct sockaddr_storage *addresses) {
    unsigned n = 0;
    for (const struct addrinfo *at = list; at != NULL && n < ADDRESSES_MAX; at = at->ai_next) {
        if (at->ai_addrlen <= sizeof addresses[n]) {
            memset(&addresses[n], 0, sizeof addresses[n]);
            memcpy(&addresses[n++], at->ai_addr, at->ai_addrlen);
        }
    }
    return n;
}

static unsigned look_up(const char *host, const char *port, int flags,
                        struct sockaddr_storage *addresses, int *error) {
    struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = flags};
    struct addrinfo *list = NULL;
    *error = getaddrinfo(host, port, &hints, &list);
    if (*error != 0) {
        return 0;
    }
    unsigned n = copy_addresses(list, addresses);
    freeaddrinfo(list);
    return n;
}

static void *run_lookup(void *data) {
    struct resolution *resolution = data;
    ikv_client *client = resolution->client;
    resolution->n_addresses = look_up(resolution->host, resolution->port, AI_NUMERICSERV,
                                      resolution->addresses, &resolution->error);
    pthread_mutex_lock(&client->mutex);
    list_push(&client->resolved, &resolution->link);
    client_wake(client);
    pthread_mutex_unlock(&client->mutex);
    client_unref(client);
    return NULL;
}

static enum resolve_status start_lookup(struct node *node, const char *port) {
    struct resolution *resolution = calloc(1, sizeof *resolution);
    if (resolution == NULL) {
        return RESOLVE_FAILED;
    }
    list_init(&resolution->link);
    resolution->client = node->client;
    resolution->node = node;
    snprintf(resolution->host, sizeof resolution->host, "%s", node->host);
    snprintf(resolution->port, sizeof resolution->port, "%s", port);
    client_ref(node->client);
    if (!thread_start(NULL, run_lookup, resolution)) {
        client_unref(node->client);
        free(resolution);
        return RESOLVE_FAILED;
    }
    node->resolution = resolution;
    return RESOLVE_STARTED;
}

/* Whether the node's only address has an open connection. Further connections can then use that
 * address while a lookup is slow or fails. */
static bool has_proven_address(const struct node *node) {
    return node->n_addresses == 1 && node->resolved_until_ms != 0 && node->ready != 0;
}

enum resolve_status resolve_node(struct node *node) {
    ikv_client *client = node->client;
    char port[8];
    if (node->n_addresses > 0 && client->now_ms < node->resolved_until_ms) {
        return RESOLVE_DONE;
    }
    snprintf(port, sizeof port, "%u", node->port);
    if (has_proven_address(node)) {
        if (node->resolution == NULL) {
            (void)start_lookup(node, port);
        }
        return RESOLVE_DONE;
    }
    if (node->resolution != NULL) {
        return RESOLVE_STARTED;
    }
    node->n_addresses = look_up(node->host, port, AI_NUMERICHOST | AI_NUMERICSERV, node->addresses,
                                &node->lookup_error);
    if (node->n_addresses > 0) {
        node->resolved_until_ms = UINT64_MAX;
        return RESOLVE_DONE;
    }
    return start_lookup(node, port);
}

/* The CLI and connect() of the Node.js package recognize this message. */
void resolve_describe_delay(const struct node *node, char text[CLIENT_TEXT_SIZE]) {
    snprintf(text, CLIENT_TEXT_SIZE, "%.120s: the DNS lookup is slow; check the name servers",
             node->name);
}

void resolve_abandon(struct node *node) {
    if (node->resolution != NULL) {
        node->resolution->node = NULL;
        node->resolution = NULL;
    }
}

static struct resolution *pop_resolution(ikv_client *client) {
    struct resolution *resolution = NULL;
    pthread_mutex_lock(&client->mutex);
    if (!list_empty(&client->resolved)) {
        resolution = LIST_ENTRY(list_first(&client->resolved), struct resolution, link);
        list_remove(&resolution->link);
    }
    pthread_mutex_unlock(&client->mutex);
    return resolution;
}

/* A new lookup must not send the client back to an address that it has skipped. Returns 0 if the
 * name no longer has the address. */
static unsigned find_address(const struct resolution *resolution, const void *address) {
    for (unsigned i = 0; i < resolution->n_addresses; i++) {
        const void *other = &resolution->addresses[i];
        if (memcmp(other, address, sizeof resolution->addresses[i]) == 0) {
            return i;
        }
    }
    return 0;
}

struct node *resolve_take_answer(ikv_client *client) {
    struct node *node = NULL;
    struct resolution *resolution;
    while (node == NULL && (resolution = pop_resolution(client)) != NULL) {
        node = resolution->node;
        if (node != NULL) {
            node->resolution = NULL;
            if (resolution->n_addresses > 0 || !has_proven_address(node)) {
                node->n_addresses = resolution->n_addresses;
                node->lookup_error = resolution->error;
                node->next_address = find_address(resolution, &node->addresses[node->next_address]);
                memcpy(node->addresses, resolution->addresses, sizeof node->addresses);
            }
            node->resolved_until_ms = client->now_ms + DNS_CACHE_TTL_MS;
        }
        free(resolution);
    }
    return node;
}
