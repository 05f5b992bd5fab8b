/* The `cluster status` command, which runs once, repeatedly, or until the cluster is healthy. */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "base/json.h"
#include "base/plural.h"
#include "base/shard_set.h"
#include "client/cli/cluster/gather.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"
#include "os/clock.h"
#include "protocol/health/cluster_health.h"

enum {
    POLL_MS = 500, /* polling interval while the cluster is unhealthy */
    /* With many shards, the text output lists only this many of each kind. */
    SHOWN_UNHEALTHY = 15, /* shards that need attention */
    SHOWN_LARGEST = 5
};

/* --- as text ---------------------------------------------------------------------------------- */

static uint64_t worst_lag(const struct cluster_info *cluster, const struct node_info *node) {
    uint64_t worst = 0;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        uint64_t lag;
        if (cluster_lag(cluster, node, i, &lag) && lag > worst) {
            worst = lag;
        }
    }
    return worst;
}

static void format_led_shards(const struct cluster_info *cluster, const struct node_info *node,
                              char *text, size_t size) {
    size_t used = 0;
    unsigned n = 0;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        bool leads = cluster_leader(cluster, i) == node;
        n += leads;
        if (leads && i < LIMIT_FEW_SHARDS) {
            used += (size_t)snprintf(text + used, size - used, "%s%u", used > 0 ? " " : "", i);
        }
    }
    if (n > 0 && cluster->n_shards > LIMIT_FEW_SHARDS) {
        snprintf(text, size, "%u of %u", n, cluster->n_shards);
    } else if (n == 0) {
        snprintf(text, size, "%s",
                 cluster_is_read_replica(cluster, node->id) ? "- (read replica)" : "-");
    }
}

/* The zone column appears only in a cluster with placement. */
static void print_zone(struct cli *cli, const struct cluster_info *cluster, const char *zone) {
    if (cluster_replicas(cluster) > 0) {
        cli_print(cli, "%-12s ", zone[0] != '\0' ? zone : "-");
    }
}

static void print_node(struct cli *cli, const struct cluster_info *cluster,
                       const struct node_info *node) {
    char led[LIMIT_FEW_SHARDS * 4];
    char uptime[UNITS_TEXT_SIZE];
    char lag[UNITS_TEXT_SIZE];
    char disk[UNITS_TEXT_SIZE];
    if (!node->is_up) {
        cli_print(cli, "%-5" PRIu64 " %-22s %s\n", node->id, node->address,
                  cluster_node_state(cluster, node));
        return;
    }
    format_led_shards(cluster, node, led, sizeof led);
    cli_print(cli, "%-5" PRIu64 " %-22s %-9s %-18s %-9s %-10s %-11s ", node->id, node->address,
              cluster_node_state(cluster, node), node->version,
              units_format_duration(node->uptime_s * 1000, uptime),
              units_format_count(worst_lag(cluster, node), lag),
              units_format_size(node->disk_free_bytes, disk));
    print_zone(cli, cluster, node->zone);
    cli_print(cli, "%s\n", led);
}

/* Prints the shard's voters, and its learners with a plus sign. */
static void print_replicas(struct cli *cli, const struct cluster_info *cluster, unsigned shard) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct member_info *member =
            cluster_known_member(cluster, shard, cluster->nodes[i].id);
        if (member != NULL && (member->votes || member->is_learner)) {
            cli_print(cli, " %s%" PRIu64, member->votes ? "" : "+", member->id);
        }
    }
}

