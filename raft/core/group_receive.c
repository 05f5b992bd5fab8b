/* Converts peer messages to libraft events. libraft's assertions are compiled out, so this file
 * checks all its preconditions. */
#include <string.h>

#include "base/assert.h"
#include "base/checked.h"
#include "base/threshold.h"
#include "raft/core/group_internal.h"
#include "raft/core/quorum.h"

/* Message versions that libraft 0.22 itself would send. */
enum { APPEND_VERSION = 0, APPEND_RESULT_VERSION = 1, VOTE_VERSION = 2, VOTE_RESULT_VERSION = 2 };

static void deliver(struct group *group, struct raft_message *message) {
    struct raft_event event = {.type = RAFT_RECEIVE};
    event.receive.message = message;
    group_step(group, &event);
}

/* A configuration must be valid and must be the first entry of its message; see group_send.c. */
static bool entries_are_valid(const struct raft_wire *wire, struct payload *const *payloads) {
    for (unsigned i = 0; i < wire->append.n; i++) {
        if (wire->append.entries[i].kind == LOG_ENTRY_CHANGE &&
            (i > 0 || !group_config_is_valid(payload_slice(payloads[i])))) {
            return false;
        }
    }
    return true;
}

/* Tells a stale leader the current term. libraft's own reply would contain an uninitialized index.
 * If the term is not durable yet, the leader's next message gets the reply instead. */
static void answer_old_leader(struct group *group, uint64_t to, uint64_t prev_index) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND_RESULT};
    wire.append_result.rejected = prev_index;
    if (group->votes_pending == 0) {
        group_send_wire(group, to, &wire);
    }
}

/* Returns a committed position, up to which this log matches that of every future leader. */
static void anchor_at_committed(const struct group *group, uint64_t *index, uint64_t *term) {
    enum log_entry_kind kind;
    uint64_t commit = raft_commit_index(&group->raft);
    uint64_t found = 0;
    if (!group->installing && commit > libraft_snapshot_index(&group->raft) &&
        log_lookup(group->options.log, group->options.number, commit, &found, &kind)) {
        *index = commit;
        *term = found;
        return;
    }
    *index = libraft_snapshot_index(&group->raft);
    *term = libraft_snapshot_term(&group->raft);
}

/* libraft knows the term of the last truncated entry only if the snapshot ends there. */
static bool is_truncated(const struct group *group, uint64_t index) {
    uint64_t cut = libraft_truncated_index(&group->raft);
    return cut > 0 && index <= cut && index != libraft_snapshot_index(&group->raft);
}

/* Limits the commit index passed to libraft. It would otherwise lower its commit index to the end
 * of the message, or advance it during a snapshot installation. */
static uint64_t usable_commit(const struct group *group, uint64_t leader_commit, uint64_t covered) {
    uint64_t commit = raft_commit_index(&group->raft);
    if (group->installing || covered < commit) {
        return leader_commit < commit ? leader_commit : commit;
    }
    return leader_commit;
}

/* Returns a local time before which the APPEND cannot have been sent, or 0 if `heard_ms` is not
 * from this boot. The leader echoes the send time of this node's last reply. The arrival time would
 * be no such bound, because congestion or a process pause can delay a message. */
static uint64_t earliest_send_ms(const struct group *group, uint64_t heard_ms) {
    bool is_own = heard_ms >= group->started_ms && heard_ms <= group->now_ms;
    return is_own ? heard_ms : 0;
}

static void note_freshness(struct group *group, const struct raft_wire *wire, uint64_t since_ms) {
    bool is_older = group->contact_noted_term == group->contact_term &&
                    since_ms < group->contact.at_ms; /* priorities can reorder messages */
    if (since_ms == 0 || is_older) {
        return;
    }
    group->contact = (struct group_contact){
        .at_ms = since_ms, .commit = wire->append.commit, .time_max_ms = wire->append.time_ms};
    group->contact_noted_term = group->contact_term;
}

/* Whether the message holds only ticks, barriers, purges and configurations. Reads wait for these
 * entries to commit, and a replica cannot move off a full disk without a new configuration. */
