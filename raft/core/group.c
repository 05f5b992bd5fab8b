#include "raft/core/group.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/checked.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "raft/core/group_internal.h"
#include "raft/core/quorum.h"

static struct group_peer *find_peer(struct group *group, uint64_t id) {
    for (unsigned i = 0; i < group->n_peers; i++) {
        if (group->peers[i].id == id) {
            return &group->peers[i];
        }
    }
    return NULL;
}

struct group_peer *group_peer_of(struct group *group, uint64_t id) {
    struct group_peer *peer = find_peer(group, id);
    if (peer != NULL || group->n_peers == LIMIT_NODES || id == group->options.self) {
        return peer;
    }
    peer = &group->peers[group->n_peers++];
    peer->group = group;
    peer->id = id;
    return peer;
}

/* --- one step and its effects ----------------------------------------------------------------- */

static void vote_written(struct log_request *request) {
    struct group_vote_write *write = request->data;
    struct group *group = write->group;
    mem_free(write);
    ASSERT(group->votes_pending > 0);
    if (--group->votes_pending > 0) {
        return;
    }
    group->n_held = 0;
    LIST_DRAIN(struct group_held_message, held, &group->held, link) {
        list_remove(&held->link);
        group_send_message(group, &held->message);
        mem_free(held);
    }
}

void group_write_vote(struct group *group, uint64_t term, uint64_t voted_for) {
    struct group_vote_write *write = mem_zalloc(1, sizeof *write);
    write->group = group;
    write->request.done = vote_written;
    write->request.data = write;
    group->votes_pending++;
    log_set_vote(group->options.log, group->options.number, term, voted_for, &write->request);
}

static void entries_written(struct log_request *request) {
    struct group_persist *persist = request->data;
    struct group *group = persist->group;
    uint64_t last = persist->last;
    list_remove(&persist->link);
    mem_free(persist);
    /* libraft requires the index to be new and within its log, so do not report entries that were
     * overwritten or replaced by a snapshot. */
    if (last == 0 || group->installing || last <= libraft_durable_index(&group->raft)) {
        return;
    }
    struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES};
    event.persisted_entries.index = last;
    group_step(group, &event);
}

/* Excludes the entries at and after `first` from pending writes, because they are being
 * replaced. */
static void clip_persists(struct group *group, uint64_t first) {
    LIST_EACH(struct group_persist, persist, &group->persists, link) {
        if (persist->last >= first) {
            persist->last = first - 1;
        }
    }
}

static void write_entries(struct group *group, const struct raft_update *update) {
    enum { STACK_ENTRIES_MAX = RAFT_APPEND_ENTRIES_MAX };
    struct log_entry on_stack[STACK_ENTRIES_MAX];
    const struct raft_entry *batch = update->entries.batch;
    unsigned n = update->entries.n;
    struct log_entry *entries = n <= STACK_ENTRIES_MAX ? on_stack : mem_zalloc(n, sizeof *entries);
    struct payload *own = NULL;

    if (libraft_is_barrier(&group->raft, batch)) {
        own = payload_copy(slice_make(batch->buf.base, batch->buf.len));
        ASSERT(n == 1);
    }
    for (unsigned i = 0; i < n; i++) {
        entries[i].term = batch[i].term;
        entries[i].kind = (enum log_entry_kind)batch[i].type;
        entries[i].payload =
            own != NULL ? own : group->step_payloads[(batch - group->step_entries) + (long)i];
    }
    /* From here on libraft has no use for the batch's memory: see raft/README.md. */
    raft_free(batch[0].batch);

    uint64_t first = update->entries.index;
    clip_persists(group, first);
    struct group_persist *persist = mem_zalloc(1, sizeof *persist);
    persist->group = group;
    persist->last = first + n - 1;
    persist->request.done = entries_written;
    persist->request.data = persist;
    list_push(&group->persists, &persist->link);
    log_append(group->options.log, group->options.number, first, entries, n, &persist->request);

    payload_unref(own);
    if (entries != on_stack) {
        mem_free(entries);
    }
}

/* A disk that hangs would let the replies to heartbeats accumulate without limit. Raft tolerates
 * lost messages, and the oldest are the least useful. */
