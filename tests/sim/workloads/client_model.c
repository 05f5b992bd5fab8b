#include "tests/sim/workloads/client_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "chaos/check/report.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/workloads/abandoned_sessions.h"

/* Limits on the search through one history. */
enum { PAIRS_MAX = 300000, STEPS_MAX = 100 * PAIRS_MAX };

static struct project projects[PROJECTS_MAX];
static uint64_t strict_from = UINT64_MAX;
static uint64_t early_until;

/* The first period is that of `early_until`. The others are changes of leader, in their order. */
enum { DOUBTS_MAX = 256 };
static struct doubt doubts[DOUBTS_MAX] = {{.kind = DOUBT_WALLS_COUNT}, {.kind = DOUBT_NEW_LEADER}};
static size_t n_doubts = 2;

/* ---- projects and their histories ---- */

static struct generation *generation_new(struct project *project) {
    struct generation *generation = sim_alloc(sizeof *generation);
    generation->workload = project->multi_key ? WORKLOAD_STORE : WORKLOAD_KEY;
    if (upgrades_have_collections() && kernel_chance(clients_options()->collections)) {
        generation->workload = WORKLOAD_COLLECTIONS;
        generation->type = (unsigned)kernel_random(COLLECTION_TYPES);
    }
    snprintf(generation->name, sizeof generation->name, "p%u.%u", project->number,
             project->n_generations++);
    generation->exists = !cluster_options()->auth;
    return generation;
}

static void generation_check(struct generation *generation) {
    struct history *history = &generation->history;
    doubts[0].to = early_until > 0 ? early_until - 1 : 0;
    const struct check_options options = {.limits = {.steps = STEPS_MAX, .states = PAIRS_MAX},
                                          .early_ms = 5,
                                          .late_ms = 5000,
                                          .late_from_ns = strict_from,
                                          .drift = clients_options()->drift,
                                          .steady_late_ms =
                                              2, /* rounding, and one step of the slew */
                                          .doubts = doubts,
                                          .n_doubts = n_doubts};
    struct report report;
    struct error error = {0};
    if (check_workload(history, generation->workload, &options, &report, &error) != ERROR_NONE) {
        sim_fail("HISTORY project %s: %s", generation->name, error.message);
    }
    if (report.verdict == VERDICT_VIOLATION) {
        sim_fail("LINEARIZABILITY project %s:\n%.*s", generation->name, (int)report.text.size,
                 report.text.data);
    }
    if (report.verdict == VERDICT_UNDECIDED) {
        client_counts.unchecked += history->n;
        cover("history too hard to check");
    } else {
        client_counts.checked += history->n;
        cover("histories checked");
        cover_add("histories of collections checked", generation->workload == WORKLOAD_COLLECTIONS);
    }
    report_free(&report);
    history_free(history);
    sim_free(generation);
}

void generation_release(struct generation *generation) {
    ASSERT(generation->users > 0);
    generation->users--;
    if (generation->users == 0 && generation->closed) {
        clients_leave_generation(generation);
        generation_check(generation);
    }
}

static void project_rotate(struct project *project) {
    struct generation *old = project->now;
    project->now = generation_new(project);
    old->closed = true;
    clients_leave_generation(old);
    if (old->users == 0) {
        generation_check(old);
    }
}

/* Converts a reply to a history value. */
static struct value value_of(struct history *history, const struct reply_value *reply) {
    struct value value = {.type = VALUE_NIL};
    const struct reply_value *item = reply + 1;
    switch (reply->kind) {
    case LINE_TEXT: /* OK */
        return (struct value){.type = VALUE_INTEGER, .integer = 1};
    case LINE_INTEGER:
        return (struct value){.type = VALUE_INTEGER, .integer = reply->integer};
    case LINE_BULK:
        return (struct value){.type = VALUE_TEXT, .text = texts_add(&history->texts, reply->text)};
    case LINE_ARRAY:
        value.type = VALUE_TEXTS;
        for (int64_t i = 0; i < reply->integer; i++, item = item->next) {
            bool is_nil = item->kind == LINE_NIL;
            history_add_item(history, &value, is_nil ? 0 : texts_add(&history->texts, item->text));
        }
        return value;
    default:
        return value;
    }
}

