#include "node/cluster/fitness/fitness.h"

#include <inttypes.h>

#include "node/cluster/fitness/succession.h"
#include "node/router/forward.h"
#include "os/clock.h"

enum {
    TICK_MAX_MS = 250, /* A longer interval is a pause, in which no other thread ran either. */
    APPLY_STALL_UNITS = 10
};

struct shard_fitness {
    struct succession succession;
    uint64_t applied_index;
    unsigned long_steps;
    uint64_t stalled_ms;
    bool has_led_in_stall;
};

struct fitness {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct disk_monitor *disk;
    struct assessment assessment;
    uint64_t apply_stall_ms; /* the longest that is a fault, as of the last tick */
    struct shard_fitness of_shard[LIMIT_SHARDS];
};

struct fitness *fitness_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct disk_monitor *disk) {
    struct fitness *fitness = mem_zalloc(1, sizeof *fitness);
    fitness->local = local;
    fitness->shards = shards;
    fitness->registry = registry;
    fitness->disk = disk;
    assessment_init(&fitness->assessment, local->id, local->config->election_ms,
                    clock_monotonic_ms());
    return fitness;
}

void fitness_extend_probation(struct fitness *fitness, uint64_t until_ms) {
    assessment_extend_probation(&fitness->assessment, until_ms);
}

/* ---- messages ---- */

static bool understands_fitness(const struct fitness *fitness, uint64_t node) {
    return peers_revision(registry_peers(fitness->registry), node) >= PEER_REVISION_FITNESS;
}

void fitness_on_connected(struct fitness *fitness, uint64_t node) {
    if (!understands_fitness(fitness, node)) {
        assessment_forget(&fitness->assessment, node);
    }
}

bool fitness_receive(struct fitness *fitness, uint64_t from, struct slice header) {
    struct fitness_message message = {0};
    if (!fitness_message_decode(header, &message)) {
        return false;
    }
    assessment_receive(&fitness->assessment, from, &message, clock_monotonic_ms());
    return true;
}

static void send_message(struct fitness *fitness) {
    const struct config *config = fitness->local->config;
    struct fitness_message own;
    struct buffer header = {0};
    assessment_take_message(&fitness->assessment, &own);
    fitness_message_encode(&own, &header);
    const struct peer_message message = {.type = PEER_MESSAGE_FITNESS,
                                         .header = buffer_slice(&header)};
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t node = config->nodes[i].id;
        if (understands_fitness(fitness, node)) {
            (void)peers_send(registry_peers(fitness->registry), node, PEER_PRIORITY_URGENT,
                             &message);
        }
    }
    buffer_free(&header);
}

/* A read replica in a remote site must not decide where the leaders are. */
static void update_members(struct fitness *fitness) {
    struct assessment *assessment = &fitness->assessment;
    struct group_server servers[LIMIT_NODES];
    assessment->n_members = 0;
    for (unsigned i = 0, n = group_servers(shards_group(fitness->shards, 0), servers); i < n; i++) {
        if (!registry_is_reader(fitness->registry, servers[i].id)) {
            assessment->members[assessment->n_members++] = servers[i].id;
        }
    }
}

/* ---- transfers ---- */

static const char *describe_worst(unsigned faults) {
    static const char *const texts[FITNESS_FAULT_KINDS] = {
        "the node has stalled or lost contact repeatedly",
        "another node reaches more of the cluster",
        "the disk is nearly full",
        "the state machine makes no progress",
        "the disk does not complete writes",
        "its data differs from that of other replicas"};
    unsigned worst = 0;
    for (unsigned i = 0; i < FITNESS_FAULT_KINDS; i++) {
        worst = (faults >> i & 1) != 0 ? i : worst;
    }
    return texts[worst];
}

/* A long request counts as progress. A quarantined replica yields by the rule of its Raft group.
 * A follower's stall becomes a fault as soon as it leads, and remains one after it has yielded, so
 * that status can report it. */
static bool has_stalled_apply(struct fitness *fitness, unsigned shard, uint64_t elapsed_ms) {
    struct shard_fitness *own = &fitness->of_shard[shard];
    const struct shard *replica = shards_get(fitness->shards, shard);
    bool waits_on_purpose = shard_is_making_child(replica) ||
                            shard_awaits_oversized_entry(replica) ||
                            shards_replay(fitness->shards)->on_trial != NULL;
    if (waits_on_purpose || shard_is_quarantined(replica) ||
        replica->state.applied_index >= group_commit_index(replica->group)) {
        own->stalled_ms = 0;
        own->has_led_in_stall = false;
        return false;
    }
    unsigned long_steps = workers_long_steps(shards_workers(fitness->shards), shard);
    bool has_progressed =
        replica->state.applied_index != own->applied_index || long_steps != own->long_steps;
    own->applied_index = replica->state.applied_index;
    own->long_steps = long_steps;
    own->stalled_ms = has_progressed ? 0 : own->stalled_ms + elapsed_ms;
    own->has_led_in_stall = own->stalled_ms >= APPLY_STALL_UNITS * fitness->assessment.unit_ms &&
                            (own->has_led_in_stall || group_role(replica->group) == GROUP_LEADER);
    return own->has_led_in_stall;
}

