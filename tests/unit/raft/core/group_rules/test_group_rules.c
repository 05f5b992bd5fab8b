/* Drives one real group with random inputs, and compares its behavior with the rules of Raft and
 * of raft/core/group.h. The test plays all other nodes, so states that are rare in a cluster are
 * common here. The rules deliberately use none of the driver's own predicates. */
#include <string.h>

#include "base/prng.h"
#include "raft/core/group.h"
#include "raft/core/messages.h"
#include "tests/unit/raft/core/group_rules/memory_log.h"
#include "tests/unit/test.h"

enum { SELF = 1, NODES = 5, CONFIGS = 27, STEPS = 400, TERMS = 4 * STEPS, ELECTION_MS = 100 };
enum membership { VOTER, NON_VOTER, ABSENT };

static struct prng prng;
static struct log store;
static struct group *group;
static struct shard_set active_groups;
static struct payload *configs[CONFIGS];
static struct payload *command;
static unsigned run, step;

static struct {
    uint64_t now_ms;
    /* The newest leader and its log. */
    uint64_t leader, term, last, commit;
    struct log_entry entries[IMAGE_ENTRIES];
    /* The group under test. */
    struct group_options options;
    bool joining, crashed;
    uint64_t seen_commit, seen_round, newest_read, probed_round;
    bool may_grant[TERMS][NODES + 1][2]; /* by term, candidate and pre-vote */
    /* The newest replies of each node: a term, an index and a round. */
    uint64_t voted[NODES + 1], acked[NODES + 1], confirmed[NODES + 1];
    uint64_t heard_ms[NODES + 1], followed_ms[NODES + 1], match_at_connect[NODES + 1];
    uint8_t flags[NODES + 1];
    /* The newest valid time that a leader has echoed to this process, by term. */
    uint64_t started_ms, echoed_ms[TERMS];
    uint64_t contact_ms; /* when the group last started or was sent a current APPEND */
} model;

static struct {
    unsigned floor_votes, commits, reads, changes, transfers, installs, joins;
} reached;

static void require(bool holds, const char *rule, int line) {
    if (!holds) {
        fail_msg("run %u, step %u, line %d: %s", run, step, line, rule);
    }
}
#define RULE(condition) require(condition, #condition, __LINE__)

/* ---- the model ---- */

static uint64_t between(uint64_t low, uint64_t high) {
    return low + prng_below(&prng, high - low + 1);
}

static bool one_in(unsigned n) {
    return prng_below(&prng, n) == 0;
}

static uint64_t near(uint64_t value) {
    return between(value > 2 ? value - 2 : 1, value + 2);
}

static uint64_t lower(uint64_t a, uint64_t b) {
    return a < b ? a : b;
}

