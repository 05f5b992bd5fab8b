#include "node/cluster/recovery/coordinator.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "node/cluster/recovery/controller.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"
#include "node/router/forward.h"
#include "os/clock.h"
#include "protocol/health/reason.h"
#include "protocol/resp.h"

enum {
    RESEND_MS = 200,
    CENSUS_MAX_AGE_MS = 3000, /* An older census is not used for a plan. */
    PHASE_TIMEOUT_MS = 20000, /* for a phase in which no node is working */
    BALLOT_SHIFT = 32         /* The lower half of a ballot is the coordinator's id. */
};

enum phase { PHASE_IDLE, PHASE_PLANNING, PHASE_CHECKING, PHASE_FENCING, PHASE_RECOVERING };

struct coordinator {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct fences *fences;
    struct participant *participant;
    enum phase phase;
    uint64_t deadline_ms;
    uint64_t sent_ms;
    uint64_t round;
    struct census census;
    struct survey *survey;      /* allocated on first use */
    struct recovery_plan *plan; /* likewise; the latest one */
    struct recovery_consent consent;
    uint64_t confirmed; /* the id of the latest confirmed plan, or 0 */
    uint64_t confirmed_ms;
    struct shard_set staged; /* from an ancestor's replica, for that plan */
    struct error outcome;    /* of that plan */
    struct error obstacle;   /* what that plan is waiting for, if the operator should know */
};

struct coordinator *coordinator_new(const struct local_node *local, struct shards *shards,
                                    struct registry *registry, const struct fences *fences,
                                    struct participant *participant) {
    struct coordinator *coordinator = mem_alloc(sizeof *coordinator);
    *coordinator = (struct coordinator){.local = local,
                                        .shards = shards,
                                        .registry = registry,
                                        .fences = fences,
                                        .participant = participant,
                                        .round = shards_process_tag(shards) << BALLOT_SHIFT,
                                        .census.slots = shards_slots(shards)};
    return coordinator;
}

/* --- rounds ----------------------------------------------------------------------------------- */

static void next_round(struct coordinator *coordinator) {
    while (coordinator->census.n > 0) {
        mem_free(coordinator->census.nodes[--coordinator->census.n]);
    }
    coordinator->round++;
}

void coordinator_free(struct coordinator *coordinator) {
    next_round(coordinator);
    mem_free(coordinator->survey);
    mem_free(coordinator->plan);
    mem_free(coordinator);
}

/* Takes ownership of the inventory, which may be NULL. */
static void record_inventory(struct coordinator *coordinator, struct inventory *inventory) {
    struct census *census = &coordinator->census;
    if (inventory == NULL || inventory->round != coordinator->round || census->n == LIMIT_NODES ||
        census_find(census, inventory->node) != NULL) {
        mem_free(inventory);
        return;
    }
    unsigned at = census->n++;
    for (; at > 0 && census->nodes[at - 1]->node > inventory->node; at--) {
        census->nodes[at] = census->nodes[at - 1];
    }
    census->nodes[at] = inventory;
}

bool coordinator_receive(struct coordinator *coordinator, uint64_t from, struct slice header) {
    struct inventory *inventory = mem_zalloc(1, sizeof *inventory);
    if (!inventory_decode(header, inventory) || inventory->node != from) {
        mem_free(inventory);
        return false;
    }
    inventory->is_older =
        registry_get(coordinator->registry, from)->handshake.level < MACHINE_LEVEL_8;
    record_inventory(coordinator, inventory);
    return true;
}

/* A plan may rely on any earlier verification, because the confirmation repeats it. */
static void request_verification(struct coordinator *coordinator) {
    struct survey *survey = coordinator->survey;
    survey->max_age_ms = coordinator->phase == PHASE_PLANNING
                             ? UINT64_MAX
                             : clock_monotonic_ms() - coordinator->confirmed_ms;
    survey->to_verify = (struct shard_set){0};
    for (unsigned i = 0; i < coordinator->plan->n_shards; i++) {
        shard_set_add(&survey->to_verify, coordinator->plan->shards[i].holder);
    }
}