struct value collection_result(struct history *history, enum op_kind kind,
                               const struct reply_value *reply) {
    if (!collection_is_short(kind)) {
        return (struct value){VALUE_INTEGER,
                              .integer = reply_equals(reply, "OK") ? 1 : reply->integer};
    }
    struct buffer text = {0};
    for (const struct reply_value *at = reply; at != reply->next; at++) {
        struct slice word = at->kind == LINE_NIL ? slice_of("nil") : at->text;
        if (at->kind != LINE_ARRAY) {
            collection_abbreviate(&text, at->kind == LINE_ERROR ? slice_cut(&word, ' ') : word);
        }
    }
    struct value value = {VALUE_TEXT, .text = texts_add(&history->texts, buffer_slice(&text))};
    buffer_free(&text);
    return value;
}

/* `reply` is NULL if the outcome is unknown. */
static void record_op(struct pending *pending, const struct reply_value *reply) {
    struct history *history = &pending->generation->history;
    struct op *op = &pending->op;
    op->number = history->n + 1;
    op->end = reply != NULL ? kernel_now() : TIME_NEVER;
    op->outcome = reply != NULL ? OUTCOME_OK : OUTCOME_UNKNOWN;
    if (reply != NULL) {
        op->out = op->workload == WORKLOAD_COLLECTIONS
                      ? collection_result(history, (enum op_kind)op->kind, reply)
                      : value_of(history, reply);
    }
    history_add(history, op);
}

/* ---- sending ---- */

/* Returns false if the project does not exist yet, after requesting its creation. */
static bool bind_project(struct client *client) {
    struct generation *generation = client->project->now;
    if (!generation->exists) {
        client_make_project(client, generation);
        return false;
    }
    client->bound = generation;
    client_log_in(client, generation->name);
    return true;
}

static void send_op(struct client *client, const struct pending *wanted) {
    char text[OP_TEXT_SIZE];
    char done[32] = "";
    op_text(wanted, text);
    if (wanted->acknowledges) {
        snprintf(done, sizeof done, "DONE %" PRIu64 " ", wanted->number);
    }
    struct pending *pending =
        wanted->number > 0 ? client_send_command(client, PENDING_MODEL, "ONCE %s %" PRIu64 " %s%s",
                                                 client->session, wanted->number, done, text)
                           : client_send_command(client, PENDING_MODEL, "%s", text);
    *pending = *wanted;
}

static void send_new(struct client *client) {
    struct pending wanted = {.kind = PENDING_MODEL, .generation = client->bound};
    op_draw(client, &wanted);
    enum op_kind kind = (enum op_kind)wanted.op.kind;
    bool is_numbered = client->session[0] != '\0' && !op_kind_is_read(kind);
    wanted.by_script = !is_numbered && wanted.uses_alias && (kind == OP_ADD || kind == OP_GET);
    wanted.number = is_numbered ? ++client->n_idempotent_writes : 0;
    client->bound->users++;
    send_op(client, &wanted);
}

static void resend(struct client *client) {
    client->has_retry = false;
    client->bound = client->retry.generation;
    client_log_in(client, client->bound->name);
    cover("numbered writes sent again");
    send_op(client, &client->retry);
}

/* Whether the session is far from its TTL. */
static bool has_young_session(const struct client *client) {
    return client->session[0] != '\0' && kernel_now() < client->session_asked_at + 20 * SIM_S;
}

/* A session is valid in all shards that descend from the same initial shard. */
static bool keeps_session(const struct client *client, unsigned slot) {
    const struct slot_map *slots = splits_known();
    if (!clients_options()->keeps_sessions || !has_young_session(client) ||
        slot_shard(slot, slots->n_bootstrap_shards) !=
            slot_shard(client->session_slot, slots->n_bootstrap_shards)) {
        return false;
    }
    if (slot_map_owner(slots, slot) != slot_map_owner(slots, client->session_slot)) {
        cover("sessions taken to another shard");
    }
    return true;
}

static void bind_with_session(struct client *client) {
    unsigned slot = slot_of(slice_of(client->project->now->name));
    if (!bind_project(client) || keeps_session(client, slot)) {
        return;
    }
    client->session[0] = '\0';
    client->session_asked_at = kernel_now();
    client->session_slot = slot;
    client_send_command(client, PENDING_SESSION, "ONCE OPEN");
}

static void send_idempotent(struct client *client) {
    if (client->n_pending > 0) {
        return;
    }
    if (client->has_retry) {
        resend(client);
        return;
    }
    if (client->bound == NULL) {
        bind_with_session(client);
        return;
    }
    send_new(client);
    if (client->bound->history.n >= clients_options()->ops_per_history_check) {
        project_rotate(client->project);
    }
}

