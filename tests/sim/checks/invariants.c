/* Checks the invariants of Raft and of the store on a node's internal state, after each iteration
 * of its loop. */
#include <string.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "node/replica/shard_internal.h"
#include "node/server/server_internal.h"
#include "raft/core/group_internal.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/members.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/workloads/client.h"

struct entry {
    uint64_t term; /* 0 if no node was seen to commit the entry */
    uint32_t crc;
    bool has_crc;
    bool has_digest;
    uint64_t digest;
    uint64_t clock_ms; /* the shard's clock, valid if has_digest */
};

struct term_leader {
    uint64_t term;
    unsigned node;
};

/* A shard's configuration, in which node n is bit n. */
struct members {
    uint64_t index; /* index of the entry; 0 for the initial configuration */
    uint64_t voters;
    uint64_t all;
};

/* The time at which the commit index reached `index`. */
struct commit {
    uint64_t at_ns;
    uint64_t index;
};

/* The observations of one shard across all nodes. */
struct shard_facts {
    struct entry *entries; /* by index */
    uint64_t n_entries;
    uint64_t committed;     /* largest index seen committed */
    struct commit *commits; /* by time */
    unsigned n_commits;
    unsigned commits_capacity;
    struct members members; /* the newest committed configuration */
    uint64_t created_ms;    /* the clock at the split that created the shard */
    struct term_leader *leaders;
    unsigned n_leaders;
    unsigned leaders_capacity;
};

/* The observations of one replica across restarts. */
struct node_facts {
    uint64_t term;
    uint64_t voted_for;
    uint64_t process; /* number of the process that the following fields describe */
    uint64_t commit;
    uint64_t applied;
    uint64_t clock_ms; /* the shard's clock at the applied entry */
    uint64_t settled;
    uint64_t fresh_ms;   /* the claimed freshness; see check_fresh() */
    uint64_t led_term;   /* its term if it led after the previous iteration, or 0 */
    uint64_t led_voters; /* the voters at that time */
    uint64_t reads;      /* the newest confirmed read round at that time */
    uint64_t
        pending_config_index; /* index of the uncommitted membership change at that time, or 0 */
};

static struct shard_facts shards[SIM_SHARDS];
static struct node_facts node_facts[SIM_NODES + 1][SIM_SHARDS];
static uint64_t wiped_at[SIM_NODES + 1]
                        [SIM_SHARDS]; /* The commit index when the node's disk was wiped, or 0. */
static uint64_t n_checked;

void invariants_start(unsigned n_shards) {
    ASSERT(n_shards <= SIM_SHARDS);
}

uint64_t invariants_checked(void) {
    return n_checked;
}

void invariants_forget_node(const struct node *node) {
    memset(node_facts[node->id], 0, sizeof node_facts[node->id]);
    for (unsigned k = 0; k < SIM_SHARDS; k++) {
        wiped_at[node->id][k] = shards[k].committed;
    }
}

/* A node that lost its disk has forgotten its votes. It must not participate until its old identity
 * has been removed. */
static void check_wiped(const struct node *node, unsigned shard) {
    const struct members *members = &shards[shard].members;
    uint64_t emptied = wiped_at[node->id][shard];
    if (emptied > 0 && (members->voters >> node->id & 1) != 0 && members->index <= emptied) {
        sim_fail("EMPTIED shard %u: node %u, whose disk was lost at entry %llu, takes part as the "
                 "voter that entry %llu names",
                 shard, node->id, (unsigned long long)emptied, (unsigned long long)members->index);
    }
}

void invariants_note_sent_vote(const struct node *node, unsigned shard, uint64_t term,
                               uint64_t voted_for) {
    struct node_facts *facts = &node_facts[node->id][shard];
    check_wiped(node, shard);
    if (term > facts->term) {
        facts->term = term;
        facts->voted_for = 0;
    }
    if (term == facts->term && voted_for != 0) {
        facts->voted_for = voted_for;
    }
}