static void send_survey(struct coordinator *coordinator) {
    const struct config *config = coordinator->local->config;
    struct survey *survey = coordinator->survey;
    survey->round = coordinator->round;
    coordinator->sent_ms = clock_monotonic_ms();
    request_verification(coordinator);
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        unsigned level = registry_get(coordinator->registry, id)->handshake.level;
        if (id != config->node_id && registry_is_connected(coordinator->registry, id)) {
            struct buffer header = {0};
            survey->knows_bad_entries = level >= MACHINE_LEVEL_6;
            survey_encode(survey, &header);
            registry_send(coordinator->registry, id, PEER_MESSAGE_SURVEY, &header);
        }
    }
    survey->knows_bad_entries = true;
    record_inventory(coordinator, participant_answer(coordinator->participant, survey));
}

/* Returns ERROR_BUSY until this node and all connected ones have answered. */
static enum error_code check_complete(const struct coordinator *coordinator, struct error *error) {
    const struct config *config = coordinator->local->config;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        /* A node that has just restarted is connected in one direction first. It is not lost. */
        bool is_alive = id == config->node_id || registry_is_connected(coordinator->registry, id) ||
                        (coordinator->phase == PHASE_PLANNING &&
                         peers_has_incoming(registry_peers(coordinator->registry), id));
        if (is_alive && census_find(&coordinator->census, id) == NULL) {
            return REFUSE(error, REASON_RECOVERY_WAITING, .node = id);
        }
    }
    return ERROR_NONE;
}

static void enter_phase(struct coordinator *coordinator, enum phase phase) {
    next_round(coordinator);
    coordinator->phase = phase;
    coordinator->obstacle = (struct error){0};
    coordinator->deadline_ms =
        clock_monotonic_ms() + (phase == PHASE_PLANNING ? CENSUS_MAX_AGE_MS : PHASE_TIMEOUT_MS);
    if (phase == PHASE_IDLE) {
        *coordinator->survey = (struct survey){.kind = SURVEY_INSPECT};
    } else {
        send_survey(coordinator);
    }
}

/* --- phases ----------------------------------------------------------------------------------- */

static enum error_code check_unchanged(struct coordinator *coordinator, struct error *error) {
    enum error_code code =
        recovery_decide(&coordinator->census, coordinator->consent, coordinator->plan, error);
    if (code != ERROR_NONE) {
        return code;
    }
    return coordinator->plan->id != coordinator->confirmed
               ? REFUSE(error, REASON_RECOVERY_PLAN_CHANGED)
               : recovery_check_sources(&coordinator->census, coordinator->plan, error);
}

static enum error_code list_fences(struct coordinator *coordinator, struct error *error) {
    const struct recovery_plan *plan = coordinator->plan;
    struct survey *survey = coordinator->survey;
    bool is_restored = false;
    for (unsigned i = 0; i < coordinator->census.n; i++) {
        is_restored |= coordinator->census.nodes[i]->is_restored;
    }
    survey->fences = *fences_list(coordinator->fences);
    survey->fences.cluster_id = coordinator->local->identity.cluster_id;
    survey->fences.is_unrestored |= !is_restored;
    for (unsigned i = 0; i < coordinator->census.n; i++) {
        fence_list_add_survivor(&survey->fences, coordinator->census.nodes[i]->directory);
    }
    for (unsigned i = 0; i < plan->n_lost; i++) {
        if (!fence_list_add(&survey->fences, plan->lost[i].directory)) {
            return error_set(error, ERROR_TOOBIG,
                             "a cluster can fence at most %d data directories; restore a backup",
                             FENCES_MAX);
        }
        say_warn("fencing a lost node",
                 "plan=%016" PRIx64 " node=%u directory=%016" PRIx64 " detail=%s", plan->id,
                 plan->lost[i].node, plan->lost[i].directory,
                 "that node can rejoin only with an empty data directory");
    }
    return ERROR_NONE;
}

/* A node carries out one order for each ballot. */
static void choose_ballot(struct coordinator *coordinator) {
    struct survey *survey = coordinator->survey;
    uint64_t ballot = 0;
    for (unsigned i = 0; i < coordinator->census.n; i++) {
        const struct inventory *node = coordinator->census.nodes[i];
        ballot = node->ballot > ballot ? node->ballot : ballot;
    }
    survey->kind = SURVEY_FENCE;
    survey->ballot = ((ballot >> BALLOT_SHIFT) + 1) << BALLOT_SHIFT | coordinator->local->id;
    survey->n_steps = 0;
}