static bool is_maintenance(const struct group_port *port, const struct raft_wire *wire,
                           const struct peer_message *message) {
    enum { TINY_BYTES = 32 };
    for (unsigned i = 0; i < message->n_attachments; i++) {
        struct slice entry = payload_slice(message->attachments[i]);
        if (entry.size > TINY_BYTES && wire->append.entries[i].kind != LOG_ENTRY_CHANGE &&
            (port->is_purge == NULL || !port->is_purge(entry))) {
            return false;
        }
    }
    return true;
}

static uint64_t entry_bytes(const struct peer_message *message) {
    uint64_t bytes = 0;
    for (unsigned i = 0; i < message->n_attachments; i++) {
        bytes += message->attachments[i]->size;
    }
    return bytes;
}

/* Entries stay in memory until they are written, and leaders limit only the number that they send
 * ahead. Small messages have a higher limit, so that large ones of other shards do not displace
 * them. */
static bool outpaces_disk(const struct group *group, const struct peer_message *message) {
    bool is_bulk = entry_bytes(message) > THRESHOLD(GROUP_NORMAL_BYTES);
    return log_is_backlogged(group->options.log, is_bulk ? 1 : 2);
}

/* Reserves disk space for the entries and their effect on the state machine. Maintenance entries
 * need only log space. A new leader must commit such entries before it can even reject requests. */
static bool reserve_disk_space(const struct group *group, const struct raft_wire *wire,
                               const struct peer_message *message) {
    const struct group_port *port = &group->options.port;
    uint64_t bytes = entry_bytes(message);
    const struct log *log = group->options.log;
    /* The leader accepts no more writes, but it cannot serve reads after an election unless the
     * entries that it already has commit. */
    bool is_needed = (wire->sender_flags & RAFT_SENDER_NEEDS_FULL_VOTER) != 0;
    if (group_reserve_space(group, bytes) || (is_needed && log_has_space(log))) {
        return true;
    }
    return is_maintenance(port, wire, message) && log_has_space_for(log, bytes);
}

static void note_clock(struct group *group, uint64_t from, const struct group_clock *clock) {
    struct group_peer *peer = group_peer_of(group, from);
    if (peer != NULL) {
        peer->clock = *clock;
        peer->clock_noted_ms = group->now_ms;
    }
}

static void measure_apply_lag(struct group *group, uint64_t commit) {
    if (group->applying.index >= group->applying.round_index) {
        group->applying.current_ms =
            group->applying.index >= commit ? group->now_ms : group->applying.round_ms;
        group->applying.round_index = commit;
        group->applying.round_ms = group->now_ms;
    }
}

static void note_leader_contact(struct group *group, uint64_t from, const struct raft_wire *wire) {
    uint64_t time_ms = wire->append.time_ms;
    if (libraft_state(&group->raft) != RAFT_FOLLOWER || group_leader(group) != from) {
        return;
    }
    group->contact_ms = group->now_ms;
    uint64_t since_ms = earliest_send_ms(group, wire->append.heard_ms);
    note_freshness(group, wire, since_ms);
    measure_apply_lag(group, wire->append.commit);
    if (time_ms > 0) {
        struct group_clock clock = {.time_ms = time_ms,
                                    .age_max_ms =
                                        since_ms > 0 ? group->now_ms - since_ms : UINT64_MAX,
                                    .anchored = true};
        note_clock(group, from, &clock);
    }
    group_set_fast_election(group, false);
}

/* Returns how many entries of the message to store. Entries that are declined count as lost: the
 * leader continues with the other followers and sends them again. The message then becomes a
 * heartbeat, anchored at an entry that this log is known to have. */