static uint64_t higher(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

static bool is_as_recent(struct log_position a, struct log_position b) {
    return a.term > b.term || (a.term == b.term && a.index >= b.index);
}

/* Nodes 2 and 3 always vote. Each other node has a ternary digit in a configuration's number. */
static const unsigned digit_of[NODES + 1] = {0, 1, 0, 0, 3, 9};

static enum membership membership_in(unsigned config, uint64_t node) {
    if (config == CONFIGS) {
        return ABSENT;
    }
    return digit_of[node] == 0 ? VOTER : (enum membership)(config / digit_of[node] % 3);
}

/* Truncated entries are committed, so the leader has them. */
static struct log_entry entry_of(const struct log_image *image, uint64_t index) {
    return index < image->state.first ? model.entries[index] : image->entries[index];
}

static struct log_position end_of(const struct log_image *image) {
    return (struct log_position){image->state.last, entry_of(image, image->state.last).term};
}

static bool matches_leader(const struct log_image *image, uint64_t index) {
    return index <= lower(image->state.last, model.last) &&
           entry_of(image, index).term == model.entries[index].term;
}

static uint64_t config_index_at(uint64_t index) {
    while (index > 0 && model.entries[index].kind != LOG_ENTRY_CHANGE) {
        index--;
    }
    return index;
}

static struct slice config_at(uint64_t index) {
    return index > 0 ? payload_slice(model.entries[config_index_at(index)].payload) : slice_of("");
}

/* Returns the newest configuration in the group's log, or CONFIGS if it has none. */
static unsigned own_config(void) {
    uint64_t index = store.memory.state.last;
    while (index > 0 && entry_of(&store.memory, index).kind != LOG_ENTRY_CHANGE) {
        index--;
    }
    unsigned config = 0;
    while (config < CONFIGS && configs[config] != entry_of(&store.memory, index).payload) {
        config++;
    }
    return config;
}

static bool majority_has(const uint64_t *values, uint64_t value, bool self_has) {
    unsigned config = own_config();
    int balance = 0;
    for (unsigned node = 1; node <= NODES; node++) {
        if (membership_in(config, node) == VOTER) {
            balance += (node == SELF ? self_has : values[node] >= value) ? 1 : -1;
        }
    }
    return balance > 0;
}

static bool leads(void) {
    return group_role(group) == GROUP_LEADER;
}

static bool responds(uint64_t node) {
    return model.heard_ms[node] > 0 && model.now_ms - model.heard_ms[node] < ELECTION_MS;
}

static bool is_idle(void) {
    return store.n_completed == store.n_queued;
}

static bool has_floor(void) {
    struct log_position floor = model.options.floor;
    return store.disk.state.last >= floor.index &&
           entry_of(&store.disk, floor.index).term == floor.term;
}

/* ---- rules for messages ---- */

static void check_vote_is_durable(uint64_t term, uint64_t candidate) {
    RULE(store.disk.state.term > term ||
         (store.disk.state.term == term && store.disk.state.voted_for == candidate));
}

static void check_append(const struct raft_wire *wire, const struct peer_message *message) {
    RULE(leads() && wire->term == store.disk.state.term);
    RULE(majority_has(model.followed_ms, wire->append.heard_ms, true)); /* All clocks agree. */
    RULE(wire->append.commit <= group_commit_index(group));
    RULE(wire->append.prev_term == entry_of(&store.memory, wire->append.prev_index).term);
    for (unsigned i = 0; i < wire->append.n; i++) {
        struct log_entry entry = entry_of(&store.memory, wire->append.prev_index + 1 + i);
        RULE(entry.term == wire->append.entries[i].term);
        RULE(entry.payload == message->attachments[i]);
        RULE(i == 0 || entry.kind != LOG_ENTRY_CHANGE);
    }
}

static void check_append_result(const struct raft_wire *wire) {
    RULE(wire->append_result.heard_ms == 0 || wire->append_result.heard_ms == wire->term);
    RULE(wire->term <= store.disk.state.term);
    RULE(((wire->sender_flags & RAFT_SENDER_READ_REPLICA) != 0) == model.options.reads_only);
    RULE((wire->sender_flags & RAFT_SENDER_JOINING) != 0 || (!model.joining && has_floor()));
    if (wire->append_result.rejected > 0) {
        RULE((wire->sender_flags & RAFT_SENDER_REFILLS) != 0 || has_floor());
    } else if (wire->term == model.term) {
        RULE(matches_leader(&store.disk, wire->append_result.last_index));
    }
}

static bool on_send(void *data, uint64_t to, enum peer_priority priority,
                    const struct peer_message *message) {
    (void)data;
    (void)priority;
    struct raft_wire wire;
    if (model.crashed) {
        return false;
    }
    RULE(raft_wire_decode(message->type, message->header, &wire));
    RULE(!model.options.reads_only || wire.kind == PEER_MESSAGE_APPEND_RESULT);
    switch ((enum raft_message_kind)wire.kind) {
    case PEER_MESSAGE_APPEND:
        check_append(&wire, message);
        break;
    case PEER_MESSAGE_APPEND_RESULT:
        check_append_result(&wire);
        break;
    case PEER_MESSAGE_VOTE:
        if (!wire.vote.pre_vote) {
            check_vote_is_durable(wire.term, SELF);
        }
        break;
    case PEER_MESSAGE_VOTE_RESULT:
        RULE(!wire.vote_result.granted ||
             model.may_grant[wire.term][to][wire.vote_result.pre_vote]);
        if (wire.vote_result.granted && !wire.vote_result.pre_vote) {
            check_vote_is_durable(wire.term, to);
        } else if (!wire.vote_result.granted && wire.vote_result.pre_vote) {
            RULE(wire.term >= store.disk.state.term);
        }
        break;
    case PEER_MESSAGE_TIMEOUT_NOW:
        RULE(leads() && model.acked[to] == store.memory.state.last);
        reached.transfers++;
        break;
    case PEER_MESSAGE_PROBE:
        RULE(leads());
        model.probed_round = higher(model.probed_round, wire.probe.round);
        break;
    case PEER_MESSAGE_PROBE_ACK:
        RULE(wire.term == store.disk.state.term && wire.term == store.memory.state.term);
        RULE(wire.term == wire.probe_ack.round); /* see send_probe() */
        break;
    case PEER_MESSAGE_CONFLICT:
        require(false, "logs conflict only if a node went back in time", __LINE__);
        break;
    }
    return !one_in(16);
}

/* ---- rules for the state after each input ---- */

static void check_leader(void) {
    uint64_t commit = group_commit_index(group);
    if (model.leader != SELF || model.term != group_term(group)) {
        RULE(group_term(group) > model.term && majority_has(model.voted, group_term(group), true));
        model.leader = SELF;
        model.term = group_term(group);
        memset(model.acked, 0, sizeof model.acked);
        memset(model.confirmed, 0, sizeof model.confirmed);
        memset(model.heard_ms, 0, sizeof model.heard_ms);
        memset(model.followed_ms, 0, sizeof model.followed_ms);
        memset(model.match_at_connect, 0, sizeof model.match_at_connect);
        model.probed_round = 0;
        model.seen_round = group_reads_confirmed(group);
    }
    model.last = store.memory.state.last;
    for (uint64_t index = store.memory.state.first; index <= model.last; index++) {
        model.entries[index] = store.memory.entries[index];
    }
    for (unsigned node = 2; node <= NODES; node++) {
        RULE(group_match_index(group, node) <= model.acked[node]);
        enum group_space space =
            (model.flags[node] & RAFT_SENDER_DISK_LOW) != 0 ? GROUP_SPACE_LOW : GROUP_SPACE_FINE;
        RULE(group_peer_space(group, node) == (responds(node) ? space : GROUP_SPACE_UNKNOWN));
        RULE(group_peer_is_joining(group, node) ==
             ((model.flags[node] & RAFT_SENDER_JOINING) != 0));
        RULE(!group_is_caught_up(group, node, model.now_ms) || responds(node));
    }
    if (commit > model.seen_commit) {
        RULE(model.entries[commit].term == model.term);
        RULE(majority_has(model.acked, commit, matches_leader(&store.disk, commit)));
        model.commit = higher(model.commit, commit);
        reached.commits++;
    }
    if (group_reads_confirmed(group) > model.seen_round) {
        model.seen_round = group_reads_confirmed(group);
        RULE(majority_has(model.confirmed, model.seen_round, true));
        reached.reads++;
    }
}

static void check_configuration(void) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(group, servers), config = own_config(), members = 0;
    for (unsigned i = 0; i < n; i++) {
        RULE(membership_in(config, servers[i].id) == (servers[i].voter ? VOTER : NON_VOTER));
    }
    for (unsigned node = 1; node <= NODES; node++) {
        members += membership_in(config, node) != ABSENT;
    }
    RULE(n == members);
}

