/* What is known of the cluster's nodes. */
#pragma once

#include <sys/socket.h>

#include "client/src/client.h"
#include "client/src/url.h"

enum { NODE_CAUSES_SIZE = 1024 };

struct node {
    ikv_client *client;
    char host[URL_HOST_SIZE];
    uint16_t port;
    char name[CLIENT_NAME_SIZE];
    uint32_t id;               /* 0: a seed whose id is not known */
    bool is_member;            /* stands in the newest topology; all seeds do before there is one */
    bool is_seed;              /* never forgotten */
    unsigned failures;         /* in a row */
    bool refuses;              /* the last attempt ended with what another one will not change */
    uint64_t refused_since_ms; /* nobody has listened there, by all attempts since; 0: one did */
    uint64_t failed_at_ms;
    char cause[CLIENT_TEXT_SIZE]; /* of the last failure; "": it works, or was not tried */
    uint64_t usable_at_ms;        /* backing off until then */
    uint64_t too_old_until_ms;    /* answered -STALE: not the nearest for a while */
    bool probing;
    struct connection *connections[PURPOSE_COUNT];
    unsigned ready; /* purposes whose connection has greeted, one bit each */

    /* Addresses of the host; resolve.c. */
    struct resolution *resolution; /* under way, or NULL */
    struct sockaddr_storage addresses[8];
    unsigned n_addresses;
    unsigned next_address;
    uint64_t resolved_until_ms;
    int lookup_error; /* of getaddrinfo() */
};

struct node *node_find(ikv_client *client, const char *name);
struct node *node_find_id(ikv_client *client, uint32_t id);
/* The node of that address, made if need be; NULL when there are too many, or no memory. */
struct node *node_add(ikv_client *client, const struct url_seed *address);
bool node_is_usable(const struct node *node);
/* Some usable member (else seed), or NULL; `not_this` only when there is no other. It may be gone.
 */
struct node *node_pick(ikv_client *client, const struct node *not_this);
/* It could not be connected to, or did not speak the protocol. `refused`: nobody listens there. */
void node_penalise(struct node *node, int error, bool refused, const char *text);
/* Whether nobody has listened there for longer than a restart takes. */
bool node_is_down(const struct node *node);
/* Why the nodes cannot be used: each one's cause, behind the other. */
void node_tell_causes(const ikv_client *client, char text[NODE_CAUSES_SIZE]);
/* The connection for the purpose has greeted. */
void node_greeted(struct node *node, enum purpose purpose);
/* The connection for the purpose is closed; `text` tells why. */
void node_lost_connection(struct node *node, enum purpose purpose, const char *text);
/* Whether a connection to any node has greeted. */
bool node_any_is_ready(const ikv_client *client);
/* Whether there is no node left that is worth another attempt. `waits`: one that is down may come
 * back. */
bool node_all_refuse(const ikv_client *client, bool waits);
/* Whether any node has a connection for the purpose, greeted or not. */
bool node_any_is_connected(const ikv_client *client, enum purpose purpose);