static unsigned admit_entries(struct group *group, const struct raft_wire *wire,
                              const struct peer_message *message, uint64_t *prev_index,
                              uint64_t *prev_term) {
    unsigned n = wire->append.n;
    /* A leader with a lower commit index may need this follower before it can offer a snapshot. */
    if (n > 0 && group->declines_entries && wire->append.commit >= group_commit_index(group)) {
        /* An anchor within the log is kept, because a rebuild needs the commit index to advance. */
        if (*prev_index > group_last_index(group) || is_truncated(group, *prev_index)) {
            anchor_at_committed(group, prev_index, prev_term);
        }
        return 0;
    }
    if (n > 0 && outpaces_disk(group, message)) {
        /* A message after a gap stays as it is, because its rejection stops the leader. */
        if (*prev_index <= group_last_index(group)) {
            anchor_at_committed(group, prev_index, prev_term);
        }
        return 0;
    }
    if ((n > 0 && !reserve_disk_space(group, wire, message)) || is_truncated(group, *prev_index)) {
        anchor_at_committed(group, prev_index, prev_term);
        return 0;
    }
    return n;
}

/* Steps down by simulating a reply from a higher term. */
static void step_down(struct group *group, struct raft_message *message) {
    message->type = RAFT_APPEND_ENTRIES_RESULT;
    message->append_entries_result = (struct raft_append_entries_result){
        .version = APPEND_RESULT_VERSION, .term = raft_current_term(&group->raft) + 1};
    deliver(group, message);
}

/* A forced recovery makes one replica the sole voter, with a far longer log. It can then lead in
 * the same term as one of the replicas that it has superseded. Other causes of two leaders are a
 * bug, or nodes that went back in time. */
static void meet_other_leader(struct group *group, struct raft_message *message,
                              const struct raft_wire *wire) {
    group_report_conflict(group, message->server_id, wire->append.commit);
    if (!group_is_voter(group, message->server_id)) {
        return;
    }
    if (wire->append.commit <= group_last_index(group)) {
        assert_fatal("shard %u: node %llu claims to be the leader of term %llu, but this node is "
                     "the leader of that term",
                     group->options.number, (unsigned long long)message->server_id,
                     (unsigned long long)wire->term);
    }
    step_down(group, message);
}

static bool receive_append(struct group *group, struct raft_message *message,
                           const struct raft_wire *wire, struct peer_message *from) {
    struct raft_entry entries[RAFT_APPEND_ENTRIES_MAX];
    struct raft_append_entries *args = &message->append_entries;
    unsigned n = wire->append.n;
    uint64_t prev_index = wire->append.prev_index;
    uint64_t prev_term = wire->append.prev_term;
    if (from->n_attachments != n || !entries_are_valid(wire, from->attachments)) {
        peer_message_release(from);
        return false;
    }
    if (wire->term == raft_current_term(&group->raft) &&
        libraft_state(&group->raft) == RAFT_LEADER) {
        meet_other_leader(group, message, wire);
        peer_message_release(from);
        return true;
    }
    if (wire->term < raft_current_term(&group->raft)) {
        answer_old_leader(group, message->server_id, prev_index);
        peer_message_release(from);
        return true;
    }
    if (group_refuses_append(group, message->server_id, wire, from)) {
        peer_message_release(from);
        return true;
    }
    n = admit_entries(group, wire, from, &prev_index, &prev_term);
    void *batch = n > 0 ? raft_malloc(1) : NULL;
    for (unsigned i = 0; i < n; i++) {
        entries[i].term = wire->append.entries[i].term;
        entries[i].type = (enum raft_entry_type)wire->append.entries[i].kind;
        entries[i].buf.base = from->attachments[i]->data;
        entries[i].buf.len = from->attachments[i]->size;
        entries[i].batch = batch;
    }
    message->type = RAFT_APPEND_ENTRIES;
    args->version = APPEND_VERSION;
    args->term = wire->term;
    args->prev_log_index = prev_index;
    args->prev_log_term = prev_term;
    args->leader_commit = usable_commit(group, wire->append.commit, prev_index + n);
    args->entries = entries;
    args->n_entries = n;
    group->step_entries = entries;
    group->step_payloads = from->attachments;
    group->contact_term = wire->term;
    group->leader_sent_term = wire->term;
    group->leader_sent_ms = wire->append.sent_ms;
    group->step_known_match =
        (wire->sender_flags & RAFT_SENDER_NEEDS_NO_ACK) != 0 ? wire->append.prev_index : 0;
    deliver(group, message);
    group->step_known_match = 0;
    group->step_entries = NULL;
    group->step_payloads = NULL;
    note_leader_contact(group, message->server_id, wire);
    peer_message_release(from);
    return true;
}

