/* cluster add, drain, remove, replace, transfer, rebalance. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/json.h"
#include "base/plural.h"
#include "base/shard_set.h"
#include "client/cli/cluster/gather.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum {
    POLL_MS = 500, /* polling interval */
    ADD_TIMEOUT_MS = 600000,
    SHARD_MOVES_TIMEOUT_MS = 3600000, /* until all shards of a node have moved */
    RESEND_MS = 20000                 /* a command without effect is resent after this time */
};

static int parse_id(struct cli *cli, const char *text, uint64_t *id) {
    int64_t number;
    if (!units_parse_number(text, 1, UINT32_MAX, &number)) {
        return cli_fail(cli, EXIT_USAGE, "'%s' is not a node ID: expected a positive integer",
                        text);
    }
    *id = (uint64_t)number;
    return EXIT_OK;
}

/* --- membership changes ----------------------------------------------------------------------- */

/* Whether the error is transient. */
static bool is_transient(int error, const ikv_reply *reply) {
    enum reason_code reason = cli_reason(reply);
    return error == IKV_ERR_BUSY || error == IKV_ERR_NO_LEADER || error == IKV_ERR_TIMEOUT ||
           reason == REASON_CHANGE_IN_PROGRESS || reason == REASON_TRANSFER_BLOCKED ||
           reason == REASON_NODE_NOT_CONNECTED;
}

/* Returns the address of a reachable member other than `id`, or NULL. */
static const char *choose_other(const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (cluster_can_accept_command(cluster, node) && node->id != id) {
            return node->address;
        }
    }
    return NULL;
}

/* Sends the command to a node other than `id`, and sets *given if it was accepted. A transient
 * error is not a failure before the deadline. */
static int send_change(struct cli *cli, const struct cluster_info *cluster, const char *change,
                       uint64_t id, int64_t deadline_ms, bool *given) {
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, id);
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text(change), ikv_text(text)};
    const char *address = choose_other(cluster, id);
    bool over = (int64_t)clock_monotonic_ms() >= deadline_ms;
    *given = false;
    if (address == NULL) {
        bool alone = cluster->n_nodes == 1;
        return alone || over ? cli_fail(cli, EXIT_UNREACHABLE,
                                        "cannot change the node's membership: no other node of the "
                                        "cluster answers; see invoke-kv cluster status")
                             : EXIT_OK;
    }
    ikv_reply *reply = NULL;
    int error = ikv_node_command(cli->client, address, 3, words, 0, &reply);
    bool may_retry = error != IKV_OK && is_transient(error, reply) && !over;
    int code = error == IKV_OK || may_retry ? EXIT_OK : cli_fail_reply(cli, error, reply, NULL);
    *given = error == IKV_OK;
    ikv_reply_free(reply);
    return code;
}

/* The membership states in a shard that satisfy a goal. */
struct range {
    enum membership min;
    enum membership max;
};

struct goal {
    const char *change; /* the CLUSTER subcommand */
    const char *done;   /* the result, for people */
    const char *code;   /* the result, for programs: see docs/reasons.md */
    struct range root;  /* in shard 0 */
    struct range others;
    bool is_sent_once;
    bool may_rejoin;   /* the node may pass through these states between two polls */
    int64_t within_ms; /* the default for --within */
    /* An optional condition that must also hold once all shards have reached the goal. */
    bool (*is_settled)(struct cli *cli, const struct cluster_info *cluster, uint64_t id);
    /* Optional replacement goals for a read replica, and otherwise for a cluster with placement. */
    const struct goal *for_read_replica;
    const struct goal *with_placement;
};

static const struct goal *choose_goal(const struct cluster_info *cluster, const struct goal *goal,
                                      uint64_t id) {
    if (goal->for_read_replica != NULL && cluster_is_read_replica(cluster, id)) {
        return goal->for_read_replica;
    }
    return goal->with_placement != NULL && cluster_replicas(cluster) > 0 ? goal->with_placement
                                                                         : goal;
}

static bool is_refused(const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct link_info *link = node_info_link(&cluster->nodes[i], id);
        if (link != NULL && link->refuses[0] != '\0' &&
            cluster_can_accept_command(cluster, &cluster->nodes[i])) {
            return true;
        }
    }
    return false;
}

