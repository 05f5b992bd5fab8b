/* Runs three real groups, copies their disks at random moments, and later restarts all of them from
 * those copies. The simulator cannot do that, because it breaks the invariants of Raft. */
#include <string.h>

#include "base/mem.h"
#include "base/prng.h"
#include "raft/core/group.h"
#include "raft/core/messages.h"
#include "tests/unit/raft/core/group_rules/memory_log.h"
#include "tests/unit/test.h"

enum { VOTERS = 3, STEP_MS = 5, TIMEOUT_MS = 100, PAYLOADS = 256, IN_FLIGHT = 256, RUNS = 300 };

struct replica {
    uint64_t id;
    struct group *group; /* NULL while the node is down */
    struct log log;
    bool has_diverged;
    struct payload *recovered_config; /* NULL unless a forced recovery has replaced its state */
    /* The entries that its state machine has applied. */
    uint64_t applied;
    struct log_entry state[IMAGE_ENTRIES];
    uint64_t applied_at_start;
    /* The copy of its disk, on which the state machine may lag. */
    struct log_image copy;
    uint64_t copy_applied;
};

struct packet {
    uint64_t from, to;
    uint8_t type;
    struct buffer header;
    unsigned n_attachments;
    struct payload *attachments[RAFT_APPEND_ENTRIES_MAX];
};

static const char *const addresses[VOTERS] = {"a:1", "b:1", "c:1"};

static struct {
    struct prng prng;
    uint64_t now_ms;
    struct shard_set active;
    struct payload *config;
    unsigned n_payloads;
    struct payload *payloads[PAYLOADS];
    struct replica replicas[VOTERS];
    unsigned n_packets;
    struct packet packets[IN_FLIGHT];
} world;

static bool chance(unsigned one_in) {
    return prng_below(&world.prng, one_in) == 0;
}

/* ---- ports ---- */

static bool send_packet(void *data, uint64_t to, enum peer_priority priority,
                        const struct peer_message *message) {
    (void)priority;
    assert_true(world.n_packets < IN_FLIGHT);
    struct packet *packet = &world.packets[world.n_packets++];
    packet->from = ((struct replica *)data)->id;
    packet->to = to;
    packet->type = message->type;
    packet->header = (struct buffer){0};
    buffer_append_slice(&packet->header, message->header);
    packet->n_attachments = message->n_attachments;
    for (unsigned i = 0; i < message->n_attachments; i++) {
        packet->attachments[i] = payload_ref(message->attachments[i]);
    }
    return true;
}

static uint64_t no_queued_bytes(void *data, uint64_t to, enum peer_traffic traffic) {
    (void)data, (void)to, (void)traffic;
    return 0;
}

static uint64_t no_bulk_messages(void *data, uint64_t to, uint16_t group) {
    (void)data, (void)to, (void)group;
    return 0;
}

static bool is_never_low(void *data, unsigned group) {
    (void)data, (void)group;
    return false;
}

static unsigned newest_revision(void *data, uint64_t node) {
    (void)data, (void)node;
    return PEER_REVISION;
}

static void read_clock(void *data, unsigned group, struct group_clock *clock) {
    (void)data, (void)group;
    *clock = (struct group_clock){0};
}

/* ---- nodes ---- */

static void start_replica(struct replica *replica) {
    const struct group_options options = {.self = replica->id,
                                          .log = &replica->log,
                                          .heartbeat_ms = TIMEOUT_MS / 5,
                                          .election_ms = TIMEOUT_MS,
                                          .seed = prng_below(&world.prng, UINT32_MAX),
                                          .active_groups = &world.active,
                                          .port = {.data = replica,
                                                   .send = send_packet,
                                                   .queued_bytes = no_queued_bytes,
                                                   .bulk_queued = no_bulk_messages,
                                                   .disk_low = is_never_low,
                                                   .peer_revision = newest_revision,
                                                   .clock = read_clock}};
    struct error error;
    replica->group = group_new(&options);
    if (group_is_blank(replica->group)) {
        group_bootstrap(replica->group, world.config, NULL);
        memory_log_sync_all(&replica->log);
    }
    uint64_t applied = replica->applied_at_start = replica->applied;
    bool is_recovered = replica->recovered_config != NULL;
    struct slice config = payload_slice(is_recovered ? replica->recovered_config : world.config);
    assert_int_equal(group_start(replica->group, world.now_ms, applied,
                                 replica->state[applied].term, is_recovered ? applied : applied > 0,
                                 applied > 0 ? config : slice_of(""), &error),
                     ERROR_NONE);
}