static struct entry *entry_at(struct shard_facts *facts, uint64_t index) {
    if (index >= facts->n_entries) {
        uint64_t n = index + 1 > 2 * facts->n_entries ? index + 1024 : 2 * facts->n_entries;
        facts->entries = sim_realloc(facts->entries, n * sizeof *facts->entries);
        memset(facts->entries + facts->n_entries, 0,
               (n - facts->n_entries) * sizeof *facts->entries);
        facts->n_entries = n;
    }
    return &facts->entries[index];
}

/* One leader per term. */
static void check_leader(struct shard_facts *facts, const struct node *node, unsigned k,
                         uint64_t term) {
    for (unsigned i = facts->n_leaders; i-- > 0;) {
        if (facts->leaders[i].term == term) {
            if (facts->leaders[i].node != node->id) {
                sim_fail("TWO-LEADERS shard %u: nodes %u and %u lead in term %llu", k,
                         facts->leaders[i].node, node->id, (unsigned long long)term);
            }
            return;
        }
    }
    if (facts->n_leaders == facts->leaders_capacity) {
        facts->leaders_capacity = facts->leaders_capacity == 0 ? 64 : 2 * facts->leaders_capacity;
        facts->leaders =
            sim_realloc(facts->leaders, facts->leaders_capacity * sizeof *facts->leaders);
    }
    facts->leaders[facts->n_leaders++] = (struct term_leader){term, node->id};
    cover("leaders elected");
    members_on_election(node);
}

/* A node votes once in a term, and its term never falls, across restarts too. */
static void check_vote(struct node_facts *facts, const struct node *node, unsigned k, uint64_t term,
                       uint64_t voted_for) {
    if (term < facts->term) {
        sim_fail("TERM shard %u: node %u went from term %llu to %llu", k, node->id,
                 (unsigned long long)facts->term, (unsigned long long)term);
    }
    if (term == facts->term && facts->voted_for != 0 && voted_for != facts->voted_for) {
        sim_fail("VOTE shard %u: node %u voted for %llu and then %llu in term %llu", k, node->id,
                 (unsigned long long)facts->voted_for, (unsigned long long)voted_for,
                 (unsigned long long)term);
    }
}

/* ---- members ---- */

static unsigned count(uint64_t bits) {
    return (unsigned)__builtin_popcountll(bits);
}

/* Returns the group's current configuration. */
static struct members members_of(const struct group *group) {
    struct group_server servers[LIMIT_NODES];
    struct members members = {0};
    unsigned n = group_servers(group, servers);
    for (unsigned i = 0; i < n; i++) {
        members.all |= (uint64_t)1 << servers[i].id;
        members.voters |= servers[i].voter ? (uint64_t)1 << servers[i].id : 0;
    }
    return members;
}

static struct members read_members(unsigned k, uint64_t index, struct slice bytes) {
    struct raft_configuration config;
    struct raft_buffer buffer = {.base = (void *)(uintptr_t)bytes.data, .len = bytes.size};
    struct members members = {.index = index};
    if (raft_configuration_decode(&buffer, &config) != 0) {
        sim_fail("MEMBERS shard %u: nobody can read the configuration in entry %llu", k,
                 (unsigned long long)index);
    }
    for (unsigned i = 0; i < config.n; i++) {
        uint64_t bit = (uint64_t)1 << config.servers[i].id;
        members.all |= bit;
        members.voters |= config.servers[i].role == RAFT_VOTER ? bit : 0;
    }
    raft_configuration_close(&config);
    return members;
}