static void drop_oldest_held_message(struct group *group) {
    struct group_held_message *oldest =
        LIST_ENTRY(group->held.next, struct group_held_message, link);
    list_remove(&oldest->link);
    mem_free(oldest);
    group->n_held--;
}

static void send_messages(struct group *group, const struct raft_update *update) {
    for (unsigned i = 0; i < update->messages.n; i++) {
        if (group->votes_pending == 0) {
            group_send_message(group, &update->messages.batch[i]);
            continue;
        }
        struct group_held_message *held = mem_zalloc(1, sizeof *held);
        held->message = update->messages.batch[i];
        held->message.server_address = NULL; /* may be freed before the message is sent */
        list_push(&group->held, &held->link);
        if (++group->n_held > GROUP_HELD_MESSAGES) {
            drop_oldest_held_message(group);
        }
    }
}

void group_set_fast_election(struct group *group, bool fast) {
    if (group->fast_election == fast) {
        return;
    }
    group->fast_election = fast;
    group->lost_elections = 0;
    unsigned normal_ms = group->options.election_ms;
    unsigned fast_ms = normal_ms / 8 > 0 ? normal_ms / 8 : 1;
    raft_set_election_timeout(&group->raft, fast ? fast_ms : normal_ms);
}

void group_set_now(struct group *group, uint64_t now_ms) {
    group_mark_dirty(group);
    if (now_ms > group->now_ms) {
        group->now_ms = now_ms;
    }
}

static void state_changed(struct group *group) {
    if (libraft_state(&group->raft) == RAFT_CANDIDATE) {
        group->elections++;
    }
    group->role_since_ms = group->now_ms;
    group->yield_since_ms = group->now_ms;
    group->yield_again_ms = 0;
    read_index_reset(&group->reads);
    group_forget_sends(group);
    for (unsigned i = 0; i < group->n_peers; i++) {
        group->peers[i].clock_noted_ms = 0; /* reported to this node in its previous role */
    }
    if (libraft_state(&group->raft) == RAFT_LEADER) {
        group_set_fast_election(group, false);
    }
}

/* Executes the effects of a step. Their order is required for safety. */
static void group_execute(struct group *group, const struct raft_update *update) {
    if (update->flags & UPDATE_VOTE) {
        group_write_vote(group, raft_current_term(&group->raft),
                         (uint64_t)raft_voted_for(&group->raft));
    }
    if (update->flags & UPDATE_STATE) {
        state_changed(group);
    }
    if (update->flags & UPDATE_ENTRIES) {
        write_entries(group, update);
    }
    if (update->flags & UPDATE_SNAPSHOT) {
        /* libraft's chunk is a placeholder: the snapshot was received beforehand. */
        raft_free(update->snapshot.chunk.base);
        group->install = update->snapshot.metadata;
        group->installing = true;
        clip_persists(group, 1);
    }
    if (update->flags & UPDATE_MESSAGES) {
        send_messages(group, update);
    }
    if (update->flags & (UPDATE_STATE | UPDATE_VOTE)) {
        group->due.role = true;
    }
    if (update->flags & UPDATE_COMMIT) {
        group->due.commit = true;
    }
}

static void confirm_configuration(struct group *group, uint64_t index, struct slice bytes) {
    struct raft_event event = {.type = RAFT_CONFIGURATION};
    event.configuration.index = index;
    if (group_config_decode(bytes, &event.configuration.conf) &&
        !libraft_confirm_configuration(&group->raft, index, &event.configuration.conf)) {
        group_step(group, &event);
    }
}

/* Feeds committed configuration changes back, as libraft requires. */
static void feed_configurations(struct group *group) {
    if (group->installing) {
        return; /* a snapshot is about to replace the log */
    }
    while (group->commit_seen < raft_commit_index(&group->raft)) {
        uint64_t index = ++group->commit_seen;
        uint64_t term = 0;
        enum log_entry_kind kind = LOG_ENTRY_COMMAND;
        struct log_entry entry;
        if (!log_lookup(group->options.log, group->options.number, index, &term, &kind) ||
            kind != LOG_ENTRY_CHANGE) {
            continue;
        }
        bool cached = log_cached(group->options.log, group->options.number, index, &entry);
        ASSERT(cached); /* the log keeps configurations in memory */
        confirm_configuration(group, index, payload_slice(entry.payload));
        payload_unref(entry.payload);
    }
}

