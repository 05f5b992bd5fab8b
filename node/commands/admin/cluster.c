/* CLUSTER: topology, membership, backup and recovery commands. */
#include <inttypes.h>
#include <stdio.h>

#include "backup/format/listing.h"
#include "base/number.h"
#include "node/commands/admin/topology.h"
#include "node/commands/handlers.h"
#include "node/commands/submit.h"
#include "node/history/history.h"
#include "node/machine/codec/limits.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/standalone.h"
#include "protocol/resp.h"
#include "protocol/slot.h"

static void write_bulk_and_free(struct call *call, struct buffer *text) {
    resp_write_bulk(call_reply(call), buffer_slice(text));
    buffer_free(text);
}

typedef void (*slot_map_writer)(struct buffer *out, const struct status *status, unsigned shard,
                                int version);

struct slot_map_step {
    struct call_step base;
    slot_map_writer write;
};

static void write_slot_map(struct session *session, slot_map_writer write, struct buffer *out) {
    session->has_slot_map = true;
    write(out, session_status(session), session_shard(session), session->version);
}

/* rueidis selects standalone mode after any error that contains the word "cluster", so a failed
 * read must not be reported with its own message. */
static bool finish_slot_map(struct call_step *base, struct session *session,
                            const struct result *result, struct buffer *out) {
    bool exists = result->kind == RESULT_INTEGERS;
    if (!exists && result->code != ERROR_NOPROJECT) {
        resp_write_error(out, error_prefix(result->code),
                         "cannot read the project's settings; try again");
        return true;
    }
    struct buffer record = exists ? limits_decode(buffer_slice(&result->data)) : (struct buffer){0};
    if (session_gets_slots(session, buffer_slice(&record))) {
        write_slot_map(session, ((struct slot_map_step *)base)->write, out);
    } else {
        resp_write_error(out, "ERR",
                         "This instance has cluster support disabled for this client library; "
                         "give it one address, or run CONFIG SET cluster-enabled yes");
    }
    buffer_free(&record);
    return true;
}

/* A library keeps the mode that its first reply selects. A cache that may be empty or outdated is
 * therefore not enough to refuse it, and a node that is starting must learn its level first. */
static void reply_slot_map(struct call *call, slot_map_writer write) {
    struct session *session = call->session;
    if (client_quirks_hide_slots(&session->quirks) && level_wait_begin(session, MACHINE_LEVEL_6)) {
        return;
    }
    if (!session_may_hide_slots(session) || !session_access_has_project(&session->access)) {
        write_slot_map(session, write, call_reply(call));
        return;
    }
    const struct command read = {.kind = COMMAND_PROJECT_LIMITS,
                                 .token = COMMAND_TOKEN_SERVICE,
                                 .project = session_project(session)};
    struct slot_map_step *step = mem_alloc(sizeof *step);
    *step =
        (struct slot_map_step){.base = {.done = finish_slot_map, .blocks = true}, .write = write};
    call_step_prepare(&step->base, session, &read, NULL, 0);
    call_submit_query(call, &step->base);
}

void verb_cluster_slots(struct call *call) {
    reply_slot_map(call, topology_write_slots);
}

void verb_cluster_shards(struct call *call) {
    reply_slot_map(call, topology_write_shards);
}

void verb_cluster_nodes(struct call *call) {
    struct buffer text = {0};
    topology_write_nodes(&text, session_status(call->session), session_shard(call->session));
    write_bulk_and_free(call, &text);
}

void verb_cluster_info(struct call *call) {
    struct buffer text = {0};
    topology_write_info(&text, session_status(call->session), session_shard(call->session));
    write_bulk_and_free(call, &text);
}

void verb_cluster_topology(struct call *call) {
    topology_write_map(call_reply(call), session_status(call->session),
                       session_slots(call->session), call_resp_version(call));
}

void verb_cluster_myid(struct call *call) {
    char id[TOPOLOGY_NODE_ID_SIZE + 1];
    const struct status *status = session_status(call->session);
    topology_node_id(status->cluster, status->node_id, id);
    resp_write_bulk(call_reply(call), slice_of(id));
}