static void print_shard(struct cli *cli, const struct cluster_info *cluster, unsigned number) {
    const struct node_info *leader = cluster_leader(cluster, number);
    char keys[UNITS_TEXT_SIZE];
    char bytes[UNITS_TEXT_SIZE];
    char clock[40] = "-";
    char name[24];
    if (leader != NULL) {
        snprintf(name, sizeof name, "%" PRIu64, leader->id);
    } else {
        bool is_unknown = cluster_has_unseen_leader(cluster, number) ||
                          cluster_is_changing_leader(cluster, number);
        snprintf(name, sizeof name, "%s", is_unknown ? "unknown" : "NONE");
    }
    const struct shard_info *shard = cluster_best_replica(cluster, number);
    if (shard == NULL) {
        cli_print(cli, "%-5u %-6s %-76s", number, name, "(no replica reports its state)");
        print_replicas(cli, cluster, number);
        cli_print(cli, "\n");
        return;
    }
    if (shard->clock_ms > 0) {
        clock_format(clock, sizeof clock, "%Y-%m-%d %H:%M:%S", (time_t)(shard->clock_ms / 1000));
    }
    cli_print(cli, "%-5u %-6s %-6" PRIu64 " %-16" PRIu64 " %-6" PRIu64 " %-12s %-11s ", number,
              name, shard->term, shard->commit, shard->voters,
              units_format_count(shard->keys, keys), units_format_size(shard->bytes, bytes));
    if (cluster_replicas(cluster) > 0) {
        cli_print(cli, "%-20s", clock);
        print_replicas(cli, cluster, number);
        cli_print(cli, "\n");
    } else {
        cli_print(cli, "%s\n", clock);
    }
}

/* Whether the shard has no leader, or a replica that is down, lagging or being added. */
static bool needs_attention(const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    bool is_unhealthy = leader == NULL || node_info_shard(leader, shard)->is_changing;
    for (unsigned i = 0; i < cluster->n_nodes && !is_unhealthy; i++) {
        const struct node_info *node = &cluster->nodes[i];
        const struct member_info *member = cluster_member(cluster, shard, node->id);
        uint64_t lag = 0;
        is_unhealthy =
            member != NULL &&
            (member->is_learner || (member->votes && !node->is_up) ||
             (cluster_lag(cluster, node, shard, &lag) && lag > health_for_status.lag_max));
    }
    return is_unhealthy;
}

/* Returns the largest shard that is not shown yet, or n_shards if the rest are empty. */
static unsigned find_largest(const struct cluster_info *cluster, const struct shard_set *shown) {
    unsigned largest = cluster->n_shards;
    uint64_t most = 0;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        const struct node_info *leader = cluster_leader(cluster, i);
        if (leader != NULL && !shard_set_has(shown, i) &&
            node_info_shard(leader, i)->bytes > most) {
            most = node_info_shard(leader, i)->bytes;
            largest = i;
        }
    }
    return largest;
}

static void print_totals(struct cli *cli, const struct cluster_info *cluster,
                         unsigned n_unhealthy) {
    char texts[2][UNITS_TEXT_SIZE];
    uint64_t keys = 0;
    uint64_t bytes = 0;
    unsigned n_empty = 0;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        const struct shard_info *shard = cluster_best_replica(cluster, i);
        if (shard != NULL) {
            keys += shard->keys;
            bytes += shard->bytes;
            n_empty += shard->keys == 0;
        }
    }
    cli_print(cli,
              "\n"
              "%u shards with %s %s, %s; %u empty, %u %s attention; use --json to list all\n",
              cluster->n_shards, units_format_count(keys, texts[0]), plural(keys, "key", "keys"),
              units_format_size(bytes, texts[1]), n_empty, n_unhealthy,
              plural(n_unhealthy, "needs", "need"));
}

static void print_shard_header(struct cli *cli, const struct cluster_info *cluster) {
    cli_print(cli, "\n%-5s %-6s %-6s %-16s %-6s %-12s %-11s %s\n", "SHARD", "LEADER", "TERM",
              "COMMIT", "VOTERS", "KEYS", "BYTES",
              cluster_replicas(cluster) > 0 ? "CLOCK (UTC)          NODES" : "CLOCK (UTC)");
}

/* Selects leaderless shards, then others that need attention, then the largest. Returns the
 * count. */
