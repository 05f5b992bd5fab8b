/* Converts libraft's messages to peer messages. libraft only selects the entries to send. Their
 * payloads come from the log's cache, or from disk for a follower that lags. */

#include "base/assert.h"
#include "base/threshold.h"
#include "raft/core/group_internal.h"

enum { USUAL_HEADER_SIZE = 128 };

static_assert((int)RAFT_APPEND_ENTRIES_MAX <= (int)PEER_ATTACHMENTS_MAX &&
                  GROUP_FRAME_BYTES <= PEER_ATTACHMENTS_SIZE_MAX,
              "the entries of an APPEND fit in a peer message");

static uint8_t sender_flags(const struct group *group, const struct raft_wire *wire) {
    const struct group_port *port = &group->options.port;
    uint8_t kind = wire->kind;
    unsigned flags = port->disk_low(port->data, group->options.number) ? RAFT_SENDER_DISK_LOW : 0;
    if (kind == PEER_MESSAGE_APPEND_RESULT && !group_reserve_space(group, 0)) {
        flags |= RAFT_SENDER_DISK_FULL;
    }
    if (kind == PEER_MESSAGE_APPEND && group_needs_full_voter(group)) {
        flags |= RAFT_SENDER_NEEDS_FULL_VOTER;
    }
    flags |= group->stopping ? RAFT_SENDER_STOPPING : 0;
    flags |= group_may_campaign(group) ? 0 : RAFT_SENDER_JOINING;
    if (kind == PEER_MESSAGE_APPEND_RESULT && wire->append_result.rejected == 0) {
        bool lags = group->now_ms >= group->applying.current_ms + group->options.election_ms;
        flags |= lags ? RAFT_SENDER_LAGS : 0;
    } else {
        flags |= group->refilling ? RAFT_SENDER_REFILLS : 0;
    }
    flags |= group->options.reads_only ? RAFT_SENDER_READ_REPLICA : 0;
    flags |= group->condition != GROUP_HEALTHY ? RAFT_SENDER_CORRUPT | RAFT_SENDER_JOINING : 0;
    flags |= group->condition == GROUP_HALTED ? RAFT_SENDER_HALTED : 0;
    return (uint8_t)flags;
}

static bool send_encoded(struct group *group, uint64_t to, enum peer_priority priority,
                         struct raft_wire *wire, struct payload **payloads, unsigned n,
                         uint8_t flags) {
    struct group_port *port = &group->options.port;
    wire->sender_flags = sender_flags(group, wire) | flags;
    wire->reference = group_reference_for(group, to, wire);
    struct buffer header = {0};
    buffer_reserve(&header, USUAL_HEADER_SIZE);
    raft_wire_encode(&header, wire);
    struct peer_message message = {.type = wire->kind,
                                   .traffic = n > 0 ? PEER_TRAFFIC_ENTRIES : PEER_TRAFFIC_OTHER,
                                   .group = (uint16_t)group->options.number,
                                   .header = buffer_slice(&header),
                                   .n_attachments = n,
                                   .attachments = payloads};
    bool sent = port->send(port->data, to, priority, &message);
    buffer_free(&header);
    return sent;
}

static bool send_with_payloads(struct group *group, uint64_t to, enum peer_priority priority,
                               struct raft_wire *wire, struct payload **payloads, unsigned n) {
    wire->term = raft_current_term(&group->raft);
    return send_encoded(group, to, priority, wire, payloads, n, 0);
}

void group_send_wire(struct group *group, uint64_t to, struct raft_wire *wire) {
    (void)send_with_payloads(group, to, PEER_PRIORITY_URGENT, wire, NULL, 0);
}

/* Messages other than APPEND keep the term that libraft set, which for a pre-vote is not the
 * current term. */
static void send_plain(struct group *group, uint64_t to, uint64_t term, struct raft_wire *wire) {
    wire->term = term;
    (void)send_encoded(group, to, PEER_PRIORITY_URGENT, wire, NULL, 0, 0);
}

/* Returns the cluster time for an APPEND, or 0 until this leader's clock is anchored. */
static uint64_t announced_time_ms(const struct group *group) {
    const struct group_port *port = &group->options.port;
    struct group_clock clock;
    port->clock(port->data, group->options.number, &clock);
    return clock.anchored ? clock.time_ms : 0;
}