void verb_cluster_keyslot(struct call *call) {
    resp_write_integer(call_reply(call), slot_of_key(call->argv[2]));
}

void verb_cluster_redirect(struct call *call) {
    bool on = slice_equal_nocase(call->argv[2], "ON");
    if (!on && !slice_equal_nocase(call->argv[2], "OFF")) {
        call_syntax_error(call);
        return;
    }
    call->session->redirect = on;
    call->session->has_chosen_redirect = true;
    call->session->has_slot_map = false;
    call_ok(call);
}

void verb_asking(struct call *call) {
    call_ok(call); /* The server never sends -ASK, because slots do not migrate individually. */
}

static void request_change(struct call *call, enum cluster_change change, uint64_t node,
                           unsigned shard) {
    const struct session_port *port = &call->session->host->port;
    struct error error = {0};
    enum error_code code = port->change_cluster(port->data, change, node, shard, &error);
    if (code != ERROR_NONE) {
        call_error(call, code, "%s", error.message);
        return;
    }
    call_ok(call);
}

/* Returns false after an error reply. */
static bool parse_node(struct call *call, unsigned at, uint64_t *node) {
    if (!number_parse_range(call->argv[at], 1, INT64_MAX, node)) {
        return REJECT(call, "node id is not a positive integer");
    }
    return true;
}

static void request_node_change(struct call *call, enum cluster_change change) {
    uint64_t node;
    if (parse_node(call, 2, &node)) {
        request_change(call, change, node, 0);
    }
}

void verb_cluster_add(struct call *call) {
    request_node_change(call, CLUSTER_ADD);
}

void verb_cluster_remove(struct call *call) {
    request_node_change(call, CLUSTER_REMOVE);
}

void verb_cluster_replace(struct call *call) {
    request_node_change(call, CLUSTER_REPLACE);
}

void verb_cluster_drain(struct call *call) {
    request_node_change(call, CLUSTER_DRAIN);
}

void verb_cluster_plan(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    port->write_plan(port->data, call_reply(call), call_resp_version(call));
}

void verb_cluster_rebalance(struct call *call) {
    request_change(call, CLUSTER_REBALANCE, 0, 0);
}

void verb_cluster_transfer(struct call *call) {
    int64_t shard = 0;
    uint64_t node = 0;
    if (call->argc > 4) {
        call_syntax_error(call);
        return;
    }
    if (!number_parse_integer(call->argv[2], &shard) || shard < 0 || shard >= LIMIT_SHARDS) {
        call_error(call, ERROR_GENERIC, "shard is not a number from 0 to %d", LIMIT_SHARDS - 1);
        return;
    }
    if (call->argc == 4 && !parse_node(call, 3, &node)) {
        return;
    }
    request_change(call, CLUSTER_TRANSFER, node, (unsigned)shard);
}

/* TROUBLE task host reason */
static bool parse_failure_report(struct call *call, struct backup_request *request) {
    struct slice task = call->argc == 6 ? call->argv[3] : slice_of("");
    bool is_archive = slice_equal_nocase(task, "archive");
    if ((!is_archive && !slice_equal_nocase(task, "backup")) || call->argv[4].size == 0) {
        call_syntax_error(call);
        return false;
    }
    *request =
        (struct backup_request){.kind = BACKUP_FAILURE,
                                .task = is_archive ? BACKUP_TASK_ARCHIVE : BACKUP_TASK_BACKUP,
                                .host = call->argv[4],
                                .reason = call->argv[5]};
    return true;
}