/* A change affects one server, and adds only nodes that an operator has listed. */
static void check_change(struct shard_facts *facts, const struct node *node, unsigned k,
                         uint64_t index, struct slice bytes) {
    if (index <= facts->members.index) {
        return;
    }
    const struct members members = read_members(k, index, bytes);
    for (unsigned id = 1; id < 64; id++) {
        if (((members.all & ~facts->members.all) >> id & 1) != 0 && !cluster_node(id)->listed) {
            sim_fail("MEMBERS shard %u: entry %llu makes a member of node %u, which nobody wanted",
                     k, (unsigned long long)index, id);
        }
    }
    if (facts->members.voters != 0 && (count(members.voters ^ facts->members.voters) > 1 ||
                                       count(members.all ^ facts->members.all) > 1)) {
        sim_fail("MEMBERS shard %u: entry %llu changes voters from %llx to %llx at once, seen on "
                 "node %u",
                 k, (unsigned long long)index, (unsigned long long)facts->members.voters,
                 (unsigned long long)members.voters, node->id);
    }
    sim_placement_check_change(k, facts->members.voters, members.voters);
    facts->members = members;
    cover("committed changes of members");
}

/* A change is pending exactly until it commits. A leader proposes one only after an entry of its
 * own term has committed, which rules out a competing change of an earlier leader. */
static void check_pending_config_change(struct node_facts *own, const struct node *node, unsigned k,
                                        uint64_t commit) {
    const struct group *group = shards_group(node->server->shards, k);
    const struct log *log = shards_log(node->server->shards);
    uint64_t pending_config_index = libraft_changing_configuration(&group->raft);
    uint64_t proposed_term = 0;
    uint64_t commit_term = 0;
    enum log_entry_kind kind;
    if (pending_config_index == 0 || group_is_installing(group)) {
        own->pending_config_index = 0;
        return;
    }
    if (pending_config_index <= commit) {
        sim_fail(
            "MEMBERS shard %u: node %u takes the change in entry %llu for open at commit index "
            "%llu",
            k, node->id, (unsigned long long)pending_config_index, (unsigned long long)commit);
    }
    bool is_new = pending_config_index != own->pending_config_index;
    own->pending_config_index = pending_config_index;
    if (!is_new || group_role(group) != GROUP_LEADER ||
        !log_lookup(log, k, pending_config_index, &proposed_term, &kind) ||
        proposed_term != group_term(group)) {
        return;
    }
    if (log_lookup(log, k, commit, &commit_term, &kind) && commit_term != proposed_term) {
        sim_fail("MEMBERS shard %u: node %u changes members in entry %llu when nothing of its term "
                 "%llu is committed",
                 k, node->id, (unsigned long long)pending_config_index,
                 (unsigned long long)proposed_term);
    }
    members_on_proposal(node);
}

/* A leader is a voter and uses the newest configuration. */
static void check_leader_config(struct shard_facts *facts, const struct node *node, unsigned k,
                                uint64_t commit) {
    const struct group *group = shards_group(node->server->shards, k);
    struct members members = members_of(group);
    if ((members.voters >> node->id & 1) == 0) {
        sim_fail("MEMBERS shard %u: node %u leads without a vote", k, node->id);
    }
    /* The checker may have missed a change that committed just before a crash and is now only in
     * the database. */
    uint64_t newest = libraft_committed_configuration(&group->raft);
    if (newest > facts->members.index) {
        if (group_has_pending_config(group)) {
            memset(&members, 0, sizeof members);
        }
        facts->members = members;
        facts->members.index = newest;
    }
    if (!group_has_pending_config(group) && facts->members.voters != 0 &&
        commit >= facts->members.index &&
        (members.voters != facts->members.voters || members.all != facts->members.all)) {
        sim_fail("MEMBERS shard %u: node %u leads with the voters %llx, entry %llu says %llx", k,
                 node->id, (unsigned long long)members.voters,
                 (unsigned long long)facts->members.index,
                 (unsigned long long)facts->members.voters);
    }
}

/* A majority of the voters must hold each entry that a leader commits. */
static void check_quorum(const struct node *node, unsigned k, uint64_t commit) {
    const struct group *group = shards_group(node->server->shards, k);
    uint64_t voters = members_of(group).voters;
    unsigned holders = 0;
    for (unsigned i = 1; i <= SIM_NODES; i++) {
        if ((voters >> i & 1) == 0) {
            continue;
        }
        uint64_t held = i == node->id ? log_state(shards_log(node->server->shards), k).last
                                      : group_match_index(group, i);
        holders += held >= commit ? 1 : 0;
    }
    if (holders <= count(voters) / 2) {
        sim_fail("QUORUM shard %u: node %u commits entry %llu, which %u of %u voters hold", k,
                 node->id, (unsigned long long)commit, holders, count(voters));
    }
    n_checked++;
}

