/* cluster split and cluster isolate: docs/splits.md. */

#include "base/json.h"
#include "base/plural.h"
#include "client/cli/cluster/gather.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"
#include "os/clock.h"
#include "protocol/slot_map.h"

enum { POLL_MS = 100 /* polling interval */ };

struct splitting {
    const char *verb;
    const char *word;
    bool isolates; /* `word` is a project */
    bool is_sent;
    bool is_done;
    unsigned shard;        /* the child shard, once the command is accepted */
    bool was_isolated;     /* the project was already isolated */
    struct slot_map slots; /* as last reported by a node */
};

/* --- reading the nodes' state ----------------------------------------------------------------- */

/* Returns the active member that knows the most splits, or NULL. */
static const struct node_info *choose_node(const struct cluster_info *cluster) {
    const struct node_info *best = NULL;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (cluster_can_accept_command(cluster, node) &&
            (best == NULL || node->splits > best->splits)) {
            best = node;
        }
    }
    return best;
}

/* All nodes must know the child, so that the next command can name it on any of them. */
static bool is_done_for_all(const struct cluster_info *cluster, unsigned child) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (cluster_can_accept_command(cluster, node) &&
            (node->n_shards <= child || node->split_child == child)) {
            return false;
        }
    }
    return true;
}

static void parse_split(struct slot_map *slots, const ikv_value *description) {
    unsigned child = (unsigned)cli_field_number(description, "shard");
    const struct split split = {
        .parent = (uint16_t)cli_field_number(description, "parent"),
        .first = (uint16_t)cli_field_number(description, "first_slot"),
        .last = (uint16_t)cli_field_number(description, "last_slot"),
        .is_settled = slice_equal(cli_field_text(description, "state"), slice_of("done")),
        .index = cli_field_number(description, "index")};
    slots->n_bootstrap_shards = slots->n_splits == 0 ? child : slots->n_bootstrap_shards;
    (void)slot_map_record_split(slots, child, split);
}

/* Returns false if the node does not answer. */
static bool read_slots(struct cli *cli, const struct node_info *node, struct slot_map *slots) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("SPLITS")};
    ikv_reply *reply = NULL;
    bool has_reply = ikv_node_command(cli->client, node->address, 2, words, 0, &reply) == IKV_OK &&
                     ikv_reply_value(reply)->type == IKV_ARRAY;
    slot_map_free(slots);
    for (size_t i = 0; has_reply && i < ikv_reply_value(reply)->size; i++) {
        parse_split(slots, &ikv_reply_value(reply)->elements[i]);
    }
    ikv_reply_free(reply);
    return has_reply;
}

static unsigned count_slots(const struct slot_map *slots, unsigned shard) {
    return slot_map_count(slots, shard, 0, SLOT_COUNT - 1);
}

/* --- sending the command ---------------------------------------------------------------------- */

/* A split with an unknown outcome is not retried, because that could split twice. Isolating a
 * project is idempotent. */
static bool may_try_again(const struct splitting *splitting, int error) {
    return error == IKV_ERR_BUSY || error == IKV_ERR_NO_LEADER || error == IKV_ERR_TIMEOUT ||
           error == IKV_ERR_UNREACHABLE ||
           (error == IKV_ERR_UNKNOWN_OUTCOME && splitting->isolates);
}

static int send_split(struct cli *cli, const struct node_info *node, struct splitting *splitting) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text(splitting->verb),
                               ikv_text(splitting->word)};
    ikv_reply *reply = NULL;
    int64_t child = 0;
    int code = EXIT_OK;
    int error = ikv_node_command(cli->client, node->address, 3, words, 0, &reply);
    if (error == IKV_OK && cli_number(ikv_reply_value(reply), &child)) {
        splitting->is_sent = true;
        splitting->shard = (unsigned)child;
    } else if (error == IKV_OK) {
        code =
            cli_fail(cli, EXIT_OUTCOME_UNKNOWN, "unexpected reply to CLUSTER %s", splitting->verb);
    } else if (!may_try_again(splitting, error)) {
        code = cli_fail_reply(cli, error, reply, NULL);
    }
    ikv_reply_free(reply);
    return code;
}

/* Whether the project's shard has a single slot, which is possible only after a split. */
static bool is_project_isolated(struct cli *cli, const struct node_info *node,
                                struct splitting *splitting) {
    if (!read_slots(cli, node, &splitting->slots) || splitting->slots.n_splits == 0) {
        return false;
    }
    splitting->shard = slot_map_owner(&splitting->slots, slot_of(slice_of(splitting->word)));
    return count_slots(&splitting->slots, splitting->shard) == 1;
}

