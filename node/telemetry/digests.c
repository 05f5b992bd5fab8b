#include "node/telemetry/digests.h"

#include <inttypes.h>

#include "node/router/forward.h"
#include "os/clock.h"
#include "raft/core/quorum.h"

enum { RETAINED_DIGESTS = 64, REQUEST_INTERVAL_MS = 250, DISPUTE_MS = 10000 };
enum purpose { PURPOSE_REPLY, PURPOSE_REQUEST, PURPOSE_ANNOUNCEMENT };

struct opinion {
    uint64_t node;
    uint64_t digest;
};

struct leader_digest {
    uint64_t node;
    struct job_digest digest;
};

struct dispute {
    struct job_digest own; /* The index stays set afterwards, so that it is disputed only once. */
    struct opinion opponent;
    bool opponent_leads;
    bool opponent_knows; /* It has sent a request or a reply. */
    uint64_t began_ms;
    uint64_t requested_ms;
    unsigned n_opinions;
    struct opinion opinions[LIMIT_NODES];
};

struct digests {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    uint64_t mismatches;
    bool is_outvoted;
    struct job_digest own[LIMIT_SHARDS][RETAINED_DIGESTS];
    struct leader_digest leader[LIMIT_SHARDS][RETAINED_DIGESTS];
    struct shard_set disputed;
    struct dispute disputes[LIMIT_SHARDS];
};

struct digests *digests_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry) {
    struct digests *digests = mem_zalloc(1, sizeof *digests);
    digests->local = local;
    digests->shards = shards;
    digests->registry = registry;
    return digests;
}

uint64_t digests_mismatches(const struct digests *digests) {
    return digests->mismatches;
}

bool digests_are_outvoted(const struct digests *digests) {
    return digests->is_outvoted;
}

static unsigned digest_slot(uint64_t index) {
    return (unsigned)(index / JOB_DIGEST_EVERY % RETAINED_DIGESTS);
}

static void send_digest(const struct digests *digests, unsigned shard, uint64_t to,
                        struct job_digest digest, enum purpose purpose) {
    struct buffer header = {0};
    buffer_put_u64(&header, digest.index);
    buffer_put_u64(&header, digest.digest);
    if (purpose != PURPOSE_ANNOUNCEMENT) {
        buffer_put_u8(&header, (uint8_t)purpose);
    }
    const struct peer_message message = {
        .type = PEER_MESSAGE_DIGEST, .group = (uint16_t)shard, .header = buffer_slice(&header)};
    (void)peers_send(registry_peers(digests->registry), to, PEER_PRIORITY_NORMAL, &message);
    buffer_free(&header);
}

static void send_to_replicas(const struct digests *digests, unsigned shard,
                             struct job_digest digest, enum purpose purpose) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(shards_group(digests->shards, shard), servers);
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].id != digests->local->id) {
            send_digest(digests, shard, servers[i].id, digest, purpose);
        }
    }
}

/* ---- disputes ---- */

static void report_mismatch(struct digests *digests, unsigned shard, bool is_outvoted) {
    const struct dispute *dispute = &digests->disputes[shard];
    digests->mismatches++;
    digests->is_outvoted |= is_outvoted;
    registry_request_report(digests->registry);
    if (is_outvoted) {
        say_error(
            "replicas differ: this replica's digest does not match that of a quorum",
            "shard=%u index=%" PRIu64 " own=%" PRIx64 " other=%" PRIx64 " detail=%s", shard,
            dispute->own.index, dispute->own.digest, dispute->opponent.digest,
            "keep all data directories, replace this node (docs/runbook.md), and report a bug");
        return;
    }
    say_error("replicas differ: this replica's digest does not match the leader's; rebuild one of "
              "the two nodes from its peers",
              "shard=%u index=%" PRIu64 " own=%" PRIx64 " leader=%" PRIx64 " detail=%s", shard,
              dispute->own.index, dispute->own.digest, dispute->opponent.digest,
              "keep all data directories, replace the node that differs from the others "
              "(docs/runbook.md), and report a bug");
}

static const struct opinion *opinion_of(const struct dispute *dispute, uint64_t node) {
    for (unsigned i = 0; i < dispute->n_opinions; i++) {
        if (dispute->opinions[i].node == node) {
            return &dispute->opinions[i];
        }
    }
    return NULL;
}

static bool has_quorum(const struct digests *digests, unsigned shard, uint64_t digest) {
    uint64_t voters[LIMIT_NODES];
    unsigned n_voters = group_voters(shards_group(digests->shards, shard), voters);
    unsigned n = 0;
    for (unsigned i = 0; i < n_voters; i++) {
        const struct opinion *opinion = opinion_of(&digests->disputes[shard], voters[i]);
        n += opinion != NULL && opinion->digest == digest;
    }
    return quorum_is_reached(n, n_voters);
}

static bool is_outvoted_in(const struct digests *digests, unsigned shard) {
    const struct dispute *dispute = &digests->disputes[shard];
    for (unsigned i = 0; i < dispute->n_opinions; i++) {
        uint64_t digest = dispute->opinions[i].digest;
        if (digest != dispute->own.digest && has_quorum(digests, shard, digest)) {
            return true;
        }
    }
    return false;
}