/* Returns false after an error reply. */
static bool parse_backup(struct call *call, struct backup_request *request) {
    static const struct {
        const char *word;
        unsigned argc;
    } kinds[] = {[BACKUP_BEGIN] = {"BEGIN", 4},  [BACKUP_FILES] = {"FILES", 4},
                 [BACKUP_STATE] = {"STATE", 4},  [BACKUP_READ] = {"READ", 5},
                 [BACKUP_END] = {"END", 4},      [BACKUP_VERIFIED] = {"PROVED", 6},
                 [BACKUP_PLAN] = {"PLAN", 5},    [BACKUP_FAILURE] = {"TROUBLE", 6},
                 [BACKUP_FORGET] = {"FORGET", 3}};
    int64_t numbers[3] = {0};
    unsigned kind = 0;
    while (kind < COUNT(kinds) && !slice_equal_nocase(call->argv[2], kinds[kind].word)) {
        kind++;
    }
    if (kind == COUNT(kinds) || call->argc != kinds[kind].argc) {
        call_syntax_error(call);
        return false;
    }
    if (kind == BACKUP_FAILURE) {
        return parse_failure_report(call, request);
    }
    for (unsigned i = 3; i < call->argc; i++) {
        if (!args_integer(call, call->argv[i], 0, &numbers[i - 3])) {
            return false;
        }
    }
    request->kind = kind;
    request->shard = numbers[0] < LIMIT_SHARDS ? (unsigned)numbers[0] : LIMIT_SHARDS;
    request->ticket = (uint64_t)numbers[0];
    request->offset = (uint64_t)numbers[1];
    request->begun_s = (uint64_t)numbers[0];
    request->size = (uint64_t)numbers[1];
    request->next_s = (uint64_t)numbers[1];
    request->duration_ms = (uint64_t)numbers[2];
    return true;
}

/* Sends the error if there is one, and otherwise the RESP value in `reply`. Frees `reply`. */
static void reply_or_fail(struct call *call, const struct error *error, struct buffer *reply) {
    if (error->code != ERROR_NONE) {
        call_error(call, error->code, "%s", error->message);
    } else {
        buffer_append_slice(call_reply(call), buffer_slice(reply));
    }
    buffer_free(reply);
}

static void run_backup_request(struct call *call, const struct backup_request *request) {
    const struct session_port *port = &call->session->host->port;
    struct error error = {0};
    struct buffer reply = {0};
    (void)port->backup(port->data, request, &reply, call_resp_version(call), &error);
    reply_or_fail(call, &error, &reply);
}

static void record_listing(struct call *call) {
    struct backup_listing *listing = mem_zalloc(1, sizeof *listing);
    if (backup_listing_parse(call->argv + 3, call->argc - 3, listing)) {
        run_backup_request(call, &(struct backup_request){.kind = BACKUP_LIST, .listing = listing});
    } else {
        call_syntax_error(call);
    }
    mem_free(listing);
}

void verb_cluster_backup(struct call *call) {
    struct backup_request request;
    if (slice_equal_nocase(call->argv[2], "LIST")) {
        record_listing(call);
    } else if (parse_backup(call, &request)) {
        run_backup_request(call, &request);
    }
}

void verb_cluster_backups(struct call *call) {
    run_backup_request(call, &(struct backup_request){.kind = BACKUP_SHOW});
}

/* Parses the arguments from argv[from] on as non-negative integers. */
static bool parse_numbers(const struct call *call, unsigned from, uint64_t *numbers) {
    for (unsigned i = from; i < call->argc; i++) {
        if (!number_parse_range(call->argv[i], 0, INT64_MAX, &numbers[i - from])) {
            return false;
        }
    }
    return true;
}

/* Returns false after an error reply. */
static bool parse_archive(struct call *call, struct archive_request *request) {
    enum { REPORT_WORDS = 4 };
    uint64_t numbers[REPORT_WORDS + LIMIT_SHARDS];
    struct slice word = call->argv[2];
    bool reads = slice_equal_nocase(word, "READ") && call->argc == 5;
    bool reports = slice_equal_nocase(word, "REPORT") && call->argc > 3 + REPORT_WORDS &&
                   call->argc <= 3 + REPORT_WORDS + LIMIT_SHARDS;
    if (!reads && !reports && (!slice_equal_nocase(word, "STATE") || call->argc != 3)) {
        call_syntax_error(call);
        return false;
    }
    if (!parse_numbers(call, 3, numbers)) {
        return REJECT(call, "value is not an integer or out of range");
    }
    *request = (struct archive_request){.kind = ARCHIVE_STATE,
                                        .incomplete = &call->session->incomplete_reports,
                                        .peer = call->session->peer};
    if (reads) {
        request->kind = ARCHIVE_READ;
        request->shard = numbers[0] < LIMIT_SHARDS ? (unsigned)numbers[0] : LIMIT_SHARDS;
        request->index = numbers[1];
    } else if (reports) {
        request->kind = ARCHIVE_REPORT;
        request->writer = numbers[0];
        request->age_ms = numbers[1];
        request->gaps = numbers[2];
        request->target_id = numbers[3];
        request->n = call->argc - 3 - REPORT_WORDS;
        memcpy(request->archived, numbers + REPORT_WORDS, request->n * sizeof *numbers);
    }
    return true;
}