/* Counts the voters other than `node` that have the log up to `index`, including the leader. */
static unsigned count_other_holders(const struct group *group, uint64_t node, uint64_t index,
                                    unsigned *n_voters) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = 0;
    *n_voters = group_voters(group, voters);
    for (unsigned i = 0; i < *n_voters; i++) {
        bool is_self = voters[i] == group->options.self;
        uint64_t held = is_self ? group_last_index(group) : group_match_index(group, voters[i]);
        n += voters[i] != node && held >= index ? 1 : 0;
    }
    return n;
}

/* Detects a reconnected follower whose log ends before an index that it had acknowledged. The cause
 * is a disk that ignored a sync, or corruption at the end of the log that looked like a torn write.
 * libraft never lowers a match index, so only a new election or a snapshot unblocks the follower.
 * The next leader must have the lost entries, so this returns true only if a quorum of other voters
 * has them. */
static bool has_lost_entries(const struct group *group, const struct group_peer *peer,
                             const struct raft_wire *wire) {
    if (peer == NULL || libraft_state(&group->raft) != RAFT_LEADER ||
        wire->term != raft_current_term(&group->raft) || wire->append_result.rejected == 0 ||
        wire->append_result.last_index >= peer->match_at_connect) {
        return false;
    }
    unsigned n_voters;
    unsigned n = count_other_holders(group, peer->id, peer->match_at_connect, &n_voters);
    return quorum_is_reached(n, n_voters);
}

/* Detects a follower that discarded its log because it learned of its removal only after it had
 * been added again. All entries that it discarded are committed. */
static bool has_discarded_log(const struct group *group, uint64_t node,
                              const struct raft_wire *wire) {
    return (wire->sender_flags & RAFT_SENDER_REFILLS) != 0 &&
           wire->term == raft_current_term(&group->raft) && wire->append_result.rejected > 0 &&
           wire->append_result.last_index < group_match_index(group, node);
}

/* Repairs a follower that lost entries. A non-voter does not justify an election, and gets a
 * snapshot instead. */
static void repair_follower(struct group *group, const struct group_peer *peer,
                            struct raft_message *message) {
    if (group_is_voter(group, peer->id)) {
        step_down(group, message);
    } else {
        group_note_snapshot_needed(group, peer->id);
    }
}

static void measure_lag(const struct group *group, struct group_peer *peer, uint64_t term,
                        uint64_t match) {
    uint64_t commit = raft_commit_index(&group->raft);
    bool is_first = peer->round.term != term;
    if (is_first || match >= peer->round.index) {
        uint64_t took_ms = is_first ? UINT64_MAX : group->now_ms - peer->round.began_ms;
        peer->round.previous_ms = match >= commit ? 0 : took_ms;
        peer->round.term = term;
        peer->round.index = commit;
        peer->round.began_ms = group->now_ms;
    }
}

/* A link that loses packets can deliver a deposed leader's appends for many seconds, and each of
 * them restarts the follower's election timer. A follower that was merely paused answers all of
 * them at once, so its late replies must continue for half an election timeout. */
static void detect_backlog(struct group *group, struct group_peer *peer,
                           const struct raft_wire *wire) {
    uint64_t sent_ms = wire->append_result.heard_ms;
    if (group_leader(group) != 0 || wire->term != raft_current_term(&group->raft) ||
        !group_is_voter(group, peer->id) || sent_ms <= peer->connected_ms ||
        sent_ms + group->options.election_ms > peer->append_sent_ms) {
        return;
    }
    if (peer->backlog_seen_ms < peer->append_sent_ms) {
        peer->backlog_seen_ms = group->now_ms;
    } else if (group->now_ms >= peer->backlog_seen_ms + group->options.election_ms / 2) {
        group->due.backlogged = peer->id;
    }
}