void group_begin_joining(struct group *group) {
    ASSERT(!group->started);
    group->joining = true;
}

bool group_is_joining(const struct group *group) {
    return group->joining;
}

bool group_has_current_config(const struct group *group) {
    return group->joining && group->is_config_current && !group->options.reads_only;
}

void group_end_joining(struct group *group) {
    ASSERT(group->is_config_current && !group->options.reads_only);
    group->joining = false;
}

bool group_peer_is_joining(const struct group *group, uint64_t node) {
    for (unsigned i = 0; i < group->n_peers; i++) {
        if (group->peers[i].id == node) {
            return group->peers[i].joining;
        }
    }
    return false;
}

enum group_peer_role group_peer_role(const struct group *group, uint64_t node) {
    for (unsigned i = 0; i < group->n_peers; i++) {
        if (group->peers[i].id == node) {
            return group->peers[i].role;
        }
    }
    return GROUP_PEER_UNKNOWN;
}

static uint64_t term_of_commit(const struct group *group) {
    uint64_t commit = raft_commit_index(&group->raft);
    uint64_t term = 0;
    enum log_entry_kind kind;
    if (commit > 0 && commit == libraft_snapshot_index(&group->raft)) {
        return libraft_snapshot_term(&group->raft);
    }
    (void)log_lookup(group->options.log, group->options.number, commit, &term, &kind);
    return term;
}

static void check_join_progress(struct group *group) {
    uint64_t term = raft_current_term(&group->raft);
    if (group->joining && !group->is_config_current && !group->installing &&
        group->contact_term == term && term > 0 && term_of_commit(group) == term) {
        group->is_config_current = true;
    }
}

static int step_libraft(struct group *group, struct raft_event *event, struct raft_update *update) {
    if (event->type == RAFT_START) {
        return libraft_start(&group->raft, event, update);
    }
    if (event->type == RAFT_TIMEOUT && !group_may_campaign(group)) {
        return libraft_step_as_non_member(&group->raft, event, update);
    }
    return raft_step(&group->raft, event, update);
}

void group_step(struct group *group, struct raft_event *event) {
    struct raft_update update;
    ASSERT(!group->stepping);
    group->stepping = true;
    group_mark_dirty(group);
    memset(&update, 0, sizeof update);
    event->time = group->now_ms;
    event->capacity = UINT16_MAX;
    int rv = step_libraft(group, event, &update);
    if (rv != 0) {
        bool refused =
            (event->type == RAFT_SUBMIT || event->type == RAFT_TRANSFER) && rv != RAFT_NOMEM;
        if (!refused) {
            assert_fatal("shard %u: consensus cannot continue: %s (event %d, %s)",
                         group->options.number, raft_errmsg(&group->raft), (int)event->type,
                         raft_strerror(rv));
        }
        if (event->type == RAFT_SUBMIT) {
            raft_free(event->submit.entries[0].batch);
        }
        group->stepping = false;
        group->due.role = true;
        return;
    }
    assert_note("raft step: shard, event", group->options.number, (uint64_t)event->type);
    group_execute(group, &update);
    if (group_leader(group) != group->leader_reported) {
        group->leader_reported = group_leader(group);
        group->due.role = true;
    }
    group->stepping = false;
    check_join_progress(group);
    group_note_refilled(group);
    feed_configurations(group);
}

static bool take_clock_event(struct group *group, struct group_event *event) {
    for (unsigned i = 0; i < group->n_peers; i++) {
        struct group_peer *peer = &group->peers[i];
        if (peer->clock_noted_ms > 0) {
            uint64_t since_ms = group->now_ms - peer->clock_noted_ms;
            *event = (struct group_event){
                .kind = GROUP_CLOCK_REPORTED, .node = peer->id, .clock = peer->clock};
            event->clock.time_ms += since_ms;
            event->clock.wall_ms += since_ms;
            event->clock.host_wall_ms += peer->clock.host_wall_ms != 0 ? since_ms : 0;
            peer->clock_noted_ms = 0;
            return true;
        }
    }
    return false;
}