bool group_has_open_clock(const struct group *group) {
    return announced_time_ms(group) > 0;
}

/* Returns a time on the follower's clock at which this leader was still current, or 0. It is the
 * send time of the follower's last reply, minus how long the leader had then been without a quorum.
 * A deposed leader does not see its successor's commits, so its followers must not consider their
 * data fresh. */
static uint64_t freshness_bound_ms(const struct group_peer *peer) {
    uint64_t followed_ms = group_quorum_acked_ms(peer->group);
    uint64_t silent_ms = peer->heard_ms > followed_ms ? peer->heard_ms - followed_ms : 0;
    bool is_known = followed_ms > 0 && peer->heard_sent_ms > silent_ms;
    return is_known ? peer->heard_sent_ms - silent_ms : 0;
}

/* ---- the append queue ---- */

void append_queue_clear(struct append_queue *queue) {
    *queue = (struct append_queue){.n = 0};
}

bool append_queue_is_empty(const struct append_queue *queue) {
    return queue->n == 0;
}

void append_queue_push(struct append_queue *queue, uint64_t prev, uint64_t n) {
    ASSERT(n > 0);
    uint64_t end = prev + n;
    uint64_t waiting_end = queue->prev + queue->n;
    if (queue->n > 0 && (prev == queue->start || prev == waiting_end)) {
        queue->n = (end > waiting_end ? end : waiting_end) - queue->prev;
        return;
    }
    *queue = (struct append_queue){.start = prev, .prev = prev, .n = n};
}

void append_queue_advance(struct append_queue *queue, uint64_t n) {
    ASSERT(n <= queue->n);
    queue->prev += n;
    queue->n -= n;
}

/* --- entries ---------------------------------------------------------------------------------- */

struct frame {
    struct raft_wire wire;
    struct payload *payloads[RAFT_APPEND_ENTRIES_MAX];
    uint64_t bytes;
};

/* A configuration change must be the first entry of its message: libraft 0.22 notes the index of
 * the message's first new entry as that of the configuration. */
static bool frame_takes(const struct frame *frame, const struct log_entry *entry) {
    unsigned n = frame->wire.append.n;
    if (n == 0) {
        return true;
    }
    return n < RAFT_APPEND_ENTRIES_MAX && entry->kind != LOG_ENTRY_CHANGE &&
           frame->bytes + entry->payload->size <= THRESHOLD(GROUP_FRAME_BYTES);
}

static void frame_add(struct frame *frame, const struct log_entry *entry) {
    unsigned i = frame->wire.append.n++;
    frame->wire.append.entries[i].term = entry->term;
    frame->wire.append.entries[i].kind = (uint8_t)entry->kind;
    frame->payloads[i] = entry->payload;
    frame->bytes += entry->payload->size;
}

static void frame_release(struct frame *frame) {
    for (unsigned i = 0; i < frame->wire.append.n; i++) {
        payload_unref(frame->payloads[i]);
    }
}

static enum peer_priority priority_for(struct group *group, uint64_t to, uint64_t bytes) {
    struct group_port *port = &group->options.port;
    /* Use the bulk queue while it holds messages of this group, because a reordered APPEND would be
     * rejected. */
    if (bytes > THRESHOLD(GROUP_NORMAL_BYTES) ||
        port->bulk_queued(port->data, to, (uint16_t)group->options.number) > 0) {
        return PEER_PRIORITY_BULK;
    }
    return PEER_PRIORITY_NORMAL;
}

/* Records the commit index that a follower learns from an APPEND that ends at index `covered`. */
static void record_sent_commit(struct group_peer *peer, uint64_t covered) {
    uint64_t commit = raft_commit_index(&peer->group->raft);
    uint64_t told = covered < commit ? covered : commit;
    peer->append_sent_ms = peer->group->now_ms;
    peer->sent_commit = told > peer->sent_commit ? told : peer->sent_commit;
}

