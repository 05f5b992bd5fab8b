/* Lets a gateway learn the result of a blocking pop long after its timeout. Only feature level 5
 * needs this; see node/sessions/blocking/legacy_pops.h. */
#include "node/router/router_internal.h"

/* See op.on_overdue. A write in doubt holds back later operations, so the extensions end soon
 * after those could succeed. */
bool legacy_extend_deadline(struct route *route, struct op *op, uint64_t now_ms) {
    enum { EXTENSIONS_MAX = 3 };
    if (op->on_overdue == NULL || (op->state != OP_PROPOSED && op->state != OP_FORWARDED)) {
        return false;
    }
    op->extensions = route_reaches_leader(route) ? (uint8_t)(op->extensions + 1) : 0;
    if (op->extensions > EXTENSIONS_MAX) {
        return false;
    }
    op->deadline_ms = now_ms + route->router->options.request_timeout_ms;
    router_leave_window(route, op); /* or later operations would report an overload */
    op->on_overdue(op);
    return true;
}

/* These replies precede the snapshot or recall that would make the gateway give up on its pops. */
void legacy_resend_pops(struct router *router, uint64_t node) {
    const struct list_node *pops = recent_pops_of(router->recent_pops, node);
    if (pops == NULL) {
        return;
    }
    LIST_EACH(const struct recent_pop, pop, pops, link) {
        lead_reply(router_route(router, pop->shard, false), &pop->result, NULL);
    }
}
