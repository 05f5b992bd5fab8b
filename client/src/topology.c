#include "client/src/topology.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/plural.h"
#include "client/src/backoff.h"
#include "client/src/connection.h"
#include "client/src/project.h"
#include "client/src/resolve.h"
#include "client/src/tunnel.h"
#include "protocol/health/reason.h"

enum {
    REFRESH_FIRST_MS = 50, /* initial delay between queries; grows while leaders are missing */
    REFRESH_MAX_MS = 2000,
    REFRESH_FIRST_MAX_MS = 500,  /* maximum delay until the first topology has arrived */
    REFRESH_LEADERLESS_MS = 500, /* maximum delay while a shard has no leader */
    PARALLEL_QUERIES_MAX = 8     /* number of seeds queried in parallel for the first topology */
};

/* --- parsing ---------------------------------------------------------------------------------- */

static bool parse_node(const ikv_value *value, struct topology_node *node) {
    int64_t id;
    int64_t port;
    if (value->type != IKV_ARRAY || value->size < 3 || !value_number(&value->elements[0], &id) ||
        !value_number(&value->elements[2], &port) || id < 1 || id > UINT32_MAX || port < 1 ||
        port > 65535) {
        return false;
    }
    const ikv_value *host = &value->elements[1];
    if (host->type != IKV_STRING || host->size < 1 || host->size >= URL_HOST_SIZE ||
        memchr(host->data, '\0', host->size) != NULL) {
        return false;
    }
    node->id = (uint32_t)id;
    node->address.port = (uint16_t)port;
    memcpy(node->address.host, host->data, host->size);
    node->address.host[host->size] = '\0';
    return true;
}

/* Appends the parsed nodes to `nodes` and increases *n_nodes. */
static bool parse_nodes(const ikv_value *value, struct topology_node nodes[CLIENT_NODES_MAX],
                        unsigned *n_nodes) {
    if (value == NULL || value->type != IKV_ARRAY || value->size < 1 ||
        value->size > CLIENT_NODES_MAX - *n_nodes) {
        return false;
    }
    for (size_t i = 0; i < value->size; i++) {
        if (!parse_node(&value->elements[i], &nodes[*n_nodes + i])) {
            return false;
        }
    }
    *n_nodes += (unsigned)value->size;
    return true;
}

static bool parse_leaders(const ikv_value *value, struct topology *topology) {
    if (value == NULL || value->type != IKV_ARRAY || value->size != topology->n_shards) {
        return false;
    }
    for (size_t i = 0; i < value->size; i++) {
        int64_t id;
        if (!value_number(&value->elements[i], &id) || id < 0 || id > UINT32_MAX) {
            return false;
        }
        topology->leaders[i] = (uint32_t)id;
    }
    return true;
}

/* Parses [parent, first slot, last slot, leader] and adds the child shard. */
static bool parse_split(const ikv_value *value, struct topology *topology) {
    const int64_t max_values[] = {topology->n_shards - 1, SLOT_COUNT - 1, SLOT_COUNT - 1,
                                  UINT32_MAX};
    int64_t numbers[4];
    if (value->type != IKV_ARRAY || value->size < 4) {
        return false;
    }
    for (unsigned i = 0; i < 4; i++) {
        if (!value_number(&value->elements[i], &numbers[i]) || numbers[i] < 0 ||
            numbers[i] > max_values[i]) {
            return false;
        }
    }
    /* The server reports only completed splits. The client does not need their real log index. */
    topology->slots.splits[topology->slots.n_splits++] =
        (struct split){.parent = (uint16_t)numbers[0],
                       .first = (uint16_t)numbers[1],
                       .last = (uint16_t)numbers[2],
                       .index = 1};
    topology->leaders[topology->n_shards++] = (uint32_t)numbers[3];
    return true;
}

