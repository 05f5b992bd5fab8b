#include "client/cli/cluster/gather.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "os/clock.h"

enum { NODE_TIMEOUT_MS = 2000 /* a slower node is treated as down */ };

struct gathering {
    struct cluster_info *cluster;
    pthread_mutex_t mutex;
    pthread_cond_t answered;
    unsigned n_unanswered;
    bool is_refused;      /* the user lacks permission */
    bool accepts_relayed; /* accept reports that a node relays for its peers */
};

/* A health request to one node, or to any node. */
struct query {
    struct gathering *gathering;
    struct node_info *node; /* NULL: any */
    bool is_queried;
};

/* --- answers ---------------------------------------------------------------------------------- */

/* Uses the node ID in the report, because an unexpected node may have answered at the address. */
static void parse_text(const struct cluster_info *cluster, struct slice text, bool is_reached) {
    struct node_info *fresh = mem_zalloc(1, sizeof *fresh);
    node_info_parse(fresh, text);
    struct node_info *node = cluster_find_node(cluster, fresh->id);
    if (node != NULL) {
        fresh->is_up = true;
        fresh->is_reached = is_reached;
        memcpy(fresh->address, node->address, sizeof fresh->address);
        memcpy(fresh->reason, node->reason, sizeof fresh->reason);
        node_info_free(node);
        *node = *fresh;
    } else {
        node_info_free(fresh);
    }
    mem_free(fresh);
}

/* Processes a CLUSTER HEALTH reply. A node's direct answer takes precedence over relayed
 * reports. */
static void parse_health(const struct gathering *gathering, const ikv_value *value) {
    const struct cluster_info *cluster = gathering->cluster;
    const ikv_value *nodes = cli_field(value, "nodes");
    uint64_t self = cli_field_number(value, "self");
    for (size_t i = 0; nodes != NULL && nodes->type == IKV_ARRAY && i < nodes->size; i++) {
        const ikv_value *report = cli_field(&nodes->elements[i], "report");
        const ikv_value *age = cli_field(&nodes->elements[i], "age_ms");
        uint64_t id = cli_field_number(&nodes->elements[i], "id");
        const struct node_info *node = cluster_find_node(cluster, id);
        int64_t age_ms = -1;
        bool is_fresh = report != NULL && age != NULL && cli_number(age, &age_ms) && age_ms >= 0 &&
                        age_ms <= GATHER_MAX_AGE_MS;
        if (is_fresh && node != NULL && !node->is_reached &&
            (id == self || gathering->accepts_relayed)) {
            parse_text(cluster, cli_slice(report), id == self);
        }
    }
}

/* --- asking ----------------------------------------------------------------------------------- */

static void record_failure(struct query *query, int error, const char *reply_text) {
    struct node_info *node = query->node;
    query->gathering->is_refused |= error == IKV_ERR_PERMISSION;
    if (node != NULL) {
        snprintf(node->reason, sizeof node->reason, "%s",
                 reply_text[0] != '\0' ? reply_text : ikv_strerror(error));
    }
}

static void on_reply(void *data, ikv_reply *reply) {
    struct query *query = data;
    struct gathering *gathering = query->gathering;
    int error = ikv_reply_error(reply);
    pthread_mutex_lock(&gathering->mutex);
    if (error == IKV_OK) {
        parse_health(gathering, ikv_reply_value(reply));
    } else {
        record_failure(query, error, ikv_reply_message(reply));
    }
    gathering->n_unanswered--;
    pthread_cond_signal(&gathering->answered);
    pthread_mutex_unlock(&gathering->mutex);
}

