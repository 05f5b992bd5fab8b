/* The `cluster plan` command shows the target placement of shards and the moves that lead to it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/json.h"
#include "base/plural.h"
#include "base/shard_set.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"

enum {
    SHARDS_TEXT_SIZE = LIMIT_FEW_SHARDS * 4,
    MOVES_SHOWN_MAX = 20 /* limit on listed moves if there are many shards */
};

/* Returns the map's array with this name, or an empty array. */
static const ikv_value *list_of(const ikv_value *map, const char *name) {
    static const ikv_value none = {.type = IKV_ARRAY};
    const ikv_value *list = cli_field(map, name);
    return list != NULL && list->type == IKV_ARRAY ? list : &none;
}

static uint64_t number_at(const ikv_value *list, size_t i) {
    int64_t number = 0;
    return cli_number(&list->elements[i], &number) && number > 0 ? (uint64_t)number : 0;
}

/* --- as text ---------------------------------------------------------------------------------- */

/* Prints a padded table cell and the space after it. */
static void print_padded(struct cli *cli, struct slice word, size_t width) {
    word = word.size > 0 ? word : slice_of("-");
    cli_put_readable(cli, word);
    cli_print(cli, "%*s", word.size < width ? (int)(width - word.size) + 1 : 1, "");
}

static struct shard_set shards_of(const ikv_value *node, const char *name) {
    const ikv_value *list = list_of(node, name);
    struct shard_set shards = {0};
    for (size_t i = 0; i < list->size; i++) {
        shard_set_add(&shards, (unsigned)(number_at(list, i) % LIMIT_SHARDS));
    }
    return shards;
}

/* With many shards, the output shows counts instead of lists. */
static bool has_many_shards(const ikv_value *nodes) {
    for (size_t i = 0; i < nodes->size; i++) {
        const struct shard_set shards = shards_of(&nodes->elements[i], "shards");
        if (shard_set_next(&shards, LIMIT_FEW_SHARDS) < LIMIT_SHARDS) {
            return true;
        }
    }
    return false;
}

/* The node's `shards` field reflects the running moves, so only planned ones change it. */
static struct shard_set planned_shards(const ikv_value *node, const ikv_value *moves) {
    uint64_t id = cli_field_number(node, "id");
    struct shard_set shards = shards_of(node, "shards");
    for (size_t i = 0; i < moves->size; i++) {
        const ikv_value *move = &moves->elements[i];
        unsigned shard = (unsigned)(cli_field_number(move, "shard") % LIMIT_SHARDS);
        if (cli_field_number(move, "from") == id) {
            shard_set_remove(&shards, shard);
        } else if (cli_field_number(move, "to") == id) {
            shard_set_add(&shards, shard);
        }
    }
    return shards;
}

static const char *format_shards(const struct shard_set *shards, bool are_many,
                                 char text[SHARDS_TEXT_SIZE]) {
    size_t used = 0;
    unsigned n = shard_set_count(shards);
    if (are_many && n > 0) {
        snprintf(text, SHARDS_TEXT_SIZE, "%s", COUNTED(n, "shard"));
        return text;
    }
    snprintf(text, SHARDS_TEXT_SIZE, "-");
    for (unsigned i = 0; i < LIMIT_FEW_SHARDS; i++) {
        if (shard_set_has(shards, i)) {
            used += (size_t)snprintf(text + used, SHARDS_TEXT_SIZE - used, "%s%u",
                                     used > 0 ? " " : "", i);
        }
    }
    return text;
}