/* Avoids slot_map_record_split(), which aborts the process if it runs out of memory. */
static bool parse_splits(const ikv_value *value, struct topology *topology) {
    if (value->type != IKV_ARRAY || value->size > CLIENT_SHARDS_MAX - topology->n_shards) {
        return false;
    }
    topology->slots.splits = calloc(value->size + 1, sizeof(struct split));
    bool is_valid = topology->slots.splits != NULL;
    for (size_t i = 0; i < value->size && is_valid; i++) {
        is_valid = parse_split(&value->elements[i], topology);
    }
    if (!is_valid) {
        topology_free(topology);
    }
    return is_valid;
}

void topology_free(struct topology *topology) {
    free(topology->slots.splits);
    topology->slots = (struct slot_map){.n_bootstrap_shards = topology->slots.n_bootstrap_shards};
}

bool topology_parse(const ikv_value *value, struct topology *topology,
                    struct topology_node nodes[CLIENT_NODES_MAX], unsigned *n_nodes) {
    const ikv_value *cluster = value_field(value, "cluster");
    const ikv_value *shards = value_field(value, "shards");
    const ikv_value *more = value_field(value, "more_nodes");
    const ikv_value *splits = value_field(value, "splits");
    int64_t n_shards;
    if (cluster == NULL || cluster->type != IKV_STRING || shards == NULL ||
        !value_number(shards, &n_shards) || n_shards < 1 || n_shards > CLIENT_SHARDS_MAX) {
        return false;
    }
    *topology = (struct topology){.known = true, .n_shards = (unsigned)n_shards};
    topology->slots.n_bootstrap_shards = topology->n_shards;
    snprintf(topology->cluster, sizeof topology->cluster, "%s", cluster->data);
    *n_nodes = 0;
    return parse_nodes(value_field(value, "nodes"), nodes, n_nodes) &&
           (more == NULL || parse_nodes(more, nodes, n_nodes)) &&
           parse_leaders(value_field(value, "leaders"), topology) &&
           (splits == NULL || parse_splits(splits, topology));
}

/* --- updating the cache ----------------------------------------------------------------------- */

static bool has_connection_to(const struct list_node *connections, const struct node *node) {
    LIST_EACH(struct connection, connection, connections, link) {
        if (connection->node == node) {
            return true;
        }
    }
    return false;
}

/* Frees the nodes that have left the cluster, once no connection or probe refers to them. */
static void drop_nodes(ikv_client *client) {
    unsigned kept = 0;
    for (unsigned i = 0; i < client->n_nodes; i++) {
        struct node *node = client->nodes[i];
        if (node->is_member || node->is_seed || node->probing ||
            has_connection_to(&client->connections, node) ||
            has_connection_to(&client->closed_connections, node)) {
            client->nodes[kept++] = node;
        } else {
            resolve_abandon(node);
            free(node);
        }
    }
    client->n_nodes = kept;
}

static void close_departed(ikv_client *client) {
    for (unsigned i = 0; i < client->n_nodes; i++) {
        struct node *node = client->nodes[i];
        for (unsigned purpose = 0; purpose < PURPOSE_COUNT && !node->is_member && !node->is_seed;
             purpose++) {
            struct connection *connection = node->connections[purpose];
            if (connection != NULL && connection_is_idle(connection)) {
                connection_fail(connection, IKV_ERR_CLOSED, "the node has left the cluster");
            }
        }
    }
}

static void notify_leader(ikv_client *client, unsigned shard, uint32_t id) {
    const struct node *node = id != 0 ? node_find_id(client, id) : NULL;
    client_notify(client, IKV_NOTICE_LEADER, node != NULL ? node->name : "", shard, "");
}

void topology_set_leader(ikv_client *client, unsigned shard, uint32_t id) {
    uint64_t *since_ms = &client->leaderless_since_ms[shard];
    if (client->topology.leaders[shard] != id) {
        notify_leader(client, shard, id);
    }
    client->topology.leaders[shard] = id;
    if (id != 0) {
        *since_ms = 0;
    } else if (*since_ms == 0) {
        *since_ms = client->now_ms;
    }
}