/* Whether the node is running, follows the leader of shard 0, and is accepted by its peers. */
static bool has_joined(const struct cluster_info *cluster, uint64_t id) {
    const struct node_info *node = cluster_find_node(cluster, id);
    return node != NULL && node->is_up && node_info_shard(node, 0)->leader != 0 &&
           !is_refused(cluster, id);
}

/* Counts the shards that have reached the goal, or in which any state is acceptable. */
static unsigned count_done(const struct cluster_info *cluster, const struct goal *goal,
                           uint64_t id) {
    bool has_rejoined = goal->may_rejoin && has_joined(cluster, id);
    unsigned n = 0;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        struct range range = i == 0 ? goal->root : goal->others;
        enum membership state;
        bool is_any = range.min == MEMBERSHIP_NONE && range.max == MEMBERSHIP_VOTER;
        n += is_any || (cluster_membership(cluster, i, id, &state) && state >= range.min &&
                        (state <= range.max || has_rejoined));
    }
    return n;
}

/* Whether another node's CLUSTER PLAN shows the node in one of these two states. */
static bool is_planned_as(struct cli *cli, const struct cluster_info *cluster, uint64_t id,
                          const char *one, const char *other) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("PLAN")};
    const char *address = choose_other(cluster, id);
    ikv_reply *reply = NULL;
    struct slice state = slice_of("");
    if (address != NULL && ikv_node_command(cli->client, address, 2, words, 0, &reply) == IKV_OK) {
        state = plan_state_of(ikv_reply_value(reply), id);
    }
    bool matches = slice_equal(state, slice_of(one)) || slice_equal(state, slice_of(other));
    ikv_reply_free(reply);
    return matches;
}

/* The configuration alone proves nothing, because it may list a data directory that was lost. A
 * node that is down can still have its drain or removal canceled. */
static bool is_accepted(struct cli *cli, const struct cluster_info *cluster, uint64_t id) {
    const struct node_info *node = cluster_find_node(cluster, id);
    (void)cli;
    return node != NULL && node->is_up ? has_joined(cluster, id) : !is_refused(cluster, id);
}

/* A lagging learner looks like its own replacement, so the members must also report completion. */
static bool is_replaced(struct cli *cli, const struct cluster_info *cluster, uint64_t id) {
    (void)cli;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        if (node->id != id && node->member_change_node == id &&
            cluster_can_accept_command(cluster, node)) {
            return false;
        }
    }
    return true;
}

/* A drained node remains a member, so the plan must also show that the drain has ended. */
static bool is_no_longer_drained(struct cli *cli, const struct cluster_info *cluster, uint64_t id) {
    return is_accepted(cli, cluster, id) && is_planned_as(cli, cluster, id, "up", "away");
}

/* Whether the node has removed its replicas (unless it is down) and will receive no new ones. */
static bool is_drained(struct cli *cli, const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        for (unsigned k = 1; k < cluster->n_shards && node->id == id && node->is_up; k++) {
            if (node_info_has_shard(node, k)) {
                return false;
            }
        }
    }
    return is_planned_as(cli, cluster, id, "draining", "leaving");
}

static int print_done(struct cli *cli, const struct goal *goal, uint64_t id) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, "node", id);
        json_put_text(&cli->out, "state", goal->done);
        json_put_text(&cli->out, "code", goal->code);
        cli_json_close(cli);
    } else {
        cli_print(cli, "node %" PRIu64 ": %s\n", id, goal->done);
    }
    return EXIT_OK;
}

struct pending_change {
    const struct goal *wanted;
    uint64_t id;
    int64_t began_ms;
    int64_t within_ms; /* 0 uses the goal's default */
    int64_t sent_ms;   /* when the command was sent, or 0 */

    /* The results of the latest poll. */
    const struct goal *goal;
    int64_t deadline_ms;
    unsigned n_shards, n_done;
    bool is_placed, is_reached;
};

