/* cluster recover: shows the plan for the shards that have lost their quorum, and has a node carry
 * it out (docs/recovery.md). */
#include <inttypes.h>
#include <stdio.h>

#include "base/json.h"
#include "base/plural.h"
#include "base/shard_set.h"
#include "client/cli/cluster/gather.h"
#include "client/cli/commands.h"
#include "os/clock.h"

enum {
    POLL_MS = 100,
    SETTLE_MS = 30000,           /* for dead connections to close and leaders to step down */
    REPORT_WAIT_AFTER_MS = 2000, /* A shorter wait is not reported. */
    RECOVERY_TIMEOUT_MS = 3600000,
    PROJECTS_SHOWN = 20,
    NUMBER_SIZE = 24
};

struct recovery {
    struct cli *cli;
    const struct arguments *arguments;
    struct cluster_info cluster;
    const char *coordinator; /* its address */
    uint64_t within_ms;
    ikv_reply *plan;
    char id[NUMBER_SIZE];
    struct shard_set staged;
};

static bool field_is(const ikv_value *map, const char *name, const char *text) {
    return slice_equal(cli_field_text(map, name), slice_of(text));
}

static const ikv_value *reply_array_field(const ikv_reply *reply, const char *name) {
    static const ikv_value empty = {.type = IKV_ARRAY};
    const ikv_value *list = cli_field(ikv_reply_value(reply), name);
    return list != NULL && list->type == IKV_ARRAY ? list : &empty;
}

static const ikv_value *list_of(const struct recovery *recovery, const char *name) {
    return reply_array_field(recovery->plan, name);
}

/* Sends CLUSTER RECOVER with these words, which end with NULL, and repeats it while the node is
 * busy. It frees the previous *reply, and returns the library's error code. */
static int send_request(const struct recovery *recovery, const char *address,
                        const char *const *words, ikv_reply **reply) {
    ikv_bytes argv[8] = {ikv_text("CLUSTER"), ikv_text("RECOVER")};
    size_t argc = 2;
    uint64_t began_ms = clock_monotonic_ms();
    uint64_t deadline_ms = began_ms + SETTLE_MS;
    bool is_announced = false;
    while (*words != NULL) {
        argv[argc++] = ikv_text(*words++);
    }
    for (;;) {
        ikv_reply_free(*reply);
        *reply = NULL;
        int error = ikv_node_command(recovery->cli->client, address, argc, argv, 0, reply);
        uint64_t now_ms = clock_monotonic_ms();
        bool is_verifying =
            error == IKV_ERR_BUSY && cli_reason(*reply) == REASON_RECOVERY_VERIFYING;
        if (error != IKV_ERR_BUSY ||
            now_ms >= (is_verifying ? began_ms + recovery->within_ms : deadline_ms)) {
            return error;
        }
        deadline_ms = is_verifying ? now_ms + SETTLE_MS : deadline_ms;
        if (is_verifying && !is_announced && now_ms >= began_ms + REPORT_WAIT_AFTER_MS) {
            is_announced = true;
            cli_note(recovery->cli, "invoke-kv: verifying the surviving copies");
        }
        clock_sleep_ms(POLL_MS);
    }
}

/* --- planning --------------------------------------------------------------------------------- */

static int request_plan(struct recovery *recovery) {
    const char *words[4] = {"PLAN"};
    size_t n = 1;
    if (argument_option(recovery->arguments, "allow-empty") != NULL) {
        words[n++] = "ALLOWEMPTY";
    }
    if (argument_option(recovery->arguments, "discard") != NULL) {
        words[n] = "DISCARD";
    }
    return send_request(recovery, recovery->coordinator, words, &recovery->plan);
}

/* The nodes cannot tell a partition from a loss, but this host may reach both sides. */
static int check_lost_nodes(const struct recovery *recovery) {
    const ikv_value *lost = list_of(recovery, "lost");
    ikv_reply *reply = NULL;
    int code = EXIT_OK;
    for (size_t i = 0; i < lost->size && code == EXIT_OK; i++) {
        const struct node_info *node =
            cluster_find_node(&recovery->cluster, cli_field_number(&lost->elements[i], "node"));
        if (node != NULL && node->is_reached &&
            send_request(recovery, node->address, (const char *[]){"STATUS", NULL}, &reply) ==
                IKV_OK &&
            slice_equal(cli_field_text(ikv_reply_value(reply), "directory"),
                        cli_field_text(&lost->elements[i], "directory"))) {
            code = cli_fail(recovery->cli, EXIT_REFUSED,
                            "node %" PRIu64 " is running with its data, but is cut off from the "
                            "node at %s; repair the network, or stop the nodes on one side",
                            node->id, recovery->coordinator);
        }
    }
    ikv_reply_free(reply);
    return code;
}