/* Logs how `topology` differs from the cached topology. */
static void log_changes(const ikv_client *client, const struct topology *topology,
                        unsigned n_nodes) {
    const struct topology *known = &client->topology;
    if (!known->known) {
        client_log(client, IKV_LOG_INFO, "cluster %.100s: %s, %s", topology->cluster,
                   COUNTED(n_nodes, "node"), COUNTED(topology->n_shards, "shard"));
    } else if (known->n_shards != topology->n_shards) {
        client_log(client, IKV_LOG_INFO, "the cluster has %u shards", topology->n_shards);
    }
    for (unsigned i = 0; i < topology->n_shards; i++) {
        uint32_t leader = topology->leaders[i];
        if (leader == 0 && (!known->known || known->leaders[i] != 0)) {
            client_log(client, IKV_LOG_WARNING, "shard %u has no leader", i);
        } else if (known->known && leader != known->leaders[i]) {
            client_log(client, IKV_LOG_INFO, "shard %u is led by node %u", i, leader);
        }
    }
}

static bool has_same_slots(const struct slot_map *a, const struct slot_map *b) {
    bool is_same = a->n_bootstrap_shards == b->n_bootstrap_shards && a->n_splits == b->n_splits;
    for (unsigned i = 0; i < a->n_splits && is_same; i++) {
        is_same = a->splits[i].parent == b->splits[i].parent &&
                  a->splits[i].first == b->splits[i].first &&
                  a->splits[i].last == b->splits[i].last;
    }
    return is_same;
}

/* Replaces the cached topology and takes ownership of the new one. A topology with fewer splits,
 * from a lagging node or a restored cluster, is safe to use: nodes forward misrouted requests, and
 * a session stays valid when its projects move. */
static void install_topology(ikv_client *client, const struct topology *topology,
                             const struct topology_node *nodes, unsigned n_nodes) {
    struct topology known = client->topology;
    log_changes(client, topology, n_nodes);
    client->slot_map_version += !has_same_slots(&known.slots, &topology->slots);
    topology_free(&known);
    client->topology = *topology;
    for (unsigned i = 0; i < topology->n_shards; i++) {
        topology_set_leader(client, i, topology->leaders[i]);
    }
    for (unsigned i = 0; i < client->n_nodes; i++) {
        client->nodes[i]->is_member = false;
        client->nodes[i]->id = 0;
    }
    for (unsigned i = 0; i < n_nodes; i++) {
        struct node *node = node_add(client, &nodes[i].address);
        if (node != NULL) { /* a node that does not fit is reached through forwarding */
            node->id = nodes[i].id;
            node->is_member = true;
        }
    }
    for (unsigned i = 0; known.known && i < topology->n_shards; i++) {
        if (known.leaders[i] != topology->leaders[i]) {
            notify_leader(client, i, topology->leaders[i]);
        }
    }
    close_departed(client);
    drop_nodes(client);
}

/* Returns true if every shard has a usable leader. Otherwise the client soon queries again. */
static bool all_leaders_usable(ikv_client *client) {
    for (unsigned i = 0; i < client->topology.n_shards; i++) {
        const struct node *leader = node_find_id(client, client->topology.leaders[i]);
        if (leader == NULL || !node_is_usable(leader) ||
            (node_is_unproven(leader) && leader->connections[PURPOSE_CONTROL] != NULL)) {
            return false;
        }
    }
    return true;
}

/* --- querying --------------------------------------------------------------------------------- */

static void schedule_refresh(ikv_client *client, bool good, uint64_t max_delay_ms) {
    client->topology_failures = good ? 0 : client->topology_failures + 1;
    client->topology_next_ms =
        client->now_ms +
        backoff_ms(&client->prng, client->topology_failures + 1, REFRESH_FIRST_MS, max_delay_ms);
}