static int poll_split(struct cli *cli, const struct cluster_info *cluster,
                      struct splitting *splitting) {
    const struct node_info *node = choose_node(cluster);
    if (node == NULL) {
        return EXIT_OK;
    }
    if (splitting->is_sent) {
        splitting->is_done = is_done_for_all(cluster, splitting->shard) &&
                             read_slots(cli, node, &splitting->slots) &&
                             slot_map_find_split(&splitting->slots, splitting->shard) != NULL;
        return EXIT_OK;
    }
    if (cluster_split_reporter(cluster) != NULL) {
        return EXIT_OK;
    }
    splitting->was_isolated = splitting->isolates && is_project_isolated(cli, node, splitting);
    splitting->is_done = splitting->was_isolated;
    return splitting->is_done ? EXIT_OK : send_split(cli, node, splitting);
}

/* --- the commands ----------------------------------------------------------------------------- */

static void print_json(struct cli *cli, const struct splitting *splitting) {
    json_open(&cli->out, NULL, '{');
    json_put_unsigned(&cli->out, "shard", splitting->shard);
    json_put_unsigned(&cli->out, "slots", count_slots(&splitting->slots, splitting->shard));
    if (splitting->was_isolated) {
        json_put_null(&cli->out, "parent");
    } else {
        json_put_unsigned(&cli->out, "parent",
                          slot_map_find_split(&splitting->slots, splitting->shard)->parent);
    }
    cli_json_close(cli);
}

static void print_text(struct cli *cli, const struct splitting *splitting) {
    unsigned n = count_slots(&splitting->slots, splitting->shard);
    if (splitting->was_isolated) {
        cli_print(cli, "the project's hash slot is already isolated in shard %u\n",
                  splitting->shard);
    } else {
        cli_print(cli, "created shard %u with %s from shard %u\n", splitting->shard,
                  COUNTED(n, "slot"),
                  slot_map_find_split(&splitting->slots, splitting->shard)->parent);
    }
}

static int fail_timeout(struct cli *cli, const struct splitting *splitting) {
    if (splitting->is_sent) {
        return cli_fail(
            cli, EXIT_NEGATIVE_RESULT,
            "the new shard %u is not ready yet; the split continues in the background, see "
            "invoke-kv cluster status",
            splitting->shard);
    }
    return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                    "the split has not started: another split is in progress, or a shard has no "
                    "leader; see invoke-kv cluster status");
}

static int poll_until_split_done(struct cli *cli, struct splitting *splitting,
                                 int64_t deadline_ms) {
    for (;;) {
        struct cluster_info cluster;
        int code = cluster_gather(cli, &cluster);
        code = code == EXIT_OK ? poll_split(cli, &cluster, splitting) : code;
        cluster_free(&cluster);
        if (code != EXIT_OK || splitting->is_done) {
            return code;
        }
        if ((int64_t)clock_monotonic_ms() >= deadline_ms || cli_interrupted) {
            return fail_timeout(cli, splitting);
        }
        clock_sleep_ms(POLL_MS);
    }
}

static int run(struct cli *cli, const struct arguments *arguments, struct splitting *splitting) {
    int64_t within_ms = 60000;
    if (argument_within(cli, arguments, &within_ms) != EXIT_OK) {
        return EXIT_USAGE;
    }
    cli_catch_signals();
    int code = poll_until_split_done(cli, splitting, (int64_t)clock_monotonic_ms() + within_ms);
    if (code == EXIT_OK && cli->json) {
        print_json(cli, splitting);
    } else if (code == EXIT_OK) {
        print_text(cli, splitting);
    }
    slot_map_free(&splitting->slots);
    return code;
}

int run_cluster_split(struct cli *cli, const struct arguments *arguments) {
    struct splitting splitting = {.verb = "SPLIT", .word = arguments->words[0]};
    int64_t shard;
    if (!units_parse_number(splitting.word, 0, LIMIT_SHARDS - 1, &shard)) {
        return cli_fail(cli, EXIT_USAGE, "'%s' is not a shard: expected a shard number",
                        splitting.word);
    }
    return run(cli, arguments, &splitting);
}

int run_cluster_isolate(struct cli *cli, const struct arguments *arguments) {
    struct splitting splitting = {.verb = "ISOLATE", .word = arguments->words[0], .isolates = true};
    return run(cli, arguments, &splitting);
}