/* Clock reports are excluded, because they are not urgent. */
static bool has_events(const struct group *group) {
    const struct group_pending_events *due = &group->due;
    return due->role || due->installed || due->commit || due->reads || due->snapshots > 0 ||
           due->backlogged != 0 || due->conflict.node != 0;
}

static bool take_flagged_event(bool *flag, enum group_event_kind kind, struct group_event *event) {
    bool was_set = *flag;
    *flag = false;
    event->kind = kind;
    return was_set;
}

bool group_take_event(struct group *group, uint64_t now_ms, struct group_event *event) {
    struct group_pending_events *due = &group->due;
    group_set_now(group, now_ms);
    *event = (struct group_event){0};
    if (!group->started) {
        return false;
    }
    if (due->conflict.node != 0) {
        *event = due->conflict;
        due->conflict.node = 0;
        return true;
    }
    if (due->backlogged != 0) {
        *event = (struct group_event){.kind = GROUP_LINK_BACKLOGGED, .node = due->backlogged};
        due->backlogged = 0;
        return true;
    }
    if (take_flagged_event(&due->role, GROUP_ROLE_CHANGED, event) ||
        take_flagged_event(&due->installed, GROUP_INSTALLED, event) ||
        take_flagged_event(&due->commit, GROUP_COMMITTED, event) ||
        take_clock_event(group, event) ||
        take_flagged_event(&due->reads, GROUP_READS_CONFIRMED, event)) {
        return true;
    }
    for (unsigned i = 0; due->snapshots > 0; i++) {
        if (take_flagged_event(&group->peers[i].needs_snapshot, GROUP_SNAPSHOT_NEEDED, event)) {
            event->node = group->peers[i].id;
            due->snapshots--;
            return true;
        }
    }
    return false;
}

/* ---- lifecycle ---- */

void group_init(struct group *group, const struct group_options *options) {
    memset(group, 0, sizeof *group);
    group->options = *options;
    group->joining = options->reads_only;
    group->heard_until_ms = UINT64_MAX;
    list_init(&group->held);
    list_init(&group->persists);
    char address[32];
    snprintf(address, sizeof address, "node %llu", (unsigned long long)options->self);
    int rv = raft_init(&group->raft, NULL, NULL, options->self, address);
    ASSERT(rv == 0);
    libraft_disable_tracing(&group->raft);
    raft_seed(&group->raft, (unsigned)options->seed);
    raft_set_heartbeat_timeout(&group->raft, options->heartbeat_ms);
    raft_set_election_timeout(&group->raft, options->election_ms);
    raft_set_pre_vote(&group->raft, true);
    raft_set_max_inflight_entries(&group->raft, (unsigned)THRESHOLD(GROUP_INFLIGHT_ENTRIES));
    /* Snapshots are transferred outside libraft. This timeout only sets how soon it repeats a
     * request that could not be served. */
    raft_set_install_snapshot_timeout(&group->raft, 2 * options->election_ms);
}

struct group *group_new(const struct group_options *options) {
    struct group *group = mem_alloc(sizeof *group);
    group_init(group, options);
    return group;
}

void group_free(struct group *group) {
    if (group == NULL) {
        return;
    }
    LIST_DRAIN(struct group_held_message, held, &group->held, link) {
        list_remove(&held->link);
        mem_free(held);
    }
    ASSERT(list_empty(&group->persists));
    if (group->installing) {
        raft_configuration_close(&group->install.configuration);
    }
    raft_close(&group->raft, NULL);
    mem_free(group);
}

/* --- events ----------------------------------------------------------------------------------- */

/* A round first probes only a quorum, and all voters after this delay. */
static const uint64_t probe_spread_ms = 5;
/* The interval for resending lost probes. */
static const uint64_t probe_retry_ms = 50;

static uint64_t probes_due_ms(const struct group *group) {
    return group->reads_sent_ms + (group->has_probed_all_voters ? probe_retry_ms : probe_spread_ms);
}