/* Reads with bounded staleness rely on this time. */
static void check_contact(void) {
    struct group_contact contact;
    uint64_t at_ms = group_contact(group, &contact) ? contact.at_ms : 0;
    if (leads()) {
        RULE(majority_has(model.followed_ms, at_ms, true));
        RULE(!majority_has(model.followed_ms, at_ms + 1, true));
    } else {
        RULE(at_ms ==
             (group_role(group) == GROUP_FOLLOWER ? model.echoed_ms[group_term(group)] : 0));
    }
}

static void check_state(void) {
    uint64_t commit = group_commit_index(group);
    if (leads()) {
        check_leader();
    }
    RULE(group_term(group) == store.memory.state.term);
    RULE(commit >= model.seen_commit && commit <= model.commit);
    RULE(matches_leader(&store.memory, commit));
    check_contact();
    RULE(group_is_joining(group) == model.joining);
    RULE(has_floor() || group_is_refilling(group));
    RULE(!has_floor() || !is_idle() || !group_is_refilling(group));
    if (group_role(group) != GROUP_FOLLOWER) {
        RULE(!model.joining && has_floor() && !group_is_installing(group));
        RULE(membership_in(own_config(), SELF) == VOTER);
    }
    if (group_leader(group) != 0 && group_term(group) >= model.term) {
        RULE(group_term(group) == model.term && group_leader(group) == model.leader);
    }
    if (!group_is_installing(group)) {
        check_configuration();
    }
    if (group_has_current_config(group)) {
        RULE(!model.options.reads_only && model.entries[commit].term == group_term(group));
        group_end_joining(group);
        model.joining = false;
        reached.joins++;
    }
    bool is_reported = commit == model.seen_commit;
    for (struct group_event event; group_take_event(group, model.now_ms, &event);) {
        is_reported |= event.kind == GROUP_COMMITTED;
    }
    RULE(is_reported);
    model.seen_commit = commit;
}

