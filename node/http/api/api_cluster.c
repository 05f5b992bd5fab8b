/* GET /cluster describes all nodes, shards and events, based on CLUSTER HEALTH. */
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "base/mem.h"
#include "base/number.h"
#include "node/http/api/api.h"
#include "node/http/server/http_internal.h"
#include "node/process/recent.h"
#include "os/clock.h"
#include "protocol/health/cluster_health.h"

enum {
    REPORT_MAX_AGE_MS = 3000, /* nodes exchange reports every second */
    EVENTS_SHOWN = 64         /* older events are shown only if they are important */
};

struct member {
    int64_t report_age_ms; /* age of the last report, or -1 if there is none */
    struct slice report;
};

struct view {
    bool includes_metrics; /* the request asks for all metrics */
    struct cluster_info cluster;
    struct member members[INFO_NODES];
};

/* --- parsing CLUSTER HEALTH ------------------------------------------------------------------- */

static void parse_node(struct view *view, struct slice *reply) {
    struct member *member = &view->members[view->cluster.n_nodes];
    struct node_info *node = &view->cluster.nodes[view->cluster.n_nodes++];
    uint64_t id = 0;
    int64_t fields = reply_next(reply).integer / 2;
    for (; fields > 0; fields--) {
        struct slice name = reply_next(reply).text;
        struct reply value = reply_next(reply);
        if (slice_equal(name, slice_of("id"))) {
            id = (uint64_t)value.integer;
        } else if (slice_equal(name, slice_of("age_ms"))) {
            member->report_age_ms = value.integer;
        } else if (slice_equal(name, slice_of("report"))) {
            member->report = value.text;
        }
    }
    node_info_parse(node, member->report);
    node->id = id;
    node->is_up = member->report_age_ms >= 0 && member->report_age_ms <= REPORT_MAX_AGE_MS;
    node->is_reached = node->is_up;
    snprintf(node->reason, sizeof node->reason, "no recent heartbeat");
}

static void parse_health(struct view *view, struct slice reply) {
    int64_t fields = reply_next(&reply).integer / 2;
    for (; fields > 0; fields--) {
        struct slice name = reply_next(&reply).text;
        if (!slice_equal(name, slice_of("nodes"))) {
            reply_skip(&reply);
            continue;
        }
        int64_t n = reply_next(&reply).integer;
        n = n < INFO_NODES ? n : INFO_NODES;
        view->cluster.nodes = mem_zalloc((size_t)n, sizeof view->cluster.nodes[0]);
        for (int64_t i = 0; i < n; i++) {
            parse_node(view, &reply);
        }
    }
    unsigned n_initial_shards = 0;
    for (unsigned i = 0; i < view->cluster.n_nodes; i++) {
        const struct node_info *node = &view->cluster.nodes[i];
        if (node->n_shards > node->splits && node->n_shards <= INFO_SHARDS) {
            n_initial_shards = (unsigned)(node->n_shards - node->splits);
        }
    }
    cluster_count_shards(&view->cluster, n_initial_shards);
}

/* --- problems --------------------------------------------------------------------------------- */

static void put_problem(void *data, const struct health_problem *problem) {
    const struct reason *reason = problem->reason;
    bool are_nodes_down =
        reason->code == REASON_QUORUM_LOST || reason->code == REASON_QUORUM_REFUSED ||
        reason->code == REASON_NODE_DOWN || reason->code == REASON_NODE_UNRESPONSIVE;
    json_open(data, NULL, '{');
    json_put_text(data, "severity", problem->is_critical ? "critical" : "warning");
    reason_put_json(reason, data);
    json_put_text(data, "cure", problem->advice);
    json_open(data, "down", '[');
    for (unsigned i = 0; i < reason->nodes.n && are_nodes_down; i++) {
        json_put_unsigned(data, NULL, reason->nodes.ids[i]);
    }
    json_close(data, ']');
    json_close(data, '}');
}

static void put_problems(struct buffer *out, const struct cluster_info *cluster) {
    json_open(out, "problems", '[');
    enum health health = cluster_health(cluster, &health_for_status, put_problem, out);
    json_close(out, ']');
    json_put_text(out, "state", health_name(health));
}

/* --- backups ---------------------------------------------------------------------------------- */