/* Asks the nodes of the newest release first, because older ones do not verify the copies. Nodes
 * that were restarted with an empty data directory cannot coordinate. */
static int find_coordinator(struct recovery *recovery) {
    const struct cluster_info *cluster = &recovery->cluster;
    int error = IKV_ERR_TIMEOUT;
    uint64_t newest = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        newest = cluster->nodes[i].level_newest > newest ? cluster->nodes[i].level_newest : newest;
    }
    for (unsigned i = 0; i < 2 * cluster->n_nodes; i++) {
        bool is_first_pass = i < cluster->n_nodes;
        const struct node_info *node = &cluster->nodes[is_first_pass ? i : i - cluster->n_nodes];
        if (node->is_reached && (node->level_newest == newest) == is_first_pass) {
            recovery->coordinator = node->address;
            error = request_plan(recovery);
            enum reason_code reason = error != IKV_OK ? cli_reason(recovery->plan) : REASON_NONE;
            if (reason != REASON_NOT_JOINED && reason != REASON_RECOVERY_NEEDS_LEVEL) {
                break;
            }
        }
    }
    return error;
}

/* If `may_stage` is set, the plan can be missing because only a backup would make one possible. */
static int make_plan(struct recovery *recovery, bool may_stage) {
    int error = find_coordinator(recovery);
    if (error != IKV_OK && may_stage &&
        (cli_reason(recovery->plan) == REASON_RECOVERY_NEEDS_BACKUP ||
         cli_reason(recovery->plan) == REASON_RECOVERY_NEEDS_DISCARD)) {
        return EXIT_OK;
    }
    if (error != IKV_OK) {
        return cli_fail_reply(recovery->cli, error, recovery->plan, NULL);
    }
    cli_field_copy(ikv_reply_value(recovery->plan), "plan", recovery->id, sizeof recovery->id);
    return check_lost_nodes(recovery);
}

/* Shards with a survivor are restored too, because the archive may be ahead of the survivor. */
static int stage_shards(struct recovery *recovery, const ikv_value *shards) {
    for (size_t i = 0; i < shards->size; i++) {
        const ikv_value *shard = &shards->elements[i];
        uint64_t number = cli_field_number(shard, "shard");
        if (number >= LIMIT_SHARDS || shard_set_has(&recovery->staged, (unsigned)number)) {
            continue;
        }
        if (restore_staged_copy(recovery->cli, recovery->arguments, number,
                                cli_field_number(shard, "first_slot")) == EXIT_OK) {
            shard_set_add(&recovery->staged, (unsigned)number);
            continue;
        }
        if (field_is(shard, "source", "none") || field_is(shard, "source", "empty")) {
            return cli_fail(recovery->cli, EXIT_LOCAL_ERROR, "cannot restore shard %" PRIu64,
                            number);
        }
        cli_note(recovery->cli,
                 "invoke-kv: cannot restore shard %" PRIu64
                 "; only its surviving copies are considered",
                 number);
    }
    return EXIT_OK;
}

static int stage_planned(struct recovery *recovery) {
    ikv_reply *status = NULL;
    int error =
        send_request(recovery, recovery->coordinator, (const char *[]){"STATUS", NULL}, &status);
    int code = error == IKV_OK ? stage_shards(recovery, reply_array_field(status, "corrupt"))
                               : cli_fail_reply(recovery->cli, error, status, NULL);
    ikv_reply_free(status);
    code = code == EXIT_OK ? stage_shards(recovery, list_of(recovery, "shards")) : code;
    return code == EXIT_OK ? make_plan(recovery, false) : code;
}

/* A restored copy can reveal a split, whose child then joins the plan. */
static int stage_backups(struct recovery *recovery) {
    size_t n_planned;
    int code;
    do {
        n_planned = list_of(recovery, "shards")->size;
        code = stage_planned(recovery);
    } while (code == EXIT_OK && list_of(recovery, "shards")->size > n_planned);
    return code;
}