/* ---- inputs ---- */

static void deliver(uint64_t from, const struct raft_wire *wire, struct payload **payloads) {
    struct buffer header = {0};
    raft_wire_encode(&header, wire);
    struct peer_message message = {.type = wire->kind,
                                   .header = buffer_slice(&header),
                                   .n_attachments = payloads != NULL ? wire->append.n : 0,
                                   .attachments = payloads};
    RULE(group_receive(group, model.now_ms, from, &message));
    buffer_free(&header);
}

static void extend_history(void) {
    if (model.leader == SELF) {
        return;
    }
    bool changes = config_index_at(model.last) <= model.commit && one_in(3);
    model.entries[++model.last] =
        (struct log_entry){model.term, changes ? LOG_ENTRY_CHANGE : LOG_ENTRY_COMMAND,
                           changes ? configs[between(0, CONFIGS - 1)] : command};
    uint64_t commit = between(model.commit, model.last);
    if (model.entries[commit].term == model.term) {
        model.commit = commit;
    }
}

static void send_append(void) {
    if (model.leader == SELF) {
        return;
    }
    struct payload *payloads[4];
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND, .term = model.term};
    uint64_t prev = one_in(4) ? between(0, model.last) : model.last;
    for (bool fits = !one_in(5); fits && !matches_leader(&store.memory, prev);) {
        prev--;
    }
    wire.append.prev_index = prev;
    wire.append.prev_term = model.entries[prev].term;
    wire.append.commit = model.commit;
    for (uint64_t i = 0, n = lower(between(0, 4), model.last - prev); i < n; i++) {
        struct log_entry entry = model.entries[prev + 1 + i];
        if (i > 0 && entry.kind == LOG_ENTRY_CHANGE) {
            break;
        }
        wire.append.entries[wire.append.n++] =
            (struct raft_wire_entry){entry.term, (uint8_t)entry.kind};
        payloads[i] = payload_ref(entry.payload);
    }
    uint64_t echo_ms = wire.append.heard_ms = near(one_in(2) ? model.now_ms : model.started_ms);
    if (echo_ms >= model.started_ms && echo_ms <= model.now_ms) {
        model.echoed_ms[wire.term] = higher(model.echoed_ms[wire.term], echo_ms);
    }
    wire.append.sent_ms = wire.term; /* Each leader has its own clock. */
    if (wire.term >= group_term(group)) {
        model.contact_ms = model.now_ms;
    }
    store.is_full = one_in(12);
    bool must_refuse = store.is_full || model.term < group_term(group) ||
                       group_is_installing(group) || !matches_leader(&store.memory, prev);
    bool must_store =
        !must_refuse && (prev >= store.memory.state.first || store.memory.state.first == 1);
    struct log_position end = end_of(&store.memory);
    deliver(model.leader, &wire, payloads);
    store.is_full = false;
    RULE(!group_is_installing(group) || group_commit_index(group) == model.seen_commit);
    RULE(!must_refuse ||
         (end.index == store.memory.state.last && end.term == end_of(&store.memory).term));
    RULE(!must_store || matches_leader(&store.memory, prev + wire.append.n));
}

static void elect_other(void) {
    model.term = higher(model.term, group_term(group)) + 1;
    model.leader = between(2, 3);
    model.last = between(model.commit, model.last);
    if (leads()) {
        send_append(); /* The model has only one leader at a time. */
    }
}