static unsigned choose_shown(const struct cluster_info *cluster, const struct shard_set *unhealthy,
                             unsigned order[SHOWN_UNHEALTHY + SHOWN_LARGEST]) {
    struct shard_set shown = {0};
    unsigned n = 0;
    for (unsigned led = 0; led < 2; led++) {
        SHARD_SET_EACH (i, unhealthy) {
            if (n < SHOWN_UNHEALTHY && (cluster_leader(cluster, i) != NULL) == (led == 1)) {
                order[n++] = i;
                shard_set_add(&shown, i);
            }
        }
    }
    for (unsigned k = 0, i;
         k < SHOWN_LARGEST && (i = find_largest(cluster, &shown)) < cluster->n_shards; k++) {
        order[n++] = i;
        shard_set_add(&shown, i);
    }
    return n;
}

static void print_many_shards(struct cli *cli, const struct cluster_info *cluster) {
    struct shard_set unhealthy = {0};
    unsigned order[SHOWN_UNHEALTHY + SHOWN_LARGEST];
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        if (needs_attention(cluster, i)) {
            shard_set_add(&unhealthy, i);
        }
    }
    print_totals(cli, cluster, shard_set_count(&unhealthy));
    unsigned n = choose_shown(cluster, &unhealthy, order);
    if (n > 0) {
        print_shard_header(cli, cluster);
    }
    for (unsigned i = 0; i < n; i++) {
        print_shard(cli, cluster, order[i]);
    }
}

static void print_shards(struct cli *cli, const struct cluster_info *cluster) {
    if (cluster->n_shards > LIMIT_FEW_SHARDS) {
        print_many_shards(cli, cluster);
        return;
    }
    print_shard_header(cli, cluster);
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        print_shard(cli, cluster, i);
    }
}

/* Notices that do not affect health are printed in parentheses. */
static void print_problem(void *data, const struct health_problem *problem) {
    cli_print(data, problem->health == HEALTH_GOOD ? "  (%s)\n" : "  %s\n", problem->text);
}

/* This is not a cluster fault, because this host may have a route to only some nodes. */
static void print_unreached(struct cli *cli, const struct cluster_info *cluster) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->is_up && !node->is_reached) {
            cli_print(cli,
                      "  (node %" PRIu64
                      " is unreachable from this host, so its status comes from its peers: %s)\n",
                      node->id, node->reason);
        }
    }
}

/* A pending upgrade is not a fault, because operators decide when to finalize it. */
static void print_level(struct cli *cli, const struct cluster_info *cluster) {
    const struct node_info *waiting_node = NULL;
    uint64_t level = 0;
    char time[UNITS_TEXT_SIZE];
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        /* A node that is empty or lagging does not know that the upgrade was finalized. */
        if (node->is_up && node_info_shard(node, 0)->applied > 0) {
            level = node->level > level ? node->level : level;
            waiting_node = waiting_node == NULL || node->level_newest >= waiting_node->level_newest
                               ? node
                               : waiting_node;
        }
    }
    if (waiting_node == NULL || waiting_node->level_newest <= level) {
        return;
    }
    cli_print(cli, "  (upgrade not finalized: feature level %" PRIu64 " is pending",
              waiting_node->level_newest);
    if (waiting_node->level_rises_ms > 0) {
        cli_print(cli, " for another %s",
                  units_format_duration(waiting_node->level_rises_ms, time));
    }
    cli_print(cli, "; rollback is still possible, see invoke-kv cluster level)\n");
}

/* Prints the backup status if backups are enabled. */
static void print_backups(struct cli *cli, const struct cluster_info *cluster) {
    struct backup_summary backups = cluster_backups(cluster);
    char age[UNITS_TEXT_SIZE];
    if (backups.is_wanted) {
        units_format_duration(backups.age_s * 1000, age);
        cli_print(cli,
                  backups.is_missing ? "  (backups: none yet, enabled %s ago)\n"
                                     : "  (backups: the last verified backup started %s ago)\n",
                  age);
    }
}

