/* Invariants of splits, in addition to those in invariants.c. All lists of splits are prefixes of
 * one list, a project exists only in its own shard, and parent and child add up to the original. */
#include "tests/sim/checks/splits.h"

#include "base/assert.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/context.h"
#include "node/machine/persist/instance.h"
#include "node/server/server_internal.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/job_failures.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/faults/pressure.h"
#include "tests/sim/faults/rot.h"
#include "tests/sim/thresholds.h"

/* Totals over a shard's projects. Sessions are excluded, because both sides keep all of them. */
struct contents {
    uint64_t digest;
    uint64_t keys;
    uint64_t bytes;
    uint64_t projects;
    uint64_t exclusive_expiry; /* the sum over the sessions that only the payer's side needs */
};

/* The effect of the split entry on a replica of the parent or the child. */
struct side {
    bool is_seen;
    struct contents before;
    struct contents after;
    uint64_t sessions; /* digest of the sessions */
    uint64_t clock_ms;
};

static struct split list[SIM_SHARDS];
/* Static, because the heap belongs to the processes. */
static struct slot_map known = {.splits = list};
/* Indexed by child, then 0 for its parent and 1 for itself. */
static struct side sides[SIM_SHARDS][2];
static bool is_checking = true;

void splits_forget(void) {
    is_checking = false;
    known.n_splits = 0;
}

void splits_adopt(const struct slot_map *slots) {
    for (known.n_splits = 0; known.n_splits < slots->n_splits; known.n_splits++) {
        list[known.n_splits] = slots->splits[known.n_splits];
    }
}

void splits_start(void) {
    known.n_bootstrap_shards = cluster_options()->n_shards;
}

const struct slot_map *splits_known(void) {
    return &known;
}

/* ---- the list of splits ---- */

static bool agree(const struct split *a, const struct split *b) {
    return a->parent == b->parent && a->first == b->first && a->last == b->last &&
           (a->index == b->index || a->index == 0 || b->index == 0);
}

/* `was_applied` means that a replica of the parent or child has just applied the split. Only such a
 * replica may introduce a new split index. */
static void check_list(const struct slot_map *slots, unsigned host, bool was_applied) {
    ASSERT(slots->n_bootstrap_shards + slots->n_splits <= SIM_SHARDS);
    for (unsigned i = 0; i < slots->n_splits; i++) {
        const struct split *split = &slots->splits[i];
        if (i == known.n_splits) {
            list[known.n_splits++] =
                (struct split){.parent = split->parent, .first = split->first, .last = split->last};
        }
        bool is_made_up = split->index != 0 && list[i].index == 0 && !was_applied;
        if (slots->n_bootstrap_shards != known.n_bootstrap_shards || !agree(split, &list[i]) ||
            is_made_up) {
            sim_fail(
                "SLOTS shard %u has the slots %u-%u of shard %u from entry %llu on at node %u, "
                "and %u-%u of shard %u from entry %llu on elsewhere",
                known.n_bootstrap_shards + i, split->first, split->last, split->parent,
                (unsigned long long)split->index, host, list[i].first, list[i].last, list[i].parent,
                (unsigned long long)list[i].index);
        }
        if (split->is_settled && !list[i].is_settled) {
            invariants_check_settled(known.n_bootstrap_shards + i);
            cover("splits done");
        }
        list[i].index = split->index != 0 ? split->index : list[i].index;
        list[i].is_settled |= split->is_settled;
    }
}

/* Checks the slot table that routing uses. */
static void check_owners(const struct node *node) {
    const struct slot_map *slots = shards_slots(node->server->shards);
    const struct slot_map plain = {.n_bootstrap_shards = slots->n_bootstrap_shards,
                                   .n_splits = slots->n_splits,
                                   .splits = slots->splits};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        unsigned owner = slot_map_owner(slots, slot);
        if (owner != slot_map_owner(&plain, slot) || owner >= shards_count(node->server->shards)) {
            sim_fail("SLOTS node %u takes shard %u for the owner of slot %u", node->id, owner,
                     slot);
        }
    }
}