static enum error_code begin_fencing(struct coordinator *coordinator, struct error *error) {
    choose_ballot(coordinator);
    enum error_code code =
        recovery_only_repairs(coordinator->plan) ? ERROR_NONE : list_fences(coordinator, error);
    if (code == ERROR_NONE) {
        enter_phase(coordinator, PHASE_FENCING);
    }
    return code;
}

/* No shard is recovered yet, because the ancestor's new leader would replace the replica. When the
 * copy is staged, the coordinator returns to PHASE_FENCING, which verifies it. */
static enum error_code begin_staging(struct coordinator *coordinator,
                                     const struct planned_shard *shard, struct error *error) {
    const struct recovery_step *step = &shard->step;
    struct survey *survey = coordinator->survey;
    if (shard_set_has(&coordinator->staged, step->shard)) {
        return REFUSE(error, REASON_RECOVERY_INTERRUPTED, .node = step->node,
                      .detail = "the copy of the parent shard could not be staged");
    }
    shard_set_add(&coordinator->staged, step->shard);
    survey->steps[survey->n_steps++] = (struct recovery_step){
        .shard = (uint16_t)shard->holder, .source = SOURCE_REPLICA, .node = step->node};
    survey->steps[survey->n_steps++] =
        (struct recovery_step){.shard = step->shard, .source = SOURCE_PARENT, .node = step->node};
    enter_phase(coordinator, PHASE_RECOVERING);
    return ERROR_NONE;
}

static enum error_code begin_recovering(struct coordinator *coordinator, struct error *error) {
    const struct recovery_plan *plan = coordinator->plan;
    struct survey *survey = coordinator->survey;
    for (unsigned i = 0; i < coordinator->census.n; i++) {
        if (coordinator->census.nodes[i]->ballot != survey->ballot) {
            return REFUSE(error, REASON_RECOVERY_INTERRUPTED,
                          .node = coordinator->census.nodes[i]->node,
                          .detail = "another recovery has started");
        }
    }
    enum error_code code = recovery_choose_point(&coordinator->census, &survey->point, error);
    if (code != ERROR_NONE) {
        return code;
    }
    survey->kind = SURVEY_RECOVER;
    for (unsigned i = 0; i < plan->n_shards; i++) {
        if (plan->shards[i].needs_staging) {
            return begin_staging(coordinator, &plan->shards[i], error);
        }
    }
    for (unsigned i = 0; i < plan->n_shards; i++) {
        const struct planned_shard *shard = &plan->shards[i];
        survey->steps[survey->n_steps++] = shard->step;
        say_warn("recovering a shard",
                 "plan=%016" PRIx64 " shard=%u source=%s node=%u index=%" PRIu64 " detail=%s",
                 plan->id, shard->step.shard, recovery_source_name(&shard->step), shard->step.node,
                 shard->copy.last.index,
                 shard->step.mode == MODE_REPAIR
                     ? "that node replays its log on top of an intact copy"
                     : "the shard continues from the copy on that node; any writes after that log "
                       "index are lost");
    }
    enter_phase(coordinator, PHASE_RECOVERING);
    return ERROR_NONE;
}

/* Returns why the node will not complete its steps, or NULL. */
static const char *failure_of(const struct coordinator *coordinator, const struct inventory *node) {
    if (node == NULL) {
        return "the node is no longer connected";
    }
    if (node->ballot != coordinator->survey->ballot) {
        return "the node has restarted, or another recovery has started";
    }
    return node->failure[0] != '\0' ? node->failure : NULL;
}

/* A replica that has become corrupt will never send the snapshot that another node waits for. */
static bool has_lost_copy(const struct recovery_step *step, const struct inventory *node) {
    bool sends = node->node == step->node ? node->node != step->leader && !node->is_working
                                          : node->node == step->base_node;
    return sends && step->source != SOURCE_PARENT && step->shard < node->n_shards &&
           (node->shards[step->shard].flags & REPLICA_CORRUPT) != 0;
}