static void put_backups(struct buffer *out, const struct cluster_info *cluster) {
    struct backup_summary backups = cluster_backups(cluster);
    uint64_t archive_age_s = cluster_archive_age(cluster);
    json_open(out, "backups", '{');
    json_put_bool(out, "wanted", backups.is_wanted);
    json_put_optional(out, "newest_ms", backups.newest_s > 0, backups.newest_s * 1000);
    json_put_optional(out, "proved_ms", backups.verified_s > 0, backups.verified_s * 1000);
    json_put_optional(out, "next_ms", backups.next_s > 0, backups.next_s * 1000);
    json_put_optional(out, "archive_behind_ms", archive_age_s > 0, archive_age_s * 1000);
    json_close(out, '}');
}

/* --- nodes ------------------------------------------------------------------------------------ */

static void put_reasons(struct buffer *out, struct slice report, bool as_codes) {
    struct slice name, value;
    char line[INFO_REASON_SIZE];
    json_open(out, as_codes ? "reason_codes" : "reasons", '[');
    while (node_info_line(&report, &name, &value)) {
        if (slice_equal(name, slice_of("unready"))) {
            slice_to_text(value, line, sizeof line);
            json_put_message(out, NULL,
                             as_codes ? slice_of(reason_table[reason_of(line)].code)
                                      : reason_strip_tag(line));
        }
    }
    json_close(out, ']');
}

static void put_certificate(struct buffer *out, const char *use, uint64_t until_s) {
    if (until_s > 0) {
        json_open(out, NULL, '{');
        json_put_text(out, "use", use);
        json_put_unsigned(out, "expires_at_ms", until_s * 1000);
        json_close(out, '}');
    }
}

static void put_led_shards(struct buffer *out, const struct cluster_info *cluster,
                           const struct node_info *node) {
    json_open(out, "leads", '[');
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        if (cluster_leader(cluster, i) == node) {
            json_put_unsigned(out, NULL, i);
        }
    }
    json_close(out, ']');
}

/* The addresses are those of this node's configuration. */
static void put_addresses(struct buffer *out, struct http *http, uint64_t id) {
    struct config_address client = {.port = 0};
    char console[STATUS_CONSOLE_SIZE] = "";
    char text[CONFIG_HOST_SIZE + 8];
    pthread_mutex_lock(&http->mutex);
    for (unsigned i = 0; i < http->published.n_nodes; i++) {
        if (http->published.nodes[i].id == id) {
            client = http->published.nodes[i].client;
            memcpy(console, http->published.nodes[i].console, sizeof console);
        }
    }
    pthread_mutex_unlock(&http->mutex);
    config_format_address(&client, text, sizeof text);
    json_put_message(out, "address", slice_of(text));
    if (console[0] != '\0') {
        json_put_message(out, "url", slice_of(console));
    } else {
        json_put_null(out, "url");
    }
}

static void put_rate(struct buffer *out, const char *name, const struct node_info *node,
                     uint64_t per_1000s) {
    if (node->n_shards > 0) {
        json_put_name(out, name);
        json_append_double(out, (double)per_1000s / 1000);
    } else {
        json_put_null(out, name);
    }
}

static void put_node(struct buffer *out, struct http *http, const struct view *view, unsigned i) {
    const struct node_info *node = &view->cluster.nodes[i];
    const struct member *member = &view->members[i];
    json_open(out, NULL, '{');
    json_put_unsigned(out, "id", node->id);
    json_put_text(out, "role",
                  cluster_is_read_replica(&view->cluster, node->id) ? "reader" : "voter");
    if (node->zone[0] != '\0') {
        json_put_text(out, "zone", node->zone);
    }
    put_addresses(out, http, node->id);
    json_put_bool(out, "up", node->is_up);
    if (cluster_is_draining(&view->cluster, node->id)) {
        json_put_bool(out, "draining", true);
    }
    json_put_optional(out, "heard_ms", member->report_age_ms >= 0, (uint64_t)member->report_age_ms);
    json_put_bool(out, "ready", cluster_node_is_ready(&view->cluster, node));
    put_reasons(out, member->report, false);
    put_reasons(out, member->report, true);
    json_put_text(out, "version", node->version);
    put_rate(out, "requests_per_second", node, node->requests_per_1000s);
    put_rate(out, "errors_per_second", node, node->errors_per_1000s);
    put_rate(out, "unserved_per_second", node, node->unserved_per_1000s);
    node_info_put_metrics(node, out);
    json_open(out, "certificates", '[');
    put_certificate(out, "clients", node->clients_certificate_s);
    put_certificate(out, "nodes", node->peers_certificate_s);
    json_close(out, ']');
    put_led_shards(out, &view->cluster, node);
    if (view->includes_metrics) {
        node_info_put_all_metrics(node, out);
    }
    json_close(out, '}');
}