static void print_nodes(struct cli *cli, const ikv_value *nodes, const ikv_value *moves,
                        bool is_whole) {
    char text[SHARDS_TEXT_SIZE];
    bool are_many = has_many_shards(nodes);
    int width = (int)strlen("VOTER IN");
    for (size_t i = 0; i < nodes->size; i++) {
        const struct shard_set now = shards_of(&nodes->elements[i], "votes");
        int size = (int)strlen(format_shards(&now, are_many, text));
        width = size > width ? size : width;
    }
    cli_print(cli, "\n%-5s %-12s %-9s %-*s  %s\n", "NODE", "ZONE", "STATE", width, "VOTER IN",
              is_whole ? "AFTER ALL MOVES" : "AFTER THESE MOVES");
    for (size_t i = 0; i < nodes->size; i++) {
        const ikv_value *node = &nodes->elements[i];
        const struct shard_set now = shards_of(node, "votes");
        const struct shard_set planned = planned_shards(node, moves);
        cli_print(cli, "%-5" PRIu64 " ", cli_field_number(node, "id"));
        print_padded(cli, cli_field_text(node, "zone"), 12);
        struct slice state = cli_field_text(node, "state");
        print_padded(cli, slice_equal(state, slice_of("away")) ? slice_of("down") : state, 9);
        cli_print(cli, "%-*s  ", width, format_shards(&now, are_many, text));
        cli_print(cli, "%s\n",
                  shard_set_equal(&now, &planned) ? "unchanged"
                                                  : format_shards(&planned, are_many, text));
    }
}

static void print_node_id(struct cli *cli, uint64_t id) {
    if (id != 0) {
        cli_print(cli, "%-5" PRIu64 " ", id);
    } else {
        cli_print(cli, "%-5s ", "-");
    }
}

static void print_moves(struct cli *cli, const ikv_value *moves, size_t limit) {
    char bytes[UNITS_TEXT_SIZE];
    cli_print(cli, "\n%-5s %-5s %-5s %-11s %-9s %s\n", "SHARD", "FROM", "TO", "BYTES", "STATE",
              "REASON");
    for (size_t i = 0; i < moves->size && i < limit; i++) {
        const ikv_value *move = &moves->elements[i];
        cli_print(cli, "%-5" PRIu64 " ", cli_field_number(move, "shard"));
        print_node_id(cli, cli_field_number(move, "from"));
        print_node_id(cli, cli_field_number(move, "to"));
        cli_print(cli, "%-11s %-9s ", units_format_size(cli_field_number(move, "bytes"), bytes),
                  cli_field_number(move, "under_way") != 0 ? "running" : "pending");
        cli_put_readable(cli, cli_field_text(move, "why"));
        cli_print(cli, "\n");
    }
    if (moves->size > limit) {
        cli_print(cli, "and %zu more; use --json to list all\n", moves->size - limit);
    }
}

static void print_verdict(struct cli *cli, uint64_t replicas, const ikv_value *moves,
                          bool is_whole) {
    char text[UNITS_TEXT_SIZE];
    uint64_t bytes = 0;
    for (size_t i = 0; i < moves->size; i++) {
        bool copies = cli_field_number(&moves->elements[i], "to") != 0;
        bytes += copies ? cli_field_number(&moves->elements[i], "bytes") : 0;
    }
    if (replicas == 0) {
        cli_print(cli, "every node has every shard: the `replicas` setting is not in effect\n");
    } else if (moves->size == 0) {
        cli_print(cli, "%s of each shard; no moves are pending\n", COUNTED(replicas, "replica"));
    } else {
        cli_print(cli, "%s of each shard; %s%s, %s to copy\n", COUNTED(replicas, "replica"),
                  is_whole ? "" : "more than ", COUNTED(moves->size, "move"),
                  units_format_size(bytes, text));
    }
}

static void print_split(struct cli *cli, const ikv_value *split) {
    cli_print(cli, "  shard %" PRIu64 " is splitting: its child, shard %" PRIu64 ", is ",
              cli_field_number(split, "parent"), cli_field_number(split, "shard"));
    cli_put_readable(cli, cli_field_text(split, "state"));
    cli_print(cli, "\n");
}

static void print_text(struct cli *cli, const ikv_value *plan, const char *waits) {
    const ikv_value *nodes = list_of(plan, "nodes");
    const ikv_value *moves = list_of(plan, "moves");
    bool is_whole = cli_field_number(plan, "more_moves") == 0;
    print_verdict(cli, cli_field_number(plan, "replicas"), moves, is_whole);
    if (waits[0] != '\0') {
        cli_print(cli, "  waiting: ");
        cli_put_readable(cli, reason_strip_tag(waits));
        cli_print(cli, "\n");
    }
    if (cli_field(plan, "split") != NULL) {
        print_split(cli, cli_field(plan, "split"));
    }
    if (nodes->size > 0) {
        print_nodes(cli, nodes, moves, is_whole);
    }
    if (moves->size > 0) {
        print_moves(cli, moves, has_many_shards(nodes) ? MOVES_SHOWN_MAX : SIZE_MAX);
    }
}