/* --- showing the plan ------------------------------------------------------------------------- */

static void put_projects(struct cli *cli, const ikv_value *names, uint64_t *count) {
    for (size_t i = 0; i < names->size; i++, ++*count) {
        if (cli->json) {
            json_put_message(&cli->out, NULL, cli_slice(&names->elements[i]));
        } else if (*count < PROJECTS_SHOWN) {
            cli_print(cli, "%s", *count > 0 ? ", " : "");
            cli_put_readable(cli, cli_slice(&names->elements[i]));
        }
    }
}

/* Older releases have no `state_node`. */
static uint64_t state_node_of(const ikv_value *shard) {
    return cli_field_number(shard, cli_field(shard, "state_node") != NULL ? "state_node" : "node");
}

/* Returns false if the list is incomplete. */
static bool list_projects(const struct recovery *recovery, const ikv_value *shard,
                          uint64_t *count) {
    const struct node_info *node = cluster_find_node(&recovery->cluster, state_node_of(shard));
    char number[NUMBER_SIZE];
    char holder[NUMBER_SIZE];
    char cursor[NUMBER_SIZE] = "0";
    const char *kind = cli_field_number(shard, "staged") != 0 ? "STAGED" : "REPLICA";
    const char *const words[] = {"PROJECTS", number, kind, holder, cursor, NULL};
    ikv_reply *reply = NULL;
    bool has_ended = false;
    snprintf(number, sizeof number, "%" PRIu64, cli_field_number(shard, "shard"));
    snprintf(holder, sizeof holder, "%" PRIu64, cli_field_number(shard, "holder"));
    while (!has_ended && node != NULL && cli_field_number(shard, "last_index") > 0 &&
           send_request(recovery, node->address, words, &reply) == IKV_OK) {
        const ikv_value *page = ikv_reply_value(reply);
        if (page->type != IKV_ARRAY || page->size != 2 || page->elements[1].type != IKV_ARRAY) {
            break;
        }
        put_projects(recovery->cli, &page->elements[1], count);
        snprintf(cursor, sizeof cursor, "%" PRId64, page->elements[0].integer);
        has_ended = page->elements[0].integer == 0;
    }
    ikv_reply_free(reply);
    return has_ended;
}

static bool discards(const ikv_value *shard) {
    return field_is(shard, "source", "halted_replica");
}

/* The name comes from the source's health report, which may be older than the plan. */
static const char *discarded_project(const struct recovery *recovery, const ikv_value *shard) {
    const struct node_info *node = cluster_find_node(&recovery->cluster, state_node_of(shard));
    const struct shard_info *replica =
        node != NULL ? node_info_shard(node, (unsigned)cli_field_number(shard, "shard")) : NULL;
    bool is_current = replica != NULL && replica->bad_project != NULL &&
                      replica->bad_entry == cli_field_number(shard, "entry") &&
                      replica->bad_operation == cli_field_number(shard, "operation");
    return is_current ? replica->bad_project : "(unknown)";
}

/* With every node present and no longer log, the source has all committed entries. */
static bool loses_only_discarded(const struct recovery *recovery, const ikv_value *shard) {
    return discards(shard) &&
           (cli_field_number(shard, "repair") != 0 ||
            (list_of(recovery, "lost")->size == 0 &&
             cli_field_number(shard, "unused_log_index") == 0 &&
             cli_field_number(shard, "known_commit") <= cli_field_number(shard, "last_index")));
}

/* No replica can have applied an invalid operation, but a node with more memory can have applied a
 * fatal one. The survivors cannot tell, because the log holds requests and not their results. */
static bool may_change_results(const struct recovery *recovery, const ikv_value *shard) {
    return discards(shard) && !field_is(shard, "cause", "invalid") &&
           list_of(recovery, "lost")->size > 0;
}