/* Until its clock is anchored, a leader probes all voters to collect their clocks. */
static void send_probes(struct group *group, bool again) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    struct raft_wire wire;
    wire.kind = PEER_MESSAGE_PROBE;
    wire.probe.round = group->reads.started;
    if (checks_enabled()) {
        read_audit_on_probe(group, wire.probe.round);
    }
    /* New rounds must not postpone the retransmission for an older one. */
    if (again || group->reads.in_flight == 1) {
        group->reads_sent_ms = group->now_ms;
        group->has_probed_all_voters = again || !group_has_open_clock(group);
    }
    for (unsigned i = 0; i < n; i++) {
        if (voters[i] != group->options.self &&
            (group->has_probed_all_voters ||
             read_index_is_probed_first(&group->reads, voters[i], voters, n,
                                        group->options.self))) {
            group_send_wire(group, voters[i], &wire);
        }
    }
    if (read_index_check(&group->reads, voters, n, group->options.self)) {
        group->due.reads = true;
    }
}

void group_poll_clocks(struct group *group) {
    uint64_t voters[LIMIT_NODES];
    struct raft_wire wire;
    wire.kind = PEER_MESSAGE_PROBE;
    wire.probe.round = 0; /* confirms no read */
    for (unsigned i = 0, n = group_voters(group, voters); i < n; i++) {
        if (voters[i] != group->options.self) {
            group_send_wire(group, voters[i], &wire);
        }
    }
}

uint64_t group_request_read_index(struct group *group) {
    ASSERT(libraft_state(&group->raft) == RAFT_LEADER);
    group_mark_dirty(group);
    return read_index_join(&group->reads);
}

bool group_may_confirm_term(const struct group *group) {
    return group->started && !group->options.reads_only && group->votes_pending == 0;
}

bool group_confirm_read(struct group *group, uint64_t node) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters), n_confirming = 0;
    for (unsigned i = 0; i < n; i++) {
        n_confirming += voters[i] == group->options.self || voters[i] == node;
    }
    if (!quorum_is_reached(n_confirming, n)) {
        return false;
    }
    group->due.reads = true;
    group_mark_dirty(group);
    return true;
}

uint64_t group_reads_confirmed(const struct group *group) {
    return group->reads.confirmed;
}

void group_flush_reads(struct group *group, uint64_t now_ms) {
    group_set_now(group, now_ms);
    if (!group->started || libraft_state(&group->raft) != RAFT_LEADER) {
        return;
    }
    /* A lone voter confirms at once, which lets the next round start. */
    while (read_index_start(&group->reads)) {
        send_probes(group, false);
    }
}

void group_set_received_until(struct group *group, uint64_t ms) {
    group->heard_until_ms = ms;
}

static bool is_timeout_due(const struct group *group, uint64_t due_ms) {
    return group->now_ms >= due_ms &&
           (libraft_state(&group->raft) == RAFT_LEADER || group->heard_until_ms >= due_ms);
}

/* Aligns the heartbeats of all shards to multiples of the interval, so that they share socket
 * writes and wakeups. */
static uint64_t next_timeout(const struct group *group) {
    uint64_t due_ms = raft_timeout(&group->raft);
    if (libraft_state(&group->raft) != RAFT_LEADER) {
        return due_ms;
    }
    uint64_t every_ms = group->options.heartbeat_ms;
    uint64_t aligned_ms = (due_ms + every_ms - 1) / every_ms * every_ms;
    uint64_t end_ms = libraft_quorum_deadline(&group->raft);
    return aligned_ms < end_ms ? aligned_ms : end_ms;
}

/* Restores the normal timeout after repeated failures. On busy machines, voting can take longer
 * than the short timeout, and candidates would keep disrupting each other. */
static void note_lost_election(struct group *group) {
    if (group->fast_election && ++group->lost_elections == GROUP_FAST_ELECTIONS) {
        group_set_fast_election(group, false);
    }
}

/* libraft makes a sole voter the leader of its current term. If it has learned that term from
 * another node, such as a replica that a recovery has superseded, the term may have a leader. */
static void leave_foreign_term(struct group *group) {
    uint64_t voters[LIMIT_NODES];
    uint64_t self = group->options.self;
    if (libraft_state(&group->raft) == RAFT_FOLLOWER && group_may_campaign(group) &&
        !group->installing && raft_voted_for(&group->raft) != self &&
        group_voters(group, voters) == 1 && voters[0] == self) {
        libraft_begin_own_term(&group->raft);
        group_write_vote(group, group_term(group), self);
        group->due.role = true;
    }
}