/* Evaluates one poll. The command is resent, because it is lost if the node that holds it fails. */
static int poll_change(struct cli *cli, const struct cluster_info *cluster,
                       struct pending_change *change) {
    const struct goal *goal = choose_goal(cluster, change->wanted, change->id);
    bool is_outdated = goal->is_sent_once && change->sent_ms == 0; /* `cluster` predates it */
    change->goal = goal;
    change->deadline_ms =
        change->began_ms + (change->within_ms > 0 ? change->within_ms : goal->within_ms);
    change->n_shards = cluster->n_shards;
    change->is_placed = cluster_replicas(cluster) > 0;
    if (change->sent_ms == 0 ||
        (!goal->is_sent_once && (int64_t)clock_monotonic_ms() >= change->sent_ms + RESEND_MS)) {
        bool given;
        int code = send_change(cli, cluster, change->wanted->change, change->id,
                               change->deadline_ms, &given);
        if (code != EXIT_OK) {
            return code;
        }
        change->sent_ms = given ? (int64_t)clock_monotonic_ms() : change->sent_ms;
    }
    change->n_done =
        change->sent_ms != 0 && !is_outdated ? count_done(cluster, goal, change->id) : 0;
    change->is_reached = change->n_done == cluster->n_shards && cluster->n_new_leaderless == 0 &&
                         (goal->is_settled == NULL || goal->is_settled(cli, cluster, change->id));
    return EXIT_OK;
}

static int fail_timeout(struct cli *cli, const struct pending_change *change) {
    if (change->sent_ms == 0) {
        return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                        "no node has confirmed the change to node %" PRIu64
                        "; see invoke-kv cluster status, and run the command again",
                        change->id);
    }
    return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                    "node %" PRIu64
                    ": stopped waiting with %u of %s done; the change continues in the "
                    "background, see invoke-kv cluster %s",
                    change->id, change->n_done, COUNTED(change->n_shards, "shard"),
                    change->is_placed ? "plan" : "status");
}

/* Polls the nodes until the goal is reached. */
static int poll_until_goal(struct cli *cli, struct pending_change *change) {
    unsigned last_reported = UINT32_MAX;
    for (;;) {
        struct cluster_info cluster;
        int code = cluster_gather(cli, &cluster);
        code = code == EXIT_OK ? poll_change(cli, &cluster, change) : code;
        cluster_free(&cluster);
        if (code != EXIT_OK) {
            return code;
        }
        if (change->is_reached) {
            return print_done(cli, change->goal, change->id);
        }
        if (change->n_done != last_reported) {
            cli_note(cli, "node %" PRIu64 ": membership change done in %u of %s", change->id,
                     change->n_done, COUNTED(change->n_shards, "shard"));
            last_reported = change->n_done;
        }
        if ((int64_t)clock_monotonic_ms() >= change->deadline_ms || cli_interrupted) {
            return fail_timeout(cli, change);
        }
        clock_sleep_ms(POLL_MS);
    }
}

static int run_change(struct cli *cli, const struct arguments *arguments, const struct goal *goal) {
    struct pending_change change = {.wanted = goal, .began_ms = (int64_t)clock_monotonic_ms()};
    int code = parse_id(cli, arguments->words[0], &change.id);
    code = code != EXIT_OK ? code : argument_within(cli, arguments, &change.within_ms);
    if (code != EXIT_OK) {
        return code;
    }
    cli_catch_signals();
    return poll_until_goal(cli, &change);
}

int run_cluster_add(struct cli *cli, const struct arguments *arguments) {
    static const struct goal reader = {.done = "has a replica of every shard",
                                       .code = "added_read_replica",
                                       .root = {MEMBERSHIP_READ_REPLICA, MEMBERSHIP_VOTER},
                                       .others = {MEMBERSHIP_READ_REPLICA, MEMBERSHIP_VOTER},
                                       .within_ms = ADD_TIMEOUT_MS,
                                       .is_settled = is_accepted};
    static const struct goal uploaded = {
        .done = "is a member; invoke-kv cluster plan shows the shards that it will receive",
        .code = "added_member",
        .root = {MEMBERSHIP_ROOT_NON_VOTER, MEMBERSHIP_VOTER},
        .others = {MEMBERSHIP_NONE, MEMBERSHIP_VOTER},
        .within_ms = ADD_TIMEOUT_MS,
        .is_settled = is_no_longer_drained};
    static const struct goal goal = {.change = "ADD",
                                     .done = "votes in every shard",
                                     .code = "added_voter",
                                     .root = {MEMBERSHIP_VOTER, MEMBERSHIP_VOTER},
                                     .others = {MEMBERSHIP_VOTER, MEMBERSHIP_VOTER},
                                     .within_ms = ADD_TIMEOUT_MS,
                                     .is_settled = is_accepted,
                                     .for_read_replica = &reader,
                                     .with_placement = &uploaded};
    return run_change(cli, arguments, &goal);
}