static void print_loss(struct cli *cli, const ikv_value *shard) {
    uint64_t last = cli_field_number(shard, "last_index");
    uint64_t committed = cli_field_number(shard, "known_commit");
    uint64_t logged = cli_field_number(shard, "unused_log_index");
    if (cli_field_number(shard, "repair") != 0) {
        cli_print(cli, "  loses:    nothing\n");
    } else if (logged > committed || (logged > 0 && committed <= last)) {
        cli_print(cli,
                  "  LOSES:    the writes up to entry %" PRIu64
                  " that only the log of node %" PRIu64 " has, and any later ones\n",
                  logged, cli_field_number(shard, "unused_log_node"));
    } else if (committed > last) {
        cli_print(cli,
                  "  LOSES:    the committed entries %" PRIu64 " to %" PRIu64
                  ", and any later writes\n",
                  last + 1, committed);
    } else {
        cli_print(cli, "  may lose: writes after entry %" PRIu64 "; no survivor knows of any\n",
                  last);
    }
    if (cli_field_number(shard, "could_replay") != 0) {
        cli_print(cli,
                  "  To keep those writes, run this command on the host of node %" PRIu64
                  " instead.\n",
                  cli_field_number(shard, "unused_log_node"));
    }
}

static void print_copy(const struct recovery *recovery, const ikv_value *shard) {
    struct cli *cli = recovery->cli;
    uint64_t last = cli_field_number(shard, "last_index");
    uint64_t applied = cli_field_number(shard, "applied_index");
    uint64_t count = 0;
    char time[64];
    clock_format(time, sizeof time, CLOCK_ISO_8601,
                 (time_t)(cli_field_number(shard, "time_ms") / 1000));
    cli_print(cli, "  keeps:    %s", COUNTED(cli_field_number(shard, "keys"), "key"));
    if (cli_field_number(shard, "time_ms") > 0) {
        cli_print(cli, " as of %s", time);
    }
    if (last > applied) {
        cli_print(cli, ", and %" PRIu64 " later log entries", last - applied);
    }
    cli_print(cli, "\n");
    if (discards(shard)) {
        cli_print(cli,
                  "  DISCARDS: operation %" PRIu64 " of entry %" PRIu64
                  " (project '%s'), which %s\n",
                  cli_field_number(shard, "operation"), cli_field_number(shard, "entry"),
                  discarded_project(recovery, shard),
                  field_is(shard, "cause", "invalid") ? "is invalid" : "ends the process");
    }
    if (loses_only_discarded(recovery, shard)) {
        cli_print(cli, "  loses:    no other valid write\n");
    } else {
        print_loss(cli, shard);
    }
    if (may_change_results(recovery, shard)) {
        cli_print(cli,
                  "  WARNING:  if a lost node has applied this operation, later acknowledged\n"
                  "            writes can get other results or take effect twice. If you can,\n"
                  "            start the lost nodes instead of confirming this plan.\n");
    }
    if (cli_field_number(shard, "verified") == 0 && !field_is(shard, "source", "corrupt_replica")) {
        cli_print(cli, "  This copy is NOT VERIFIED, because its node runs an older release.\n");
    }
    if (discards(shard)) {
        return; /* A halted replica cannot flush, so its files may lack recent projects. */
    }
    cli_print(cli, "  projects: ");
    if (!list_projects(recovery, shard, &count)) {
        cli_print(cli, " (the list could not be read to its end)");
    } else if (count > PROJECTS_SHOWN) {
        cli_print(cli, " and %" PRIu64 " more (--json lists all)", count - PROJECTS_SHOWN);
    } else if (count == 0) {
        cli_print(cli, "none");
    }
    cli_print(cli, "\n");
}

static void print_shard(const struct recovery *recovery, const ikv_value *shard) {
    struct cli *cli = recovery->cli;
    cli_print(cli, "shard %" PRIu64 ": ", cli_field_number(shard, "shard"));
    if (cli_field_number(shard, "last_index") == 0) {
        cli_print(cli, "no copy survives%s\n",
                  field_is(shard, "source", "empty") ? "; it restarts EMPTY and loses all projects"
                                                     : "");
        return;
    }
    cli_print(cli, "continues from %s on node %" PRIu64,
              field_is(shard, "source", "parent")            ? "the data of its parent shard"
              : field_is(shard, "source", "corrupt_replica") ? "the CORRUPT replica"
              : cli_field_number(shard, "staged") != 0       ? "the restored copy"
                                                             : "the replica",
              state_node_of(shard));
    if (field_is(shard, "source", "replayed")) {
        cli_print(cli, " and the log of node %" PRIu64, cli_field_number(shard, "node"));
    }
    cli_print(cli, "\n");
    print_copy(recovery, shard);
    if (cli_field_number(shard, "shard") == 0) {
        cli_print(cli, "  This shard also stores the member list and the named credentials.\n");
    }
}

