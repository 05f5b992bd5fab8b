/* Decides whether the leader has the disk space, memory and feature level for an operation. The
 * operation itself has been validated by then (node/machine/codec/admission.h). */
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/reserve.h"
#include "node/router/router_admission_internal.h"
#include "node/router/router_internal.h"

static enum stranding stranding(const struct route *route) {
    return workers_stranding(route->shard->options.workers, route->number);
}

/* A write that adds no data still adds tombstones and rewritten rows to a memtable, and a large one
 * can add a whole budget. A clear behind such a write could not be applied. */
static bool would_strand_too_much(const struct route *route, struct slice command) {
    if (command_is(command, COMMAND_GRANT_CREDIT)) {
        return stranding(route) != STRANDING_TOLERATED &&
               (command_view(command).flags & COMMAND_FLAG_LARGE) != 0;
    }
    return shard_accepts_only_clears(route->shard) && !stranding_exempts(command);
}

static bool refuses_growth(const struct route *route, bool grows) {
    struct router_port *port = &route->router->options.port;
    if (!log_has_space(route->shard->options.log) || group_needs_full_voter(route->shard->group)) {
        return true;
    }
    return grows &&
           (port->disk_is_low(port->data, route->number) ||
            stranding(route) != STRANDING_TOLERATED || shard_cannot_write_files(route->shard) ||
            !group_quorum_has_space(route->shard->group));
}

static bool fits_reserve(const struct route *route, size_t size) {
    const struct machine_state *state = &route->shard->state;
    const struct disk_reserve *reserve = &route->lead.reserve;
    uint64_t admitted = reserve->index == state->applied_index ? reserve->admitted_bytes : 0;
    return state->used_bytes + admitted + size <= reserve->ceiling;
}

/* The ceiling is relative to the usage before the first pop, so each pop makes room for the record
 * of its job, however large that is. */
static bool use_reserve(struct route *route, struct slice bytes) {
    enum { RESERVE_BYTES = 1 << 20 };
    const struct machine_state *state = &route->shard->state;
    const struct command command = command_view(bytes);
    struct disk_reserve *reserve = &route->lead.reserve;
    if (reserve->ceiling == 0) {
        reserve->ceiling = state->used_bytes + RESERVE_BYTES;
    }
    if (reserve->index != state->applied_index) {
        reserve->index = state->applied_index;
        reserve->admitted_bytes = 0;
    }
    if (reserve_worker_write(&command) == WORKER_UNRELATED || !fits_reserve(route, bytes.size)) {
        return false;
    }
    reserve->admitted_bytes += bytes.size;
    return true;
}

/* The awaited index stays fixed, because a busy leader never catches up entirely. A wait delays the
 * gateway's other requests too, so it is short, and is not repeated soon if it has made no room. */
bool lead_awaits_pop(struct route *route, uint64_t gateway, struct slice bytes) {
    enum { WAIT_MAX_MS = 1000, REPEAT_AFTER_MS = 5000 };
    struct disk_reserve *reserve = &route->lead.reserve;
    if (reserve->ceiling == 0 || refuses_growth(route, false)) {
        return false;
    }
    const struct command command = command_view(bytes);
    if (reserve_worker_write(&command) != WORKER_RECORDS_JOB) {
        return false;
    }
    struct pop_wait *wait = &reserve->waits[gateway % ROUTER_GATEWAY_SLOTS];
    uint64_t now_ms = router_now(route->router);
    if (fits_reserve(route, bytes.size)) {
        wait->index = 0;
    } else if (wait->index == 0 || now_ms >= wait->since_ms + REPEAT_AFTER_MS) {
        *wait = (struct pop_wait){group_commit_index(route->shard->group), now_ms};
    }
    return route->shard->state.applied_index < wait->index && now_ms < wait->since_ms + WAIT_MAX_MS;
}

/* A nearly full disk still accepts deletions and clears, and the writes that drain a queue. */
bool lead_lacks_space(struct route *route, struct slice command, bool may_use_reserve) {
    if (!refuses_growth(route, true)) {
        route->lead.reserve.ceiling = 0;
        return false;
    }
    if (would_strand_too_much(route, command)) {
        return true;
    }
    bool has_reserve = may_use_reserve && use_reserve(route, command);
    return refuses_growth(route, !has_reserve && command_includes_trait(command, TRAIT_GROWS));
}

void lead_set_no_space(struct result *result) {
    result_set_error(result, ERROR_NOSPACE,
                     "the disk of this shard's leader or of a replica that its quorum needs is "
                     "nearly full; this attempt had no effect");
}

/* A gateway can learn of a new level before this shard has applied it. Each word has a length
 * prefix, so only large writes need decoding. */
bool lead_lacks_level(const struct route *route, struct slice bytes) {
    struct command command;
    return bytes.size > LIMIT_RESP_ARGS && route->shard->state.level < MACHINE_LEVEL_6 &&
           command_decode(bytes, &command, NULL) == ERROR_NONE && command.is_long;
}

bool router_refuses_script(const struct router *router, unsigned shard, bool grows,
                           struct result *result) {
    if (!refuses_growth(&router->routes[shard], grows)) {
        return false;
    }
    lead_set_no_space(result);
    return true;
}

int64_t *router_script_reserve_used(struct router *router, unsigned shard) {
    return &router->routes[shard].lead.reserve.script_bytes;
}

static bool only_clears(struct slice command) {
    return command_includes_trait(command, TRAIT_CLEARS) &&
           !command_includes_trait(command, TRAIT_GROWS);
}

static bool is_spared(const struct router_port *port, struct slice project, size_t size) {
    return port->is_spared != NULL && port->is_spared(port->data, project_owner(project), size);
}

bool router_lacks_memory_for_script(const struct router *router, struct slice project,
                                    size_t size) {
    const struct router_port *port = &router->options.port;
    enum memory_level level = port->memory(port->data);
    return level >= MEMORY_NO_READS_OR_WRITES ||
           (level >= MEMORY_NO_WRITES && !is_spared(port, project, size));
}

/* Under memory pressure, a forwarded operation fails immediately, as a local one does. Fences are
 * exempt, because they are tiny and resolve unknown outcomes. */
bool lead_lacks_memory(const struct route *route, const struct forward *forward) {
    const struct router_port *port = &route->router->options.port;
    if ((forward->flags & FORWARD_FENCE) != 0) {
        return false;
    }
    enum memory_level level = port->memory(port->data);
    return level >= MEMORY_NO_READS_OR_WRITES ||
           (level >= MEMORY_NO_WRITES && (forward->flags & FORWARD_WRITE) != 0 &&
            !only_clears(forward->command) &&
            !is_spared(port, command_view(forward->command).project, forward->command.size));
}
