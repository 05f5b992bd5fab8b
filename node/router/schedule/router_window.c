/* Limits this node's writes in flight to each shard, so that other projects and shards do not have
 * to wait for the whole backlog of a busy one. */
#include "base/assert.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/router/router_internal.h"

static void note_use(struct recent_use *use, uint64_t who, uint64_t now_ms) {
    if (who != use->who) {
        use->other_ms = use->at_ms;
        use->who = who;
    }
    use->at_ms = now_ms;
}

static uint64_t last_use_by_another(const struct recent_use *use, uint64_t who) {
    return use->who == who ? use->other_ms : use->at_ms;
}

/* Whether `who` is the only recent user. */
static bool is_sole_recent_user(const struct recent_use *use, uint64_t who, uint64_t now_ms) {
    uint64_t other_ms = last_use_by_another(use, who);
    return other_ms == 0 || now_ms > other_ms + ROUTER_RECENT_USE_MS;
}

void router_note_shard_use(struct router *router, unsigned shard, uint64_t now_ms) {
    note_use(&router->shards, shard, now_ms);
}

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

void router_note_project(struct route *route, uint64_t project, uint64_t now_ms) {
    note_use(&route->projects, project, now_ms);
}

/* Not inlined, so that a run of one project's requests needs no stack frame. */
__attribute__((noinline)) static void note_other_project(struct recent_use *projects,
                                                         uint64_t project, struct slice command,
                                                         uint64_t now_ms) {
    if (!command_is_housekeeping(command)) {
        note_use(projects, project, now_ms);
    }
}

void router_note_request(struct router *router, unsigned shard, uint64_t project,
                         struct slice command, uint64_t now_ms) {
    struct recent_use *projects = &router->routes[shard].projects;
    note_use(&router->shards, shard, now_ms);
    if (project == projects->who) {
        projects->at_ms = now_ms;
    } else {
        note_other_project(projects, project, command, now_ms);
    }
}

uint64_t router_other_project_ms(const struct route *route, uint64_t project) {
    return last_use_by_another(&route->projects, project);
}

bool router_is_sole_project(const struct route *route, uint64_t project) {
    uint64_t now_ms = router_now(route->router);
    return is_sole_recent_user(&route->router->shards, route->number, now_ms) &&
           is_sole_recent_user(&route->projects, project, now_ms);
}

/* Even the only active project has a limit, because the next project's first write has to wait for
 * everything that is in flight. */
static bool fits_sole_project_window(const struct route *route, const struct op *op) {
    uint64_t bytes = route->window.bytes - (uint64_t)route->window.ops * FAIR_QUEUE_OP_BYTES;
    return route->window.ops < ROUTER_WINDOW_ALONE_OPS &&
           bytes + op->bytes <= THRESHOLD(ROUTER_WINDOW_ALONE_BYTES);
}

/* Shards share the log, the links, the workers and the CPU, and the projects of a shard also share
 * its entries. A backlog in any of these delays all clients, so excess writes wait in the router.
 * Two writes are always admitted, so that a write larger than the window can proceed. */
bool router_window_admits(const struct route *route, const struct op *op) {
    const struct router *router = route->router;
    if (!op->is_write || route->window.ops < ROUTER_WINDOW_MIN_OPS ||
        route->window.bytes + fair_queue_weight(op) <= router->options.window_bytes) {
        return true;
    }
    return router_is_sole_project(route, op->project) && fits_sole_project_window(route, op);
}

void router_enter_window(struct route *route, struct op *op) {
    ASSERT(op->is_write && !op->in_window);
    op->in_window = true;
    route->window.bytes += fair_queue_weight(op);
    route->window.ops++;
}

void router_leave_window(struct route *route, struct op *op) {
    if (op->in_window) {
        ASSERT(route->window.ops > 0 && route->window.bytes >= fair_queue_weight(op));
        op->in_window = false;
        route->window.bytes -= fair_queue_weight(op);
        route->window.ops--;
    }
}