static void request_vote(void) {
    struct log_position own = end_of(&store.memory), floor = model.options.floor;
    struct log_position base = one_in(2) ? own : floor;
    struct log_position last = {.index = near(base.index)};
    struct raft_wire wire = {.kind = PEER_MESSAGE_VOTE, .term = near(group_term(group))};
    uint64_t from = between(2, NODES);
    last.term = lower(near(base.term), wire.term);
    wire.vote.candidate = from;
    wire.vote.last_index = last.index;
    wire.vote.last_term = last.term;
    wire.vote.pre_vote = one_in(2);
    wire.vote.disrupt = one_in(2);
    bool votes = !model.options.reads_only &&
                 (own.index > 0 || (model.options.may_vote_when_empty && floor.index == 0));
    RULE(group_is_installing(group) || votes == group_grants_votes(group));
    bool may_grant = votes && wire.term >= group_term(group) && is_as_recent(last, own) &&
                     is_as_recent(last, floor);
    bool has_lost_leader = membership_in(own_config(), SELF) != VOTER &&
                           model.now_ms >= model.contact_ms + ELECTION_MS;
    bool must_grant = may_grant && wire.term > group_term(group) &&
                      (wire.vote.disrupt || has_lost_leader) && !wire.vote.pre_vote &&
                      !group_is_installing(group);
    model.may_grant[wire.term][from][wire.vote.pre_vote] |= may_grant;
    reached.floor_votes += votes && is_as_recent(last, own) && !is_as_recent(last, floor);
    uint64_t term = group_term(group);
    deliver(from, &wire, NULL);
    RULE(!must_grant || (group_term(group) == wire.term && store.memory.state.voted_for == from));
    RULE(!wire.vote.pre_vote || group_term(group) == term);
}

static uint64_t current_or_old_term(void) {
    uint64_t term = higher(group_term(group), 1);
    return term > 1 && one_in(5) ? term - 1 : term;
}

static void answer_vote(void) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_VOTE_RESULT, .term = current_or_old_term()};
    uint64_t from = between(2, NODES);
    bool pre_vote =
        store.disk.state.term != wire.term || store.disk.state.voted_for != SELF || one_in(3);
    wire.term += pre_vote;
    wire.vote_result.pre_vote = pre_vote;
    wire.vote_result.granted =
        wire.term > model.term && matches_leader(&store.disk, model.commit) && !one_in(6);
    if (wire.vote_result.granted && !pre_vote) {
        model.voted[from] = higher(model.voted[from], wire.term);
    }
    deliver(from, &wire, NULL);
}

/* A leader repairs a follower that lost entries, but only if a quorum of others has them. */
static bool needs_repair(uint64_t from, const struct raft_wire *wire) {
    uint64_t matches[NODES + 1] = {0};
    for (unsigned node = 2; node <= NODES; node++) {
        matches[node] = node == from ? 0 : group_match_index(group, node);
    }
    return wire->term == model.term && wire->append_result.rejected > 0 &&
           wire->append_result.last_index < model.match_at_connect[from] &&
           majority_has(matches, model.match_at_connect[from], true);
}

static void reconnect(void) {
    uint64_t node = between(2, NODES);
    model.match_at_connect[node] = group_match_index(group, node);
    model.flags[node] &= (uint8_t)~RAFT_SENDER_STOPPING;
    group_link_up(group, model.now_ms, node);
}

static void answer_append(void) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND_RESULT, .term = current_or_old_term()};
    uint64_t from = between(2, NODES), index = lower(near(model.last), model.last);
    bool led = leads();
    wire.append_result.last_index = index;
    if (one_in(5)) {
        wire.append_result.rejected = index;
        wire.append_result.last_index = between(0, index - 1);
    } else if (wire.term == model.term) {
        model.acked[from] = higher(model.acked[from], index);
    }
    wire.append_result.sent_ms = model.now_ms;
    wire.append_result.heard_ms = model.now_ms - between(0, ELECTION_MS);
    wire.sender_flags = (uint8_t)(1u << between(0, 7) & ~(unsigned)RAFT_SENDER_REFILLS);
    enum membership membership = membership_in(own_config(), from);
    bool is_repaired = needs_repair(from, &wire);
    if (group_is_installing(group)) {
        return; /* The model does not know which configuration applies. */
    }
    if (membership != ABSENT || own_config() == CONFIGS) {
        model.flags[from] = wire.sender_flags;
    }
    if (membership != ABSENT && wire.term == model.term && !is_repaired) {
        model.heard_ms[from] = model.now_ms;
        model.followed_ms[from] = higher(model.followed_ms[from], wire.append_result.heard_ms);
    }
    deliver(from, &wire, NULL);
    RULE(leads() == (led && !(is_repaired && membership == VOTER)));
}