void verb_cluster_archive(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    struct archive_request request;
    struct error error = {0};
    struct buffer reply = {0};
    if (parse_archive(call, &request)) {
        (void)port->archive(port->data, &request, &reply, call_resp_version(call), &error);
        reply_or_fail(call, &error, &reply);
    }
}

/* Returns false after an error reply. */
static bool parse_level(struct call *call, struct level_request *request) {
    int64_t number = 0;
    bool raises = call->argc == 4 && slice_equal_nocase(call->argv[2], "RAISE");
    bool waits = call->argc == 4 && slice_equal_nocase(call->argv[2], "AFTER");
    if (call->argc != 2 && !raises && !waits) {
        call_syntax_error(call);
        return false;
    }
    if (waits && slice_equal_nocase(call->argv[3], "NEVER")) {
        number = INT64_MAX;
    } else if (call->argc == 4 && !args_integer(call, call->argv[3], 0, &number)) {
        return false;
    }
    request->kind = raises ? LEVEL_RAISE : waits ? LEVEL_AFTER : LEVEL_SHOW;
    request->level = (uint64_t)number;
    request->after_ms = (uint64_t)number;
    return true;
}

void verb_cluster_level(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    struct level_request request;
    struct error error = {0};
    struct buffer reply = {0};
    if (call->argc > 2 &&
        permission_of(call->session->access.role, VERB_ADMIN) != PERMISSION_GRANTED) {
        call_error(call, ERROR_NOPERM, "only an administrator can change the feature level");
    } else if (parse_level(call, &request)) {
        (void)port->change_level(port->data, &request, &reply, call_resp_version(call), &error);
        reply_or_fail(call, &error, &reply);
    }
}

static bool parse_recover(const struct call *call, struct recover_request *request) {
    const struct slice *words = call->argv + 2;
    unsigned n = call->argc - 2;
    if (slice_equal_nocase(words[0], "PLAN")) {
        request->kind = RECOVER_PLAN;
        request->allows_empty = n >= 2 && slice_equal_nocase(words[1], "ALLOWEMPTY");
        request->allows_discard = slice_equal_nocase(words[n - 1], "DISCARD");
        return n == 1U + request->allows_empty + request->allows_discard;
    }
    request->allows_discard = slice_equal_nocase(words[0], "DISCARD");
    if ((request->allows_discard || slice_equal_nocase(words[0], "CONFIRM")) && n == 2) {
        request->kind = RECOVER_CONFIRM;
        if (!number_parse_hex(words[1], &request->plan)) {
            request->plan = 0; /* matches no plan */
        }
        return true;
    }
    if (slice_equal_nocase(words[0], "PROJECTS") && n == 5) {
        request->kind = RECOVER_PROJECTS;
        request->is_staged = slice_equal_nocase(words[2], "STAGED");
        return (request->is_staged || slice_equal_nocase(words[2], "REPLICA")) &&
               number_parse_range(words[1], 0, LIMIT_SHARDS - 1, &request->shard) &&
               number_parse_range(words[3], 0, LIMIT_SHARDS - 1, &request->holder) &&
               number_parse_range(words[4], 0, INT64_MAX, &request->cursor);
    }
    request->kind = RECOVER_STATUS;
    return slice_equal_nocase(words[0], "STATUS") && n == 1;
}