/* A read is served only after a majority of the voters has confirmed the leader since it
 * arrived. */
static void check_reads(const struct node *node, unsigned k, uint64_t round) {
    const struct group *group = shards_group(node->server->shards, k);
    uint64_t voters = members_of(group).voters;
    unsigned n = (voters >> node->id & 1) != 0 ? 1 : 0;
    for (unsigned i = 0; i < group->reads.n_acks; i++) {
        uint64_t id = group->reads.acks[i].node;
        n += id != node->id && (voters >> id & 1) != 0 && group->reads.acks[i].round >= round;
    }
    if (n <= count(voters) / 2) {
        sim_fail("READS shard %u: node %u confirms reads that %u of %u voters have answered", k,
                 node->id, n, count(voters));
    }
    n_checked++;
}

/* A child that has no state here yet has its parent's time. */
static bool knows_time(const struct server *server, unsigned k) {
    const struct split *split = slot_map_find_split(splits_known(), k);
    if (k < shards_count(server->shards) && shards_get(server->shards, k)->clock.anchored) {
        return true;
    }
    return split != NULL && !split->is_settled &&
           (k >= shards_count(server->shards) ||
            shards_get(server->shards, k)->state.applied_index == 0) &&
           knows_time(server, split->parent);
}

/* Errs by one voter on the side of wall clocks, because a membership change may be in progress. */
static bool may_use_wall_time(unsigned k) {
    unsigned n_voters = 0;
    unsigned n_know = 0;
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        const struct node *node = cluster_node(i);
        uint64_t voters = shards[k].members.voters;
        bool votes = voters != 0 ? (voters >> i & 1) != 0 : node->member;
        const struct server *server = node->server;
        n_voters += votes ? 1 : 0;
        n_know += votes && server != NULL && server->local.is_started && knows_time(server, k);
    }
    return 2 * (n_voters - n_know) >= n_voters;
}

bool invariants_may_use_wall_time(void) {
    for (unsigned k = 0; k < cluster_shards(); k++) {
        if (may_use_wall_time(k)) {
            return true;
        }
    }
    return false;
}

/* ---- entries ---- */

/* A committed entry is identical on all nodes. */
static void check_committed(struct shard_facts *facts, const struct node *node, unsigned k,
                            uint64_t index) {
    const struct log *log = shards_log(node->server->shards);
    uint64_t term;
    enum log_entry_kind kind;
    struct log_entry cached;
    if (!log_lookup(log, k, index, &term, &kind)) {
        return;
    }
    struct entry *entry = entry_at(facts, index);
    if (entry->term != 0 && entry->term != term) {
        sim_fail("COMMITTED shard %u: entry %llu has term %llu on node %u and was committed with "
                 "term %llu",
                 k, (unsigned long long)index, (unsigned long long)term, node->id,
                 (unsigned long long)entry->term);
    }
    entry->term = term;
    if (!log_cached(log, k, index, &cached)) {
        return;
    }
    if (kind == LOG_ENTRY_CHANGE) {
        check_change(facts, node, k, index, payload_slice(cached.payload));
    }
    uint32_t crc = crc32c(0, cached.payload->data, cached.payload->size);
    if (entry->has_crc && entry->crc != crc) {
        sim_fail("COMMITTED shard %u: entry %llu of term %llu has other bytes on node %u", k,
                 (unsigned long long)index, (unsigned long long)term, node->id);
    }
    if (kind == LOG_ENTRY_COMMAND && !entry->has_crc) {
        origins_note_committed(k, index, payload_slice(cached.payload));
    }
    payload_unref(cached.payload);
    entry->crc = crc;
    entry->has_crc = true;
    n_checked++;
}

