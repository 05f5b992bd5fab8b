/* The servers that hold the keys of a source: one server, or all primaries of a Redis Cluster. */
#pragma once

#include "client/cli/redis/redis_info.h"

/* What the user has asked to read. */
struct redis_selection {
    struct redis_url url;
    const char *pattern; /* may be NULL */
    bool has_all_databases;
    bool is_single_node; /* the other primaries of a Redis Cluster are left out */
    /* This client certificate, if any, is tried when a connection without one fails. */
    const char *spare_cert_file;
    const char *spare_key_file;
};

struct redis_node {
    struct redis_url url;
    struct redis_source source;
    unsigned slot;   /* one that it owns, which identifies its successor after a failover */
    char run_id[64]; /* changes when the server restarts; empty if it is unknown */
    uint64_t n_keys; /* The import maintains these two. */
    uint64_t n_flushes;
    struct redis_link link; /* as of the last redis_nodes_read_links() */
};

/* A zeroed struct is closed. */
struct redis_nodes {
    struct redis_node *all;
    size_t count;
    bool is_cluster;
    uint16_t *owners; /* the node of each slot; NULL unless all primaries are read */
    uint64_t layout;  /* a hash of the slots and their owners */
};

#define REDIS_NODES_EACH(node, nodes)                                                              \
    for (struct redis_node *node = (nodes)->all;                                                   \
         (node) != NULL && (node) < (nodes)->all + (nodes)->count; (node)++)

/* Asks the server at `seed` for the nodes, and connects to each. Close them even after an error. */
enum error_code redis_nodes_open(struct redis_nodes *nodes, const struct redis_selection *selection,
                                 const struct redis_url *seed, struct error *error);
void redis_nodes_close(struct redis_nodes *nodes);
/* Fails if slots have changed their owner or are being moved, so that keys may have been missed. */
enum error_code redis_nodes_check(struct redis_nodes *nodes, struct error *error);
enum error_code redis_nodes_read_links(struct redis_nodes *nodes, struct error *error);
/* Returns a replica whose link to its primary is down, or NULL. */
const struct redis_node *redis_nodes_find_stale(const struct redis_nodes *nodes);
/* Whether a failure has occurred that opening the nodes again may overcome. */
bool redis_nodes_are_lost(const struct redis_nodes *nodes);

static inline struct redis_node *redis_nodes_owner(const struct redis_nodes *nodes, unsigned slot) {
    return &nodes->all[nodes->owners != NULL ? nodes->owners[slot] : 0];
}