static enum error_code check_progress(struct coordinator *coordinator, struct error *error) {
    enum { ROLES = 3 };
    const struct survey *survey = coordinator->survey;
    uint32_t working = 0;
    for (unsigned i = 0; i < ROLES * (unsigned)survey->n_steps; i++) {
        const struct recovery_step *step = &survey->steps[i / ROLES];
        const uint32_t ids[ROLES] = {step->node, step->leader, recovery_state_node(step)};
        uint32_t id = ids[i % ROLES] != 0 ? ids[i % ROLES] : step->node;
        const struct inventory *node = census_find(&coordinator->census, id);
        const char *failure = failure_of(coordinator, node);
        if (failure != NULL || has_lost_copy(step, node)) {
            return REFUSE(error, REASON_RECOVERY_INTERRUPTED, .node = id,
                          .detail = failure != NULL ? failure : "the node's copy is corrupt");
        }
        if (node->lacks_space) {
            (void)REFUSE(&coordinator->obstacle, REASON_RECOVERY_NEEDS_SPACE, .node = id,
                         .bytes = node->free_bytes);
        }
        working = node->is_working ? id : working;
    }
    if (working != 0) {
        coordinator->deadline_ms = clock_monotonic_ms() + PHASE_TIMEOUT_MS;
        return REFUSE(error, REASON_RECOVERY_IN_PROGRESS, .node = working);
    }
    if (survey->steps[0].leader == 0) {
        choose_ballot(coordinator);
        enter_phase(coordinator, PHASE_FENCING);
        return ERROR_NONE;
    }
    say_warn("recovery complete", "plan=%016" PRIx64, coordinator->confirmed);
    coordinator->survey->kind = SURVEY_CLEAN_UP;
    send_survey(coordinator);
    enter_phase(coordinator, PHASE_IDLE);
    return ERROR_NONE;
}

/* The plan is checked once before the fences, which cannot be undone, and once after them, when no
 * lost node can change a survivor's log any more. */
static enum error_code advance(struct coordinator *coordinator, struct error *error) {
    coordinator->obstacle = (struct error){0};
    if (coordinator->phase == PHASE_RECOVERING) {
        return check_progress(coordinator, error);
    }
    enum error_code code = check_unchanged(coordinator, error);
    if (code == ERROR_BUSY && reason_of(error->message) == REASON_RECOVERY_VERIFYING) {
        coordinator->deadline_ms = clock_monotonic_ms() + PHASE_TIMEOUT_MS;
        coordinator->obstacle = *error;
    }
    if (code != ERROR_NONE) {
        return code;
    }
    return coordinator->phase == PHASE_CHECKING ? begin_fencing(coordinator, error)
                                                : begin_recovering(coordinator, error);
}

static void update_confirmed(struct coordinator *coordinator, uint64_t now_ms) {
    struct error error = {0};
    enum error_code code = check_complete(coordinator, &error);
    if (code == ERROR_NONE && (code = advance(coordinator, &error)) == ERROR_BUSY) {
        next_round(coordinator);
    }
    if (code != ERROR_NONE && (code != ERROR_BUSY || now_ms >= coordinator->deadline_ms)) {
        say_error("recovery failed", "plan=%016" PRIx64 " reason=%s", coordinator->confirmed,
                  error.message);
        coordinator->outcome = error;
        enter_phase(coordinator, PHASE_IDLE);
    }
}

void coordinator_update(struct coordinator *coordinator, uint64_t now_ms) {
    if (coordinator->phase > PHASE_PLANNING) {
        update_confirmed(coordinator, now_ms);
    } else if (coordinator->phase == PHASE_PLANNING && now_ms >= coordinator->deadline_ms) {
        enter_phase(coordinator, PHASE_IDLE);
    }
    if (coordinator->phase != PHASE_IDLE && now_ms >= coordinator->sent_ms + RESEND_MS) {
        send_survey(coordinator);
    }
}

/* --- commands --------------------------------------------------------------------------------- */

static void write_id(struct buffer *out, const char *name, uint64_t id) {
    char text[17];
    snprintf(text, sizeof text, "%016" PRIx64, id);
    resp_write_text_field(out, name, text);
}