void model_send(struct client *client) {
    if (client->uses_idempotent_writes) {
        send_idempotent(client);
        return;
    }
    if (client->bound == NULL) {
        if (client->n_pending > 0) {
            return; /* Wait for the replies before switching projects. */
        }
        if (!bind_project(client)) {
            return;
        }
    }
    unsigned n = 1 + (unsigned)kernel_random(clients_options()->depth);
    while (n-- > 0 && client->n_pending < PENDING_MAX) {
        send_new(client);
    }
    if (client->bound->history.n >= clients_options()->ops_per_history_check) {
        project_rotate(client->project);
    }
}

static bool may_return_error(enum op_kind kind) {
    return kind == OP_ADD || kind == OP_RENAME || kind == OP_RENAMENX || collection_is_short(kind);
}

void model_lost(struct pending *pending) {
    record_op(pending, NULL);
    generation_release(pending->generation);
}

/* Handles errors that apply only to this attempt. The write is retried, or recorded with an unknown
 * outcome if the session is gone. */
static bool handle_attempt_error(struct client *client, struct pending *pending,
                                 const struct reply_value *reply) {
    if (pending->number == 0) {
        return false;
    }
    if (reply_has_error(reply, "NOSESSION")) {
        if (has_young_session(client) && early_until == 0) {
            client_fail(client, "its session is gone before its time", reply);
        }
        cover("sessions lost");
        client->session[0] = '\0';
        client->bound = NULL;
        model_lost(pending);
        return true;
    }
    if (reply_has_error(reply, "NOLEADER") || reply_has_error(reply, "NOSPACE") ||
        reply_has_error(reply, "BUSY ") || reply_has_error(reply, "UNCERTAIN") ||
        reply_needs_feature_level(reply) || client_is_redirected(client, reply)) {
        if (pending->acknowledges) {
            abandoned_sessions_on_reply(reply);
        }
        client->retry = *pending;
        client->retry.acknowledges |= reply_asks_for_done(reply);
        client->has_retry = true;
        return true;
    }
    return false;
}

void model_answered(struct client *client, struct pending *pending,
                    const struct reply_value *reply) {
    if (handle_attempt_error(client, pending, reply)) {
        return;
    }
    if (reply_has_error(reply, "UNCERTAIN")) {
        cover("uncertain outcomes");
        record_op(pending, NULL);
    } else if (client_is_redirected(client, reply)) {
        client->n_recent_ops++; /* A redirect counts as progress. */
    } else if (reply->kind == LINE_ERROR && !reply_is_refusal(reply) &&
               !may_return_error((enum op_kind)pending->op.kind)) {
        client_fail(client, "unexpected error", reply);
    } else if (reply->kind != LINE_ERROR || !reply_is_refusal(reply)) {
        record_op(pending, reply);
    }
    generation_release(pending->generation);
}

/* ---- all model clients ---- */

void model_start(void) {
    for (unsigned i = 0; i < clients_options()->n_projects; i++) {
        projects[i].number = i;
        projects[i].multi_key = kernel_chance(clients_options()->multi_key);
        projects[i].now = generation_new(&projects[i]);
    }
}

struct project *model_project(unsigned number) {
    return &projects[number];
}

const char *clients_some_project(void) {
    uint64_t number = kernel_random(clients_options()->n_projects + 1);
    return number < clients_options()->n_projects ? projects[number].now->name : OWNERS_PROJECT;
}

void model_finish(void) {
    for (unsigned i = 0; i < clients_options()->n_projects; i++) {
        ASSERT(projects[i].now->users == 0);
        generation_check(projects[i].now);
    }
}

void clients_expect_expiry(void) {
    strict_from = kernel_now();
}

struct client_expiry clients_expiry(void) {
    return (struct client_expiry){
        .strict_from = strict_from, .early_until = early_until, .drift = clients_options()->drift};
}

void clients_allow_early_expiry(void) {
    early_until = kernel_now();
}

void clients_allow_late_expiry(void) {
    if (n_doubts < DOUBTS_MAX && kernel_now() > doubts[n_doubts - 1].to + 200 * SIM_MS) {
        doubts[n_doubts++] = (struct doubt){.from = kernel_now(), .kind = DOUBT_NEW_LEADER};
    }
    doubts[n_doubts - 1].to = kernel_now();
}