void group_campaign_at_start(struct group *group, uint64_t now_ms) {
    group_set_now(group, now_ms);
    group->campaign_until_ms = now_ms + 2 * (uint64_t)group->options.election_ms;
}

/* Implements group_campaign_at_start(). Frequent attempts are harmless, because pre-votes do not
 * raise the term. Returns the time of the next attempt. */
static uint64_t campaign_early(struct group *group) {
    enum { CAMPAIGN_RETRY_MS = 10 };
    if (group->now_ms >= group->campaign_until_ms || group_leader(group) != 0) {
        group->campaign_until_ms = 0;
        return UINT64_MAX;
    }
    if (group->now_ms >= group->campaign_again_ms) {
        group->campaign_again_ms = group->now_ms + CAMPAIGN_RETRY_MS;
        if (libraft_expire_election_timer(&group->raft, group->now_ms)) {
            group_step(group, &(struct raft_event){.type = RAFT_TIMEOUT});
        }
    }
    return group->campaign_again_ms;
}

uint64_t group_tick(struct group *group, uint64_t now_ms) {
    if (!group->started) {
        return now_ms + 1000;
    }
    group_set_now(group, now_ms);
    if (group->condition != GROUP_HEALTHY) {
        group_yield_to_healthier(group, is_timeout_due(group, next_timeout(group)));
    }
    if (is_timeout_due(group, next_timeout(group))) {
        struct raft_event event = {.type = RAFT_TIMEOUT};
        bool lost = libraft_state(&group->raft) == RAFT_CANDIDATE;
        if (lost) {
            libraft_require_pre_vote(&group->raft);
        } else if (libraft_state(&group->raft) == RAFT_LEADER) {
            libraft_defer_quorum_check(&group->raft, group->now_ms, group->heard_until_ms);
        }
        leave_foreign_term(group);
        group_step(group, &event);
        if (lost) {
            note_lost_election(group);
        }
    }
    uint64_t again_ms = campaign_early(group);
    uint64_t next = next_timeout(group) < again_ms ? next_timeout(group) : again_ms;
    if (libraft_state(&group->raft) == RAFT_LEADER) {
        group_send_queued_entries(group);
        if (read_index_is_waiting(&group->reads)) {
            if (now_ms >= probes_due_ms(group)) {
                send_probes(group, true);
            }
            next = next < probes_due_ms(group) ? next : probes_due_ms(group);
        }
        for (unsigned i = 0; i < group->n_peers; i++) {
            if (!append_queue_is_empty(&group->peers[i].queue) && !group->peers[i].reading) {
                next = now_ms + 2; /* waits for room in the peer's queue, or for a commit */
            }
        }
        next = group_announce_commit(group, next);
    }
    if (has_events(group)) {
        return now_ms;
    }
    return next > now_ms ? next : now_ms + 1;
}

void group_link_up(struct group *group, uint64_t now_ms, uint64_t node) {
    group_set_now(group, now_ms);
    struct group_peer *peer = find_peer(group, node);
    group->due.backlogged = group->due.backlogged == node ? 0 : group->due.backlogged;
    if (peer != NULL) {
        /* Messages on the old link may have been lost. Heartbeats will detect any gap. */
        group_forget_peer(peer);
        peer->match_at_connect = group_match_index(group, node);
        peer->connected_ms = group->now_ms;
        peer->stopping = false;
        peer->conflict.term = 0; /* The node may have been replaced. */
    }
}

void group_peer_gone(struct group *group, uint64_t now_ms, uint64_t node) {
    group_set_now(group, now_ms);
    if (group->started && libraft_state(&group->raft) == RAFT_FOLLOWER &&
        group_leader(group) == node) {
        group_set_fast_election(group, true);
    }
}