static void write_shard(const struct planned_shard *shard, const struct slot_map *slots,
                        struct buffer *out, int version) {
    resp_write_map(out, 21, version);
    resp_write_number_field(out, "shard", shard->step.shard);
    resp_write_text_field(out, "source", recovery_source_name(&shard->step));
    resp_write_number_field(out, "node", shard->step.node);
    resp_write_number_field(out, "leader", shard->step.leader);
    resp_write_number_field(out, "holder", shard->holder);
    resp_write_number_field(out, "staged", shard->is_staged);
    resp_write_number_field(out, "first_slot", machine_staged_slot(slots, shard->step.shard));
    resp_write_number_field(out, "last_index", shard->copy.last.index);
    resp_write_number_field(out, "applied_index", shard->copy.applied);
    resp_write_number_field(out, "known_commit", shard->committed);
    resp_write_number_field(out, "keys", shard->copy.keys);
    resp_write_number_field(out, "time_ms", shard->copy.time_ms);
    resp_write_number_field(out, "state_node", recovery_state_node(&shard->step));
    resp_write_number_field(out, "verified", shard->is_verified);
    resp_write_number_field(out, "repair", shard->step.mode == MODE_REPAIR);
    resp_write_number_field(out, "unused_log_index", shard->logged);
    resp_write_number_field(out, "unused_log_node", shard->log_node);
    resp_write_number_field(out, "could_replay", shard->could_replay);
    resp_write_number_field(out, "entry", shard->discarded.index);
    resp_write_number_field(out, "operation", shard->discarded.operation);
    resp_write_text_field(out, "cause", bad_entry_cause_name(shard->discarded.cause));
}

static void write_plan(const struct coordinator *coordinator, struct buffer *out, int version) {
    const struct recovery_plan *plan = coordinator->plan;
    resp_write_map(out, 3, version);
    write_id(out, "plan", plan->id);
    resp_write_array_field(out, "lost", plan->n_lost);
    for (unsigned i = 0; i < plan->n_lost; i++) {
        resp_write_map(out, 2, version);
        resp_write_number_field(out, "node", plan->lost[i].node);
        write_id(out, "directory", plan->lost[i].directory);
    }
    resp_write_array_field(out, "shards", plan->n_shards);
    for (unsigned i = 0; i < plan->n_shards; i++) {
        write_shard(&plan->shards[i], coordinator->census.slots, out, version);
    }
}

static void write_status(const struct coordinator *coordinator, struct buffer *out, int version) {
    const char *state = coordinator->phase > PHASE_PLANNING       ? "running"
                        : coordinator->outcome.code != ERROR_NONE ? "failed"
                        : coordinator->confirmed != 0             ? "done"
                                                                  : "none";
    const struct shard_set corrupt =
        coordinator->plan != NULL ? coordinator->plan->corrupt : (struct shard_set){0};
    resp_write_map(out, 6, version);
    resp_write_text_field(out, "state", state);
    write_id(out, "plan", coordinator->confirmed);
    resp_write_text_field(out, "error", coordinator->outcome.message);
    write_id(out, "directory", coordinator->local->identity.incarnation);
    resp_write_text_field(out, "waiting", coordinator->obstacle.message);
    resp_write_array_field(out, "corrupt", shard_set_count(&corrupt));
    SHARD_SET_EACH (shard, &corrupt) {
        resp_write_map(out, 2, version);
        resp_write_number_field(out, "shard", shard);
        resp_write_number_field(out, "first_slot",
                                machine_staged_slot(coordinator->census.slots, shard));
    }
}

/* Any shard's level proves that the upgrade was finalized, and so does an earlier recovery. */
static bool has_level(const struct coordinator *coordinator) {
    return fences_list(coordinator->fences)->cluster_id != 0 ||
           participant_has_level(coordinator->participant, MACHINE_LEVEL_4);
}

/* The level may be unknown until the logs have been scanned, or until shard 0 has been repaired.
 * decide() then checks it. */