/* Sends the frame, whose entries are at the front of the append queue. */
static bool send_frame(struct group_peer *peer, struct frame *frame) {
    struct group *group = peer->group;
    uint64_t prev = peer->queue.prev;
    uint64_t term = 0;
    enum log_entry_kind kind;
    if (prev > 0 &&
        (!log_lookup(group->options.log, group->options.number, prev, &term, &kind) || term == 0)) {
        return false;
    }
    frame->wire.kind = PEER_MESSAGE_APPEND;
    frame->wire.append.prev_index = prev;
    frame->wire.append.prev_term = term;
    frame->wire.append.commit = raft_commit_index(&group->raft);
    frame->wire.append.time_ms = announced_time_ms(group);
    frame->wire.append.sent_ms = group->now_ms;
    frame->wire.append.heard_ms = freshness_bound_ms(peer);
    enum peer_priority priority = priority_for(group, peer->id, frame->bytes);
    if (!send_with_payloads(group, peer->id, priority, &frame->wire, frame->payloads,
                            frame->wire.append.n)) {
        return false;
    }
    record_sent_commit(peer, prev + frame->wire.append.n);
    peer->entries_sent_ms = group->now_ms;
    peer->last_start = peer->queue.start;
    append_queue_advance(&peer->queue, frame->wire.append.n);
    return true;
}

/* Drops the queued entries. libraft's next heartbeat detects the gap. */
static void give_up_sending(struct group_peer *peer) {
    append_queue_clear(&peer->queue);
    peer->entries_sent_ms = 0;
    peer->queued_index = 0;
    peer->sent_commit = 0;
}

/* A non-voter gets a configuration only once it is committed. If the leader died while only the
 * demoted node had that entry, the other voters could need its vote. It would refuse their shorter
 * logs, and libraft would not let it campaign. */
static bool awaits_commit(const struct group_peer *peer) {
    const struct group *group = peer->group;
    uint64_t next = peer->queue.prev + 1;
    return next == libraft_changing_configuration(&group->raft) &&
           next > raft_commit_index(&group->raft) && !group_is_voter(group, peer->id);
}

static void pump_peer(struct group_peer *peer);

static void entries_read(void *data, enum error_code code, uint64_t first,
                         struct log_entry *entries, unsigned n) {
    struct group_peer *peer = data;
    struct group *group = peer->group;
    peer->reading = false;
    group_mark_dirty(group);
    if (code == ERROR_CORRUPT) {
        assert_fatal("shard %u: entry %llu cannot be read from the log: it is corrupt; rebuild "
                     "this node from its peers (replace the node)",
                     group->options.number, (unsigned long long)first);
    }
    unsigned next = 0;
    bool current = libraft_state(&group->raft) == RAFT_LEADER &&
                   raft_current_term(&group->raft) == peer->read_term;
    while (current && next < n && !awaits_commit(peer)) {
        struct append_queue *queue = &peer->queue;
        if (append_queue_is_empty(queue) || queue->prev + 1 != first + next) {
            break; /* the queued range changed during the read */
        }
        struct frame frame;
        frame.wire.append.n = 0;
        frame.bytes = 0;
        while (next < n && frame.wire.append.n < queue->n && frame_takes(&frame, &entries[next])) {
            frame_add(&frame, &entries[next++]);
        }
        bool sent = send_frame(peer, &frame);
        frame_release(&frame);
        if (!sent) {
            give_up_sending(peer);
            break;
        }
    }
    for (; next < n; next++) {
        payload_unref(entries[next].payload);
    }
    if (current && n == 0) {
        give_up_sending(peer); /* truncated, so the follower needs a snapshot */
    }
    if (libraft_state(&group->raft) == RAFT_LEADER) {
        pump_peer(peer);
    }
}

/* Fills a frame from the cache; false when not even the first entry is there. */
static bool fill_frame(struct group_peer *peer, struct frame *frame) {
    struct group *group = peer->group;
    const struct append_queue *queue = &peer->queue;
    frame->wire.append.n = 0;
    frame->bytes = 0;
    for (uint64_t i = 0; i < queue->n; i++) {
        struct log_entry entry;
        if (!log_cached(group->options.log, group->options.number, queue->prev + 1 + i, &entry)) {
            break;
        }
        if (!frame_takes(frame, &entry)) {
            payload_unref(entry.payload);
            break;
        }
        frame_add(frame, &entry);
    }
    return frame->wire.append.n > 0;
}