static bool may_lose_writes(const struct recovery *recovery) {
    const ikv_value *shards = list_of(recovery, "shards");
    for (size_t i = 0; i < shards->size; i++) {
        if (cli_field_number(&shards->elements[i], "repair") == 0 &&
            !loses_only_discarded(recovery, &shards->elements[i])) {
            return true;
        }
    }
    return false;
}

static void print_plan(const struct recovery *recovery) {
    const ikv_value *lost = list_of(recovery, "lost");
    const ikv_value *shards = list_of(recovery, "shards");
    cli_print(recovery->cli, "recovery plan %s\n", recovery->id);
    for (size_t i = 0; i < lost->size; i++) {
        cli_print(recovery->cli,
                  "node %" PRIu64 ": lost; its data directory will be fenced permanently\n",
                  cli_field_number(&lost->elements[i], "node"));
    }
    for (size_t i = 0; i < shards->size; i++) {
        print_shard(recovery, &shards->elements[i]);
    }
    if (may_lose_writes(recovery)) {
        cli_print(recovery->cli,
                  "Lost writes can include new projects, deletions and revocations.\n");
    }
}

static void put_json_discard(const struct recovery *recovery, const ikv_value *shard) {
    struct buffer *out = &recovery->cli->out;
    json_open(out, "discards", '{');
    json_put_unsigned(out, "entry", cli_field_number(shard, "entry"));
    json_put_unsigned(out, "operation", cli_field_number(shard, "operation"));
    json_put_text(out, "project", discarded_project(recovery, shard));
    json_put_message(out, "cause", cli_field_text(shard, "cause"));
    json_put_bool(out, "may_change_results", may_change_results(recovery, shard));
    json_close(out, '}');
}

static void put_json_plan(const struct recovery *recovery) {
    static const char *const numbers[] = {
        "shard",        "node", "leader",  "last_index",       "applied_index",
        "known_commit", "keys", "time_ms", "unused_log_index", "unused_log_node"};
    const ikv_value *lost = list_of(recovery, "lost");
    const ikv_value *shards = list_of(recovery, "shards");
    struct buffer *out = &recovery->cli->out;
    json_open(out, NULL, '{');
    json_put_text(out, "plan", recovery->id);
    json_open(out, "lost_nodes", '[');
    for (size_t i = 0; i < lost->size; i++) {
        json_put_unsigned(out, NULL, cli_field_number(&lost->elements[i], "node"));
    }
    json_close(out, ']');
    json_open(out, "shards", '[');
    for (size_t i = 0; i < shards->size; i++) {
        uint64_t count = 0;
        json_open(out, NULL, '{');
        for (size_t k = 0; k < sizeof numbers / sizeof numbers[0]; k++) {
            json_put_unsigned(out, numbers[k], cli_field_number(&shards->elements[i], numbers[k]));
        }
        json_put_message(out, "source", cli_field_text(&shards->elements[i], "source"));
        json_put_bool(out, "verified", cli_field_number(&shards->elements[i], "verified") != 0);
        json_put_bool(out, "repair", cli_field_number(&shards->elements[i], "repair") != 0);
        if (discards(&shards->elements[i])) {
            put_json_discard(recovery, &shards->elements[i]);
        }
        json_open(out, "projects", '[');
        bool is_listed = !discards(&shards->elements[i]) &&
                         list_projects(recovery, &shards->elements[i], &count);
        json_close(out, ']');
        json_put_bool(out, "projects_listed", is_listed);
        json_close(out, '}');
    }
    json_close(out, ']');
    cli_json_close(recovery->cli);
}

static int show_plan(const struct recovery *recovery) {
    const ikv_value *shards = list_of(recovery, "shards");
    (recovery->cli->json ? put_json_plan : print_plan)(recovery);
    int code = cli_flush(recovery->cli);
    for (size_t i = 0; i < shards->size && code == EXIT_OK; i++) {
        struct error error;
        if (field_is(&shards->elements[i], "source", "none")) {
            (void)REFUSE(&error, REASON_RECOVERY_NEEDS_COPY,
                         .shard = cli_field_number(&shards->elements[i], "shard"));
            code = cli_fail(recovery->cli, EXIT_REFUSED, "%s", error.message);
        }
    }
    if (code != EXIT_OK) {
        return code;
    }
    return cli_fail(recovery->cli, EXIT_NEGATIVE_RESULT,
                    "the plan has not been carried out. %s this command with --confirm %s",
                    list_of(recovery, "lost")->size > 0
                        ? "Make sure that the lost nodes are stopped, and repeat"
                        : "Repeat",
                    recovery->id);
}

