/* How the followers of an idle shard learn that a write has committed. */
#include "node/server/server_internal.h"
#include "raft/core/messages.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

static int n_notices, n_unanswered;

static bool count_messages(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    struct raft_wire wire;
    if (message->type == PEER_MESSAGE_APPEND &&
        raft_wire_decode(message->type, message->header, &wire)) {
        n_notices += (wire.sender_flags & RAFT_SENDER_NEEDS_NO_ACK) != 0;
        n_unanswered++;
    }
    n_unanswered -= message->type == PEER_MESSAGE_APPEND_RESULT;
    return false;
}

SCENARIO(followers_apply_a_commit_notice_without_acknowledging_it) {
    enum { WRITES = 20, IN_FLIGHT_MAX = 4 };
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    settle_cluster();
    const struct node *leader = leader_of(0);
    const struct shard *led = shards_get(leader->server->shards, 0);
    const struct shard *followed = shards_get(other_node(leader->id, 0)->server->shards, 0);
    n_notices = n_unanswered = 0;
    lose_messages(count_messages);
    for (unsigned i = 0; i < WRITES; i++) {
        EXPECT_ANSWER("OK", leader->id, "SET key value");
        uint64_t commit = group_commit_index(led->group);
        run_for_ms(20);
        EXPECT(group_commit_index(followed->group) >= commit);
    }
    lose_messages(NULL);
    EXPECT(n_notices >= WRITES);
    EXPECT(n_unanswered >= n_notices - IN_FLIGHT_MAX && n_unanswered <= n_notices + IN_FLIGHT_MAX);
}
