/* Tracks scripts at their shard's leader. Each shard has a second route for scripts, with its own
 * order, fences and deadlines, so that a slow script delays no other write.
 *
 * An accepted script is not in the log yet, and its gateway may conclude from a later term or a
 * fence that it never will be. Tickets guarantee that conclusion: both events invalidate the
 * earlier tickets, and a script is proposed only with a valid one. */
#include "node/router/router_internal.h"

#include "base/mem.h"
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/router_scripts_internal.h"
#include "node/router/schedule/throttle_internal.h"

struct taken {
    struct list_node link;
    struct router_script script;
};

void lead_take_script(struct route *route, struct gateway_request_id request_id,
                      const struct forward *forward) {
    struct taken *taken = mem_zalloc(1, sizeof *taken);
    taken->script.request_id = request_id;
    taken->script.shard = route->number;
    taken->script.ticket = ++route->scripts.tickets;
    taken->script.term = forward->term;
    taken->script.series = forward->series;
    buffer_append_slice(&taken->script.command, forward->command);
    list_push(&route->scripts.queue, &taken->link);
    shard_set_add(&route->router->with_scripts, route->number);
}

static bool take_from(struct route *route, struct router_script *script) {
    struct list_node *first = list_first(&route->scripts.queue);
    if (first == NULL) {
        return false;
    }
    struct taken *taken = LIST_ENTRY(first, struct taken, link);
    list_remove(&taken->link);
    *script = taken->script;
    mem_free(taken);
    return true;
}

bool router_take_script(struct router *router, struct router_script *script) {
    SHARD_SET_EACH (i, &router->with_scripts) {
        if (take_from(router_route(router, i, true), script)) {
            return true;
        }
        shard_set_remove(&router->with_scripts, i);
    }
    return false;
}

void lead_drop_scripts(struct route *route) {
    struct router_script script;
    while (take_from(route, &script)) {
        buffer_free(&script.command);
    }
    route->scripts.valid_from = route->scripts.tickets + 1;
    route->scripts.n_fenced = 0;
    route->scripts.lost.size = 0;
}

void lead_fence_scripts(struct route *route, uint64_t node) {
    unsigned i = 0;
    while (i < route->scripts.n_fenced && route->scripts.fenced[i].node != node) {
        i++;
    }
    if (i == LIMIT_NODES) {
        lead_drop_scripts(route); /* Former members fill the table. Invalidating all is safe. */
        i = 0;
    }
    route->scripts.n_fenced = i == route->scripts.n_fenced ? i + 1 : route->scripts.n_fenced;
    route->scripts.fenced[i].node = node;
    route->scripts.fenced[i].valid_from = route->scripts.tickets + 1;
}

bool router_wants_script(const struct router *router, const struct router_script *script) {
    const struct route *route = router_route(router, script->shard, true);
    bool wanted = script->ticket >= route->scripts.valid_from;
    for (unsigned i = 0; i < route->scripts.n_fenced; i++) {
        wanted = wanted && (route->scripts.fenced[i].node != script->request_id.node ||
                            script->ticket >= route->scripts.fenced[i].valid_from);
    }
    return wanted;
}

void lead_record_lost_script(struct route *route, struct gateway_request_id request_id) {
    struct buffer *lost = &router_route(route->router, route->number, true)->scripts.lost;
    shard_set_add(&route->router->with_lost_scripts, route->number);
    buffer_append(lost, &request_id, sizeof request_id);
}

bool router_take_lost_script(struct router *router, struct gateway_request_id *request_id) {
    SHARD_SET_EACH (i, &router->with_lost_scripts) {
        struct buffer *lost = &router_route(router, i, true)->scripts.lost;
        if (lost->size > 0) {
            lost->size -= sizeof *request_id;
            memcpy(request_id, lost->data + lost->size, sizeof *request_id);
            return true;
        }
        shard_set_remove(&router->with_lost_scripts, i);
    }
    return false;
}

bool router_supports_scripts(const struct router *router, unsigned shard) {
    return route_supports_scripts(&router->routes[shard]);
}

static struct shard *nearest_shard(const struct router *router, unsigned shard) {
    return router->routes[router->routes[shard].location.is_remote ? 0 : shard].shard;
}

unsigned router_level(const struct router *router, unsigned shard) {
    return nearest_shard(router, shard)->state.level;
}

const struct machine_state *router_local_state(const struct router *router, unsigned shard) {
    const struct route *route = &router->routes[shard];
    return route->location.is_remote ? NULL : &route->shard->state;
}

uint64_t router_time_ms(const struct router *router, unsigned shard) {
    return shard_time_ms(nearest_shard(router, shard));
}

uint64_t router_committed(const struct router *router, unsigned shard) {
    return group_commit_index(router->routes[shard].shard->group);
}

uint64_t router_applied(const struct router *router, unsigned shard) {
    return router_route(router, shard, true)->applied.index;
}

static struct forward forward_of_script(const struct router_script *script) {
    return (struct forward){.term = script->term,
                            .series = script->series,
                            .boot = script->request_id.boot,
                            .sequence = script->request_id.sequence};
}

/* Returns NULL unless a client of this node still waits for the script. */
static struct op *local_op_of(const struct router *router, const struct router_script *script) {
    const struct gateway_request_id *id = &script->request_id;
    struct op *op = router_find(router, id->sequence);
    bool is_local = id->node == router->options.self && id->boot == router->options.boot;
    return is_local && op != NULL && op->submission.is_script ? op : NULL;
}

uint64_t router_renewal_ms(const struct router *router) {
    enum { RENEWAL_MS = 250 };
    uint64_t part_ms = router->options.request_timeout_ms / 8;
    return part_ms < RENEWAL_MS ? part_ms : RENEWAL_MS;
}

void router_renew_script(struct router *router, const struct router_script *script) {
    struct route *route = router_route(router, script->shard, true);
    struct op *op = local_op_of(router, script);
    if (!router_wants_script(router, script)) {
        return;
    }
    struct slice project = command_project(buffer_slice(&script->command));
    enum wait_reason reason = throttle_delays_scripts(&router->routes[script->shard], project)
                                  ? WAIT_THROTTLE
                                  : WAIT_SCRIPT;
    if (script->request_id.node != router->options.self) {
        const struct forward attempt = forward_of_script(script);
        lead_reply_held(route, script->request_id.node, &attempt, reason);
    } else if (op != NULL && op->routing.state == OP_PROPOSED && op->shard == script->shard) {
        router_note_held(route, op, reason);
    }
}

void router_report_script_time(struct router *router, const struct router_script *script,
                               uint32_t cpu_ms) {
    struct op *op = local_op_of(router, script);
    if (script->request_id.node != router->options.self) {
        const struct forward attempt = forward_of_script(script);
        lead_reply_script_time(router_route(router, script->shard, true), script->request_id.node,
                               &attempt, cpu_ms);
    } else if (op != NULL) {
        op->run.script_cpu_ms = cpu_ms;
    }
}

void router_answer_script(struct router *router, const struct router_script *script,
                          struct result *result) {
    struct op *op = local_op_of(router, script);
    if (!router_wants_script(router, script)) {
        return; /* the next attempt may have an effect */
    }
    if (script->request_id.node != router->options.self) {
        const struct forward attempt = forward_of_script(script);
        lead_reply_without_effect(&router->routes[script->shard], script->request_id.node, &attempt,
                                  result);
    } else if (op != NULL) {
        op->run.seen_index = router_applied(router, script->shard);
        router_finish(router, op, result);
    }
}