static enum error_code check_ready(const struct coordinator *coordinator, struct error *error) {
    if (!participant_has_data(coordinator->participant) || coordinator->local->is_stopping) {
        return REFUSE(error, REASON_NOT_JOINED);
    }
    if (participant_scan_logs(coordinator->participant) && !has_level(coordinator) &&
        !group_awaits_rebuild(shards_group(coordinator->shards, 0))) {
        return REFUSE(error, REASON_RECOVERY_NEEDS_LEVEL, .level = MACHINE_LEVEL_4);
    }
    if (coordinator->obstacle.code == ERROR_NOSPACE) {
        *error = coordinator->obstacle;
        return error->code;
    }
    return coordinator->phase > PHASE_PLANNING
               ? REFUSE(error, REASON_RECOVERY_IN_PROGRESS, .node = coordinator->local->id)
               : ERROR_NONE;
}

static enum error_code decide(struct coordinator *coordinator, struct error *error) {
    struct recovery_plan *plan = coordinator->plan;
    enum error_code code = recovery_decide(&coordinator->census, coordinator->consent, plan, error);
    if (code == ERROR_NONE && !has_level(coordinator) && !recovery_only_repairs(plan)) {
        plan->id = 0;
        return REFUSE(error, REASON_RECOVERY_NEEDS_LEVEL, .level = MACHINE_LEVEL_4);
    }
    return code == ERROR_NONE ? recovery_check_sources(&coordinator->census, plan, error) : code;
}

static enum error_code make_plan(struct coordinator *coordinator, struct recovery_consent consent,
                                 struct error *error) {
    /* A node that has just started would take the peers that it has not reached yet for lost. */
    if (!fences_allow_leading(coordinator->fences)) {
        return REFUSE(error, REASON_RECOVERY_WAITING, .node = coordinator->local->id);
    }
    if (coordinator->plan == NULL) {
        coordinator->plan = mem_zalloc(1, sizeof *coordinator->plan);
        coordinator->survey = mem_zalloc(1, sizeof *coordinator->survey);
    }
    if (coordinator->phase == PHASE_IDLE) {
        enter_phase(coordinator, PHASE_PLANNING);
    }
    enum error_code code = check_complete(coordinator, error);
    if (code == ERROR_NONE) {
        coordinator->consent = consent;
        code = decide(coordinator, error);
        enter_phase(coordinator, PHASE_IDLE);
    }
    return code;
}

/* The lost nodes may have the only copies of a shard, so they are fenced only if all have a source.
 */
static enum error_code confirm(struct coordinator *coordinator,
                               const struct recover_request *request, struct error *error) {
    const struct recovery_plan *plan = coordinator->plan;
    uint64_t id = request->plan;
    if (plan == NULL || id == 0 || plan->id != id ||
        recovery_discards(plan) != request->allows_discard) {
        return REFUSE(error, REASON_RECOVERY_PLAN_CHANGED);
    }
    for (unsigned i = 0; i < plan->n_shards; i++) {
        if (plan->shards[i].step.source == SOURCE_NONE) {
            return REFUSE(error, REASON_RECOVERY_NEEDS_COPY, .shard = plan->shards[i].step.shard);
        }
    }
    coordinator->confirmed = id;
    coordinator->staged = (struct shard_set){0};
    coordinator->confirmed_ms = clock_monotonic_ms();
    coordinator->outcome = (struct error){0};
    enter_phase(coordinator, PHASE_CHECKING);
    return ERROR_NONE;
}

enum error_code coordinator_command(struct coordinator *coordinator,
                                    const struct recover_request *request, struct buffer *out,
                                    int version, struct error *error) {
    if (request->kind == RECOVER_STATUS) {
        write_status(coordinator, out, version);
        return ERROR_NONE;
    }
    if (request->kind == RECOVER_PROJECTS) {
        return participant_list_projects(coordinator->participant, request, out, error);
    }
    enum error_code code = check_ready(coordinator, error);
    if (code == ERROR_NONE && request->kind == RECOVER_CONFIRM) {
        resp_write_simple(out, "OK");
        return confirm(coordinator, request, error);
    }
    const struct recovery_consent consent = {request->allows_empty, request->allows_discard};
    code = code == ERROR_NONE ? make_plan(coordinator, consent, error) : code;
    if (code == ERROR_NONE) {
        write_plan(coordinator, out, version);
    }
    return code;
}