int run_cluster_drain(struct cli *cli, const struct arguments *arguments) {
    static const struct goal goal = {.change = "DRAIN",
                                     .done = "drained",
                                     .code = "drained",
                                     .root = {MEMBERSHIP_NONE, MEMBERSHIP_ROOT_NON_VOTER},
                                     .within_ms = SHARD_MOVES_TIMEOUT_MS,
                                     .is_settled = is_drained};
    return run_change(cli, arguments, &goal);
}

int run_cluster_remove(struct cli *cli, const struct arguments *arguments) {
    static const struct goal uploaded = {
        .done = "removed", .code = "removed", .within_ms = SHARD_MOVES_TIMEOUT_MS};
    static const struct goal goal = {.change = "REMOVE",
                                     .done = "removed",
                                     .code = "removed",
                                     .within_ms = 120000,
                                     .with_placement = &uploaded};
    return run_change(cli, arguments, &goal);
}

/* A replaced node immediately rejoins the configuration as a learner. */
int run_cluster_replace(struct cli *cli, const struct arguments *arguments) {
    static const struct goal goal = {
        .change = "REPLACE",
        .done = "removed from every shard: start it with an empty data directory",
        .code = "replaced",
        .root = {MEMBERSHIP_NONE, MEMBERSHIP_LEARNER},
        .others = {MEMBERSHIP_NONE, MEMBERSHIP_LEARNER},
        .is_sent_once = true,
        .may_rejoin = true,
        .is_settled = is_replaced,
        .within_ms = 60000};
    return run_change(cli, arguments, &goal);
}

/* --- leaderships ------------------------------------------------------------------------------ */

/* "Not the leader" is no failure, because the caller polls again and finds the new leader. */
static int transfer_one(struct cli *cli, unsigned shard, const char *address, const char *to,
                        int64_t deadline_ms) {
    char number[16];
    snprintf(number, sizeof number, "%u", shard);
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("TRANSFER"), ikv_text(number),
                         ikv_text(to != NULL ? to : "")};
    for (;;) {
        ikv_reply *reply = NULL;
        int error = ikv_node_command(cli->client, address, to != NULL ? 4 : 3, words, 0, &reply);
        bool again = error != IKV_OK && is_transient(error, reply) &&
                     (int64_t)clock_monotonic_ms() < deadline_ms;

        int code = error == IKV_OK || again || cli_reason(reply) == REASON_NOT_LEADER
                       ? EXIT_OK
                       : cli_fail_reply(cli, error, reply, NULL);
        ikv_reply_free(reply);
        if (!again) {
            return code;
        }
        clock_sleep_ms(POLL_MS);
    }
}

/* Whether `to` leads the shard or, if `to` is 0, any node other than `from`. */
static bool has_moved(const struct cluster_info *cluster, unsigned shard, uint64_t from,
                      uint64_t to, uint64_t *leader_id) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    *leader_id = leader != NULL ? leader->id : 0;
    return leader != NULL && (to != 0 ? leader->id == to : leader->id != from);
}

