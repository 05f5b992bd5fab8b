/* Detects logs that contradict each other in a way that Raft rules out. This happens when nodes
 * return to earlier copies of their disks, and then use the same terms and indexes again.
 *
 * Two logs *conflict* if they have different entries at the same term and index, or if a leader
 * lacks an entry that a follower has committed. The leader then stops replicating to that follower
 * for the rest of its term. A conflict does not show which side is the minority, so only a leader
 * that still has a quorum afterwards sends the follower one of its entries. The follower has
 * *diverged* if its own entry contradicts that one.
 *
 * It is not enough that the leader's log ends too early. That leader may be a replica that a forced
 * recovery has superseded, and the follower may be the recovered one. */
#include "raft/core/group_internal.h"
#include "raft/core/quorum.h"
#include "raft/log/fingerprint.h"

/* ---- comparing entries ---- */

/* The term is 0 if the entry is unknown. */
static struct raft_entry_id own_entry(const struct group *group, uint64_t index) {
    struct raft_entry_id id = {.index = index};
    enum log_entry_kind kind;
    /* During an installation, the commit index no longer refers to the stored log. */
    if (!group->installing &&
        log_lookup(group->options.log, group->options.number, index, &id.term, &kind)) {
        id.fingerprint = log_fingerprint(group->options.log, group->options.number, index);
    }
    return id;
}

static bool is_known_to_differ(struct raft_entry_id a, struct raft_entry_id b) {
    if (a.term == 0 || b.term == 0) {
        return false;
    }
    return a.term != b.term ||
           (a.fingerprint != LOG_FINGERPRINT_UNKNOWN && b.fingerprint != LOG_FINGERPRINT_UNKNOWN &&
            a.fingerprint != b.fingerprint);
}

/* Raft itself replaces an uncommitted entry of another term. */
static bool contradicts_leader(const struct group *group, struct raft_entry_id leaders) {
    const struct raft_entry_id own = own_entry(group, leaders.index);
    return is_known_to_differ(own, leaders) &&
           (own.term == leaders.term || own.index <= group_commit_index(group));
}

static bool lacks_entry(const struct group *group, struct raft_entry_id committed) {
    return committed.index > group_last_index(group) ||
           is_known_to_differ(own_entry(group, committed.index), committed);
}

/* Returns the index of the first entry that conflicts with the APPEND, or 0. */
static uint64_t find_conflict(const struct group *group, const struct raft_wire *wire,
                              const struct peer_message *message) {
    struct raft_entry_id id = {.index = wire->append.prev_index, .term = wire->append.prev_term};
    id.fingerprint = wire->reference.index == id.index ? wire->reference.fingerprint : 0;
    uint64_t last = group_last_index(group);
    for (unsigned i = 0; !contradicts_leader(group, id); i++) {
        if (i == wire->append.n || id.index >= last) {
            return 0;
        }
        const struct raft_wire_entry *entry = &wire->append.entries[i];
        id.index++;
        id.term = entry->term;
        id.fingerprint = log_entry_fingerprint((enum log_entry_kind)entry->kind,
                                               payload_slice(message->attachments[i]));
    }
    return id.index;
}

/* ---- sending ---- */

static bool peer_compares_entries(const struct group *group, uint64_t node) {
    const struct group_port *port = &group->options.port;
    return port->peer_revision != NULL &&
           port->peer_revision(port->data, node) >= PEER_REVISION_CONFLICTS;
}

struct raft_entry_id group_reference_for(const struct group *group, uint64_t to,
                                         const struct raft_wire *wire) {
    const struct raft_entry_id none = {0};
    if (!raft_wire_may_have_reference(wire->kind) || !peer_compares_entries(group, to)) {
        return none;
    }
    uint64_t index = wire->kind == PEER_MESSAGE_APPEND     ? wire->append.prev_index
                     : wire->kind == PEER_MESSAGE_CONFLICT ? wire->conflict.index
                                                           : group_commit_index(group);
    const struct raft_entry_id id = own_entry(group, index);
    return id.term != 0 ? id : none;
}

/* The leader's next heartbeat causes another attempt. */
static void send_conflict(struct group *group, uint64_t to, struct group_conflict conflict,
                          bool is_from_leader) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_CONFLICT};
    wire.conflict.leader_term = conflict.term;
    wire.conflict.index = conflict.index;
    wire.conflict.is_from_leader = is_from_leader;
    if (group->votes_pending == 0 && peer_compares_entries(group, to)) {
        group_send_wire(group, to, &wire);
    }
}

static void report(struct group *group, enum group_event_kind kind, uint64_t node, uint64_t index) {
    if (group->due.conflict.node == 0 || kind == GROUP_DIVERGED) {
        group->due.conflict = (struct group_event){.kind = kind, .node = node, .index = index};
    }
}