static void print_text(struct cli *cli, const struct cluster_info *cluster) {
    static const char *const verdicts[] = {"healthy", "DEGRADED:", "UNAVAILABLE shards:"};
    enum health health = cluster_health(cluster, &health_for_status, NULL, NULL);
    unsigned replicas = cluster_replicas(cluster);
    cli_print(cli, "cluster %s: %s, %s", cluster->name, COUNTED(cluster->n_nodes, "node"),
              COUNTED(cluster->n_shards, "shard"));
    if (replicas > 0) {
        cli_print(cli, " with %s", COUNTED(replicas, "replica"));
    }
    cli_print(cli, "; %s\n", verdicts[health]);
    (void)cluster_health(cluster, &health_for_status, print_problem, cli);
    print_unreached(cli, cluster);
    print_level(cli, cluster);
    print_backups(cli, cluster);
    cli_print(cli, "\n%-5s %-22s %-9s %-18s %-9s %-10s %-11s ", "NODE", "ADDRESS", "STATE",
              "VERSION", "UPTIME", "LAG", "DISK FREE");
    print_zone(cli, cluster, "ZONE");
    cli_print(cli, "LEADS SHARDS\n");
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        print_node(cli, cluster, &cluster->nodes[i]);
    }
    print_shards(cli, cluster);
}

/* --- as JSON ---------------------------------------------------------------------------------- */

static void json_problem(void *data, const struct health_problem *problem) {
    json_put_message(data, NULL, slice_of(problem->text));
}

static void json_details(void *data, const struct health_problem *problem) {
    json_open(data, NULL, '{');
    reason_put_json(problem->reason, data);
    json_close(data, '}');
}

static void json_problems(struct buffer *out, const struct cluster_info *cluster,
                          const struct health_criteria *question) {
    json_open(out, "problems", '[');
    (void)cluster_health(cluster, question, json_problem, out);
    json_close(out, ']');
    json_open(out, "details", '[');
    (void)cluster_health(cluster, question, json_details, out);
    json_close(out, ']');
}

/* Writes null if backups are not enabled. */
static void json_backups(struct buffer *out, const struct cluster_info *cluster) {
    struct backup_summary backups = cluster_backups(cluster);
    if (!backups.is_wanted) {
        json_put_null(out, "backups");
        return;
    }
    json_open(out, "backups", '{');
    json_put_bool(out, "missing", backups.is_missing);
    json_put_unsigned(out, backups.is_missing ? "wanted_s" : "age_s", backups.age_s);
    json_close(out, '}');
}

static void json_node(struct buffer *out, const struct cluster_info *cluster,
                      const struct node_info *node) {
    json_open(out, NULL, '{');
    json_put_unsigned(out, "id", node->id);
    json_put_text(out, "role", cluster_is_read_replica(cluster, node->id) ? "reader" : "voter");
    if (node->zone[0] != '\0') {
        json_put_text(out, "zone", node->zone);
    }
    json_put_text(out, "address", node->address);
    json_put_bool(out, "up", node->is_up);
    json_put_bool(out, "reached", node->is_reached);
    if (!node->is_reached) {
        json_put_text(out, "reason", node->reason);
    }
    if (node->is_up) {
        json_put_text(out, "version", node->version);
        json_put_bool(out, "disk_has_space", !node->disk_is_full);
        node_info_put_metrics(node, out);
        json_put_unsigned(out, "lag", worst_lag(cluster, node));
        node_info_put_all_metrics(node, out);
    }
    json_close(out, '}');
}

static void json_replica(struct buffer *out, const struct cluster_info *cluster, unsigned number,
                         const struct node_info *node) {
    const struct member_info *member = cluster_known_member(cluster, number, node->id);
    uint64_t lag;
    json_open(out, NULL, '{');
    json_put_unsigned(out, "node", node->id);
    json_put_text(out, "role", node->is_up ? cluster_role(node, number) : "down");
    if (member != NULL && cluster_replicas(cluster) > 0) {
        json_put_bool(out, "votes", member->votes);
    }
    if (cluster_lag(cluster, node, number, &lag)) {
        json_put_unsigned(out, "applied", node_info_shard(node, number)->applied);
        json_put_unsigned(out, "lag", lag);
    }
    json_close(out, '}');
}