static void report_discarded_log(void) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND_RESULT,
                             .term = model.term,
                             .sender_flags = RAFT_SENDER_REFILLS};
    uint64_t from = between(2, NODES);
    wire.append_result.rejected = group_match_index(group, from);
    if (wire.append_result.rejected == 0) {
        return;
    }
    model.flags[from] = wire.sender_flags;
    deliver(from, &wire, NULL);
    struct group_event event;
    RULE(leads() && group_take_event(group, model.now_ms, &event) &&
         event.kind == GROUP_SNAPSHOT_NEEDED && event.node == from);
}

/* The round repeats the term, which lets on_send() tell which probe a reply confirms. */
static void send_probe(void) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_PROBE, .term = near(group_term(group))};
    wire.probe.round = wire.term;
    deliver(between(2, NODES), &wire, NULL);
}

static void answer_probe(void) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_PROBE_ACK, .term = current_or_old_term()};
    uint64_t from = between(2, NODES);
    wire.probe_ack.round = lower(near(model.probed_round), model.probed_round);
    if (wire.term == model.term) {
        model.confirmed[from] = higher(model.confirmed[from], wire.probe_ack.round);
    }
    deliver(from, &wire, NULL);
}

static void begin_read(void) {
    uint64_t round = group_request_read_index(group);
    RULE(round > model.probed_round && round > group_reads_confirmed(group) &&
         round >= model.newest_read);
    model.newest_read = round;
    group_flush_reads(group, model.now_ms);
    uint64_t confirms[NODES + 1] = {0}, node = between(1, NODES);
    confirms[node] = 1;
    RULE(group_confirm_read(group, node) == majority_has(confirms, 1, true));
}

static void send_timeout_now(void) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_TIMEOUT_NOW, .term = model.term};
    wire.timeout_now.last_index = store.memory.state.last;
    wire.timeout_now.last_term = end_of(&store.memory).term;
    if (is_idle()) { /* A leader sends it only after the last acknowledgment. */
        deliver(model.leader, &wire, NULL);
    }
}

static void propose(void) {
    uint64_t first;
    bool is_allowed = leads() && !group_is_transferring(group);
    RULE(group_propose(group, model.now_ms, &command, 1, &first) == is_allowed);
}

static void propose_config(void) {
    uint64_t node = between(1, NODES), commit = group_commit_index(group);
    unsigned config = own_config() % CONFIGS;
    config -= membership_in(config, node) * digit_of[node];
    config += (unsigned)between(VOTER, ABSENT) * digit_of[node];
    bool is_allowed =
        leads() && !group_is_transferring(group) && config_index_at(model.last) <= commit &&
        model.entries[commit].term == model.term && membership_in(config, SELF) == VOTER;
    RULE(group_propose_config(group, model.now_ms, configs[config]) == is_allowed);
    reached.changes += is_allowed;
}

static void transfer(void) {
    enum { UNFIT = RAFT_SENDER_STOPPING | RAFT_SENDER_CORRUPT | RAFT_SENDER_HALTED };
    uint64_t to = one_in(2) ? 0 : between(2, NODES);
    bool has_target = false;
    for (unsigned node = 2; node <= NODES; node++) {
        has_target |= membership_in(own_config(), node) == VOTER &&
                      (model.flags[node] & UNFIT) == 0 &&
                      (to == 0 ? responds(node) && group_match_index(group, node) > 0 : node == to);
    }
    bool is_allowed = leads() && !group_is_transferring(group) && has_target;
    RULE(group_transfer(group, model.now_ms, to) == is_allowed);
}