static void stop_replica(struct replica *replica) {
    if (replica->group != NULL) {
        memory_log_sync_all(&replica->log);
        group_free(replica->group);
        replica->group = NULL;
    }
}

static void propose(struct replica *leader) {
    uint8_t number[sizeof(uint64_t)];
    uint64_t index;
    assert_true(world.n_payloads < PAYLOADS);
    bytes_put_u64(number, world.n_payloads);
    struct payload **payload = &world.payloads[world.n_payloads++];
    *payload = payload_copy(slice_make(number, sizeof number));
    (void)group_propose(leader->group, world.now_ms, payload, 1, &index);
}

/* ---- checks ---- */

static bool is_same_entry(struct log_entry a, struct log_entry b) {
    return a.term == b.term && a.payload == b.payload;
}

static void assert_state_is_in_log(const struct replica *replica, const struct replica *owner) {
    assert_true(replica->applied <= owner->log.memory.state.last);
    for (uint64_t i = 1; i <= replica->applied; i++) {
        assert_true(is_same_entry(replica->state[i], owner->log.memory.entries[i]));
    }
}

/* A replica that applies an entry from its leader must have that leader's whole history. */
static void apply_and_check(struct replica *replica) {
    uint64_t before = replica->applied;
    while (replica->applied < group_commit_index(replica->group)) {
        replica->applied++;
        replica->state[replica->applied] = replica->log.memory.entries[replica->applied];
    }
    assert_state_is_in_log(replica, replica);
    uint64_t leader = group_leader(replica->group);
    if (replica->applied > before && leader != 0) {
        assert_state_is_in_log(replica, &world.replicas[leader - 1]);
    }
}

/* ---- running ---- */

static void deliver_packets(bool loses_some) {
    static struct packet batch[IN_FLIGHT];
    unsigned n = world.n_packets;
    memcpy(batch, world.packets, n * sizeof *batch);
    world.n_packets = 0;
    for (struct packet *packet = batch; packet < batch + n; packet++) {
        struct group *group = world.replicas[packet->to - 1].group;
        struct peer_message message = {.type = packet->type,
                                       .header = buffer_slice(&packet->header),
                                       .n_attachments = packet->n_attachments,
                                       .attachments = packet->attachments};
        if (group == NULL || (loses_some && chance(20))) {
            peer_message_release(&message);
        } else {
            assert_true(group_receive(group, world.now_ms, packet->from, &message));
        }
        buffer_free(&packet->header);
    }
}

static void step_replica(struct replica *replica, bool is_busy) {
    struct group_event event;
    memory_log_sync_all(&replica->log);
    (void)group_tick(replica->group, world.now_ms);
    while (group_take_event(replica->group, world.now_ms, &event)) {
        replica->has_diverged |= event.kind == GROUP_DIVERGED;
        /* Like a shard, a new leader begins with an entry of its own. */
        if (event.kind == GROUP_ROLE_CHANGED && group_role(replica->group) == GROUP_LEADER) {
            propose(replica);
        }
    }
    if (replica->has_diverged) {
        stop_replica(replica);
        return;
    }
    if (replica->recovered_config == NULL) {
        apply_and_check(replica);
    }
    if (is_busy && group_role(replica->group) == GROUP_LEADER) {
        if (chance(16)) {
            propose(replica);
        } else if (chance(40)) {
            (void)group_transfer(replica->group, world.now_ms, 0);
        }
    }
}

static void run_for(uint64_t duration_ms, bool is_busy) {
    for (uint64_t end_ms = world.now_ms + duration_ms; world.now_ms < end_ms;) {
        world.now_ms += STEP_MS;
        deliver_packets(is_busy);
        for (unsigned i = 0; i < VOTERS; i++) {
            if (world.replicas[i].group != NULL) {
                step_replica(&world.replicas[i], is_busy);
            }
        }
    }
}

static void run_briefly(void) {
    run_for(prng_below(&world.prng, 5 * (uint64_t)TIMEOUT_MS), true);
}

static void copy_disk(struct replica *replica) {
    replica->copy = replica->log.disk;
    uint64_t last = replica->copy.state.last;
    uint64_t applied = replica->applied < last ? replica->applied : last;
    replica->copy_applied = chance(2) ? applied : prng_below(&world.prng, applied + 1);
}

static void stop_all(void) {
    for (unsigned i = 0; i < VOTERS; i++) {
        stop_replica(&world.replicas[i]);
    }
    deliver_packets(false);
}