/* --- as JSON ---------------------------------------------------------------------------------- */

static void json_shards(struct buffer *out, const ikv_value *node, const char *name) {
    const ikv_value *list = list_of(node, name);
    json_open(out, name, '[');
    for (size_t i = 0; i < list->size; i++) {
        json_put_unsigned(out, NULL, number_at(list, i));
    }
    json_close(out, ']');
}

static void json_node(struct buffer *out, const ikv_value *node) {
    json_open(out, NULL, '{');
    json_put_unsigned(out, "id", cli_field_number(node, "id"));
    json_put_message(out, "zone", cli_field_text(node, "zone"));
    json_put_message(out, "state", cli_field_text(node, "state"));
    json_shards(out, node, "shards");
    json_shards(out, node, "votes");
    json_close(out, '}');
}

static void json_move(struct buffer *out, const ikv_value *move) {
    static const char *const numbers[] = {"shard", "from", "to", "bytes"};
    json_open(out, NULL, '{');
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        json_put_unsigned(out, numbers[i], cli_field_number(move, numbers[i]));
    }
    json_put_bool(out, "under_way", cli_field_number(move, "under_way") != 0);
    json_put_message(out, "why", cli_field_text(move, "why"));
    json_close(out, '}');
}

static void json_list(struct buffer *out, const ikv_value *plan, const char *name,
                      void (*put)(struct buffer *out, const ikv_value *element)) {
    const ikv_value *list = list_of(plan, name);
    json_open(out, name, '[');
    for (size_t i = 0; i < list->size; i++) {
        put(out, &list->elements[i]);
    }
    json_close(out, ']');
}

static void json_split(struct buffer *out, const ikv_value *split) {
    json_open(out, "split", '{');
    json_put_unsigned(out, "shard", cli_field_number(split, "shard"));
    json_put_unsigned(out, "parent", cli_field_number(split, "parent"));
    json_put_message(out, "state", cli_field_text(split, "state"));
    json_close(out, '}');
}

static void print_json(struct cli *cli, const ikv_value *plan, const char *waits) {
    json_open(&cli->out, NULL, '{');
    json_put_unsigned(&cli->out, "replicas", cli_field_number(plan, "replicas"));
    json_put_message(&cli->out, "waits", reason_strip_tag(waits));
    if (reason_of(waits) != REASON_NONE) {
        json_put_text(&cli->out, "waits_reason", reason_table[reason_of(waits)].code);
    }
    json_list(&cli->out, plan, "nodes", json_node);
    json_list(&cli->out, plan, "moves", json_move);
    if (cli_field_number(plan, "more_moves") != 0) {
        json_put_bool(&cli->out, "more_moves", true);
    }
    if (cli_field(plan, "split") != NULL) {
        json_split(&cli->out, cli_field(plan, "split"));
    }
    cli_json_close(cli);
}

/* --- the command ------------------------------------------------------------------------------ */

struct slice plan_state_of(const ikv_value *plan, uint64_t id) {
    const ikv_value *nodes = list_of(plan, "nodes");
    for (size_t i = 0; i < nodes->size; i++) {
        if (cli_field_number(&nodes->elements[i], "id") == id) {
            return cli_field_text(&nodes->elements[i], "state");
        }
    }
    return slice_of("");
}

int run_cluster_plan(struct cli *cli, const struct arguments *arguments) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("PLAN")};
    ikv_reply *reply = NULL;
    (void)arguments;
    int code = cli_call_node(cli, 2, words, &reply);
    if (code != EXIT_OK) {
        return code;
    }
    char waits[REASON_WIRE_SIZE];
    cli_field_copy(ikv_reply_value(reply), "waits", waits, sizeof waits);
    if (cli->json) {
        print_json(cli, ikv_reply_value(reply), waits);
    } else {
        print_text(cli, ikv_reply_value(reply), waits);
    }
    ikv_reply_free(reply);
    return code;
}