static void read_entries(struct group_peer *peer) {
    struct group *group = peer->group;
    const struct append_queue *queue = &peer->queue;
    uint64_t n = queue->n < RAFT_APPEND_ENTRIES_MAX ? queue->n : RAFT_APPEND_ENTRIES_MAX;
    peer->reading = true;
    peer->read_term = raft_current_term(&group->raft);
    log_read(group->options.log, group->options.number, queue->prev + 1, (unsigned)n,
             THRESHOLD(GROUP_FRAME_BYTES), entries_read, peer);
}

static void pump_peer(struct group_peer *peer) {
    struct group *group = peer->group;
    struct group_port *port = &group->options.port;
    while (!peer->reading && !append_queue_is_empty(&peer->queue) && !awaits_commit(peer)) {
        uint64_t term;
        enum log_entry_kind kind;
        uint64_t first = peer->queue.prev + 1;
        if (!log_lookup(group->options.log, group->options.number, first, &term, &kind)) {
            give_up_sending(peer); /* truncated, so the follower needs a snapshot */
            return;
        }
        struct frame frame;
        bool is_congested = port->queued_bytes(port->data, peer->id, PEER_TRAFFIC_ENTRIES) >
                            THRESHOLD(GROUP_QUEUE_BYTES);
        if (!fill_frame(peer, &frame)) {
            if (!is_congested) {
                read_entries(peer);
            }
            return;
        }
        /* Small entries overtake the large ones of other shards. */
        if (is_congested && priority_for(group, peer->id, frame.bytes) == PEER_PRIORITY_BULK) {
            frame_release(&frame);
            return;
        }
        bool sent = send_frame(peer, &frame);
        frame_release(&frame);
        if (!sent) {
            give_up_sending(peer);
            return;
        }
    }
}

void group_send_queued_entries(struct group *group) {
    for (unsigned i = 0; i < group->n_peers; i++) {
        pump_peer(&group->peers[i]);
    }
}

void group_forget_sends(struct group *group) {
    for (unsigned i = 0; i < group->n_peers; i++) {
        group_forget_peer(&group->peers[i]);
        group->peers[i].heard_ms = 0;
        group->peers[i].heard_sent_ms = 0;
        group->peers[i].followed_ms = 0;
        group->peers[i].matched_ms = 0;
        group->peers[i].match_at_connect = 0;
    }
}

void group_forget_peer(struct group_peer *peer) {
    give_up_sending(peer);
    peer->last_start = 0;
}

/* Queues entries prev+1 .. prev+n and starts sending them. */
static void queue_entries(struct group_peer *peer, uint64_t prev, uint64_t n) {
    append_queue_push(&peer->queue, prev, n);
    peer->queued_index = prev + n;
    pump_peer(peer);
}

/* libraft stops pipelining to a follower that did not reply between two timeouts, which is common
 * on an idle leader. New entries would then wait for the next heartbeat. Send them immediately if
 * the follower has, or was sent, all earlier entries. */
void group_send_to_idle_followers(struct group *group, uint64_t first, uint64_t n) {
    if (libraft_state(&group->raft) != RAFT_LEADER || group->votes_pending > 0) {
        return;
    }
    for (unsigned i = 0; i < group->n_peers; i++) {
        struct group_peer *peer = &group->peers[i];
        uint64_t match = group_match_index(group, peer->id);
        bool heard =
            peer->heard_ms > 0 && group->now_ms < peer->heard_ms + group->options.election_ms;
        bool fits = first - 1 + n - match <= THRESHOLD(GROUP_INFLIGHT_ENTRIES);
        if (match > 0 && heard && fits && peer->queued_index < first &&
            (match == first - 1 || peer->queued_index == first - 1)) {
            queue_entries(peer, first - 1, n);
        }
    }
}

/* --- heartbeats ------------------------------------------------------------------------------- */

/* libraft uses the last entry sent as a heartbeat's previous index. If that entry is still in a
 * lower-priority queue, the heartbeat overtakes it and is rejected, and libraft resends everything.
 * While entries are in flight, heartbeats therefore use the match index, which is always valid.
 * After an election timeout without progress, they use the original index again to detect a real
 * gap. */
static bool entries_are_in_flight(struct group *group, struct group_peer *peer) {
    struct group_port *port = &group->options.port;
    return !append_queue_is_empty(&peer->queue) ||
           (peer->entries_sent_ms > 0 &&
            (group->now_ms < peer->entries_sent_ms + group->options.election_ms ||
             port->bulk_queued(port->data, peer->id, (uint16_t)group->options.number) > 0));
}