/* The leader of the newest term has everything that was committed before. */
static void check_leader_completeness(const struct shard_facts *facts, const struct node *node,
                                      unsigned k, uint64_t last) {
    if (last < facts->committed) {
        sim_fail("INCOMPLETE shard %u: node %u leads term %llu with entries up to %llu, entry %llu "
                 "was committed",
                 k, node->id, (unsigned long long)group_term(shards_group(node->server->shards, k)),
                 (unsigned long long)last, (unsigned long long)facts->committed);
    }
}

static void check_digest(struct shard_facts *facts, const struct node *node, unsigned k,
                         const struct machine_state *state) {
    struct entry *entry = entry_at(facts, state->applied_index);
    if (entry->has_digest && entry->digest != state->digest) {
        sim_fail("DIGEST shard %u: node %u has another state than others at index %llu", k,
                 node->id, (unsigned long long)state->applied_index);
    }
    if (entry->has_digest && entry->clock_ms != state->clock_ms) {
        sim_fail("CLOCK shard %u: at index %llu it is %llu on node %u and %llu on others", k,
                 (unsigned long long)state->applied_index, (unsigned long long)state->clock_ms,
                 node->id, (unsigned long long)entry->clock_ms);
    }
    entry->digest = state->digest;
    entry->clock_ms = state->clock_ms;
    entry->has_digest = true;
    n_checked++;
}

/* ---- read replicas ---- */

/* A read replica never votes or campaigns. */
static void check_read_replica(const struct node *node, unsigned k) {
    const struct group *group = shards_group(node->server->shards, k);
    if (group_role(group) != GROUP_FOLLOWER || raft_voted_for(&group->raft) != 0 ||
        (members_of(group).voters >> node->id & 1) != 0) {
        sim_fail("READER shard %u: node %u takes part in decisions: role %d, its vote is for %llu",
                 k, node->id, (int)group_role(group),
                 (unsigned long long)raft_voted_for(&group->raft));
    }
}

static void note_commit(struct shard_facts *facts, uint64_t index) {
    if (index <= facts->committed) {
        return;
    }
    if (facts->n_commits == facts->commits_capacity) {
        facts->commits_capacity = facts->commits_capacity == 0 ? 1024 : 2 * facts->commits_capacity;
        facts->commits =
            sim_realloc(facts->commits, facts->commits_capacity * sizeof *facts->commits);
    }
    facts->commits[facts->n_commits++] = (struct commit){kernel_now(), index};
    facts->committed = index;
}

static uint64_t committed_at(const struct shard_facts *facts, uint64_t at_ns) {
    unsigned n = facts->n_commits;
    while (n > 0 && facts->commits[n - 1].at_ns > at_ns) {
        n--;
    }
    return n > 0 ? facts->commits[n - 1].index : 0;
}

/* MAXSTALE relies on this rule. A replica that claims to be fresh as of some time on its own clock
 * has every entry that was committed by then. */
static void check_fresh(const struct shard_facts *facts, struct node_facts *own,
                        const struct node *node, unsigned k) {
    enum { DRIFT_MS = 5 }; /* drift between two clocks while a leader waits for replies */
    const struct shard *shard = shards_get(node->server->shards, k);
    uint64_t fresh_ms = router_fresh_ms(node->server->router, k);
    uint64_t now_ms = host_monotonic_ns(node->host) / SIM_MS;
    if (fresh_ms == own->fresh_ms || fresh_ms == 0) {
        return;
    }
    own->fresh_ms = fresh_ms;
    uint64_t age_ns = host_to_sim_duration(node->host, (now_ms - fresh_ms + DRIFT_MS) * SIM_MS);
    uint64_t held =
        shard->state.applied_index > shard->settled ? shard->state.applied_index : shard->settled;
    uint64_t expected = committed_at(facts, kernel_now() > age_ns ? kernel_now() - age_ns : 0);
    if (held < expected) {
        sim_fail("FRESH shard %u: node %u takes its state for %llu ms old, and has entry %llu of "
                 "%llu that were committed by then",
                 k, node->id, (unsigned long long)(now_ms - fresh_ms), (unsigned long long)held,
                 (unsigned long long)expected);
    }
    n_checked++;
}