/* --- shards ----------------------------------------------------------------------------------- */

static void put_replica(struct buffer *out, const struct cluster_info *cluster, unsigned shard,
                        const struct node_info *node) {
    const struct member_info *member = cluster_known_member(cluster, shard, node->id);
    const char *role = node->is_up ? cluster_role(node, shard) : "";
    uint64_t lag = 0;
    bool knows_lag = cluster_lag(cluster, node, shard, &lag);
    json_open(out, NULL, '{');
    json_put_unsigned(out, "node", node->id);
    json_put_text(out, "role", role[0] != '\0' ? role : "unknown");
    json_put_bool(out, "votes", member != NULL && member->votes);
    if (member != NULL && member->is_copy) {
        json_put_bool(out, "copy", true);
    }
    json_put_optional(out, "lag", knows_lag, lag);
    json_close(out, '}');
}

static void put_shard(struct buffer *out, const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    const struct shard_info none = {.leader = 0};
    const struct shard_info *best = cluster_best_replica(cluster, shard);
    const struct shard_info *info = best != NULL ? best : &none;
    json_open(out, NULL, '{');
    json_put_unsigned(out, "id", shard);
    json_put_unsigned(out, "leader", leader != NULL ? leader->id : 0);
    json_put_unsigned(out, "term", info->term);
    json_put_unsigned(out, "keys", info->keys);
    json_put_unsigned(out, "used_bytes", info->bytes);
    if (best == NULL) {
        json_put_bool(out, "size_unknown", true);
    }
    json_open(out, "replicas", '[');
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        if (cluster_node_has_shard(cluster, &cluster->nodes[i], shard)) {
            put_replica(out, cluster, shard, &cluster->nodes[i]);
        }
    }
    json_close(out, ']');
    json_close(out, '}');
}

/* --- events ----------------------------------------------------------------------------------- */

struct event {
    uint64_t at_ms;
    uint64_t node;
    unsigned number;   /* orders the events of one node that have the same time */
    struct slice text; /* a log line: level=info event="..." shard=3 */
};

static int compare_events(const void *a, const void *b) {
    const struct event *first = a;
    const struct event *second = b;
    if (first->at_ms == second->at_ms) {
        return first->number < second->number ? 1 : -1;
    }
    return first->at_ms < second->at_ms ? 1 : -1;
}

/* Consumes NAME=VALUE, and returns the value without quotes. */
static struct slice parse_field(struct slice *text, const char *name) {
    size_t size = strlen(name) + 1;
    if (text->size <= size) {
        return slice_make(text->data, 0);
    }
    bool is_quoted = text->data[size] == '"';
    const uint8_t *begin = text->data + size + is_quoted;
    size_t left = text->size - size - is_quoted;
    const uint8_t *end = left > 0 ? memchr(begin, is_quoted ? '"' : ' ', left) : NULL;
    struct slice value = slice_make(begin, end != NULL ? (size_t)(end - begin) : left);
    size_t consumed = size + value.size + 2 * (size_t)is_quoted + 1;
    consumed = consumed < text->size ? consumed : text->size;
    *text = slice_make(text->data + consumed, text->size - consumed);
    return value;
}

static void put_event(struct buffer *out, const struct event *event) {
    struct slice text = event->text;
    json_open(out, NULL, '{');
    json_put_unsigned(out, "at_ms", event->at_ms);
    json_put_unsigned(out, "node", event->node);
    json_put_message(out, "level", parse_field(&text, "level"));
    json_put_message(out, "event", parse_field(&text, "event"));
    json_put_message(out, "text", text);
    json_put_bool(out, "important", recent_log_is_important(event->text));
    json_close(out, '}');
}

static void put_events(struct buffer *out, const struct view *view) {
    enum { EVENTS = EVENTS_SHOWN * INFO_NODES };
    struct event *events = mem_zalloc(EVENTS, sizeof *events);
    unsigned n = 0;
    for (unsigned i = 0; i < view->cluster.n_nodes; i++) {
        struct slice report = view->members[i].report;
        struct slice name, value;
        while (n < EVENTS && node_info_line(&report, &name, &value)) {
            const uint8_t *space = memchr(value.data, ' ', value.size);
            int64_t at_ms;
            if (slice_equal(name, slice_of("event")) && space != NULL &&
                number_parse_integer(slice_make(value.data, (size_t)(space - value.data)),
                                     &at_ms)) {
                size_t rest = value.size - (size_t)(space + 1 - value.data);
                events[n] = (struct event){.at_ms = (uint64_t)at_ms,
                                           .number = n,
                                           .node = view->cluster.nodes[i].id,
                                           .text = slice_make(space + 1, rest)};
                n++;
            }
        }
    }
    qsort(events, n, sizeof events[0], compare_events);
    json_open(out, "events", '[');
    for (unsigned i = 0; i < n; i++) {
        if (i < EVENTS_SHOWN || recent_log_is_important(events[i].text)) {
            put_event(out, &events[i]);
        }
    }
    json_close(out, ']');
    mem_free(events);
}