struct query {
    ikv_client *client;
    struct ikv_project *project; /* whose token it uses, or NULL; holds a reference */
    bool is_parallel;            /* other nodes were asked at the same time */
};

/* Moves the waiting requests that would log in as the query did to `taken`. */
static void take_waiting(const struct query *query, struct list_node *taken) {
    LIST_EACH_SAFE(struct request, request, &query->client->awaiting_topology, link) {
        const struct identity *own = request->project != NULL ? request->project->identity : NULL;
        if (own != NULL &&
            (query->project != NULL ? own == query->project->identity : own->token == NULL)) {
            list_move(taken, &request->link);
        }
    }
}

static void set_project(ikv_client *client, struct ikv_project *project) {
    if (project != NULL) {
        project_ref(project);
    }
    if (client->topology_project != NULL) {
        project_unref(client->topology_project);
    }
    client->topology_project = project;
    client->has_topology_project_failed = false;
}

void topology_offer_project(struct ikv_project *project) {
    ikv_client *client = project->client;
    const struct ikv_project *current = client->topology_project;
    bool is_wanted = current == NULL || current->identity->state == IDENTITY_REJECTED ||
                     (client->has_topology_project_failed && current != project);
    if (is_wanted && project->identity->token != NULL &&
        project->identity->state != IDENTITY_REJECTED && !client->stopping) {
        set_project(client, project);
    }
}

/* Retries sooner while there is no topology, so that waiting requests detect failure quickly. */
static void schedule_retry(ikv_client *client) {
    schedule_refresh(client, false, client->topology.known ? REFRESH_MAX_MS : REFRESH_FIRST_MAX_MS);
}

/* A query may fail because of its token or that token's shard, so the next one uses another. */
static void on_query_error(const struct query *query, ikv_reply *reply) {
    ikv_client *client = query->client;
    int error = ikv_reply_error(reply);
    const char *text = ikv_reply_message(reply);
    if (reason_of(text) == REASON_UNKNOWN_COMMAND || reason_of(text) == REASON_UNKNOWN_SUBCOMMAND) {
        client->topology.unsupported = !client->topology.known;
        list_splice_tail(&client->to_route, &client->awaiting_topology);
        return;
    }
    if (query->project == client->topology_project) {
        set_project(client, error == IKV_ERR_AUTH ? NULL : query->project);
        client->has_topology_project_failed = true;
    }
    struct list_node affected;
    list_init(&affected);
    take_waiting(query, &affected);
    bool is_refused = error == IKV_ERR_AUTH && client->options.secret == NULL;
    if (is_refused) {
        client->tries_next_token |= !list_empty(&affected);
        LIST_DRAIN(struct request, request, &affected, link) {
            request_end(request, error, text);
        }
    } else {
        list_splice_tail(&client->awaiting_topology, &affected);
    }
    /* Requests with other tokens need not wait before they try theirs. */
    if (!is_refused || client->topology.known ||
        request_pick_project(&client->awaiting_topology) == NULL) {
        schedule_retry(client);
    }
}

/* Returns true if there is no topology, no query is in flight or due, and no node is worth
 * retrying. */
static bool is_cluster_unreachable(const ikv_client *client) {
    return !client->topology.known && client->n_topology_queries == 0 &&
           client->now_ms < client->topology_next_ms && node_all_failed(client, false);
}

void topology_wait(struct request *request) {
    ikv_client *client = request->client;
    if (is_cluster_unreachable(client)) {
        char text[NODE_ERRORS_SIZE];
        node_format_errors(client, text);
        request_end(request, client->last_error, text);
        return;
    }
    request_wait(request, &client->awaiting_topology);
    client->needs_topology_refresh = true;
}

static unsigned count_leaders(const struct topology *topology) {
    unsigned n = 0;
    for (unsigned i = 0; i < topology->n_shards; i++) {
        n += topology->leaders[i] != 0;
    }
    return n;
}