/* --- carrying it out -------------------------------------------------------------------------- */

static int await_outcome(const struct recovery *recovery, const char *id, uint64_t deadline_ms) {
    struct cli *cli = recovery->cli;
    ikv_reply *reply = NULL;
    char waiting[ERROR_MESSAGE_SIZE] = "";
    uint64_t quiet_until_ms = clock_monotonic_ms() + REPORT_WAIT_AFTER_MS;
    int code = -1;
    while (code < 0) {
        clock_sleep_ms(POLL_MS);
        int error =
            send_request(recovery, recovery->coordinator, (const char *[]){"STATUS", NULL}, &reply);
        const ikv_value *status = error == IKV_OK ? ikv_reply_value(reply) : NULL;
        if (status == NULL || !field_is(status, "plan", id)) {
            code = cli_fail(cli, EXIT_OUTCOME_UNKNOWN,
                            "the node at %s stopped during the recovery; start it, and run "
                            "invoke-kv cluster recover again",
                            recovery->coordinator);
        } else if (field_is(status, "state", "done")) {
            code = EXIT_OK;
        } else if (field_is(status, "state", "failed")) {
            struct slice why = cli_field_text(status, "error");
            code = cli_fail(cli, EXIT_REFUSED, "%.*s", (int)why.size, (const char *)why.data);
        } else if (clock_monotonic_ms() >= deadline_ms) {
            code =
                cli_fail(cli, EXIT_OUTCOME_UNKNOWN, "the recovery continues in the background; %s",
                         waiting[0] != '\0' ? waiting : "see the nodes' logs");
        } else if (clock_monotonic_ms() >= quiet_until_ms) {
            enum reason_code before = reason_of(waiting);
            cli_field_copy(status, "waiting", waiting, sizeof waiting);
            if (waiting[0] != '\0' && reason_of(waiting) != before) {
                cli_note(cli, "invoke-kv: waiting: %s", waiting);
            }
        }
    }
    ikv_reply_free(reply);
    return code;
}

static void print_outcome(const struct recovery *recovery) {
    struct cli *cli = recovery->cli;
    const ikv_value *lost = list_of(recovery, "lost");
    const ikv_value *shards = list_of(recovery, "shards");
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "plan", recovery->id);
        json_put_text(&cli->out, "state", "recovered");
        cli_json_close(cli);
        return;
    }
    for (size_t i = 0; i < shards->size; i++) {
        cli_print(cli, "shard %" PRIu64 ": recovered\n",
                  cli_field_number(&shards->elements[i], "shard"));
    }
    for (size_t i = 0; i < lost->size; i++) {
        cli_print(cli, "node %" PRIu64 ": fenced; replace or remove it\n",
                  cli_field_number(&lost->elements[i], "node"));
    }
    if (may_lose_writes(recovery)) {
        cli_print(cli,
                  "Take a backup now, and repeat recent revocations of tokens and credentials.\n");
    }
}

static bool plan_discards(const struct recovery *recovery) {
    const ikv_value *shards = list_of(recovery, "shards");
    for (size_t i = 0; i < shards->size; i++) {
        if (discards(&shards->elements[i])) {
            return true;
        }
    }
    return false;
}

/* A new leader may have dropped the uncommitted end of the log. */
static bool has_applied_log(const struct cluster_info *cluster, const ikv_value *shard) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct shard_info *replica =
            node_info_shard(&cluster->nodes[i], (unsigned)cli_field_number(shard, "shard"));
        bool is_current = replica->leads && replica->applied >= replica->commit &&
                          replica->applied >= replica->last;
        if (cluster->nodes[i].is_up && replica->corrupt == 0 &&
            (is_current || replica->applied >= cli_field_number(shard, "last_index"))) {
            return true;
        }
    }
    return false;
}

/* A repair replays only the entries that were known to be committed, and the rest may still halt
 * the shard. This waits for them, or until `next` shows that another recovery is needed. *error is
 * the result of asking for that plan. */