static void json_replicas(struct buffer *out, const struct cluster_info *cluster, unsigned number) {
    json_open(out, "replicas", '[');
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        if (cluster_node_has_shard(cluster, &cluster->nodes[i], number)) {
            json_replica(out, cluster, number, &cluster->nodes[i]);
        }
    }
    json_close(out, ']');
}

static void json_shard(struct buffer *out, const struct cluster_info *cluster, unsigned number) {
    const struct node_info *leader = cluster_leader(cluster, number);
    json_open(out, NULL, '{');
    json_put_unsigned(out, "shard", number);
    json_put_unsigned(out, "leader", leader != NULL ? leader->id : 0);
    const struct shard_info *shard = cluster_best_replica(cluster, number);
    if (shard != NULL) {
        json_put_unsigned(out, "term", shard->term);
        json_put_unsigned(out, "commit", shard->commit);
        json_put_unsigned(out, "voters", shard->voters);
        json_put_unsigned(out, "keys", shard->keys);
        json_put_unsigned(out, "used_bytes", shard->bytes);
        json_put_unsigned(out, "clock_ms", shard->clock_ms);
    }
    json_replicas(out, cluster, number);
    json_close(out, '}');
}

static void print_json(struct cli *cli, const struct cluster_info *cluster) {
    struct buffer *out = &cli->out;
    json_open(&cli->out, NULL, '{');
    json_put_text(out, "cluster", cluster->name);
    if (cluster_replicas(cluster) > 0) {
        json_put_unsigned(out, "replicas", cluster_replicas(cluster));
    }
    json_put_text(out, "health",
                  health_name(cluster_health(cluster, &health_for_status, NULL, NULL)));
    json_problems(out, cluster, &health_for_status);
    json_backups(out, cluster);
    json_open(out, "nodes", '[');
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        json_node(out, cluster, &cluster->nodes[i]);
    }
    json_close(out, ']');
    json_open(out, "shards", '[');
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        json_shard(out, cluster, i);
    }
    json_close(out, ']');
    cli_json_close(cli);
}

/* --- the command ------------------------------------------------------------------------------ */

static int exit_code_of(enum health health) {
    static const int codes[] = {EXIT_OK, EXIT_NEGATIVE_RESULT, EXIT_UNREACHABLE};
    return codes[health];
}

static void sleep_ms(int64_t ms) {
    uint64_t until = clock_monotonic_ns() + (uint64_t)ms * 1000000u;
    while (!cli_interrupted && clock_monotonic_ns() < until) {
        clock_sleep_ms(20);
    }
}

/* Shard moves transfer leadership often, so a shard can appear leaderless between two nodes'
 * answers. A real outage is still present on a second attempt. */
static int gather_with_retry(struct cli *cli, struct cluster_info *cluster) {
    int code = cluster_gather(cli, cluster);
    if (code != EXIT_OK || cluster_replicas(cluster) == 0 ||
        cluster_health(cluster, &health_for_status, NULL, NULL) != HEALTH_DOWN) {
        return code;
    }
    cluster_free(cluster);
    sleep_ms(POLL_MS);
    return cluster_gather(cli, cluster);
}

static int show_once(struct cli *cli, bool clears) {
    struct cluster_info cluster;
    int code = gather_with_retry(cli, &cluster);
    if (code == EXIT_OK) {
        if (clears) {
            cli_print(cli, "\033[H\033[2J");
        }
        if (cli->json) {
            print_json(cli, &cluster);
        } else {
            print_text(cli, &cluster);
        }
        code = exit_code_of(cluster_health(&cluster, &health_for_status, NULL, NULL));
    }
    cluster_free(&cluster);
    return code;
}

