/* The `cluster level` command shows the feature level and controls when it is raised. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/json.h"
#include "client/cli/cluster/gather.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum { POLL_MS = 500 /* polling interval */ };

/* --- asking ----------------------------------------------------------------------------------- */

/* Whether the server's release predates the command. */
static bool is_unknown_command_error(const ikv_reply *reply) {
    return cli_reason(reply) == REASON_UNKNOWN_SUBCOMMAND;
}

static bool is_reached_member(const struct cluster_info *cluster, const struct node_info *node) {
    return node->is_reached && !cluster_is_non_member(cluster, node);
}

static uint64_t newest_level(const struct cluster_info *cluster) {
    uint64_t newest = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (is_reached_member(cluster, node) && node->level_newest > newest) {
            newest = node->level_newest;
        }
    }
    return newest;
}

/* A node that is empty or lagging reports a lower level, and would offer an impossible rollback. */
static bool is_best_informed(const struct cluster_info *cluster, const struct node_info *node) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *other = &cluster->nodes[i];
        if (is_reached_member(cluster, other) && other->level_newest == node->level_newest &&
            other->level > node->level) {
            return false;
        }
    }
    return true;
}

/* Sends the command to a node of the newest release. During an upgrade, the other nodes do not know
 * the pending level, and may not know the command. */
static int send_request(struct cli *cli, size_t argc, const ikv_bytes *argv, ikv_reply **reply) {
    struct cluster_info cluster;
    int code = cluster_gather(cli, &cluster);
    int error = IKV_ERR_UNREACHABLE;
    uint64_t newest = newest_level(&cluster);
    *reply = NULL;
    for (unsigned i = 0; i < cluster.n_nodes && code == EXIT_OK && error != IKV_OK; i++) {
        const struct node_info *node = &cluster.nodes[i];
        if (is_reached_member(&cluster, node) && node->level_newest == newest &&
            is_best_informed(&cluster, node) &&
            (*reply == NULL || is_unknown_command_error(*reply))) {
            ikv_reply_free(*reply);
            error = ikv_node_command(cli->client, node->address, argc, argv, 0, reply);
        }
    }
    if (code == EXIT_OK && is_unknown_command_error(*reply)) {
        code = cli_fail(cli, EXIT_REFUSED,
                        "no node supports cluster level: the nodes run an older release, which "
                        "finalizes upgrades automatically; upgrade one node first");
    } else if (code == EXIT_OK && error != IKV_OK) {
        code = cli_fail_reply(cli, error, *reply, NULL);
    }
    cluster_free(&cluster);
    return code;
}

/* --- showing ---------------------------------------------------------------------------------- */

static int64_t signed_field(const ikv_value *map, const char *name) {
    const ikv_value *value = cli_field(map, name);
    int64_t number = -1;
    return value != NULL && cli_number(value, &number) ? number : -1;
}

/* Calls `visit` for each member that does not support the level or has not reported. */
static unsigned each_outdated_member(const ikv_value *map, uint64_t level,
                                     void (*visit)(struct cli *cli, const ikv_value *member,
                                                   unsigned n),
                                     struct cli *cli) {
    const ikv_value *members = cli_field(map, "members");
    unsigned n = 0;
    for (size_t i = 0; members != NULL && members->type == IKV_ARRAY && i < members->size; i++) {
        if (cli_field_number(&members->elements[i], "knows") < level) {
            visit(cli, &members->elements[i], n++);
        }
    }
    return n;
}

static void print_outdated_member(struct cli *cli, const ikv_value *member, unsigned n) {
    const ikv_value *release = cli_field(member, "release");
    cli_print(cli, n == 0 ? " waits for node %" PRIu64 : ", node %" PRIu64,
              cli_field_number(member, "id"));
    if (cli_field_number(member, "knows") == 0) {
        cli_print(cli, " (not connected)");
    } else if (release != NULL && release->type == IKV_STRING) {
        cli_print(cli, " (release %.*s)", (int)release->size, release->data);
    }
}

static void json_outdated_member(struct cli *cli, const ikv_value *member, unsigned n) {
    (void)n;
    json_put_unsigned(&cli->out, NULL, cli_field_number(member, "id"));
}