void splits_check(const struct node *node) {
    static unsigned steps[SIM_NODES + 1];
    const struct slot_map *slots = shards_slots(node->server->shards);
    check_list(slots, node->id, false);
    if (steps[node->id] != slot_map_steps(slots)) {
        steps[node->id] = slot_map_steps(slots);
        check_owners(node);
    }
}

bool splits_are_done(void) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes && known.n_splits > 0; i++) {
        const struct server *server = cluster_node(i)->server;
        if (cluster_node(i)->member &&
            (server == NULL ||
             shards_get(server->shards, 0)->state.split_steps != 3 * known.n_splits)) {
            return false;
        }
    }
    return true;
}

/* ---- state machines ---- */

/* Checks the projects from position `from` on, in order of creation. */
static void check_projects(const struct machine *machine, size_t from) {
    for (size_t i = from; i < machine->catalog.projects.count; i++) {
        struct slice name = project_name(machine->catalog.projects.by_id[i]);
        unsigned owner = project_kind_of(name) == PROJECT_OF_CREDENTIALS
                             ? 0
                             : slot_map_owner(&machine->catalog.slots, project_slot(name));
        if (owner != machine->catalog.shard) {
            sim_fail("PROJECT shard %u has %.*s at entry %llu, which is shard %u's",
                     machine->catalog.shard, (int)name.size, (const char *)name.data,
                     (unsigned long long)machine->catalog.state.applied_index, owner);
        }
    }
}

/* The other side makes such a session due, in order to discard its results. */
static bool has_exclusive_results(const struct once_session *session) {
    return session->is_exclusive && session->n_chunks > 0;
}

static uint64_t sum_exclusive_expiry(const struct machine *machine) {
    uint64_t sum = 0;
    for (size_t i = 0; i < machine->executor.once.count; i++) {
        const struct once_session *session = machine->executor.once.heap[i];
        if (has_exclusive_results(session) &&
            (machine->catalog.slots.n_splits == 0 ||
             catalog_owns(&machine->catalog, once_payer_name(session->payer)))) {
            sum += session->expires_at_ms;
        }
    }
    return sum;
}

/* Covers everything except the expiry times of sessions with exclusive results. */
static uint64_t digest_sessions(const struct once *once) {
    uint64_t digest = 0;
    for (size_t i = 0; i < once->count; i++) {
        const struct once_session *session = once->heap[i];
        uint64_t hash = digest_mix(session->seed ^ once_stored_ttl(session));
        hash = digest_mix(hash ^ (session->payer != NULL ? session->payer->seed : 0));
        hash = digest_mix(hash ^ (has_exclusive_results(session) ? 0 : session->expires_at_ms));
        digest += digest_mix(hash ^ session->low);
        for (unsigned c = 0; c < session->n_chunks; c++) {
            for (unsigned r = 0; r < session->chunks[c]->count; r++) {
                digest += session->chunks[c]->results[r].hash;
            }
        }
    }
    return digest;
}

static struct contents contents_of(const struct machine *machine) {
    return (struct contents){.digest = machine->catalog.state.digest -
                                       machine->executor.once.counted_digest,
                             .keys = machine->catalog.state.keys,
                             .bytes = machine->catalog.state.used_bytes,
                             .projects = machine->catalog.projects.count,
                             .exclusive_expiry = sum_exclusive_expiry(machine)};
}

static bool add_up(struct contents whole, struct contents a, struct contents b) {
    return whole.digest == a.digest + b.digest && whole.keys == a.keys + b.keys &&
           whole.bytes == a.bytes + b.bytes && whole.projects == a.projects + b.projects &&
           whole.exclusive_expiry == a.exclusive_expiry + b.exclusive_expiry;
}