static int watch_status(struct cli *cli, int64_t interval_ms, int64_t count) {
    bool clears = cli_is_terminal() && !cli->json;
    int code = EXIT_OK;
    cli_catch_signals();
    for (int64_t i = 0; i < count && !cli_interrupted && !cli->out_failed; i++) {
        if (i > 0) {
            sleep_ms(interval_ms);
        }
        if (!cli_interrupted) {
            int shown = show_once(cli, clears);
            code = cli_interrupted ? code : shown; /* the signal may have caused the failure */
            cli_print(cli, "%s", clears || cli->json ? "" : "\n");
            (void)cli_flush(cli);
        }
    }
    return code;
}

static void print_wait(struct cli *cli, const struct cluster_info *cluster, int64_t waited_ms) {
    enum health health = cluster_health(cluster, &health_for_maintenance, NULL, NULL);
    if (!cli->json) {
        cli_print(cli, health == HEALTH_GOOD ? "healthy\n" : "not healthy:\n");
        (void)cluster_health(cluster, &health_for_maintenance, print_problem, cli);
        return;
    }
    json_open(&cli->out, NULL, '{');
    json_put_bool(&cli->out, "healthy", health == HEALTH_GOOD);
    json_put_integer(&cli->out, "waited_ms", waited_ms);
    json_problems(&cli->out, cluster, &health_for_maintenance);
    cli_json_close(cli);
}

/* The nodes may all be starting. cluster_gather() reports an error that outlasts the deadline. */
static void wait_reachable(const struct cli *cli, int64_t deadline_ms) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("TOPOLOGY")};
    while (!cli_interrupted &&
           (int64_t)clock_monotonic_ms() + cli->connection.timeout_ms < deadline_ms &&
           cli_exit_code(ikv_node_command(cli->client, NULL, 2, words, 0, NULL)) ==
               EXIT_UNREACHABLE) {
        sleep_ms(POLL_MS);
    }
}

static int wait_healthy(struct cli *cli, int64_t within_ms) {
    int64_t began_ms = (int64_t)clock_monotonic_ms();
    for (;;) {
        wait_reachable(cli, began_ms + within_ms);
        struct cluster_info cluster;
        int code = cluster_gather(cli, &cluster);
        bool over = code != EXIT_OK || (int64_t)clock_monotonic_ms() >= began_ms + within_ms ||
                    cli_interrupted;
        if (code == EXIT_OK) {
            code = exit_code_of(cluster_health(&cluster, &health_for_maintenance, NULL, NULL));
            over = over || code == EXIT_OK;
            if (over) {
                print_wait(cli, &cluster, (int64_t)clock_monotonic_ms() - began_ms);
            }
        }
        cluster_free(&cluster);
        if (over) {
            return code;
        }
        sleep_ms(POLL_MS);
    }
}

int run_cluster_status(struct cli *cli, const struct arguments *arguments) {
    const char *interval = argument_option(arguments, "interval");
    const char *count_text = argument_option(arguments, "count");
    int64_t interval_ms = 2000;
    int64_t within_ms = 60000;
    int64_t count = INT64_MAX;
    if (argument_within(cli, arguments, &within_ms) != EXIT_OK) {
        return EXIT_USAGE;
    }
    if (argument_option(arguments, "wait-healthy") != NULL) {
        cli_catch_signals();
        return wait_healthy(cli, within_ms);
    }
    if (interval != NULL && !units_parse_duration(interval, &interval_ms)) {
        return cli_fail(cli, EXIT_USAGE, "--interval: '%s' is not a duration, such as 2s",
                        interval);
    }
    if (count_text != NULL && !units_parse_number(count_text, 1, INT64_MAX, &count)) {
        return cli_fail(cli, EXIT_USAGE, "--count: '%s' is not a positive number", count_text);
    }
    return argument_option(arguments, "watch") != NULL ? watch_status(cli, interval_ms, count)
                                                       : show_once(cli, false);
}