/* Some node must report every difference. The follower does so if no digest has a quorum in time,
 * and also if the leader has not answered, because it may run a release that knows no disputes. */
static void decide(struct digests *digests, unsigned shard, bool has_timed_out) {
    const struct dispute *dispute = &digests->disputes[shard];
    if (is_outvoted_in(digests, shard)) {
        report_mismatch(digests, shard, true);
    } else if (has_quorum(digests, shard, dispute->own.digest) && dispute->opponent_knows) {
        say_warn("a peer's digest differs from that of the quorum",
                 "shard=%u node=%" PRIu64 " index=%" PRIu64 " detail=%s", shard,
                 dispute->opponent.node, dispute->own.index,
                 "this replica is correct; see that node's log and docs/runbook.md");
    } else if (!has_timed_out) {
        return;
    } else if (dispute->opponent_leads) {
        report_mismatch(digests, shard, false);
    }
    shard_set_remove(&digests->disputed, shard);
}

static void add_opinion(struct dispute *dispute, struct opinion opinion) {
    if (opinion_of(dispute, opinion.node) == NULL && dispute->n_opinions < LIMIT_NODES) {
        dispute->opinions[dispute->n_opinions++] = opinion;
    }
}

/* The request also tells the other replicas of the difference. */
static void compare(struct digests *digests, unsigned shard, uint64_t node, struct job_digest other,
                    bool is_announced) {
    const struct job_digest own = digests->own[shard][digest_slot(other.index)];
    struct dispute *dispute = &digests->disputes[shard];
    if (own.index == 0 || own.index != other.index || own.digest == other.digest ||
        shard_set_has(&digests->disputed, shard) || own.index <= dispute->own.index) {
        return;
    }
    uint64_t now_ms = clock_monotonic_ms();
    *dispute = (struct dispute){.own = own,
                                .opponent = {node, other.digest},
                                .opponent_leads = is_announced,
                                .opponent_knows = !is_announced,
                                .began_ms = now_ms,
                                .requested_ms = now_ms};
    add_opinion(dispute, (struct opinion){digests->local->id, own.digest});
    add_opinion(dispute, dispute->opponent);
    shard_set_add(&digests->disputed, shard);
    send_to_replicas(digests, shard, own, PURPOSE_REQUEST);
    decide(digests, shard, false);
}

void digests_tick(struct digests *digests, uint64_t now_ms) {
    const struct shard_set disputed = digests->disputed;
    SHARD_SET_EACH (shard, &disputed) {
        struct dispute *dispute = &digests->disputes[shard];
        if (now_ms >= dispute->began_ms + DISPUTE_MS) {
            decide(digests, shard, true);
        } else if (now_ms >= dispute->requested_ms + REQUEST_INTERVAL_MS) {
            dispute->requested_ms = now_ms;
            send_to_replicas(digests, shard, dispute->own, PURPOSE_REQUEST);
        }
    }
}

/* ---- digests of this replica and of its peers ---- */

void digests_on_applied(struct digests *digests, unsigned shard, struct job_digest digest) {
    unsigned slot = digest_slot(digest.index);
    const struct leader_digest *announced = &digests->leader[shard][slot];
    digests->own[shard][slot] = digest;
    compare(digests, shard, announced->node, announced->digest, true);
    if (shards_is_leader(digests->shards, shard)) {
        send_to_replicas(digests, shard, digest, PURPOSE_ANNOUNCEMENT);
    }
}

void digests_receive(struct digests *digests, uint64_t from, const struct peer_message *message) {
    unsigned shard = message->group;
    struct reader reader = reader_make(message->header);
    struct job_digest digest;
    digest.index = reader_u64(&reader);
    digest.digest = reader_u64(&reader);
    unsigned purpose = reader.rest.size > 0 ? reader_u8(&reader) : PURPOSE_ANNOUNCEMENT;
    if (!reader_done(&reader) || digest.index == 0) {
        return;
    }
    unsigned slot = digest_slot(digest.index);
    if (purpose == PURPOSE_ANNOUNCEMENT) {
        if (group_leader(shards_group(digests->shards, shard)) != from) {
            return;
        }
        digests->leader[shard][slot] = (struct leader_digest){from, digest};
    } else if (purpose == PURPOSE_REQUEST && digests->own[shard][slot].index == digest.index) {
        send_digest(digests, shard, from, digests->own[shard][slot], PURPOSE_REPLY);
    }
    struct dispute *dispute = &digests->disputes[shard];
    if (shard_set_has(&digests->disputed, shard) && dispute->own.index == digest.index) {
        add_opinion(dispute, (struct opinion){from, digest.digest});
        if (purpose == PURPOSE_ANNOUNCEMENT && digest.digest != dispute->own.digest) {
            dispute->opponent = (struct opinion){from, digest.digest};
            dispute->opponent_leads = true;
        }
        dispute->opponent_knows |=
            from == dispute->opponent.node && purpose != PURPOSE_ANNOUNCEMENT;
        decide(digests, shard, false);
    } else {
        compare(digests, shard, from, digest, purpose == PURPOSE_ANNOUNCEMENT);
    }
}