static int await_repairs(const struct recovery *recovery, struct recovery *next, int *error) {
    const ikv_value *shards = list_of(recovery, "shards");
    uint64_t began_ms = clock_monotonic_ms();
    for (;; clock_sleep_ms(POLL_MS)) {
        cluster_free(&next->cluster);
        int code = cluster_gather(next->cli, &next->cluster);
        if (code != EXIT_OK) {
            return code;
        }
        bool is_applied = true;
        for (size_t i = 0; i < shards->size; i++) {
            is_applied &= cli_field_number(&shards->elements[i], "repair") == 0 ||
                          has_applied_log(&next->cluster, &shards->elements[i]);
        }
        *error = find_coordinator(next);
        enum reason_code reason = *error != IKV_OK ? cli_reason(next->plan) : REASON_NONE;
        if (is_applied || *error == IKV_OK || reason == REASON_RECOVERY_NEEDS_DISCARD) {
            return EXIT_OK;
        }
        if (clock_monotonic_ms() - began_ms >=
            (reason == REASON_QUORUM_INTACT ? recovery->within_ms : SETTLE_MS)) {
            return cli_fail(
                next->cli, EXIT_OUTCOME_UNKNOWN,
                "a repaired shard has not applied its log; run invoke-kv cluster status");
        }
    }
}

/* A recovered log may have contained a split, whose child starts with the old voters. After a
 * repair of shard 0, only the repaired node may know enough to make the next plan. */
static int report_outcome(const struct recovery *recovery, struct recovery *next) {
    struct cli *cli = recovery->cli;
    int error = IKV_OK;
    int code = await_repairs(recovery, next, &error);
    if (code != EXIT_OK) {
        return code;
    }
    if (error != IKV_OK && cli_reason(next->plan) == REASON_RECOVERY_NEEDS_DISCARD) {
        cli_note(cli, "invoke-kv: the plan was carried out, but a shard is still halted");
        code = cli_fail_reply(cli, error, next->plan, NULL);
    } else if (error == IKV_OK && plan_discards(next)) {
        code = cli_fail(
            cli, EXIT_NEGATIVE_RESULT,
            "a shard has halted at another entry; run invoke-kv cluster recover --discard again");
    } else {
        print_outcome(recovery);
        code = cli_flush(cli);
    }
    if (code == EXIT_OK && error == IKV_OK) {
        code = cli_fail(cli, EXIT_NEGATIVE_RESULT,
                        "a shard still has no quorum; run invoke-kv cluster recover again");
    }
    return code;
}

static int execute_plan(struct recovery *recovery, const char *id) {
    ikv_reply *reply = NULL;
    const char *const words[] = {plan_discards(recovery) ? "DISCARD" : "CONFIRM", id, NULL};
    int error = send_request(recovery, recovery->coordinator, words, &reply);
    int code = error == IKV_OK ? await_outcome(recovery, recovery->id,
                                               clock_monotonic_ms() + recovery->within_ms)
                               : cli_fail_reply(recovery->cli, error, reply, NULL);
    ikv_reply_free(reply);
    struct recovery next = {
        .cli = recovery->cli, .arguments = recovery->arguments, .within_ms = recovery->within_ms};
    code = code == EXIT_OK ? report_outcome(recovery, &next) : code;
    ikv_reply_free(next.plan);
    cluster_free(&next.cluster);
    return code;
}

int run_cluster_recover(struct cli *cli, const struct arguments *arguments) {
    struct recovery recovery = {.cli = cli, .arguments = arguments};
    const char *id = argument_option(arguments, "confirm");
    bool has_target = argument_option(arguments, "from") != NULL;
    int64_t within_ms = RECOVERY_TIMEOUT_MS;
    if (!has_target && argument_option(arguments, "until") != NULL) {
        return cli_fail(cli, EXIT_USAGE, "--until requires --from");
    }
    int code = argument_within(cli, arguments, &within_ms);
    recovery.within_ms = (uint64_t)within_ms;
    code = code == EXIT_OK ? cluster_gather(cli, &recovery.cluster) : code;
    code = code == EXIT_OK ? make_plan(&recovery, has_target && id == NULL) : code;
    if (code == EXIT_OK && id != NULL) {
        code = execute_plan(&recovery, id);
    } else if (code == EXIT_OK) {
        code = has_target ? stage_backups(&recovery) : code;
        code = code == EXIT_OK ? show_plan(&recovery) : code;
    }
    ikv_reply_free(recovery.plan);
    cluster_free(&recovery.cluster);
    return code;
}
