/* Tracks the address, connections and recent failures of each node. */
#pragma once

#include <sys/socket.h>

#include "client/src/client.h"
#include "client/src/url.h"

enum { NODE_ERRORS_SIZE = 1024 };

struct node {
    ikv_client *client;
    char host[URL_HOST_SIZE];
    uint16_t port;
    char name[CLIENT_ADDRESS_SIZE];
    uint32_t id;               /* 0 if unknown, as for a seed */
    bool is_member;            /* the node is listed in the latest topology */
    bool is_seed;              /* seeds are never removed from the node list */
    unsigned failures;         /* number of consecutive failures */
    bool failed_permanently;   /* the last attempt failed with an error that a retry cannot fix */
    uint64_t refused_since_ms; /* start of the current run of ECONNREFUSED errors, or 0 */
    uint64_t failed_at_ms;
    char error_text[CLIENT_TEXT_SIZE]; /* the last error; empty if the node works or was never tried
                                        */
    uint64_t usable_at_ms;             /* when the reconnect backoff ends */
    /* After -STALE, the node is not chosen as the nearest until this time. */
    uint64_t stale_until_ms;
    bool probing;
    uint64_t probed_ms; /* when the last probe began */
    struct connection *connections[PURPOSE_COUNT];
    unsigned ready;     /* bit mask of the purposes that have an established connection */
    bool has_connected; /* this address has worked at least once */

    /* For a seed whose address is not in the topology; see tunnel.c. */
    struct {
        uint32_t member_id; /* the member at the other end of the control connection, or 0 */
        bool is_in_use;     /* the control connection carries that member's commands */
        bool is_identifying;
        uint64_t next_identify_ms;
    } tunnel;

    /* The host's addresses, which resolve.c maintains. */
    struct resolution *resolution; /* the DNS lookup in progress, or NULL */
    struct sockaddr_storage addresses[8];
    unsigned n_addresses;
    unsigned next_address;
    uint64_t resolved_until_ms;
    int lookup_error; /* the result of getaddrinfo() */
};

struct node *node_find(ikv_client *client, const char *name);
struct node *node_find_id(ikv_client *client, uint32_t id);
/* Returns the node with this address, adding it if necessary. Returns NULL if the node list is full
 * or memory is exhausted. */
struct node *node_add(ikv_client *client, const struct url_seed *address);
bool node_is_usable(const struct node *node);
/* Returns true if the node has failed, and has completed no handshake since. A refused connection
 * does not count, because the next attempt would not have to wait either. */
bool node_is_unproven(const struct node *node);
/* Returns true if a seed has worked, while no member's address has and at least one has failed. */
bool node_only_seeds_work(const ikv_client *client);
/* Returns a usable node, or NULL. It prefers members unless only seeds work. `excluded_node` is
 * chosen only as a last resort. It is never dereferenced, so it may point to a freed node. */
struct node *node_pick(ikv_client *client, const struct node *excluded_node);
/* Like node_pick(), but keeps returning the same node, so that writes do not overtake each other.
 */
struct node *node_pick_forwarder(ikv_client *client, const struct node *leader);
/* Records a connection or protocol failure and starts a backoff. `refused` means ECONNREFUSED. */
void node_record_failure(struct node *node, int error, bool refused, const char *text);
/* Returns true if the node has refused connections for longer than a restart takes. */
bool node_is_down(const struct node *node);
/* Joins the last error of every node into one message. */
void node_format_errors(const ikv_client *client, char text[NODE_ERRORS_SIZE]);
/* Records that a connection has completed its handshake. */
void node_connection_ready(struct node *node, enum purpose purpose);
/* Records that a connection was closed. `text` is the reason. */
void node_lost_connection(struct node *node, enum purpose purpose, const char *text);
/* Returns true if any node has an established connection. */
bool node_any_is_ready(const ikv_client *client);
/* Returns true if every node has failed permanently or is down. If `waits` is set, a node that is
 * down is still worth retrying, because it may restart. */
bool node_all_failed(const ikv_client *client, bool waits);
/* Returns true if any node has a connection for `purpose`, even one that is still connecting. */
bool node_any_is_connected(const ikv_client *client, enum purpose purpose);