static void handle_reply(const struct query *query, ikv_reply *reply) {
    ikv_client *client = query->client;
    struct topology topology;
    struct topology_node nodes[CLIENT_NODES_MAX];
    unsigned n_nodes;
    client->n_topology_queries--;
    if (client->stopping) {
        return;
    }
    if (ikv_reply_error(reply) != IKV_OK) {
        on_query_error(query, reply);
    } else if (!topology_parse(ikv_reply_value(reply), &topology, nodes, &n_nodes)) {
        client_note_failure(client, IKV_ERR_PROTOCOL, "unexpected reply to CLUSTER TOPOLOGY");
        schedule_refresh(client, false, REFRESH_MAX_MS);
    } else if (query->is_parallel && count_leaders(&topology) < count_leaders(&client->topology)) {
        topology_free(&topology); /* This node may be isolated. */
    } else {
        install_topology(client, &topology, nodes, n_nodes);
        client->topology_received_ms = client->now_ms;
        schedule_refresh(client, all_leaders_usable(client), REFRESH_LEADERLESS_MS);
        list_splice_tail(&client->to_route, &client->awaiting_topology);
    }
    if (is_cluster_unreachable(client)) {
        list_splice_tail(&client->to_route,
                         &client->awaiting_topology); /* topology_wait() will fail them */
    }
    if (!client->topology.unsupported &&
        (!list_empty(&client->awaiting_topology) ||
         (client->topology.known && !all_leaders_usable(client)))) {
        client->needs_topology_refresh = true;
    }
}

static void on_query_reply(void *data, ikv_reply *reply) {
    struct query *query = data;
    handle_reply(query, reply);
    if (query->client->n_topology_queries == 0) {
        timer_disarm(&query->client->slow_query_timer);
    }
    if (query->project != NULL) {
        query->project->identity->n_shared_requests--;
        project_unref(query->project);
    }
    free(query);
}

static void query_node(ikv_client *client, const struct node *node) {
    ikv_bytes argv[] = {ikv_text("CLUSTER"), ikv_text("TOPOLOGY")};
    struct query *query = malloc(sizeof *query);
    struct request *request =
        query != NULL ? request_new_control(node, client->topology_project, 2, argv) : NULL;
    if (request == NULL) {
        free(query);
        return;
    }
    *query = (struct query){.client = client,
                            .project = client->topology_project,
                            .is_parallel = !client->topology.known};
    if (query->project != NULL) {
        project_ref(query->project);
        query->project->identity->n_shared_requests++;
        wheel_arm(&client->wheel, &client->slow_query_timer,
                  client->now_ms + CLIENT_SHARED_REQUEST_PATIENCE_MS);
    }
    request->fails_on_busy = true;
    client->n_topology_queries++;
    request_submit_internal(client, request, client->options.connect_timeout_ms, on_query_reply,
                            query);
}

static void start_queries(ikv_client *client) {
    struct ikv_project *waiting = request_pick_project(&client->awaiting_topology);
    if (waiting != NULL) {
        set_project(client, waiting->identity->token != NULL ? waiting : NULL);
    }
    client->tries_next_token = false;
    client->next_node++;
    if (client->topology.known) {
        tunnel_retry_members(client);
        struct node *node = node_pick(client, NULL);
        if (node != NULL) {
            query_node(client, node);
        }
        return;
    }
    unsigned asked = 0;
    for (unsigned i = 0; i < client->n_nodes && asked < PARALLEL_QUERIES_MAX; i++) {
        const struct node *node = client->nodes[(client->next_node + i) % client->n_nodes];
        if (node_is_usable(node)) {
            query_node(client, node);
            asked++;
        }
    }
}

static void on_timer(struct timer *timer, uint64_t now_ms) {
    (void)now_ms;
    LIST_ENTRY(timer, ikv_client, topology_timer)->needs_topology_refresh = true;
}