void group_report_conflict(struct group *group, uint64_t node, uint64_t index) {
    report(group, GROUP_CONFLICT, node, index);
}

/* ---- the follower ---- */

static bool is_refused_leader(const struct group *group, uint64_t node, uint64_t term) {
    return group->refused_leader == node && group->refusal.term == term;
}

bool group_refuses_append(struct group *group, uint64_t from, const struct raft_wire *wire,
                          const struct peer_message *message) {
    uint64_t index = find_conflict(group, wire, message);
    if (index != 0 && !is_refused_leader(group, from, wire->term)) {
        group->refused_leader = from;
        group->refusal = (struct group_conflict){.term = wire->term, .index = index};
        report(group, GROUP_CONFLICT, from, index);
    }
    if (!is_refused_leader(group, from, wire->term)) {
        return false;
    }
    send_conflict(group, from, group->refusal, false);
    return true;
}

/* ---- the leader ---- */

static bool leads_in(const struct group *group, uint64_t term) {
    return group_role(group) == GROUP_LEADER && group_term(group) == term;
}

static void note_conflict(struct group *group, uint64_t node, uint64_t index) {
    struct group_peer *peer = group_peer_of(group, node);
    if (peer == NULL || group_has_conflict_with(group, peer)) {
        return;
    }
    peer->conflict = (struct group_conflict){.term = group_term(group), .index = index};
    peer->conflict_ms = group->now_ms;
    group_forget_peer(peer);
    report(group, GROUP_CONFLICT, node, index);
}

/* A leader that was itself restored with its memory may believe that it has a quorum, so only
 * replies to messages that it sent after `since_ms` count. */
static bool has_quorum_since(const struct group *group, uint64_t since_ms) {
    uint64_t voters[LIMIT_NODES];
    unsigned n_voters = group_voters(group, voters);
    unsigned n_agreeing = 0;
    for (unsigned i = 0; i < n_voters; i++) {
        n_agreeing += voters[i] == group->options.self;
        for (unsigned k = 0; k < group->n_peers; k++) {
            const struct group_peer *peer = &group->peers[k];
            n_agreeing += peer->id == voters[i] && peer->matched_ms > since_ms &&
                          !leads_in(group, peer->conflict.term);
        }
    }
    return quorum_is_reached(n_agreeing, n_voters) &&
           own_entry(group, group_commit_index(group)).term == group_term(group);
}

bool group_has_conflict_with(const struct group *group, const struct group_peer *peer) {
    return peer->conflict.term != 0 && leads_in(group, peer->conflict.term);
}

void group_announce_conflict(struct group *group, const struct group_peer *peer) {
    struct group_conflict conflict = peer->conflict;
    uint64_t last = group_last_index(group);
    conflict.index = conflict.index < last ? conflict.index : last;
    if (has_quorum_since(group, peer->conflict_ms)) {
        group_report_conflict(group, peer->id, peer->conflict.index);
        send_conflict(group, peer->id, conflict, true);
    }
}

/* ---- receiving ---- */

void group_receive_conflict(struct group *group, uint64_t from, const struct raft_wire *wire) {
    uint64_t term = wire->conflict.leader_term;
    uint64_t index = wire->conflict.index;
    if (!wire->conflict.is_from_leader) {
        if (leads_in(group, term)) {
            note_conflict(group, from, index);
        }
        return;
    }
    if (term >= group_term(group) && contradicts_leader(group, wire->reference)) {
        report(group, GROUP_DIVERGED, from, index);
    }
}

bool group_ignores_for_conflict(struct group *group, uint64_t from, const struct raft_wire *wire) {
    if (wire->kind == PEER_MESSAGE_PROBE || wire->kind == PEER_MESSAGE_TIMEOUT_NOW) {
        return is_refused_leader(group, from, wire->term);
    }
    if (wire->kind == PEER_MESSAGE_VOTE_RESULT) {
        /* In Raft, a candidate that lacks a committed entry cannot win anyway. */
        bool ignores = group_role(group) == GROUP_CANDIDATE && wire->vote_result.granted &&
                       lacks_entry(group, wire->reference);
        if (ignores) {
            report(group, GROUP_CONFLICT, from, wire->reference.index);
        }
        return ignores;
    }
    bool is_reply =
        wire->kind == PEER_MESSAGE_APPEND_RESULT || wire->kind == PEER_MESSAGE_PROBE_ACK;
    if (!is_reply || !leads_in(group, wire->term)) {
        return false;
    }
    if (wire->reference.index != 0 && lacks_entry(group, wire->reference)) {
        note_conflict(group, from, wire->reference.index);
    }
    const struct group_peer *peer = group_peer_of(group, from);
    return peer != NULL && group_has_conflict_with(group, peer);
}