static void send_heartbeat(struct group *group, struct group_peer *peer, uint64_t prev,
                           uint64_t prev_term, uint8_t flags) {
    uint64_t match = group_match_index(group, peer->id);
    uint64_t term = 0;
    enum log_entry_kind kind;
    if (match > 0 && match < prev && entries_are_in_flight(group, peer) &&
        log_lookup(group->options.log, group->options.number, match, &term, &kind) && term > 0) {
        prev = match;
        prev_term = term;
    }
    struct raft_wire wire;
    wire.kind = PEER_MESSAGE_APPEND;
    wire.append.prev_index = prev;
    wire.append.prev_term = prev_term;
    wire.append.commit = raft_commit_index(&group->raft);
    wire.append.time_ms = announced_time_ms(group);
    wire.append.sent_ms = group->now_ms;
    wire.append.heard_ms = freshness_bound_ms(peer);
    wire.append.n = 0;
    wire.term = raft_current_term(&group->raft);
    if (send_encoded(group, peer->id, PEER_PRIORITY_URGENT, &wire, NULL, 0, flags)) {
        record_sent_commit(peer, prev);
    }
}

/* A session read on a follower may be waiting for a commit index that would otherwise arrive only
 * with the next APPEND. Under load, that happens soon enough. On an idle shard, this sends an extra
 * heartbeat at the follower's match index. An acknowledgment would only repeat that index, and
 * regular heartbeats keep the leader in contact with its quorum. */
uint64_t group_announce_commit(struct group *group, uint64_t next_ms) {
    uint64_t commit = raft_commit_index(&group->raft);
    for (unsigned i = 0; i < group->n_peers; i++) {
        struct group_peer *peer = &group->peers[i];
        uint64_t match = group_match_index(group, peer->id);
        uint64_t follower_commit = match < commit ? match : commit;
        uint64_t term = 0;
        enum log_entry_kind kind;
        bool heard =
            peer->heard_ms > 0 && group->now_ms < peer->heard_ms + group->options.election_ms;
        if (!heard || peer->sent_commit >= follower_commit ||
            !log_lookup(group->options.log, group->options.number, match, &term, &kind) ||
            term == 0) {
            continue;
        }
        uint64_t due_ms = peer->append_sent_ms + GROUP_COMMIT_NOTICE_MS;
        if (due_ms > group->now_ms) {
            next_ms = due_ms < next_ms ? due_ms : next_ms;
        } else if (group->votes_pending == 0) {
            send_heartbeat(group, peer, match, term, RAFT_SENDER_NEEDS_NO_ACK);
            peer->append_sent_ms = group->now_ms; /* even on failure, to delay the retry */
        }
    }
    return next_ms;
}

static void send_append(struct group *group, const struct raft_message *message) {
    const struct raft_append_entries *args = &message->append_entries;
    struct group_peer *peer = group_peer_of(group, message->server_id);
    struct group_port *port = &group->options.port;
    if (peer == NULL || args->term != raft_current_term(&group->raft) ||
        libraft_state(&group->raft) != RAFT_LEADER) {
        return; /* a held message from an earlier leadership */
    }
    if (group_has_conflict_with(group, peer)) {
        group_announce_conflict(group, peer);
        return;
    }
    /* libraft repeats entries while probing. Do not resend them while they are still queued. */
    bool repeated = peer->last_start == args->prev_log_index && peer->entries_sent_ms > 0 &&
                    port->bulk_queued(port->data, peer->id, (uint16_t)group->options.number) > 0;
    if (args->n_entries == 0 || repeated) {
        send_heartbeat(group, peer, args->prev_log_index, args->prev_log_term, 0);
        return;
    }
    queue_entries(peer, args->prev_log_index, args->n_entries);
    /* libraft counts these entries as a heartbeat, but they may wait for the disk or the link. */
    if (!append_queue_is_empty(&peer->queue) &&
        group->now_ms >= peer->append_sent_ms + group->options.heartbeat_ms) {
        send_heartbeat(group, peer, args->prev_log_index, args->prev_log_term, 0);
    }
}