static void tick(void) {
    uint64_t term = group_term(group);
    model.now_ms += between(1, leads() ? ELECTION_MS / 4 : 2 * ELECTION_MS);
    (void)group_tick(group, model.now_ms);
    RULE(group_term(group) == term); /* Every timeout begins with a pre-vote. */
}

static void sync_write(void) {
    (void)memory_log_sync_one(&store);
}

static void compact(void) {
    uint64_t index = between(0, model.commit), first = store.memory.state.first;
    group_compact_log(group, model.now_ms, index, config_index_at(index), config_at(index),
                      (unsigned)between(0, 2));
    RULE(store.memory.state.first == first || index > 1);
    RULE(store.memory.state.first == first ||
         store.memory.state.first <= lower(index, model.seen_commit) + 1);
}

static void offer_snapshot(void) {
    uint64_t index = lower(near(model.commit), model.commit);
    struct snapshot_info info = {.leader_term = model.term,
                                 .index = index,
                                 .term = model.entries[index].term,
                                 .config_index = config_index_at(index),
                                 .config = config_at(index)};
    bool is_needed = model.term >= group_term(group) && !group_is_installing(group) &&
                     !matches_leader(&store.memory, index);
    if (model.leader != SELF && index > 1 &&
        group_offer_snapshot(group, model.now_ms, model.leader, &info)) {
        RULE(is_needed);
        group_install(group);
        reached.installs++;
    }
}

static void start(void) {
    struct error error;
    uint64_t applied = store.memory.state.first - 1;
    RULE(group_start(group, model.now_ms, applied, model.entries[applied].term,
                     config_index_at(applied), config_at(applied), &error) == ERROR_NONE);
    model.seen_commit = 0;
    model.contact_ms = model.started_ms = model.now_ms;
    memset(model.echoed_ms, 0, sizeof model.echoed_ms);
    memset(model.flags, 0, sizeof model.flags);
}

static void boot(void) {
    model.crashed = false;
    model.newest_read = 0;
    group = group_new(&model.options);
    if (model.joining && !model.options.reads_only) {
        group_begin_joining(group);
    }
    start();
}

static void crash(void) {
    struct log_image disk = store.disk;
    model.crashed = true;
    memory_log_sync_all(&store); /* The completions free their requests. */
    group_free(group);
    store.memory = store.disk = disk;
}

static void restart(void) {
    crash();
    boot();
}

static void discard_log(void) {
    uint64_t index = lower(near(model.commit), model.commit);
    struct log_position floor = {index, model.entries[index].term};
    bool is_allowed = !leads() && is_as_recent(floor, end_of(&store.memory)) &&
                      is_as_recent(floor, model.options.floor);
    for (unsigned i = store.n_completed; i < store.n_queued; i++) {
        is_allowed &= store.writes[i % LOG_WRITES].request == NULL;
    }
    RULE(group_may_discard_log(group, floor) == is_allowed);
    if (is_allowed) {
        model.options.floor = floor;
        group_discard_log(group, floor, NULL);
        memory_log_sync_all(&store);
        start();
    }
}

static const struct {
    void (*apply)(void);
    unsigned percent[3]; /* the chance of applying a drawn input, by enum group_role */
} inputs[] = {
    {elect_other, {15, 3, 2}},
    {extend_history, {40, 3, 20}},
    {send_append, {100, 8, 50}},
    {request_vote, {25, 8, 5}},
    {answer_vote, {5, 100, 5}},
    {answer_append, {3, 3, 100}},
    {send_probe, {10, 5, 2}},
    {answer_probe, {2, 2, 50}},
    {begin_read, {0, 0, 20}},
    {send_timeout_now, {15, 2, 0}},
    {propose, {2, 2, 20}},
    {propose_config, {2, 2, 20}},
    {transfer, {1, 1, 4}},
    {tick, {25, 8, 20}},
    {sync_write, {100, 60, 40}},
    {compact, {8, 2, 5}},
    {offer_snapshot, {8, 2, 5}},
    {reconnect, {1, 1, 8}},
    {report_discarded_log, {0, 0, 3}},
    {restart, {3, 1, 1}},
    {discard_log, {8, 2, 2}},
};