/* ---- child shards ---- */

void invariants_note_split(unsigned child, uint64_t config_index, struct slice config,
                           uint64_t clock_ms) {
    const struct split *split = slot_map_find_split(splits_known(), child);
    shards[child].members = read_members(child, config_index, config);
    shards[child].created_ms = clock_ms;
    note_commit(&shards[child], split->index);
    origins_note_split(child, split->index, clock_ms);
    for (unsigned i = 1; i <= SIM_NODES; i++) {
        uint64_t emptied = wiped_at[i][split->parent];
        wiped_at[i][child] = emptied < split->index ? emptied : split->index;
    }
}

void invariants_check_settled(unsigned child) {
    if (shards[child].committed <= slot_map_find_split(splits_known(), child)->index) {
        sim_fail("SETTLED shard %u has committed nothing, and its split is taken for done", child);
    }
}

/* A child continues its parent's indexes, which are the versions, and its parent's clock. */
static void check_child(const struct node *node, unsigned k, const struct split *split) {
    const struct machine_state *state = &shards_get(node->server->shards, k)->state;
    bool leads = shards_is_leader(node->server->shards, k);
    if ((leads || state->applied_index > 0) &&
        (state->applied_index < split->index || state->clock_ms < shards[k].created_ms)) {
        sim_fail("CHILD shard %u: node %u %s with entry %llu at the time %llu, and the split was "
                 "entry %llu at %llu",
                 k, node->id, leads ? "leads" : "follows", (unsigned long long)state->applied_index,
                 (unsigned long long)state->clock_ms, (unsigned long long)split->index,
                 (unsigned long long)shards[k].created_ms);
    }
}

/* ---- the check of a whole node ---- */

static void check_clock(struct node_facts *own, const struct node *node, unsigned k) {
    const struct machine_state *state = &shards_get(node->server->shards, k)->state;
    if (own->applied > 0 && state->applied_index > 0 && state->clock_ms < own->clock_ms) {
        sim_fail("CLOCK shard %u: it goes back by %llu ms on node %u", k,
                 (unsigned long long)(own->clock_ms - state->clock_ms), node->id);
    }
    own->clock_ms = state->clock_ms;
}