static void receive_append_result(struct group *group, struct raft_message *message,
                                  const struct raft_wire *wire) {
    struct group_peer *peer = group_peer_of(group, message->server_id);
    if (peer != NULL) {
        peer->disk_low = (wire->sender_flags & RAFT_SENDER_DISK_LOW) != 0;
        peer->disk_full = (wire->sender_flags & RAFT_SENDER_DISK_FULL) != 0;
        peer->stopping = (wire->sender_flags & RAFT_SENDER_STOPPING) != 0;
        peer->lags =
            wire->append_result.rejected > 0 || (wire->sender_flags & RAFT_SENDER_LAGS) != 0;
        peer->joining = (wire->sender_flags & RAFT_SENDER_JOINING) != 0;
        peer->condition = (wire->sender_flags & RAFT_SENDER_HALTED) != 0    ? GROUP_HALTED
                          : (wire->sender_flags & RAFT_SENDER_CORRUPT) != 0 ? GROUP_CORRUPT
                                                                            : GROUP_HEALTHY;
        peer->role = (wire->sender_flags & RAFT_SENDER_READ_REPLICA) != 0 ? GROUP_PEER_READ_REPLICA
                                                                          : GROUP_PEER_MAY_VOTE;
        detect_backlog(group, peer, wire);
    }
    if (has_discarded_log(group, message->server_id, wire)) {
        group_note_snapshot_needed(group, message->server_id);
        return;
    }
    if (has_lost_entries(group, peer, wire)) {
        repair_follower(group, peer, message);
        return;
    }
    uint64_t match_before = group_match_index(group, message->server_id);
    bool leads = libraft_state(&group->raft) == RAFT_LEADER;
    bool transferring = leads && libraft_transfers_to(&group->raft, message->server_id);
    message->type = RAFT_APPEND_ENTRIES_RESULT;
    message->append_entries_result.version = APPEND_RESULT_VERSION;
    message->append_entries_result.term = wire->term;
    /* The follower is known to have the log up to its match index. A delayed reply with a lower
     * index would make libraft resume before that point and stall forever. */
    uint64_t rejected = wire->append_result.rejected;
    uint64_t last_index = wire->append_result.last_index;
    if (rejected > 0) {
        rejected = rejected <= match_before ? 0 : rejected;
        last_index = last_index < match_before ? match_before : last_index;
    }
    message->append_entries_result.rejected = rejected;
    message->append_entries_result.last_log_index = last_index;
    message->append_entries_result.features = 0;
    message->append_entries_result.capacity = 0;
    if (peer != NULL && rejected > 0) {
        peer->queued_index = 0; /* libraft may queue entries again in this step */
        /* The rest of the queue comes after the follower's gap, and would be rejected too. */
        if (wire->term == raft_current_term(&group->raft) && last_index < peer->queue.prev) {
            append_queue_clear(&peer->queue);
        }
    }
    deliver(group, message);
    if (peer == NULL || libraft_state(&group->raft) != RAFT_LEADER ||
        wire->term != raft_current_term(&group->raft)) {
        return;
    }
    uint64_t match = group_match_index(group, message->server_id);
    measure_lag(group, peer, wire->term, match);
    peer->heard_ms = group->now_ms;
    peer->heard_sent_ms = wire->append_result.sent_ms;
    if (wire->append_result.heard_ms > peer->followed_ms) {
        peer->followed_ms = wire->append_result.heard_ms;
    }
    if (wire->append_result.rejected == 0 && last_index >= raft_commit_index(&group->raft)) {
        peer->matched_ms = wire->append_result.heard_ms;
    }
    if (rejected > 0) {
        peer->entries_sent_ms = 0;
    } else if (match > match_before) {
        peer->entries_sent_ms = group->now_ms;
    }
    if (transferring && match > match_before && match == group_last_index(group)) {
        group_send_timeout_now(group, message->server_id);
    }
}

/* A server must answer vote requests regardless of its own configuration (dissertation 4.2.2),
 * because only the candidate may have the entry that promoted it. libraft refuses unless this node
 * is a voter, and uses the configuration for nothing else here, so a temporary one is substituted.
 * libraft also never times out a non-voter's leader. A node with no configuration does not vote,
 * except with group_options.may_vote_when_empty. */
