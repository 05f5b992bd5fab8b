#include "node/telemetry/digests.h"

#include <inttypes.h>

#include "node/router/forward.h"

enum { RETAINED_DIGESTS = 64 };

struct digests {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    uint64_t mismatches;
    struct job_digest own[LIMIT_SHARDS][RETAINED_DIGESTS];
    struct job_digest leader[LIMIT_SHARDS][RETAINED_DIGESTS];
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

static void compare(struct digests *digests, unsigned shard, const struct job_digest *own,
                    const struct job_digest *leader) {
    if (own->index == 0 || own->index != leader->index || own->digest == leader->digest) {
        return;
    }
    digests->mismatches++;
    say_error("replicas differ: this replica's digest does not match the leader's; rebuild one of "
              "the two nodes from its peers",
              "shard=%u index=%" PRIu64 " own=%" PRIx64 " leader=%" PRIx64 " detail=%s", shard,
              own->index, own->digest, leader->digest,
              "keep all data directories, replace the node that differs from the others "
              "(docs/runbook.md), and report a bug");
}

static unsigned digest_slot(uint64_t index) {
    return (unsigned)(index / JOB_DIGEST_EVERY % RETAINED_DIGESTS);
}

void digests_on_applied(struct digests *digests, unsigned shard, struct job_digest digest) {
    unsigned slot = digest_slot(digest.index);
    digests->own[shard][slot] = digest;
    compare(digests, shard, &digest, &digests->leader[shard][slot]);
    if (!shards_is_leader(digests->shards, shard)) {
        return;
    }
    struct buffer header = {0};
    buffer_put_u64(&header, digest.index);
    buffer_put_u64(&header, digest.digest);
    struct peer_message message = {
        .type = PEER_MESSAGE_DIGEST, .group = (uint16_t)shard, .header = buffer_slice(&header)};
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(shards_group(digests->shards, shard), servers);
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].id != digests->local->id) {
            (void)peers_send(registry_peers(digests->registry), servers[i].id, PEER_PRIORITY_NORMAL,
                             &message);
        }
    }
    buffer_free(&header);
}

void digests_receive(struct digests *digests, uint64_t from, const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    struct job_digest digest;
    digest.index = reader_u64(&reader);
    digest.digest = reader_u64(&reader);
    if (!reader_done(&reader) ||
        group_leader(shards_group(digests->shards, message->group)) != from) {
        return;
    }
    unsigned slot = digest_slot(digest.index);
    digests->leader[message->group][slot] = digest;
    compare(digests, message->group, &digests->own[message->group][slot], &digest);
}