static void apply_random_input(void) {
    uint64_t i;
    do {
        i = prng_below(&prng, sizeof inputs / sizeof inputs[0]);
    } while (prng_below(&prng, 100) >= inputs[i].percent[group_role(group)]);
    if (store.n_queued - store.n_completed > LOG_WRITES / 2) {
        sync_write();
    } else {
        inputs[i].apply();
    }
}

/* ---- setup ---- */

static uint64_t queued_bytes(void *data, uint64_t to, enum peer_traffic traffic) {
    (void)data;
    (void)to;
    (void)traffic;
    return 0;
}

static uint64_t bulk_queued(void *data, uint64_t to, uint16_t number) {
    (void)data;
    (void)to;
    (void)number;
    return one_in(8);
}

static bool disk_low(void *data, unsigned number) {
    (void)data;
    (void)number;
    return false;
}

static void read_clock(void *data, unsigned number, struct group_clock *clock) {
    (void)data;
    (void)number;
    *clock = (struct group_clock){.time_ms = model.now_ms, .anchored = true};
}

static struct payload *encode_config(unsigned config) {
    static const char *const addresses[] = {"", "n1:1", "n2:1", "n3:1", "n4:1", "n5:1"};
    struct group_server servers[NODES];
    unsigned n = 0;
    for (unsigned node = 1; node <= NODES; node++) {
        if (membership_in(config, node) != ABSENT) {
            servers[n++] =
                (struct group_server){node, addresses[node], membership_in(config, node) == VOTER};
        }
    }
    return group_encode_config(servers, n);
}

/* A deposed leader fills the log past the floor's index, but not with the floor entry. */
static void refill_from_deposed_leader(void) {
    struct log_position floor = {between(2, 4), model.term + 1};
    model.options.floor = floor;
    restart();
    while (model.last < 5) {
        model.entries[++model.last] = (struct log_entry){model.term, LOG_ENTRY_COMMAND, command};
    }
    while (store.disk.state.last < model.last) {
        send_append();
        memory_log_sync_all(&store);
        check_state();
    }
    model.term = model.entries[floor.index].term = floor.term;
    model.last = model.commit = floor.index;
}

static void run_once(void) {
    memset(&model, 0, sizeof model);
    store.memory = store.disk = (struct log_image){.state.first = 1};
    model.options = (struct group_options){.self = SELF,
                                           .log = &store,
                                           .heartbeat_ms = ELECTION_MS / 10,
                                           .election_ms = ELECTION_MS,
                                           .seed = prng_next(&prng),
                                           .active_groups = &active_groups,
                                           .port = {.send = on_send,
                                                    .queued_bytes = queued_bytes,
                                                    .bulk_queued = bulk_queued,
                                                    .disk_low = disk_low,
                                                    .clock = read_clock}};
    model.options.may_vote_when_empty = one_in(2);
    model.options.reads_only = one_in(10);
    model.joining = model.options.reads_only || one_in(3);
    model.now_ms = 1000;
    model.term = model.last = model.commit = 1;
    model.entries[1] = (struct log_entry){1, LOG_ENTRY_CHANGE, configs[between(0, CONFIGS - 1)]};
    boot();
    elect_other();
    step = 0;
    if (one_in(8)) {
        refill_from_deposed_leader();
    }
    for (; step < STEPS && model.last < IMAGE_ENTRIES - 2; step++) {
        apply_random_input();
        check_state();
    }
    crash();
}

TEST(a_group_follows_the_rules_in_every_state) {
    prng_seed(&prng, tests_seed());
    store.barrier = command = payload_copy(slice_of("commands"));
    for (unsigned i = 0; i < CONFIGS; i++) {
        configs[i] = encode_config(i);
    }
    for (run = 0; run < tests_rounds(10000, 40000); run++) {
        run_once();
    }
    RULE(reached.floor_votes > 100 && reached.installs > 100 && reached.joins > 100);
    RULE(reached.commits > 100 && reached.reads > 100 && reached.changes > 100 &&
         reached.transfers > 100);
    for (unsigned i = 0; i < CONFIGS; i++) {
        RULE(configs[i]->refs == 1);
        payload_unref(configs[i]);
    }
    RULE(command->refs == 1);
    payload_unref(command);
}
