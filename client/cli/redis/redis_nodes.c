#include "client/cli/redis/redis_nodes.h"

#include <stdio.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "client/cli/redis/redis_pager.h"

enum { REDIS_SLOTS = 16384, PRIMARIES_MAX = 1000 };

/* DBSIZE fails while the server is loading its data. */
static enum error_code open_node(struct redis_node *node, const char *pattern,
                                 struct error *error) {
    redis_source_close(&node->source);
    enum error_code code = redis_source_open(&node->source, &node->url, pattern, error);
    code = code == ERROR_NONE ? redis_source_count(&node->source, &node->n_keys, error) : code;
    if (code == ERROR_NONE) {
        struct buffer info = redis_info(&node->source, "server");
        slice_to_text(redis_info_field(&info, "run_id"), node->run_id, sizeof node->run_id);
        buffer_free(&info);
    }
    return code;
}

static bool has_tls_failed(const struct redis_node *node, enum error_code code) {
    return code == ERROR_IO && node->source.data.tls != NULL;
}

/* --- the layout of a cluster ------------------------------------------------------------------ */

/* CLUSTER SLOTS returns [first slot, last slot, [host, port, ID], replicas ...] for each range. */
static uint64_t hash_layout(const redisReply *ranges) {
    uint64_t hash = 0;
    for (size_t i = 0; i < ranges->elements; i++) {
        const redisReply *range = ranges->element[i];
        uint64_t bounds = (uint64_t)pager_element(range, 0)->integer << 16 |
                          (uint64_t)pager_element(range, 1)->integer;
        struct slice id = redis_text(pager_element(pager_element(range, 2), 2));
        hash += XXH64(id.data, id.size, bounds);
    }
    return hash;
}

static bool add_range(struct redis_nodes *nodes, const struct redis_url *seed,
                      const redisReply *range) {
    const redisReply *primary = pager_element(range, 2);
    int64_t first = pager_element(range, 0)->integer, last = pager_element(range, 1)->integer;
    struct slice host = redis_text(pager_element(primary, 0));
    struct redis_url url = *seed;
    if (host.size > 0) { /* Otherwise the node is at the host through which it was found. */
        slice_to_text(host, url.host, sizeof url.host);
        url.is_socket = false;
    }
    url.port = (uint16_t)pager_element(primary, 1)->integer;
    url.tls_name = NULL;
    snprintf(url.label, sizeof url.label, "%s:%u", url.host, url.port);
    size_t i = 0;
    while (i < nodes->count && strcmp(nodes->all[i].url.label, url.label) != 0) {
        i++;
    }
    if (first < 0 || last < first || last >= REDIS_SLOTS || i == PRIMARIES_MAX) {
        return false;
    }
    if (i == nodes->count) {
        nodes->all[nodes->count++] = (struct redis_node){.url = url, .slot = (unsigned)first};
    }
    for (int64_t slot = first; slot <= last; slot++) {
        nodes->owners[slot] = (uint16_t)i;
    }
    return true;
}

static enum error_code find_primaries(struct redis_nodes *nodes, struct redis_node *seed,
                                      struct error *error) {
    redisReply *ranges = NULL;
    enum error_code code = redis_client_call(&seed->source.data, "CLUSTER SLOTS", &ranges, error);
    if (code != ERROR_NONE) {
        return code;
    }
    nodes->all = mem_zalloc(PRIMARIES_MAX, sizeof *nodes->all);
    nodes->owners = mem_zalloc(REDIS_SLOTS, sizeof *nodes->owners);
    nodes->layout = hash_layout(ranges);
    bool is_valid = ranges->elements > 0;
    for (size_t i = 0; i < ranges->elements && is_valid; i++) {
        is_valid = add_range(nodes, &seed->url, ranges->element[i]);
    }
    freeReplyObject(ranges);
    return is_valid ? ERROR_NONE
                    : error_set(error, ERROR_IO, "CLUSTER SLOTS does not list 1 to %d primaries",
                                PRIMARIES_MAX);
}

/* Only the two nodes of a slot's migration know about it, and only CLUSTER NODES shows it. */
static enum error_code check_node(struct redis_client *client, uint64_t layout,
                                  struct error *error) {
    redisReply *ranges = NULL, *list = NULL;
    enum error_code code = redis_client_call(client, "CLUSTER NODES", &list, error);
    code = code == ERROR_NONE ? redis_client_call(client, "CLUSTER SLOTS", &ranges, error) : code;
    if (code == ERROR_NONE &&
        (hash_layout(ranges) != layout || list->str == NULL || strstr(list->str, "->-") != NULL)) {
        client->is_misrouted = true;
        code =
            error_set(error, ERROR_IO,
                      "slots of the Redis Cluster are moving because of a resharding or failover");
    }
    freeReplyObject(ranges);
    freeReplyObject(list);
    return code;
}