static void update_shard(struct fitness *fitness, unsigned shard, uint64_t elapsed_ms) {
    struct assessment *assessment = &fitness->assessment;
    unsigned faults = assessment->faults;
    if (has_stalled_apply(fitness, shard, elapsed_ms)) {
        uint64_t stalled_ms = fitness->of_shard[shard].stalled_ms;
        faults |= FITNESS_APPLY_STALLED;
        fitness->apply_stall_ms =
            stalled_ms > fitness->apply_stall_ms ? stalled_ms : fitness->apply_stall_ms;
    }
    const struct succession_result result =
        succession_update(&fitness->of_shard[shard].succession, assessment,
                          shards_group(fitness->shards, shard), shard, faults, assessment->now_ms);
    if (result.successor == 0) {
        return;
    }
    if ((result.cause & FITNESS_APPLY_STALLED) != 0) {
        assessment_note_relapse(assessment);
    }
    if ((result.cause & FITNESS_DISK_LOW) != 0) {
        say_info("transferring leadership because disk space is low", "shard=%u to=%" PRIu64, shard,
                 result.successor);
    } else {
        say_info("transferring leadership to a fitter node", "shard=%u to=%" PRIu64 " reason=%s",
                 shard, result.successor, describe_worst(result.cause));
    }
}

/* The disk monitor already logs a full disk. */
static void log_new_faults(const struct assessment *assessment, unsigned previous_faults) {
    unsigned added = assessment->faults & ~previous_faults & ~(unsigned)FITNESS_DISK_LOW;
    if (added != 0) {
        say_warn("this node is unfit to lead", "reason=%s relapses=%u", describe_worst(added),
                 assessment->relapses);
    }
}

void fitness_tick(struct fitness *fitness, uint64_t now_ms, bool has_diverged) {
    struct assessment *assessment = &fitness->assessment;
    struct log *log = shards_log(fitness->shards);
    const struct log_stats stats = log_stats(log);
    uint64_t elapsed_ms = now_ms - assessment->now_ms;
    const struct assessment_input input = {.now_ms = now_ms,
                                           .elapsed_ms =
                                               elapsed_ms < TICK_MAX_MS ? elapsed_ms : TICK_MAX_MS,
                                           .log_batches = stats.batches,
                                           .latest_batch_ms = stats.latest_batch_ms,
                                           .latest_batch_bytes = stats.latest_batch_bytes,
                                           .log_queued_bytes = stats.queued_bytes,
                                           .log_lacks_space = !log_has_space(log),
                                           .is_disk_low = disk_usage(fitness->disk)->is_low,
                                           .has_diverged = has_diverged};
    unsigned previous_faults = assessment->faults;
    assessment_update(assessment, &input);
    log_new_faults(assessment, previous_faults);
    if (assessment->faults != previous_faults) {
        registry_request_report(fitness->registry);
    }
    if (assessment_message_is_due(assessment)) {
        update_members(fitness);
        send_message(fitness);
    }
    fitness->apply_stall_ms = 0;
    if (!fitness->local->is_stopping) {
        SHARD_SET_EACH (i, shards_active(fitness->shards)) {
            update_shard(fitness, i, input.elapsed_ms);
        }
    }
}

/* ---- queries ---- */

void fitness_fill_status(const struct fitness *fitness, struct status *status) {
    const struct assessment *assessment = &fitness->assessment;
    uint64_t until_ms = assessment->probation_until_ms;
    status->disk_stall_ms = assessment_stall_ms(assessment);
    status->apply_stall_ms = fitness->apply_stall_ms;
    status->unstable_ms = assessment_unstable_ms(assessment);
    status->probation_ms = until_ms > assessment->now_ms ? until_ms - assessment->now_ms : 0;
}

bool fitness_peer_is_unfit(const struct fitness *fitness, uint64_t node) {
    return assessment_peer_faults(&fitness->assessment, node) != 0;
}

bool fitness_votes_slowly(const struct fitness *fitness, uint64_t node) {
    return assessment_votes_slowly(&fitness->assessment, node);
}

bool fitness_peer_declines_shards(const struct fitness *fitness, uint64_t node,
                                  bool waives_probation) {
    return !assessment_peer_may_lead(&fitness->assessment, node, waives_probation);
}