/* A node checks a token at the project's shard, which may have no leader. */
static void on_slow_query(struct timer *timer, uint64_t now_ms) {
    ikv_client *client = LIST_ENTRY(timer, ikv_client, slow_query_timer);
    const struct ikv_project *waiting = request_pick_project(&client->awaiting_topology);
    const struct ikv_project *next = waiting != NULL ? waiting : client->topology_project;
    wheel_arm(&client->wheel, timer, now_ms + CLIENT_SHARED_REQUEST_PATIENCE_MS);
    if (next != NULL && next->identity->n_shared_requests == 0) {
        client->tries_next_token = true;
        client->needs_topology_refresh = true;
    } else {
        client->has_topology_project_failed = true;
    }
}

void topology_refresh(ikv_client *client) {
    bool wanted = client->needs_topology_refresh;
    client->needs_topology_refresh = false;
    if (!wanted || client->topology.unsupported || client->stopping ||
        (client->n_topology_queries > 0 && !client->tries_next_token)) {
        return;
    }
    if (client->now_ms < client->topology_next_ms) {
        if (!timer_is_armed(&client->topology_timer)) {
            wheel_arm(&client->wheel, &client->topology_timer, client->topology_next_ms);
        }
        return;
    }
    timer_disarm(&client->topology_timer);
    start_queries(client);
    if (client->n_topology_queries == 0) { /* no node is usable now */
        schedule_retry(client);
        wheel_arm(&client->wheel, &client->topology_timer, client->topology_next_ms);
    }
}

void topology_tick(ikv_client *client) {
    if (client->topology.known &&
        client->now_ms - client->topology_received_ms >= client->options.topology_ms) {
        client->needs_topology_refresh = true;
    }
}

void topology_init(ikv_client *client) {
    timer_init(&client->topology_timer, on_timer);
    timer_init(&client->slow_query_timer, on_slow_query);
}

/* --- ikv_topology() --------------------------------------------------------------------------- */

static bool format(const ikv_client *client, struct text *out) {
    const struct topology *topology = &client->topology;
    unsigned members = 0;
    for (unsigned i = 0; i < client->n_nodes; i++) {
        members += client->nodes[i]->is_member ? 1 : 0;
    }
    bool done = text_append_header(out, '*', 4) &&
                text_append_bulk(out, topology->cluster, strlen(topology->cluster)) &&
                text_append_header(out, ':', topology->n_shards) &&
                text_append_header(out, '*', members);
    for (unsigned i = 0; i < client->n_nodes && done; i++) {
        const struct node *node = client->nodes[i];
        if (node->is_member) {
            done = text_append_header(out, '*', 2) && text_append_header(out, ':', node->id) &&
                   text_append_bulk(out, node->name, strlen(node->name));
        }
    }
    done = done && text_append_header(out, '*', topology->n_shards);
    for (unsigned i = 0; i < topology->n_shards && done; i++) {
        done = text_append_header(out, ':', topology->leaders[i]);
    }
    return done;
}

void topology_answer(struct request *request) {
    ikv_client *client = request->client;
    struct text out = {0};
    struct value_builder builder;
    redisReader *reader = NULL;
    if (!client->topology.known && !client->topology.unsupported) {
        topology_wait(request);
        return;
    }
    reader = value_reader_new(&builder, (size_t)client->options.max_reply);
    if (reader != NULL && format(client, &out) &&
        redisReaderFeed(reader, out.data, out.size) == REDIS_OK &&
        value_next(reader, &builder) == VALUE_READY) {
        value_move(&builder, &request->reply);
        request_end_answered(request);
    } else {
        request_end(request, IKV_ERR_NOMEM, "out of memory while storing the cluster topology");
    }
    if (reader != NULL) {
        redisReaderFree(reader);
        value_builder_clear(&builder);
    }
    text_free(&out);
}