void verb_cluster_recover(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    struct recover_request request = {0};
    struct error error = {0};
    struct buffer reply = {0};
    if (!parse_recover(call, &request)) {
        call_syntax_error(call);
        return;
    }
    (void)port->recover(port->data, &request, &reply, call_resp_version(call), &error);
    reply_or_fail(call, &error, &reply);
}

/* ---- CLUSTER MEMBERS and HEALTH ---- */

static void write_node(struct buffer *out, const struct status_node *node, int version) {
    char address[CONFIG_HOST_SIZE + 8];
    resp_write_map(out, 7, version);
    resp_write_number_field(out, "id", node->id);
    resp_write_text_field(out, "role", node->is_reader ? "reader" : "voter");
    config_format_address(&node->client, address, sizeof address);
    resp_write_text_field(out, "client", address);
    config_format_address(&node->peer, address, sizeof address);
    resp_write_text_field(out, "peer", address);
    resp_write_number_field(out, "connected", node->connected);
    resp_write_text_field(out, "release", node->release);
    resp_write_number_field(out, "blank", node->is_blank);
}

static void write_shard(struct buffer *out, const struct status *status, unsigned i, int version) {
    const struct status_shard *shard = &status->shards[i];
    resp_write_map(out, 7, version);
    resp_write_number_field(out, "shard", i);
    resp_write_number_field(out, "leader", shard->leader);
    resp_write_number_field(out, "term", shard->term);
    resp_write_number_field(out, "commit", shard->commit);
    resp_write_number_field(out, "applied", shard->state.applied_index);
    resp_write_number_field(out, "changing", shard->is_changing);
    resp_write_array_field(out, "members", shard->n_members);
    for (unsigned k = 0; k < shard->n_members; k++) {
        resp_write_map(out, 3, version);
        resp_write_number_field(out, "id", shard->members[k].id);
        resp_write_number_field(out, "voter", shard->members[k].is_voter);
        resp_write_number_field(out, "match", shard->members[k].match);
    }
}

void verb_cluster_members(struct call *call) {
    const struct status *status = session_status(call->session);
    struct buffer *out = call_reply(call);
    int version = call_resp_version(call);
    unsigned n_shards = status->is_joining ? 0 : status->n_shards;
    char cluster_id[17];
    snprintf(cluster_id, sizeof cluster_id, "%016" PRIx64, status->cluster_id);
    resp_write_map(out, 10, version);
    resp_write_number_field(out, "level", status->level);
    resp_write_text_field(out, "cluster", status->cluster);
    resp_write_text_field(out, "cluster_id", cluster_id);
    resp_write_number_field(out, "self", status->node_id);
    resp_write_number_field(out, "started", !status->is_joining);
    resp_write_number_field(out, "digest_mismatches", status->digest_mismatches);
    resp_write_text_field(out, "order", status->order);
    resp_write_array_field(out, "nodes", status->n_nodes);
    for (unsigned i = 0; i < status->n_nodes; i++) {
        write_node(out, &status->nodes[i], version);
    }
    resp_write_array_field(out, "shards", n_shards);
    for (unsigned i = 0; i < n_shards; i++) {
        write_shard(out, status, i, version);
    }
    resp_write_text_field(out, "origin", status->origin != NULL ? status->origin : "");
}

void verb_cluster_health(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    port->write_health(port->data, call_reply(call), call_resp_version(call));
}

void verb_cluster_history(struct call *call) {
    const struct session_port *port = &call->session->host->port;
    struct history_query question = {.node = 0};
    const struct arg_option *options = OPTIONS({"NODE", .integer = (int64_t *)&question.node},
                                               {"FROM", .integer = (int64_t *)&question.from_ms},
                                               {"TO", .integer = (int64_t *)&question.to_ms},
                                               {"STEP", .integer = (int64_t *)&question.step_ms});
    if (args_options(call, 2, NULL, options)) {
        port->write_history(port->data, &question, call_reply(call), call_resp_version(call));
    }
}