static void check_shard(const struct node *node, unsigned k) {
    struct shard_facts *facts = &shards[k];
    struct node_facts *own = &node_facts[node->id][k];
    const struct group *group = shards_group(node->server->shards, k);
    const struct shard *shard = shards_get(node->server->shards, k);
    struct log_group_state state = log_state(shards_log(node->server->shards), k);
    bool is_removed = !group_is_started(group);
    /* A rebuild would otherwise hide bugs that corrupt files. */
    if (shard_is_quarantined(shard) && !node->may_have_bit_rot && !node->damaged) {
        sim_fail("CORRUPT shard %u: node %u reports corruption that was not injected", k, node->id);
    }
    if (shard->state.has_repaired_digests) {
        sim_fail("CORRUPT shard %u: node %u had stored wrong digests", k, node->id);
    }
    if (own->process != node->process->number || is_removed) {
        own->process = node->process->number;
        own->commit = 0;
        own->applied = 0;
        own->settled = 0;
        own->fresh_ms = 0;
        own->led_term = 0;
        own->pending_config_index = 0;
    }
    if (is_removed) {
        return;
    }
    uint64_t term = raft_current_term(&group->raft);
    uint64_t voted_for = raft_voted_for(&group->raft);
    check_vote(own, node, k, term, voted_for);
    /* A vote that is not durable has not been sent, so a crash may undo it. */
    if (group->votes_pending == 0) {
        own->term = term;
        own->voted_for = voted_for;
    }
    uint64_t commit = group_commit_index(group);
    /* A snapshot replaces the database before the log is reset to follow it. */
    bool ahead = shard->state.applied_index > commit &&
                 shard->state.applied_index > shard->known_commit && !group_is_installing(group);
    if (commit < own->commit || ahead) {
        sim_fail("COMMIT shard %u: node %u has commit index %llu after %llu, applied %llu", k,
                 node->id, (unsigned long long)commit, (unsigned long long)own->commit,
                 (unsigned long long)shard->state.applied_index);
    }
    for (uint64_t index = own->commit + 1; index <= commit; index++) {
        check_committed(facts, node, k, index);
    }
    bool leads = group_role(group) == GROUP_LEADER;
    check_pending_config_change(own, node, k, commit);
    if (leads &&
        (own->led_term != term || !shard_is_ready(shard) || shard->state.level < MACHINE_LEVEL_4)) {
        clients_allow_late_expiry();
    }
    if (leads) {
        check_leader_config(facts, node, k, commit);
    }
    if (leads && commit > own->commit && own->led_term == term) {
        check_quorum(node, k, commit);
    }
    uint64_t voters = leads ? members_of(group).voters : 0;
    bool led_alike = leads && own->led_term == term && own->led_voters == voters;
    if (led_alike && group_reads_confirmed(group) > own->reads) {
        check_reads(node, k, group_reads_confirmed(group));
    }
    own->reads = group_reads_confirmed(group);
    own->led_voters = voters;
    own->led_term = leads ? term : 0;
    own->commit = commit;
    if (leads) {
        uint64_t newest = facts->n_leaders > 0 ? facts->leaders[facts->n_leaders - 1].term : 0;
        check_leader(facts, node, k, group_term(group));
        if (group_term(group) > newest) {
            check_leader_completeness(facts, node, k, state.last);
        }
    }
    note_commit(facts, commit);
    if (node->reads) {
        check_read_replica(node, k);
    }
    /* A scenario may make the node report an applied index of 0. */
    uint64_t applied = shard->state.applied_index;
    if (shard->settled < own->settled || (applied > 0 && applied < own->applied)) {
        sim_fail("APPLIED shard %u: node %u went back from %llu to %llu", k, node->id,
                 (unsigned long long)own->settled, (unsigned long long)shard->settled);
    }
    if (state.first > shard->durable.applied_index + 1 && !group_is_installing(group) &&
        !shard_is_halted(shard)) {
        sim_fail("CUT shard %u: node %u has its log from %llu on, and has committed %llu", k,
                 node->id, (unsigned long long)state.first,
                 (unsigned long long)shard->durable.applied_index);
    }
    own->settled = shard->settled;
    check_fresh(facts, own, node, k);
    check_clock(own, node, k);
    if (k >= cluster_options()->n_shards) {
        check_child(node, k, slot_map_find_split(splits_known(), k));
    }
    if (shard->state.applied_index != own->applied) {
        own->applied = shard->state.applied_index;
        check_digest(facts, node, k, &shard->state);
    }
}

/* The replicas of a node add their parts to shared totals, which decide when they flush. */
static void check_replay_budget(const struct node *node) {
    const struct replay_budget *totals = shards_get(node->server->shards, 0)->options.replay;
    struct replay_budget recount = {0};
    for (unsigned k = 0; k < shards_count(node->server->shards); k++) {
        const struct shard *shard = shards_get(node->server->shards, k);
        recount.us += shard->state.replay_us;
        recount.change_us += shard->state.change_us;
        recount.log_bytes += shard_untruncated_bytes(shard);
    }
    if (recount.us != totals->us || recount.change_us != totals->change_us ||
        recount.log_bytes != totals->log_bytes) {
        sim_fail("REPLAY the totals of node %u differ from a recount of its replicas", node->id);
    }
}

void invariants_check(struct node *node) {
    if (!node->server->local.is_started) {
        return;
    }
    for (unsigned k = 0; k < shards_count(node->server->shards); k++) {
        check_shard(node, k);
    }
    check_replay_budget(node);
}