static int transfer_shard(struct cli *cli, unsigned shard, uint64_t only_from, uint64_t to,
                          const char *to_text, int64_t deadline_ms) {
    uint64_t from = 0;
    for (;;) {
        struct cluster_info cluster;
        uint64_t leader_id = 0;
        int code = cluster_gather(cli, &cluster);
        const struct node_info *leader = code == EXIT_OK ? cluster_leader(&cluster, shard) : NULL;
        leader = leader != NULL && leader->is_reached ? leader : NULL; /* it may be down */
        if (leader != NULL && from == 0) {
            from = leader->id;
        }
        bool is_selected = only_from == 0 || from == only_from;
        bool moved =
            leader != NULL && (!is_selected || has_moved(&cluster, shard, from, to, &leader_id));
        if (code == EXIT_OK && leader != NULL && !moved) {
            code = transfer_one(cli, shard, leader->address, to_text, deadline_ms);
        }
        cluster_free(&cluster);
        if (code != EXIT_OK || moved) {
            if (code == EXIT_OK && is_selected && !cli->json) {
                cli_print(cli, "shard %u: node %" PRIu64 " leads\n", shard, leader_id);
            }
            return code;
        }
        if ((int64_t)clock_monotonic_ms() >= deadline_ms || cli_interrupted) {
            return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                            "timed out transferring the leadership of shard %u; check in invoke-kv "
                            "cluster status that the new leader is up and not lagging",
                            shard);
        }
        clock_sleep_ms(POLL_MS / 5);
    }
}

/* Returns the shards that the node cannot lead, because placement gives it no vote in them. If it
 * has no vote anywhere, the set is empty so that the server reports the error. */
static struct shard_set shards_without_vote(const struct cluster_info *cluster, uint64_t id) {
    struct shard_set shards = {0};
    bool votes_somewhere = false;
    for (unsigned i = 0; i < cluster->n_shards && cluster_replicas(cluster) > 0; i++) {
        const struct member_info *member = cluster_member(cluster, i, id);
        bool votes = member != NULL && member->votes;
        if (!votes && cluster_leader(cluster, i) != NULL) {
            shard_set_add(&shards, i);
        }
        votes_somewhere = votes_somewhere || votes;
    }
    return votes_somewhere ? shards : (struct shard_set){0};
}

int run_cluster_transfer(struct cli *cli, const struct arguments *arguments) {
    const char *to_text = argument_option(arguments, "to");
    const char *from_text = argument_option(arguments, "from");
    bool all = strcmp(arguments->words[0], "all") == 0;
    int64_t shard = 0;
    int64_t within_ms = 30000;
    uint64_t to = 0;
    uint64_t from = 0;
    int code = argument_within(cli, arguments, &within_ms);
    int64_t deadline_ms = (int64_t)clock_monotonic_ms() + within_ms;
    code = code != EXIT_OK || to_text == NULL ? code : parse_id(cli, to_text, &to);
    code = code != EXIT_OK || from_text == NULL ? code : parse_id(cli, from_text, &from);
    if (code == EXIT_OK && !all &&
        !units_parse_number(arguments->words[0], 0, LIMIT_SHARDS - 1, &shard)) {
        code = cli_fail(cli, EXIT_USAGE, "'%s' is not a shard: expected a shard number or all",
                        arguments->words[0]);
    }
    if (code == EXIT_OK && all && to == 0 && from == 0) {
        code = cli_fail(cli, EXIT_USAGE, "transferring all shards requires --to or --from");
    }
    struct cluster_info cluster = {.n_nodes = 0};
    code = code == EXIT_OK ? cluster_gather(cli, &cluster) : code;
    unsigned n_shards = cluster.n_shards;
    const struct shard_set foreign =
        all && to != 0 ? shards_without_vote(&cluster, to) : (struct shard_set){0};
    cluster_free(&cluster);
    cli_catch_signals();
    for (unsigned i = all ? 0 : (unsigned)shard; code == EXIT_OK && i < n_shards; i++) {
        code = shard_set_has(&foreign, i) ? EXIT_OK
                                          : transfer_shard(cli, i, from, to, to_text, deadline_ms);
        if (!all) {
            break;
        }
    }
    if (code == EXIT_OK && cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bool(&cli->out, "transferred", true);
        cli_json_close(cli);
    }
    return code;
}

int run_cluster_rebalance(struct cli *cli, const struct arguments *arguments) {
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("REBALANCE")};
    (void)arguments;
    int code = cli_call_node(cli, 2, words, NULL);
    if (code == EXIT_OK && cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bool(&cli->out, "rebalancing", true);
        cli_json_close(cli);
    }
    return code;
}