static void begin_world(unsigned run) {
    struct group_server servers[VOTERS];
    memset(&world, 0, sizeof world);
    prng_seed(&world.prng, run);
    world.now_ms = 1000;
    for (unsigned i = 0; i < VOTERS; i++) {
        servers[i] = (struct group_server){.id = i + 1, .address = addresses[i], .voter = true};
    }
    world.config = group_encode_config(servers, VOTERS);
    world.payloads[world.n_payloads++] = payload_copy(slice_of("barrier."));
    for (unsigned i = 0; i < VOTERS; i++) {
        world.replicas[i].id = i + 1;
        world.replicas[i].log.memory.state.first = 1;
        world.replicas[i].log.barrier = world.payloads[0];
        start_replica(&world.replicas[i]);
    }
    run_for(3 * (uint64_t)TIMEOUT_MS, true);
}

static void end_world(void) {
    stop_all();
    for (unsigned i = 0; i < world.n_payloads; i++) {
        payload_unref(world.payloads[i]);
    }
    payload_unref(world.config);
}

/* Returns the number of replicas that have stopped. The others must serve one history. */
static unsigned check_outcome(void) {
    const struct replica *first = NULL;
    unsigned n_diverged = 0;
    for (const struct replica *replica = world.replicas; replica < world.replicas + VOTERS;
         replica++) {
        n_diverged += replica->has_diverged;
        if (!replica->has_diverged) {
            first = first != NULL ? first : replica;
            assert_true(replica->applied > replica->applied_at_start);
            assert_int_equal(replica->applied, first->log.memory.state.last);
            assert_state_is_in_log(replica, first);
        }
    }
    return n_diverged;
}

static unsigned restore_from_copies(unsigned run, bool are_simultaneous) {
    begin_world(run);
    for (unsigned i = 0; i < VOTERS; i++) {
        if (i == 0 || !are_simultaneous) {
            run_briefly();
        }
        copy_disk(&world.replicas[i]);
    }
    stop_all();
    unsigned first = (unsigned)prng_below(&world.prng, VOTERS);
    for (unsigned i = 0; i < VOTERS; i++) {
        struct replica *replica = &world.replicas[(first + i) % VOTERS];
        replica->log.memory = replica->log.disk = replica->copy;
        replica->applied = replica->copy_applied;
        start_replica(replica);
        run_briefly();
    }
    run_for(30 * (uint64_t)TIMEOUT_MS, false);
    unsigned n_diverged = check_outcome();
    end_world();
    return n_diverged;
}

TEST(disks_that_were_copied_at_one_moment_never_diverge) {
    for (unsigned run = 0; run < RUNS; run++) {
        assert_int_equal(restore_from_copies(run, true), 0);
    }
}

TEST(after_any_restore_a_majority_serves_one_history) {
    unsigned n_runs_with_divergence = 0;
    for (unsigned run = 0; run < RUNS; run++) {
        unsigned n_diverged = restore_from_copies(run, false);
        assert_true(n_diverged <= 1);
        n_runs_with_divergence += n_diverged;
    }
    assert_true(n_runs_with_divergence > RUNS / 20);
}

/* Until they have installed its snapshot, the other replicas are a quorum of the old voters. */
TEST(superseded_replicas_neither_stop_nor_depose_a_recovered_one) {
    enum { RECOVERY_INDEX = 100 };
    struct group_server servers[VOTERS];
    for (unsigned i = 0; i < VOTERS; i++) {
        servers[i] = (struct group_server){.id = i + 1, .address = addresses[i], .voter = i == 0};
    }
    for (unsigned run = 0; run < RUNS / 10; run++) {
        begin_world(run);
        struct replica *recovered = &world.replicas[0];
        stop_replica(recovered);
        run_for(10 * (uint64_t)TIMEOUT_MS, false);
        /* The others reach the term in which the recovered replica starts, or a later one. */
        uint64_t term = recovered->log.memory.state.term;
        while (group_term(world.replicas[1].group) < term + 1 + run % 3) {
            run_briefly();
        }
        recovered->recovered_config = group_encode_config(servers, VOTERS);
        recovered->applied = RECOVERY_INDEX;
        recovered->state[RECOVERY_INDEX].term = term;
        start_replica(recovered);
        run_for(30 * (uint64_t)TIMEOUT_MS, false);
        for (unsigned i = 0; i < VOTERS; i++) {
            assert_false(world.replicas[i].has_diverged);
            assert_int_equal(group_leader(world.replicas[i].group), recovered->id);
        }
        payload_unref(recovered->recovered_config);
        end_world();
    }
}