enum error_code redis_nodes_check(struct redis_nodes *nodes, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; nodes->owners != NULL && i < nodes->count && code == ERROR_NONE; i++) {
        code = check_node(&nodes->all[i].source.data, nodes->layout, error);
    }
    return code;
}

/* --- replicas --------------------------------------------------------------------------------- */

enum error_code redis_nodes_read_links(struct redis_nodes *nodes, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < nodes->count && code == ERROR_NONE; i++) {
        code = redis_source_read_link(&nodes->all[i].source, &nodes->all[i].link, error);
    }
    return code;
}

const struct redis_node *redis_nodes_find_stale(const struct redis_nodes *nodes) {
    REDIS_NODES_EACH(node, nodes) {
        if (node->link.state == LINK_DOWN) {
            return node;
        }
    }
    return NULL;
}

/* --- open and close --------------------------------------------------------------------------- */

/* A primary that has just restarted accepts connections, but refuses keys for a while. */
static enum error_code check_serving(struct redis_client *client, struct error *error) {
    redisReply *info = NULL;
    enum error_code code = redis_client_call(client, "CLUSTER INFO", &info, error);
    if (code == ERROR_NONE && info->str != NULL &&
        strstr(info->str, "cluster_state:fail") != NULL) {
        code = error_set(error, ERROR_IO, "its cluster_state is fail");
    }
    freeReplyObject(info);
    return code;
}

static enum error_code open_primaries(struct redis_nodes *nodes,
                                      const struct redis_selection *selection,
                                      struct redis_node *seed, struct error *error) {
    struct error cause = {0};
    struct redis_node *node = seed;
    enum error_code code = find_primaries(nodes, seed, &cause);
    for (size_t i = 0; i < nodes->count && code == ERROR_NONE; i++) {
        node = &nodes->all[i];
        code = open_node(node, selection->pattern, &cause);
        /* Nodes often announce addresses, and share a certificate for the name in the URL. */
        if (has_tls_failed(node, code)) {
            node->url.tls_name = selection->url.host;
            code = open_node(node, selection->pattern, &cause);
        }
        code = code == ERROR_NONE ? check_serving(&node->source.data, &cause) : code;
    }
    return code == ERROR_NONE ? redis_nodes_check(nodes, error)
                              : error_set(error, code,
                                          "cannot read the whole Redis Cluster (--single-node "
                                          "reads one primary): %s: %s",
                                          node->url.label, cause.message);
}

enum error_code redis_nodes_open(struct redis_nodes *nodes, const struct redis_selection *selection,
                                 const struct redis_url *seed, struct error *error) {
    struct redis_node first = {.url = *seed};
    enum error_code code = open_node(&first, selection->pattern, error);
    if (has_tls_failed(&first, code) && seed->cert_file == NULL &&
        selection->spare_cert_file != NULL) {
        first.url.cert_file = selection->spare_cert_file;
        first.url.key_file = selection->spare_key_file;
        code = open_node(&first, selection->pattern, error);
    }
    *nodes = (struct redis_nodes){.is_cluster = code == ERROR_NONE &&
                                                redis_source_is_cluster_node(&first.source)};
    if (nodes->is_cluster && !selection->is_single_node) {
        code = open_primaries(nodes, selection, &first, error);
        redis_source_close(&first.source);
    } else {
        nodes->all = mem_alloc(sizeof first);
        nodes->all[nodes->count++] = first;
    }
    return code;
}

void redis_nodes_close(struct redis_nodes *nodes) {
    REDIS_NODES_EACH(node, nodes) {
        redis_source_close(&node->source);
    }
    mem_free(nodes->all);
    mem_free(nodes->owners);
    *nodes = (struct redis_nodes){0};
}

bool redis_nodes_are_lost(const struct redis_nodes *nodes) {
    bool is_lost = false;
    REDIS_NODES_EACH(node, nodes) {
        is_lost |= node->source.data.is_lost || node->source.feed.is_lost ||
                   (node->source.data.is_misrouted && nodes->owners != NULL);
    }
    return is_lost;
}