static void check_sides(unsigned number, const struct side *parent, const struct side *child) {
    if (!add_up(parent->before, parent->after, child->after) ||
        parent->sessions != child->sessions || parent->clock_ms != child->clock_ms) {
        sim_fail("HALVES shard %u and its parent do not add up: %llu and %llu keys of %llu, "
                 "sessions %llx and %llx, clocks %llu and %llu",
                 number, (unsigned long long)child->after.keys,
                 (unsigned long long)parent->after.keys, (unsigned long long)parent->before.keys,
                 (unsigned long long)child->sessions, (unsigned long long)parent->sessions,
                 (unsigned long long)child->clock_ms, (unsigned long long)parent->clock_ms);
    }
    if (parent->after.keys > 0 && child->after.keys > 0) {
        cover("splits with keys on both sides added up");
    }
    if (parent->before.exclusive_expiry > 0) {
        cover("splits with results that only one side keeps");
    }
}

/* Other replicas are compared with the first by their digests. */
static void note_split(const struct machine *machine, struct contents before) {
    unsigned child = slot_map_newest(&machine->catalog.slots);
    bool is_new = child >= cluster_shards();
    check_list(&machine->catalog.slots, process_current()->host->number, true);
    check_projects(machine, 0);
    if (is_new) {
        invariants_note_split(child, machine->catalog.state.config_index, machine_config(machine),
                              machine->catalog.state.clock_ms);
    }
    struct side *both = sides[child];
    both[machine->catalog.shard == child] =
        (struct side){.is_seen = true,
                      .before = before,
                      .after = contents_of(machine),
                      .sessions = digest_sessions(&machine->executor.once),
                      .clock_ms = machine->catalog.state.clock_ms};
    if (both[0].is_seen && both[1].is_seen) {
        check_sides(child, &both[0], &both[1]);
    }
}

/* The linker calls these two instead of the server's. */
void __real_apply_split(struct operation *op);
void __wrap_apply_split(struct operation *op);
void __real_job_run(struct job *job, struct machine **machine,
                    const struct machine_options *options);
void __wrap_job_run(struct job *job, struct machine **machine,
                    const struct machine_options *options);

void __wrap_apply_split(struct operation *op) {
    const struct machine *machine = LIST_ENTRY(op->context->catalog, struct machine, catalog);
    const struct contents before = contents_of(machine);
    __real_apply_split(op);
    if (!is_checking) {
        return;
    }
    const struct split *split = slot_map_unsettled_split(&machine->catalog.slots);
    if (op->context->code == ERROR_NONE && split != NULL && split->index == op->context->index &&
        (machine->catalog.shard == split->parent ||
         machine->catalog.shard == slot_map_newest(&machine->catalog.slots))) {
        note_split(machine, before);
    } else {
        cover("second entries for one split");
    }
}

void __wrap_job_run(struct job *job, struct machine **machine,
                    const struct machine_options *options) {
    bool is_whole = job->kind == JOB_INSTALL || job->kind == JOB_OPEN_CHILD;
    uint64_t last_id = job->kind == JOB_APPLY ? (*machine)->catalog.projects.last_id : 0;
    struct node *node = process_current()->node;
    if (node != NULL && (job->kind == JOB_MAKE_CHILD || job->kind == JOB_OPEN_CHILD)) {
        nemesis_on_split(node);
    }
    pressure_delay_job();
    bool begins_scrub = job->kind == JOB_SCRUB && job->scrub->phase == SCRUB_START;
    if (begins_scrub) {
        rot_on_scrub(node, job->shard);
    }
    if (!job_failure_inject(node, job, *machine)) {
        __real_job_run(job, machine, options);
    }
    for (unsigned i = 0; i < job->work.n_extra; i++) {
        job->work.extra[i].us = thresholds_stretch_work(job->work.extra[i].us);
    }
    if (node != NULL) {
        rot_on_job(node, job);
    }
    if (job->kind == JOB_INSTALL && job->shard >= known.n_bootstrap_shards) {
        cover("snapshots of shards that came from a split");
    }
    if (is_checking && node != NULL && job->code == ERROR_NONE &&
        (is_whole || job->kind == JOB_APPLY) && (*machine)->catalog.slots.n_splits > 0) {
        check_list(&(*machine)->catalog.slots, node->id, false);
        check_projects(*machine, projects_index_after(&(*machine)->catalog.projects, last_id));
    }
}