/* --- the response ----------------------------------------------------------------------------- */

static void put_view(struct buffer *out, struct http *http, const struct view *view) {
    json_open(out, NULL, '{');
    json_put_text(out, "name", http->cluster);
    json_put_unsigned(out, "node", http->node_id);
    json_put_unsigned(out, "time_ms", clock_wall_ms());
    if (cluster_replicas(&view->cluster) > 0) {
        json_put_unsigned(out, "replicas", cluster_replicas(&view->cluster));
    }
    put_problems(out, &view->cluster);
    put_backups(out, &view->cluster);
    json_open(out, "nodes", '[');
    for (unsigned i = 0; i < view->cluster.n_nodes; i++) {
        put_node(out, http, view, i);
    }
    json_close(out, ']');
    json_open(out, "shards", '[');
    for (unsigned i = 0; i < view->cluster.n_shards; i++) {
        put_shard(out, &view->cluster, i);
    }
    json_close(out, ']');
    put_events(out, view);
    json_end_line(out);
}

static bool get_cluster(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("CLUSTER"), slice_of("HEALTH")};
    struct view view = {.cluster = {.now_s = clock_wall_ms() / 1000},
                        .includes_metrics = api_param(exchange, "figures")->number != 0};
    struct slice reply;
    if (!api_connect(exchange) || !api_call(exchange, 2, argv, &reply)) {
        return false;
    }
    parse_health(&view, reply);
    put_view(api_json(exchange), exchange->http, &view);
    cluster_free(&view.cluster);
    return true;
}

/* --- routes ----------------------------------------------------------------------------------- */

static const struct api_field parameter_fields[] = {
    API_FIELD("name", TEXT, NULL),     API_FIELD("detail", TEXT, NULL),
    API_FIELD("nodes", NUMBERS, NULL), API_FIELD("shards", NUMBERS, NULL),
    API_FIELD("", NUMBER, NULL),       {.name = NULL}};
static const struct api_field problem_fields[] = {
    API_FIELD("code", TEXT, "the reason code", .is_required = true),
    API_FIELD("cause", TEXT, "the code of the underlying reason"),
    API_FIELD("parameters", OBJECT, NULL, .members = parameter_fields, .is_required = true),
    API_FIELD("severity", CHOICE, NULL, .choices = "critical warning", .is_required = true),
    API_ALWAYS("text", API_TEXT),
    API_ALWAYS("cure", API_TEXT),
    {.name = NULL}};
static const struct api_field certificate_fields[] = {
    API_FIELD("use", CHOICE, NULL, .choices = "clients nodes", .is_required = true),
    API_ALWAYS("expires_at_ms", API_NUMBER),
    {.name = NULL}};
static const struct api_field metric_fields[] = {
    API_FIELD("", NUMBER, NULL, .may_be_negative = true), {.name = NULL}};
static const struct api_field memory_kind_fields[] = {
    API_ALWAYS("kind", API_TEXT), API_ALWAYS("bytes", API_NUMBER), {.name = NULL}};
static const struct api_field memory_holder_fields[] = {
    API_ALWAYS("project", API_TEXT), API_ALWAYS("bytes", API_NUMBER), {.name = NULL}};