/* Sends all requests with `is_queried` concurrently, and waits for the replies. */
static void send_queries(struct cli *cli, struct gathering *gathering, struct query *queries) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("HEALTH")};
    unsigned n = gathering->cluster->n_nodes + 1;
    int64_t timeout_ms =
        cli->connection.timeout_ms < NODE_TIMEOUT_MS ? cli->connection.timeout_ms : NODE_TIMEOUT_MS;
    /* The lock is held while sending, because a reply can update nodes that were not asked yet. */
    pthread_mutex_lock(&gathering->mutex);
    for (unsigned i = 0; i < n; i++) {
        const char *address = queries[i].node != NULL ? queries[i].node->address : NULL;
        int error = queries[i].is_queried
                        ? ikv_node_command_async(cli->client, address, 2, words,
                                                 (uint32_t)timeout_ms, on_reply, &queries[i])
                        : IKV_OK;
        if (error != IKV_OK) {
            record_failure(&queries[i], error, "");
        }
        gathering->n_unanswered += queries[i].is_queried && error == IKV_OK;
    }
    while (gathering->n_unanswered > 0) {
        pthread_cond_wait(&gathering->answered, &gathering->mutex);
    }
    pthread_mutex_unlock(&gathering->mutex);
}

/* --- the cluster ------------------------------------------------------------------------------ */

/* A node as CLUSTER TOPOLOGY lists it. */
struct listed {
    int64_t id;
    struct slice host;
    int64_t port;
};

/* Parses an array of [id, host, port, alive], and appends it to the *n nodes in `list`. */
static bool list_nodes(const ikv_value *nodes, struct listed list[INFO_NODES], unsigned *n) {
    if (nodes == NULL || nodes->type != IKV_ARRAY || nodes->size == 0 ||
        nodes->size > INFO_NODES - *n) {
        return false;
    }
    for (size_t i = 0; i < nodes->size; i++) {
        const ikv_value *fields = &nodes->elements[i];
        struct listed *node = &list[(*n)++];
        if (fields->type != IKV_ARRAY || fields->size < 3 ||
            !cli_number(&fields->elements[0], &node->id) ||
            !cli_number(&fields->elements[2], &node->port)) {
            return false;
        }
        node->host = cli_slice(&fields->elements[1]);
    }
    return true;
}

static int compare_listed(const void *a, const void *b) {
    const struct listed *first = a;
    const struct listed *second = b;
    return (first->id > second->id) - (first->id < second->id);
}

static bool parse_nodes(struct cluster_info *cluster, const ikv_value *map) {
    const ikv_value *more = cli_field(map, "more_nodes");
    struct listed list[INFO_NODES];
    unsigned n = 0;
    if (!list_nodes(cli_field(map, "nodes"), list, &n) ||
        (more != NULL && !list_nodes(more, list, &n))) {
        return false;
    }
    if (more != NULL) { /* this form of the reply lists leaders first */
        qsort(list, n, sizeof list[0], compare_listed);
    }
    cluster->nodes = mem_zalloc(n, sizeof *cluster->nodes);
    cluster->n_nodes = n;
    for (unsigned i = 0; i < n; i++) {
        struct node_info *node = &cluster->nodes[i];
        struct slice host = list[i].host;
        bool is_ipv6 = host.size > 0 && memchr(host.data, ':', host.size) != NULL;
        node->id = (uint64_t)list[i].id;
        snprintf(node->address, sizeof node->address, "%s%.*s%s:%" PRId64, is_ipv6 ? "[" : "",
                 (int)(host.size < 200 ? host.size : 200), (const char *)host.data,
                 is_ipv6 ? "]" : "", list[i].port);
    }
    return true;
}

bool cluster_parse_topology(struct cluster_info *cluster, const ikv_value *map) {
    const ikv_value *name = cli_field(map, "cluster");
    uint64_t n_shards = cli_field_number(map, "shards");
    if (name == NULL || n_shards == 0 || n_shards > INFO_SHARDS || !parse_nodes(cluster, map)) {
        return false;
    }
    struct slice text = cli_slice(name);
    snprintf(cluster->name, sizeof cluster->name, "%.*s", (int)(text.size < 200 ? text.size : 200),
             (const char *)text.data);
    cluster->n_shards = (unsigned)n_shards;
    return true;
}

