#include "tests/sim/checks/idle.h"

#include "node/replica/shard_internal.h"
#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/scenario.h"

/* Each function returns the first of its conditions that does not hold, or NULL. */
#define REQUIRE(condition)                                                                         \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            return #condition;                                                                     \
        }                                                                                          \
    } while (0)

static const char *check_replica(const struct server *server, unsigned k) {
    const struct shard *shard = shards_get(server->shards, k);
    uint64_t now_ms = host_monotonic_ns(host_get(server->local.id)) / SIM_MS;
    REQUIRE(shard_snapshot_pins(shard) == 0);
    REQUIRE(!shard_is_fetching(shard) && !shard_is_applying(shard) && !shard_has_results(shard));
    REQUIRE(!shard->is_replacing && shard->install == NULL && !group_is_installing(shard->group));
    REQUIRE(!shard_is_flushing(shard) && !shard_is_compacting(shard) && !shard->is_scrubbing);
    REQUIRE(!shard_is_making_child(shard) && !shard_awaits_child(shard));
    REQUIRE(shard->recovery.step == RECOVERY_NONE && shard->options.replay->on_trial == NULL);
    REQUIRE(!shard_cannot_write_files(shard) && !shard->state.is_full);
    REQUIRE(!shard_is_ready(shard) ||
            !shard_may_need_purge(shard, cluster_time_estimate(&shard->clock, now_ms)));
    REQUIRE(shard_snapshot_hold(shard).until_ms != UINT64_MAX);
    REQUIRE(!group_is_transferring(shard->group) && !group_declines_entries(shard->group));
    return NULL;
}

static const char *check_route(const struct route *route) {
    REQUIRE(route->lead.uncommitted_bytes == 0 && route->lead.gathered.n_remotes == 0);
    REQUIRE(route->lead.read_jobs == 0 && !route->local.has_job);
    REQUIRE(list_empty(&route->lead.holds) && list_empty(&route->scripts.queue));
    REQUIRE(route->queues.by_project.count == 0);
    return NULL;
}

static const char *check_shard(const struct server *server, unsigned k) {
    const struct snapshot_progress transfer =
        snapshot_streams_progress(server->streams, (uint16_t)k);
    REQUIRE(!transfer.sending && !transfer.receiving);
    const char *failed = check_replica(server, k);
    failed = failed != NULL ? failed : check_route(router_route(server->router, k, false));
    return failed != NULL ? failed : check_route(router_route(server->router, k, true));
}

static const char *check_node(const struct server *server) {
    REQUIRE(server->router->stats.inflight == 0 && server->router->forwarded_reads == 0);
    for (unsigned peer = 1; peer <= cluster_options()->n_nodes; peer++) {
        REQUIRE(peers_queued_bytes(server->peers, peer) == 0);
    }
    const char *failed = NULL;
    for (unsigned k = 0; k < shards_count(server->shards) && failed == NULL; k++) {
        failed = check_shard(server, k);
    }
    return failed;
}

void idle_await(void) {
    uint64_t deadline = kernel_now() + 120 * SIM_S;
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        const struct node *node = cluster_node(id);
        const char *failed;
        while (node->member && node->server != NULL &&
               (failed = check_node(node->server)) != NULL) {
            if (kernel_now() >= deadline) {
                sim_fail("IDLE node %u never returns to %s", id, failed);
            }
            run_for_ms(7);
        }
    }
}