static const struct api_field node_fields[] = {
    API_ALWAYS("id", API_NUMBER),
    API_FIELD("role", CHOICE, NULL, .choices = "voter reader", .is_required = true),
    API_FIELD("zone", TEXT, "the node's availability zone, if one is configured",
              .is_required = false),
    API_ALWAYS("address", API_TEXT),
    API_OR_NULL("url", API_TEXT),
    API_ALWAYS("up", API_FLAG),
    API_FIELD("draining", FLAG, "true if the node is drained or being removed"),
    API_OR_NULL("heard_ms", API_NUMBER),
    API_ALWAYS("ready", API_FLAG),
    API_FIELD("reasons", LIST, "why the node is not ready", .is_required = true),
    API_FIELD("reason_codes", LIST, "the code of each reason", .is_required = true),
    API_ALWAYS("version", API_TEXT),
    API_OR_NULL("requests_per_second", API_DECIMAL),
    API_FIELD("errors_per_second", DECIMAL, "requests that returned an error", .is_required = true,
              .may_be_null = true),
    API_FIELD("unserved_per_second", DECIMAL, "requests that failed because of the cluster",
              .is_required = true, .may_be_null = true),
    API_FIELD("memory_kinds", LIST, "the node's memory by kind", .members = memory_kind_fields),
    API_FIELD("memory_holders", LIST, "the projects that hold the most memory",
              .members = memory_holder_fields),
    API_FIELD("certificates", LIST, NULL, .members = certificate_fields, .is_required = true),
    API_FIELD("leads", NUMBERS, "the shards that the node leads", .is_required = true),
    API_FIELD("figures", OBJECT, "the node's metrics, if the request sets `figures`",
              .members = metric_fields),
    API_FIELD("", NUMBER, "the value of a metric, or null if it is unknown", .may_be_null = true),
    {.name = NULL}};
static const struct api_field replica_fields[] = {
    API_ALWAYS("node", API_NUMBER),
    API_ALWAYS("role", API_TEXT),
    API_ALWAYS("votes", API_FLAG),
    API_FIELD("copy", FLAG, "a permanent non-voting replica of shard 0", .is_required = false),
    API_OR_NULL("lag", API_NUMBER),
    {.name = NULL}};
static const struct api_field shard_fields[] = {
    API_ALWAYS("id", API_NUMBER),
    API_FIELD("leader", NUMBER, "node ID of the leader, or 0 if there is none",
              .is_required = true),
    API_ALWAYS("term", API_NUMBER),
    API_ALWAYS("keys", API_NUMBER),
    API_ALWAYS("used_bytes", API_NUMBER),
    API_FIELD("size_unknown", FLAG,
              "true if `keys` and `used_bytes` are unknown because no replica reports them"),
    API_FIELD("replicas", LIST, "the nodes that store the shard", .members = replica_fields,
              .is_required = true),
    {.name = NULL}};
static const struct api_field event_fields[] = {API_ALWAYS("at_ms", API_NUMBER),
                                                API_ALWAYS("node", API_NUMBER),
                                                API_ALWAYS("level", API_TEXT),
                                                API_ALWAYS("event", API_TEXT),
                                                API_ALWAYS("important", API_FLAG),
                                                API_ALWAYS("text", API_TEXT),
                                                {.name = NULL}};
static const struct api_field backups_fields[] = {
    API_FIELD("wanted", FLAG, "whether backups are scheduled", .is_required = true),
    API_FIELD("newest_ms", NUMBER, "start time of the newest backup, verified or not",
              .is_required = true, .may_be_null = true),
    API_FIELD("proved_ms", NUMBER, "start time of the newest verified backup", .is_required = true,
              .may_be_null = true),
    API_FIELD("next_ms", NUMBER, "when the next backup is due", .is_required = true,
              .may_be_null = true),
    API_FIELD("archive_behind_ms", NUMBER, "null if log archiving is not enabled",
              .is_required = true, .may_be_null = true),
    {.name = NULL}};
static const struct api_field response[] = {
    API_ALWAYS("name", API_TEXT),
    API_ALWAYS("node", API_NUMBER),
    API_ALWAYS("time_ms", API_NUMBER),
    API_FIELD("replicas", NUMBER, "number of voters per shard, if replica placement is enabled",
              .is_required = false),
    API_FIELD("problems", LIST, NULL, .members = problem_fields, .is_required = true),
    API_FIELD("state", CHOICE, NULL, .choices = "good degraded down", .is_required = true),
    API_FIELD("backups", OBJECT, NULL, .members = backups_fields, .is_required = true),
    API_FIELD("nodes", LIST, NULL, .members = node_fields, .is_required = true),
    API_FIELD("shards", LIST, NULL, .members = shard_fields, .is_required = true),
    API_FIELD("events", LIST, NULL, .members = event_fields, .is_required = true),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/cluster", get_cluster, API_MONITOR,
     .help = "Returns nodes, shards, recent events, and problems with their remedies",
     .query = {API_FIELD("figures", FLAG, "include each node's metrics under their INFO names")},
     .response = response},
};

const struct api_route_table api_cluster = API_ROUTE_TABLE(routes);