/* --- all messages ----------------------------------------------------------------------------- */

void group_note_snapshot_needed(struct group *group, uint64_t to) {
    struct group_peer *peer = group_peer_of(group, to);
    if (peer != NULL && !peer->needs_snapshot) {
        peer->needs_snapshot = true;
        group->due.snapshots++;
    }
}

/* libraft answers a pre-vote with the requested term, so a candidate with an old term would never
 * learn the current one. If it also has the best log, no leader could be elected. A rejection
 * therefore carries the current term. */
static uint64_t vote_result_term(const struct group *group,
                                 const struct raft_request_vote_result *result) {
    uint64_t current = raft_current_term(&group->raft);
    bool refused = result->pre_vote && !result->vote_granted;
    return refused && result->term < current ? current : result->term;
}

/* libraft sends TimeoutNow once, after any reply from the successor, which ignores it unless it has
 * the whole log. A premature message is dropped here, and group_send_timeout_now() sends it
 * later. */
static void send_timeout_now(struct group *group, uint64_t to,
                             const struct raft_timeout_now *args) {
    if (libraft_state(&group->raft) != RAFT_LEADER ||
        args->term != raft_current_term(&group->raft) ||
        group_match_index(group, to) < group_last_index(group)) {
        return;
    }
    group_expect_successor(group, to, args->term + 1);
    struct raft_wire wire = {.kind = PEER_MESSAGE_TIMEOUT_NOW};
    wire.timeout_now.last_index = args->last_log_index;
    wire.timeout_now.last_term = args->last_log_term;
    send_plain(group, to, args->term, &wire);
}

void group_send_timeout_now(struct group *group, uint64_t to) {
    struct raft_timeout_now args = {.term = raft_current_term(&group->raft)};
    enum log_entry_kind kind;
    uint64_t term = 0;
    args.last_log_index = group_last_index(group);
    if (log_lookup(group->options.log, group->options.number, args.last_log_index, &term, &kind)) {
        args.last_log_term = term;
        send_timeout_now(group, to, &args);
    }
}

static bool is_redundant(const struct group *group,
                         const struct raft_append_entries_result *result) {
    return group->step_known_match > 0 && result->rejected == 0 &&
           result->last_log_index == group->step_known_match;
}

void group_send_message(struct group *group, const struct raft_message *message) {
    struct raft_wire wire;
    uint64_t to = message->server_id;
    switch (message->type) {
    case RAFT_APPEND_ENTRIES:
        send_append(group, message);
        return;
    case RAFT_APPEND_ENTRIES_RESULT:
        if (is_redundant(group, &message->append_entries_result)) {
            return;
        }
        wire.kind = PEER_MESSAGE_APPEND_RESULT;
        wire.append_result.rejected = message->append_entries_result.rejected;
        wire.append_result.last_index = message->append_entries_result.last_log_index;
        wire.append_result.sent_ms = group->now_ms;
        wire.append_result.heard_ms = group->leader_sent_term == message->append_entries_result.term
                                          ? group->leader_sent_ms
                                          : 0;
        send_plain(group, to, message->append_entries_result.term, &wire);
        return;
    case RAFT_REQUEST_VOTE:
        wire.kind = PEER_MESSAGE_VOTE;
        wire.vote.candidate = message->request_vote.candidate_id;
        wire.vote.last_index = message->request_vote.last_log_index;
        wire.vote.last_term = message->request_vote.last_log_term;
        wire.vote.disrupt = message->request_vote.disrupt_leader;
        wire.vote.pre_vote = message->request_vote.pre_vote;
        send_plain(group, to, message->request_vote.term, &wire);
        return;
    case RAFT_REQUEST_VOTE_RESULT:
        wire.kind = PEER_MESSAGE_VOTE_RESULT;
        wire.vote_result.granted = message->request_vote_result.vote_granted;
        wire.vote_result.pre_vote = message->request_vote_result.pre_vote;
        send_plain(group, to, vote_result_term(group, &message->request_vote_result), &wire);
        return;
    case RAFT_INSTALL_SNAPSHOT:
        group_note_snapshot_needed(group, to);
        return;
    case RAFT_TIMEOUT_NOW:
        send_timeout_now(group, to, &message->timeout_now);
        return;
    }
}