static void print_text(struct cli *cli, const ikv_value *map) {
    uint64_t used = cli_field_number(map, "level");
    uint64_t newest = cli_field_number(map, "newest");
    int64_t rises_in_ms = signed_field(map, "rises_in_ms");
    char text[UNITS_TEXT_SIZE];
    if (used >= newest) {
        cli_print(cli, "feature level %" PRIu64 " is enabled, the newest that the nodes support\n",
                  used);
        return;
    }
    cli_print(cli, "feature level %" PRIu64 " is enabled; level %" PRIu64, used, newest);
    if (each_outdated_member(map, newest, print_outdated_member, cli) > 0) {
        cli_print(cli, "\n");
    } else if (rises_in_ms >= 0) {
        cli_print(cli,
                  " will be enabled automatically in %s; to finalize now, run: invoke-kv cluster "
                  "level %" PRIu64 "\n",
                  units_format_duration((uint64_t)rises_in_ms, text), newest);
    } else {
        cli_print(cli,
                  " is pending and automatic finalization is off; to finalize, run: invoke-kv "
                  "cluster level %" PRIu64 "\n",
                  newest);
    }
    cli_print(cli, "you can roll back to the previous release until the upgrade is finalized\n");
}

static void print_json(struct cli *cli, const ikv_value *map) {
    uint64_t newest = cli_field_number(map, "newest");
    json_open(&cli->out, NULL, '{');
    json_put_unsigned(&cli->out, "level", cli_field_number(map, "level"));
    json_put_unsigned(&cli->out, "newest", newest);
    json_put_integer(&cli->out, "rises_in_ms", signed_field(map, "rises_in_ms"));
    json_put_integer(&cli->out, "after_ms", signed_field(map, "after_ms"));
    json_open(&cli->out, "waits_for_nodes", '[');
    (void)each_outdated_member(map, newest, json_outdated_member, cli);
    json_close(&cli->out, ']');
    cli_json_close(cli);
}

static int show(struct cli *cli) {
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("LEVEL")};
    ikv_reply *reply;
    int code = send_request(cli, 2, words, &reply);
    if (code == EXIT_OK && cli->json) {
        print_json(cli, ikv_reply_value(reply));
    } else if (code == EXIT_OK) {
        print_text(cli, ikv_reply_value(reply));
    }
    ikv_reply_free(reply);
    return code;
}

/* --- finalizing an upgrade -------------------------------------------------------------------- */

static int set_auto_finalize_delay(struct cli *cli, const char *text) {
    char number[24] = "NEVER";
    int64_t after_ms = 0;
    if (strcmp(text, "never") != 0) {
        if (!units_parse_duration(text, &after_ms)) {
            return cli_fail(cli, EXIT_USAGE,
                            "--after: '%s' is not a duration, such as 12h, or never", text);
        }
        snprintf(number, sizeof number, "%" PRId64, after_ms);
    }
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("LEVEL"), ikv_text("AFTER"),
                         ikv_text(number)};
    ikv_reply *reply;
    int code = send_request(cli, 4, words, &reply);
    ikv_reply_free(reply);
    return code;
}

/* Sets *used if every reachable member has enabled the level. */
static int check_level_active(struct cli *cli, uint64_t level, bool *used) {
    struct cluster_info cluster;
    int code = cluster_gather(cli, &cluster);
    *used = code == EXIT_OK;
    for (unsigned i = 0; i < cluster.n_nodes; i++) {
        const struct node_info *node = &cluster.nodes[i];
        *used = *used && (!is_reached_member(&cluster, node) || node->level >= level);
    }
    cluster_free(&cluster);
    return code;
}

static int raise_feature_level(struct cli *cli, const char *text, int64_t within_ms) {
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("LEVEL"), ikv_text("RAISE"), ikv_text(text)};
    int64_t deadline_ms = (int64_t)clock_monotonic_ms() + within_ms;
    ikv_reply *reply;
    int64_t level;
    bool used = false;
    if (!units_parse_number(text, 1, UINT32_MAX, &level)) {
        return cli_fail(cli, EXIT_USAGE, "'%s' is not a feature level: expected a positive integer",
                        text);
    }
    int code = send_request(cli, 4, words, &reply);
    ikv_reply_free(reply);
    cli_catch_signals();
    while (code == EXIT_OK) {
        code = check_level_active(cli, (uint64_t)level, &used);
        if (code != EXIT_OK || used) {
            return code;
        }
        if ((int64_t)clock_monotonic_ms() >= deadline_ms || cli_interrupted) {
            return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                            "not every shard uses feature level %s yet: see invoke-kv cluster "
                            "status, then run the command again",
                            text);
        }
        clock_sleep_ms(POLL_MS);
    }
    return code;
}

int run_cluster_level(struct cli *cli, const struct arguments *arguments) {
    const char *after = argument_option(arguments, "after");
    int64_t within_ms = 60000;
    int code = argument_within(cli, arguments, &within_ms);
    code = code == EXIT_OK && after != NULL ? set_auto_finalize_delay(cli, after) : code;
    if (code == EXIT_OK && arguments->n_words > 0) {
        code = raise_feature_level(cli, arguments->words[0], within_ms);
    }
    return code == EXIT_OK ? show(cli) : code;
}