static void deliver_to_voter(struct group *group, struct raft_message *message) {
    bool may_vote_when_empty =
        group->options.may_vote_when_empty && group->options.floor.index == 0;
    if (group_is_voter(group, group->options.self) ||
        (libraft_configuration(&group->raft)->n == 0 && !may_vote_when_empty) ||
        libraft_state(&group->raft) != RAFT_FOLLOWER) {
        deliver(group, message);
        return;
    }
    if (group->now_ms >= group->contact_ms + group->options.election_ms) {
        libraft_forget_leader(&group->raft);
    }
    char address[] = "";
    struct raft_server self = {.id = group->options.self, .address = address, .role = RAFT_VOTER};
    struct raft_configuration own = libraft_swap_configuration(
        &group->raft, (struct raft_configuration){.servers = &self, .n = 1});
    deliver(group, message);
    struct raft_configuration used = libraft_swap_configuration(&group->raft, own);
    ASSERT(used.servers == &self);
}

static void receive_vote(struct group *group, struct raft_message *message,
                         const struct raft_wire *wire) {
    const struct log_position last = {.index = wire->vote.last_index, .term = wire->vote.last_term};
    if (log_position_is_before(last, group->options.floor)) {
        return;
    }
    if (wire->vote.disrupt) {
        group_expect_successor(group, wire->vote.candidate, wire->term);
    }
    message->type = RAFT_REQUEST_VOTE;
    message->request_vote.version = VOTE_VERSION;
    message->request_vote.term = wire->term;
    message->request_vote.candidate_id = wire->vote.candidate;
    message->request_vote.last_log_index = wire->vote.last_index;
    message->request_vote.last_log_term = wire->vote.last_term;
    message->request_vote.disrupt_leader = wire->vote.disrupt;
    message->request_vote.pre_vote = wire->vote.pre_vote;
    deliver_to_voter(group, message);
}

static void receive_vote_result(struct group *group, struct raft_message *message,
                                const struct raft_wire *wire) {
    if (libraft_state(&group->raft) != RAFT_CANDIDATE) {
        return; /* libraft would access invalid candidate state */
    }
    message->type = RAFT_REQUEST_VOTE_RESULT;
    message->request_vote_result.version = VOTE_RESULT_VERSION;
    message->request_vote_result.term = wire->term;
    message->request_vote_result.vote_granted = wire->vote_result.granted;
    message->request_vote_result.pre_vote = wire->vote_result.pre_vote;
    message->request_vote_result.features = 0;
    message->request_vote_result.capacity = 0;
    deliver(group, message);
}

/* Confirms the sender's leadership if the terms match. A term that is not durable yet does not
 * count, because a crash could lose it. */
static void receive_probe(struct group *group, uint64_t from, const struct raft_wire *wire) {
    struct group_port *port = &group->options.port;
    struct group_clock clock;
    if (wire->term != raft_current_term(&group->raft) || !group_may_confirm_term(group)) {
        return;
    }
    port->clock(port->data, group->options.number, &clock);
    struct raft_wire answer;
    answer.kind = PEER_MESSAGE_PROBE_ACK;
    answer.probe_ack.round = wire->probe.round;
    answer.probe_ack.time_ms = clock.time_ms;
    answer.probe_ack.wall_ms = clock.wall_ms;
    answer.probe_ack.host_wall_ms = clock.host_wall_ms;
    answer.probe_ack.anchored = clock.anchored;
    group_send_wire(group, from, &answer);
}

static void receive_probe_ack(struct group *group, uint64_t from, const struct raft_wire *wire) {
    uint64_t voters[LIMIT_NODES];
    if (libraft_state(&group->raft) != RAFT_LEADER ||
        wire->term != raft_current_term(&group->raft)) {
        return;
    }
    unsigned n = group_voters(group, voters);
    if (read_index_ack(&group->reads, from, wire->probe_ack.round, voters, n,
                       group->options.self)) {
        group->due.reads = true;
        group->reads_sent_ms = group->now_ms;
        group->has_probed_all_voters = false;
    }
    struct group_clock clock = {.time_ms = wire->probe_ack.time_ms,
                                .wall_ms = wire->probe_ack.wall_ms,
                                .host_wall_ms = wire->probe_ack.host_wall_ms,
                                .anchored = wire->probe_ack.anchored};
    note_clock(group, from, &clock);
}