static bool submit(struct group *group, enum raft_entry_type type, struct payload *const *payloads,
                   unsigned n, uint64_t *first) {
    struct raft_entry *entries = mem_zalloc(n, sizeof *entries);
    struct payload **copies = mem_dup(payloads, n * sizeof *copies);
    void *batch = raft_malloc(1);
    ASSERT(batch != NULL);
    for (unsigned i = 0; i < n; i++) {
        entries[i].term = raft_current_term(&group->raft);
        entries[i].type = type;
        entries[i].buf.base = copies[i]->data;
        entries[i].buf.len = copies[i]->size;
        entries[i].batch = batch;
    }
    *first = group_last_index(group) + 1;
    group->step_entries = entries;
    group->step_payloads = copies;
    struct raft_event event = {.type = RAFT_SUBMIT};
    event.submit.entries = entries;
    event.submit.n = n;
    group_step(group, &event);
    bool proposed = group_last_index(group) == *first + n - 1;
    group->step_entries = NULL;
    group->step_payloads = NULL;
    mem_free(entries);
    mem_free(copies);
    if (proposed) {
        group_send_to_idle_followers(group, *first, n);
    }
    return proposed;
}

/* A lower rank is a better successor. */
static unsigned successor_rank(const struct group *group, const struct group_peer *peer) {
    const struct group_port *port = &group->options.port;
    bool is_unfit = port->peer_is_unfit != NULL && port->peer_is_unfit(port->data, peer->id);
    return (is_unfit ? 2U : 0U) + (peer->lags ? 1U : 0U);
}

/* libraft would choose any voter with a complete log, even an unreachable one. */
uint64_t group_best_successor(const struct group *group, enum group_condition worst) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    uint64_t best = 0;
    uint64_t best_match = 0;
    unsigned best_rank = UINT_MAX;
    for (unsigned i = 0; i < group->n_peers; i++) {
        const struct group_peer *peer = &group->peers[i];
        bool votes = false;
        for (unsigned k = 0; k < n; k++) {
            votes = votes || voters[k] == peer->id;
        }
        uint64_t match = group_match_index(group, peer->id);
        unsigned rank = successor_rank(group, peer);
        bool is_better = rank == best_rank ? match > best_match : rank < best_rank && match > 0;
        if (votes && !peer->stopping && peer->condition <= worst && peer->heard_ms > 0 &&
            group->now_ms < peer->heard_ms + group->options.election_ms && is_better) {
            best = peer->id;
            best_match = match;
            best_rank = rank;
        }
    }
    return best;
}

bool group_propose(struct group *group, uint64_t now_ms, struct payload *const *payloads,
                   unsigned n, uint64_t *first) {
    ASSERT(n > 0);
    group_set_now(group, now_ms);
    if (!group->started || libraft_state(&group->raft) != RAFT_LEADER ||
        group_is_transferring(group)) {
        return false;
    }
    return submit(group, RAFT_COMMAND, payloads, n, first);
}

bool group_has_pending_config(const struct group *group) {
    return libraft_changing_configuration(&group->raft) != 0;
}

/* A previous leader may have proposed a change that this leader lacks, and the quorums of two such
 * changes need not overlap. Committing an entry of the current term first ensures that the earlier
 * change can never commit (Ongaro, "bug in single-server membership changes", raft-dev 2015). */
static bool may_change(const struct group *group) {
    return group->started && libraft_state(&group->raft) == RAFT_LEADER &&
           !group_is_transferring(group) && !group_has_pending_config(group) &&
           term_of_commit(group) == raft_current_term(&group->raft);
}

bool group_propose_config(struct group *group, uint64_t now_ms, struct payload *config) {
    uint64_t index;
    group_set_now(group, now_ms);
    /* A leader must not remove itself: a sole remaining voter would become leader in the same
     * term. */
    if (!may_change(group) || !group_self_votes(group, payload_slice(config), false)) {
        return false;
    }
    return submit(group, RAFT_CHANGE, &config, 1, &index);
}

unsigned group_servers(const struct group *group, struct group_server servers[LIMIT_NODES]) {
    const struct raft_configuration *config = libraft_configuration(&group->raft);
    unsigned n = 0;
    for (unsigned i = 0; i < config->n && n < LIMIT_NODES; i++) {
        servers[n++] = (struct group_server){.id = config->servers[i].id,
                                             .address = config->servers[i].address,
                                             .voter = config->servers[i].role == RAFT_VOTER};
    }
    return n;
}

