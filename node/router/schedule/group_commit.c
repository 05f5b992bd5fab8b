/* Decides when a leader proposes the writes that it has batched. */
#include "base/threshold.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/schedule/group_commit_internal.h"

/* Writes that arrive while others are in flight would wait for the same disks anyway. They are
 * batched until they are as large as those in flight, which saves messages, syncs and wakeups. The
 * deadline limits the delay with slow or distant peers. */
static uint64_t batch_deadline_ms(const struct route *route, uint64_t delay_until_ms) {
    const struct group *group = route->shard->group;
    if (route->lead.batch_commands == 0 || route->lead.gathered.n_closed > 0 ||
        !shard_is_ready(route->shard) || route->lead.batch.size >= THRESHOLD(ROUTER_ALONE)) {
        return 0;
    }
    bool follows_larger = route->lead.batch.size < route->lead.uncommitted_bytes &&
                          group_commit_index(group) < group_last_index(group);
    uint64_t until_ms = follows_larger ? route->lead.batch_deadline_ms : delay_until_ms;
    return until_ms < route->lead.batch_deadline_ms ? until_ms : route->lead.batch_deadline_ms;
}

static bool delays_group_commit(struct router *router, uint64_t now_ms) {
    const struct group *group = router->routes[router->group_commit.shard].shard->group;
    unsigned waiting = 0;
    SHARD_SET_EACH (i, &router->gathering) {
        waiting += router->routes[i].lead.batch_commands;
    }
    return commit_delay_should_wait(&router->group_commit.delay, waiting,
                                    group_commit_index(group) >= router->group_commit.index,
                                    now_ms);
}

/* Batches wait only while syncs are fast. A slow log groups the entries that arrive during a sync
 * anyway, and a batch that waits would miss the next sync of some replicas. */
uint64_t router_flush(struct router *router, uint64_t now_ms) {
    unsent_replies_flush(&router->unsent);
    if (shard_set_is_empty(&router->gathering) && router->group_commit.delay.in_flight == 0) {
        return UINT64_MAX;
    }
    bool may_wait = !log_syncs_slowly(router->options.shards[0].options.log);
    uint64_t delay_until_ms =
        may_wait && delays_group_commit(router, now_ms) ? router->group_commit.delay.until_ms : 0;
    uint64_t due_ms = UINT64_MAX;
    struct group_commit commit = {0};
    SHARD_SET_EACH (i, &router->gathering) {
        struct route *route = &router->routes[i];
        uint64_t until_ms = may_wait ? batch_deadline_ms(route, delay_until_ms) : 0;
        unsigned writes = route->lead.batch_commands;
        if (now_ms < until_ms) {
            due_ms = until_ms < due_ms ? until_ms : due_ms;
            continue;
        }
        shard_set_remove(&router->gathering, i);
        if (lead_flush(route) && writes > 0) {
            group_commit_add(&commit, writes);
            router->group_commit.shard = i;
            router->group_commit.index = group_last_index(route->shard->group);
        }
    }
    if (commit.writes > 0) {
        commit_delay_on_proposed(&router->group_commit.delay, commit, now_ms);
    }
    return due_ms;
}
