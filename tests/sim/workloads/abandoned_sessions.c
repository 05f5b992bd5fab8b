#include "tests/sim/workloads/abandoned_sessions.h"

#include "base/fair_share.h"
#include "base/threshold.h"
#include "node/server/server_internal.h"
#include "tests/sim/cluster.h"
#include "tests/sim/platform/kernel.h"
#include "tests/sim/thresholds.h"

static bool have_faults_ended;

/* Whether the shard has so many sessions that their number alone can exceed a payer's share. */
static bool is_full_of_sessions(const struct machine_state *state) {
    enum { IDLE_SESSION_BYTES = 1056 }; /* see capped_footprint() */
    uint64_t limit = threshold_value("once_bytes", UINT64_MAX);
    uint64_t most = state->sessions * IDLE_SESSION_BYTES;
    most = most < state->session_memory_bytes ? most : state->session_memory_bytes;
    return most > fair_share(limit, state->session_memory_bytes);
}

static bool some_shard_is_full(void) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        const struct server *server = cluster_node(id)->server;
        for (unsigned k = 0; server != NULL && k < shards_count(server->shards); k++) {
            if (is_full_of_sessions(&shards_get(server->shards, k)->state)) {
                return true;
            }
        }
    }
    return false;
}

void abandoned_sessions_end_faults(void) {
    have_faults_ended = true;
}

void abandoned_sessions_on_reply(const struct reply_value *reply) {
    if (have_faults_ended && reply_asks_for_done(reply) && some_shard_is_full()) {
        cover("limits that abandoned sessions have filled");
        thresholds_restore("once_bytes");
    }
}