static int fetch_topology(struct cli *cli, struct cluster_info *cluster) {
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("TOPOLOGY")};
    ikv_reply *reply = NULL;
    int code = cli_call_node(cli, 2, words, &reply);
    if (code == EXIT_OK && !cluster_parse_topology(cluster, ikv_reply_value(reply))) {
        code = cli_fail(cli, EXIT_UNREACHABLE, "unexpected reply to CLUSTER TOPOLOGY");
    }
    ikv_reply_free(reply);
    return code;
}

/* Asks each node for its own report, and then asks the others about any unreachable node. Returns
 * false if the user lacks permission. */
static bool query_nodes(struct cli *cli, struct cluster_info *cluster) {
    struct gathering gathering = {.cluster = cluster};
    struct query queries[INFO_NODES + 1];
    unsigned n_reached = 0;
    pthread_mutex_init(&gathering.mutex, NULL);
    pthread_cond_init(&gathering.answered, NULL);
    for (unsigned i = 0; i <= cluster->n_nodes; i++) {
        struct node_info *node = i < cluster->n_nodes ? &cluster->nodes[i] : NULL;
        queries[i] = (struct query){
            .gathering = &gathering, .node = node, .is_queried = i < cluster->n_nodes};
    }
    send_queries(cli, &gathering, queries);
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        struct node_info *node = &cluster->nodes[i];
        n_reached += node->is_reached;
        queries[i].is_queried = node->is_reached;
    }
    if (n_reached < cluster->n_nodes) {
        queries[cluster->n_nodes].is_queried = n_reached == 0;
        gathering.accepts_relayed = true; /* reports relayed before the wait are stale */
        send_queries(cli, &gathering, queries);
    }
    pthread_cond_destroy(&gathering.answered);
    pthread_mutex_destroy(&gathering.mutex);
    return !gathering.is_refused;
}

int cluster_gather(struct cli *cli, struct cluster_info *cluster) {
    *cluster = (struct cluster_info){.now_s = (uint64_t)clock_wall_s()};
    int code = fetch_topology(cli, cluster);
    if (code == EXIT_OK && !query_nodes(cli, cluster)) {
        code = cli_fail(
            cli, EXIT_REFUSED,
            "a project token cannot read the cluster status; use --user and --secret-file");
    }
    cluster_count_shards(cluster, cluster->n_shards); /* the topology has only the initial shards */
    return code;
}

bool cluster_is_non_member(const struct cluster_info *cluster, const struct node_info *node) {
    const struct node_info *leader = cluster_leader(cluster, 0);
    return leader != NULL && node_info_shard(leader, 0)->n_members > 0 &&
           cluster_member(cluster, 0, node->id) == NULL;
}

/* The node's own report is not enough, because a removed node keeps naming its last leader. */
bool cluster_can_accept_command(const struct cluster_info *cluster, const struct node_info *node) {
    bool is_led = cluster_leader(cluster, 0) != NULL || cluster_has_unseen_leader(cluster, 0);
    return node->is_reached && node_info_shard(node, 0)->leader != 0 && is_led &&
           !cluster_is_non_member(cluster, node);
}

static enum membership membership_of(const struct cluster_info *cluster,
                                     const struct shard_info *shard,
                                     const struct member_info *member) {
    enum { LAG_MAX = 1000 };
    if (member->votes) {
        return MEMBERSHIP_VOTER;
    }
    /* A member with an empty log may have just been added again. */
    if (member->behind > LAG_MAX || member->behind >= shard->commit) {
        return MEMBERSHIP_LEARNER;
    }
    return cluster_is_read_replica(cluster, member->id) ? MEMBERSHIP_READ_REPLICA
           : member->is_copy                            ? MEMBERSHIP_ROOT_NON_VOTER
                                                        : MEMBERSHIP_LEARNER;
}

bool cluster_membership(const struct cluster_info *cluster, unsigned shard, uint64_t id,
                        enum membership *state) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    const struct member_info *member = cluster_member(cluster, shard, id);
    *state = member != NULL ? membership_of(cluster, node_info_shard(leader, shard), member)
                            : MEMBERSHIP_NONE;
    return leader != NULL && node_info_shard(leader, shard)->n_members > 0 &&
           !node_info_shard(leader, shard)->is_changing;
}