static bool is_member(const struct group *group, uint64_t id) {
    const struct raft_configuration *config = libraft_configuration(&group->raft);
    for (unsigned i = 0; i < config->n; i++) {
        if (config->servers[i].id == id) {
            return true;
        }
    }
    return config->n == 0;
}

/* Returns true for messages that only voters may answer. A read replica can receive them if the
 * sender's configuration lists an earlier node with the same ID. */
static bool is_for_voters(uint8_t kind) {
    return kind == PEER_MESSAGE_VOTE || kind == PEER_MESSAGE_TIMEOUT_NOW ||
           kind == PEER_MESSAGE_PROBE;
}

static bool dispatch(struct group *group, uint64_t from, const struct raft_wire *wire,
                     struct peer_message *message) {
    struct raft_message raft_message;
    memset(&raft_message, 0, sizeof raft_message);
    raft_message.server_id = from;
    raft_message.server_address = group_address_of(group, from);
    if (wire->kind == PEER_MESSAGE_APPEND) {
        return receive_append(group, &raft_message, wire, message);
    }
    if (message->n_attachments > 0) {
        peer_message_release(message);
        return false;
    }
    if (group->options.reads_only && is_for_voters(wire->kind)) {
        return true;
    }
    if (group_ignores_for_conflict(group, from, wire)) {
        return true;
    }
    switch ((enum raft_message_kind)wire->kind) {
    case PEER_MESSAGE_APPEND_RESULT:
        receive_append_result(group, &raft_message, wire);
        return true;
    case PEER_MESSAGE_VOTE:
        if (wire->vote.candidate != from) {
            return false;
        }
        receive_vote(group, &raft_message, wire);
        return true;
    case PEER_MESSAGE_VOTE_RESULT:
        receive_vote_result(group, &raft_message, wire);
        return true;
    case PEER_MESSAGE_TIMEOUT_NOW:
        if (!group_may_campaign(group)) {
            return true;
        }
        group_expect_successor(group, group->options.self, wire->term + 1);
        raft_message.type = RAFT_TIMEOUT_NOW;
        raft_message.timeout_now.term = wire->term;
        raft_message.timeout_now.last_log_index = wire->timeout_now.last_index;
        raft_message.timeout_now.last_log_term = wire->timeout_now.last_term;
        deliver(group, &raft_message);
        return true;
    case PEER_MESSAGE_PROBE:
        receive_probe(group, from, wire);
        return true;
    case PEER_MESSAGE_PROBE_ACK:
        if (checks_enabled()) {
            read_audit_on_reply(group, from, wire->term, wire->probe_ack.round);
        }
        receive_probe_ack(group, from, wire);
        return true;
    case PEER_MESSAGE_CONFLICT:
        group_receive_conflict(group, from, wire);
        return true;
    case PEER_MESSAGE_APPEND:
        break;
    }
    return false;
}

/* Replies are accepted only from members. Requests from leaders and candidates are accepted from
 * any node, because this node's configuration may be outdated. */
static bool is_accepted(const struct group *group, uint64_t from, uint8_t type) {
    if (from == 0 || from == group->options.self) {
        return false;
    }
    return type == PEER_MESSAGE_APPEND || type == PEER_MESSAGE_VOTE || type == PEER_MESSAGE_PROBE ||
           type == PEER_MESSAGE_CONFLICT || is_member(group, from);
}

bool group_receive(struct group *group, uint64_t now_ms, uint64_t from,
                   struct peer_message *message) {
    struct raft_wire wire;
    bool counts = group->started && is_accepted(group, from, message->type);
    if (!counts || !raft_wire_decode(message->type, message->header, &wire)) {
        group_observe_leader(group, now_ms, from, message);
        peer_message_release(message);
        return !counts;
    }
    group_set_now(group, now_ms);
    bool is_valid = dispatch(group, from, &wire, message);
    return is_valid;
}