bool group_transfer(struct group *group, uint64_t now_ms, uint64_t to) {
    group_set_now(group, now_ms);
    if (!group->started || libraft_state(&group->raft) != RAFT_LEADER ||
        group_is_transferring(group)) {
        return false;
    }
    if (to == 0) {
        to = group_best_successor(group, group->condition);
    }
    const struct group_peer *target = find_peer(group, to);
    if (to == 0 || (target != NULL && (target->stopping || target->condition > group->condition))) {
        return false;
    }
    struct raft_event event = {.type = RAFT_TRANSFER};
    event.transfer.server_id = to;
    group_step(group, &event);
    bool transferring = group_is_transferring(group);
    return transferring;
}

bool group_prepare_stop(struct group *group, uint64_t now_ms) {
    uint64_t voters[LIMIT_NODES];
    group->stopping = true;
    if (group_role(group) != GROUP_LEADER) {
        return true;
    }
    for (unsigned i = 0, n = group_voters(group, voters); i < n; i++) {
        const struct group_peer *peer = find_peer(group, voters[i]);
        if (voters[i] != group->options.self && (peer == NULL || !peer->stopping)) {
            (void)group_transfer(group, now_ms, 0);
            return false;
        }
    }
    return true;
}

void group_compact_log(struct group *group, uint64_t now_ms, uint64_t index, uint64_t config_index,
                       struct slice config, unsigned trailing) {
    uint64_t term = 0;
    enum log_entry_kind kind;
    group_set_now(group, now_ms);
    /* If only entry 1 were truncated, a follower that needs it would get neither entries nor a
     * snapshot. */
    if (!group->started || group->installing || index <= 1 ||
        index <= libraft_snapshot_index(&group->raft) || index > raft_commit_index(&group->raft) ||
        !log_lookup(group->options.log, group->options.number, index, &term, &kind)) {
        return;
    }
    struct raft_event event = {.type = RAFT_SNAPSHOT};
    if (!group_config_decode(config, &event.snapshot.metadata.configuration)) {
        assert_fatal("shard %u: the state machine has no valid Raft configuration at entry %llu",
                     group->options.number, (unsigned long long)index);
    }
    event.snapshot.metadata.index = index;
    event.snapshot.metadata.term = term;
    event.snapshot.metadata.configuration_index = config_index;
    event.snapshot.trailing = trailing;
    group_step(group, &event);
    if (libraft_truncated_index(&group->raft) > 0) {
        log_truncate_prefix(group->options.log, group->options.number,
                            libraft_truncated_index(&group->raft));
    }
}

bool group_offer_snapshot(struct group *group, uint64_t now_ms, uint64_t from,
                          const struct snapshot_info *info) {
    group_set_now(group, now_ms);
    if (!group->started || group->installing || libraft_state(&group->raft) == RAFT_LEADER ||
        info->leader_term < raft_current_term(&group->raft) || info->index == 0 ||
        info->term == 0 || info->term > info->leader_term || info->config_index > info->index) {
        return false;
    }
    struct raft_message message = {.type = RAFT_INSTALL_SNAPSHOT, .server_id = from};
    struct raft_install_snapshot *args = &message.install_snapshot;
    if (!group_config_decode(info->config, &args->conf)) {
        return false;
    }
    message.server_address = group_address_of(group, from);
    args->version = 0;
    args->term = info->leader_term;
    args->last_index = info->index;
    args->last_term = info->term;
    args->conf_index = info->config_index;
    args->data.base = raft_malloc(1);
    args->data.len = 0;
    struct raft_event event = {.type = RAFT_RECEIVE};
    event.receive.message = &message;
    group->contact_term = info->leader_term;
    group_step(group, &event);
    return group->installing;
}

static void install_durable(struct log_request *request) {
    struct group *group = request->data;
    struct raft_event event = {.type = RAFT_PERSISTED_SNAPSHOT};
    event.persisted_snapshot.metadata = group->install;
    event.persisted_snapshot.last = true;
    group->installing = false;
    group->commit_seen = group->install.index;
    group_step(group, &event);
    group->due.installed = true;
    group->due.commit = true;
}

void group_install(struct group *group) {
    ASSERT(group->installing);
    group->install_request.done = install_durable;
    group->install_request.data = group;
    log_reset(group->options.log, group->options.number, group->install.index, group->install.term,
              &group->install_request);
}
