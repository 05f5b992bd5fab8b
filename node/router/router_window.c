/* Limits this node's writes in flight to each shard, so that other projects and shards do not have
 * to wait for the whole backlog of a busy one. */
#include "base/assert.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/router/router_internal.h"

/* A byte of op.extra_bytes stands for this many copied bytes, which skip the log and the network.
 */
enum { COPY_DISCOUNT = 16 };
/* Lower estimates are not charged. */
enum { COSTLY_BYTES = 4096 };

static void note_use(struct recent_use *use, uint64_t who, uint64_t now_ms) {
    if (who != use->who) {
        use->other_ms = use->at_ms;
        use->who = who;
    }
    use->at_ms = now_ms;
}

/* Whether `who` is the only recent user. */
static bool is_sole_recent_user(const struct recent_use *use, uint64_t who, uint64_t now_ms) {
    uint64_t other_ms = use->who == who ? use->other_ms : use->at_ms;
    return other_ms == 0 || now_ms > other_ms + ROUTER_RECENT_USE_MS;
}

void router_note_shard_use(struct router *router, unsigned shard, uint64_t now_ms) {
    note_use(&router->shards, shard, now_ms);
}

uint64_t router_project_hash(const struct router *router, struct slice project) {
    return digest_bytes(router->options.boot, project);
}

void router_note_project(struct route *route, uint64_t project, uint64_t now_ms) {
    note_use(&route->projects, project, now_ms);
}

/* Returns costs->n if the project is not listed. */
static unsigned find_cost(const struct route_costs *costs, uint64_t project) {
    unsigned at = 0;
    while (at < costs->n && costs->items[at].project != project) {
        at++;
    }
    return at;
}

/* A RENAME of a few bytes can copy megabytes, which only the state machine can tell. The gateway
 * therefore charges the moving average of the project's copies. Without recent copies, it starts
 * from the most expensive write, which is often the one that stored the value. */
void router_note_cost(struct route *route, const struct job_result *result) {
    enum { COPIED_BYTES_PER_US = 128, SAMPLE_BYTES_MAX = 2 << 20, DECAY = 8, MEASURED_MS = 1000 };
    struct route_costs *costs = &route->costs;
    uint64_t sample = result->work_us * COPIED_BYTES_PER_US / COPY_DISCOUNT;
    sample = sample < SAMPLE_BYTES_MAX ? sample : SAMPLE_BYTES_MAX;
    if (sample < COSTLY_BYTES && !result->copies) {
        return;
    }
    uint64_t project = router_project_hash(route->router, result->project);
    unsigned at = find_cost(costs, project);
    if (at == costs->n) {
        if (sample < COSTLY_BYTES) {
            return;
        }
        at = at < ROUTER_COSTLY_PROJECTS ? costs->n++ : costs->evictions++ % ROUTER_COSTLY_PROJECTS;
        costs->items[at] = (struct project_cost){.project = project};
    }
    struct project_cost *cost = &costs->items[at];
    uint64_t now_ms = router_now(route->router);
    if (now_ms >= cost->measured_until_ms && sample > cost->extra_bytes) {
        cost->extra_bytes = sample;
    }
    if (result->copies) {
        cost->extra_bytes = (cost->extra_bytes * (DECAY - 1) + sample) / DECAY;
        cost->measured_until_ms = now_ms + MEASURED_MS;
    }
}

void router_estimate_apply_cost(const struct route *route, struct op *op) {
    ASSERT(!op->in_window);
    const struct route_costs *costs = &route->costs;
    /* Without a local replica, nothing would correct an old estimate. */
    unsigned at =
        op->is_write && !route->location.is_remote ? find_cost(costs, op->project) : costs->n;
    bool is_costly = at < costs->n && costs->items[at].extra_bytes >= COSTLY_BYTES &&
                     command_includes_trait(buffer_slice(&op->command), TRAIT_COPIES);
    op->extra_bytes = is_costly ? costs->items[at].extra_bytes : 0;
}

/* Even the only active project has a limit, because the next project's first write has to wait for
 * everything that is in flight. */
static bool fits_sole_project_window(const struct route *route, const struct op *op) {
    uint64_t bytes = route->window_bytes - (uint64_t)route->window_ops * FAIR_QUEUE_OP_BYTES;
    uint64_t most =
        THRESHOLD(ROUTER_WINDOW_ALONE_BYTES) / (op->extra_bytes > 0 ? COPY_DISCOUNT : 1);
    return route->window_ops < ROUTER_WINDOW_ALONE_OPS &&
           bytes + op->bytes + op->extra_bytes <= most;
}

/* Shards share the log, the links, the workers and the CPU, and the projects of a shard also share
 * its entries. A backlog in any of these delays all clients, so excess writes wait in the router.
 * Two writes are always admitted, so that a write larger than the window can proceed. */
bool router_window_admits(const struct route *route, const struct op *op) {
    const struct router *router = route->router;
    if (!op->is_write || route->window_ops < ROUTER_WINDOW_MIN_OPS ||
        route->window_bytes + fair_queue_weight(op) <= router->options.window_bytes) {
        return true;
    }
    uint64_t now_ms = router_now(router);
    return is_sole_recent_user(&router->shards, route->number, now_ms) &&
           is_sole_recent_user(&route->projects, op->project, now_ms) &&
           fits_sole_project_window(route, op);
}

void router_enter_window(struct route *route, struct op *op) {
    ASSERT(op->is_write && !op->in_window);
    op->in_window = true;
    route->window_bytes += fair_queue_weight(op);
    route->window_ops++;
}

void router_leave_window(struct route *route, struct op *op) {
    if (op->in_window) {
        ASSERT(route->window_ops > 0 && route->window_bytes >= fair_queue_weight(op));
        op->in_window = false;
        route->window_bytes -= fair_queue_weight(op);
        route->window_ops--;
    }
}
