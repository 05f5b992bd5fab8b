/* Decides whether a project has active neighbors. The window, the grants and the throttle all limit
 * a project only while it does.
 *
 * A project or shard is active for NEIGHBOR_ACTIVE_MS after a client's request at any gateway. The
 * time during which its shard is stalled does not count for a project, because a client that waits
 * for a reply sends nothing. */
#include "node/lsm/row/digest.h"
#include "node/router/router_internal.h"
#include "node/router/schedule/neighbors_internal.h"

enum { STALL_MS = 100 }; /* A shard is stalled if an entry is not applied within this time. */

uint64_t router_project_hash(const struct router *router, struct slice project) {
    const size_t half = sizeof(uint32_t), word = sizeof(uint64_t);
    if (project.size < half || project.size > 2 * word) {
        return digest_bytes(router->options.boot, project);
    }
    /* Two overlapping loads cover a short name. */
    const uint8_t *end = project.data + project.size;
    uint64_t first =
        project.size < word ? bytes_get_u32(project.data) : bytes_get_u64(project.data);
    uint64_t last = project.size < word ? bytes_get_u32(end - half) : bytes_get_u64(end - word);
    return digest_mix(first + router->options.boot) * (2 * project.size + 1) + last;
}

static void note_use(struct recent_use *use, uint64_t who, uint64_t now_ms) {
    if (who != use->who) {
        use->other_ms = use->at_ms;
        use->who = who;
    }
    use->at_ms = now_ms;
}

void neighbors_note(struct route *route, uint64_t project, uint64_t now_ms) {
    note_use(&route->router->shards, route->number, now_ms);
    note_use(&route->neighbors.projects, project, now_ms);
}

/* A run of one project's requests skips the check for housekeeping. */
void neighbors_note_request(struct route *route, uint64_t project, struct slice command,
                            uint64_t now_ms) {
    if ((project == route->neighbors.projects.who && route->number == route->router->shards.who) ||
        !command_is_housekeeping(command)) {
        neighbors_note(route, project, now_ms);
    }
}

/* Applied entries reveal which projects are active on other gateways. */
void neighbors_note_job(struct route *route, const struct job *job) {
    uint64_t now_ms = router_now(route->router);
    neighbors_note(route, router_project_hash(route->router, job->applied.project), now_ms);
    if (job->applied.several_projects) {
        route->neighbors.projects.other_ms = now_ms;
    }
}

static bool is_other_active(const struct recent_use *use, uint64_t who, uint64_t now_ms) {
    uint64_t other_ms = use->who == who ? use->other_ms : use->at_ms;
    return other_ms != 0 && now_ms <= other_ms + NEIGHBOR_ACTIVE_MS;
}

bool neighbors_in_shard(const struct route *route, uint64_t project) {
    return is_other_active(&route->neighbors.projects, project, router_now(route->router));
}

bool neighbors_in_node(const struct route *route, uint64_t project) {
    return neighbors_in_shard(route, project) ||
           is_other_active(&route->router->shards, route->number, router_now(route->router));
}

bool neighbors_await_entry(const struct route *route) {
    return route->applied.index < route->neighbors.index &&
           router_now(route->router) > route->neighbors.index_ms + STALL_MS;
}

static void skip_time(uint64_t *used_ms, uint64_t from_ms, uint64_t now_ms) {
    *used_ms = *used_ms == 0 ? 0 : *used_ms < from_ms ? *used_ms + (now_ms - from_ms) : now_ms;
}

void neighbors_tick(struct route *route, uint64_t now_ms) {
    struct route_neighbors *neighbors = &route->neighbors;
    uint64_t last = route->location.is_remote ? 0 : group_last_index(route->shard->group);
    if (route->applied.index >= neighbors->index || neighbors->index > last) {
        neighbors->index = last;
        neighbors->index_ms = now_ms;
    }
    if (neighbors_await_entry(route) || router_runs_long_request(route->router, route->number)) {
        skip_time(&neighbors->projects.at_ms, neighbors->tick_ms, now_ms);
        skip_time(&neighbors->projects.other_ms, neighbors->tick_ms, now_ms);
    }
    neighbors->tick_ms = now_ms;
}
