/* Linearizable reads that found an overdue key: one whose expiry has passed by the leader's time,
 * but not yet by the shard's replicated clock.
 *
 * Returning the value would be late. Reporting the key as missing would be unsafe, because a
 * renewal with an earlier time may be in flight, and the next leader's time may be slightly behind.
 * The read therefore waits until a committed entry has advanced the clock, and runs again. Only the
 * time of its first execution counts, so keys that keep expiring cannot starve it.
 *
 * A read that has paused (machine_allow_pauses()) takes the same path, but needs no new entry.
 *
 * Later reads of the same client wait too, so that a pipeline never sees the state go backwards. */
#include "node/router/router_deferred_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"

bool deferred_take(struct route *route, struct op *op, const struct job *job,
                   const struct job_read *read) {
    struct route_deferred *deferred = &route->lead.deferred;
    bool is_first = list_empty(&deferred->reads);
    op->routing.read.first_run_ms =
        op->routing.read.first_run_ms != 0 ? op->routing.read.first_run_ms : job->time_ms;
    bool is_overdue = read->overdue_ms != 0 && read->overdue_ms <= op->routing.read.first_run_ms;
    if (!is_overdue && !read->has_paused && (is_first || !client_set_has(&deferred->clients, op))) {
        return false;
    }
    if (!shard_is_ready(route->shard) || job->reply_term != shard_lead_term(route->shard)) {
        lead_return_read(route, op);
        return true;
    }
    if (is_overdue && shard_clock_lacks_space(route->shard)) {
        router_fail(
            route->router, op, ERROR_NOSPACE,
            "a key or token has reached its expiry time, but the shard's disks are too full "
            "to record that; free some space, or use CONSISTENCY EVENTUAL");
        return true;
    }
    if (is_first) {
        deferred->clients = (struct client_set){0};
        deferred->until_ms = 0;
    }
    if (is_overdue && deferred->until_ms == 0) {
        deferred->until_ms = job->time_ms;
        shard_await_clock(route->shard, deferred->until_ms);
    }
    client_set_add(&deferred->clients, op);
    list_move(&deferred->reads, &op->link);
    return true;
}

void deferred_release(struct route *route) {
    list_splice_tail(&route->lead.deferred.reads, &route->lead.reading);
    list_splice_tail(&route->lead.reading, &route->lead.deferred.reads);
}

bool deferred_resume(struct route *route) {
    if (route->shard->state.clock_ms < route->lead.deferred.until_ms &&
        !shard_clock_lacks_space(route->shard)) {
        return true;
    }
    /* A running job may hold later reads of the same clients, which have to join the list first. */
    if (route->lead.read_jobs > 0) {
        return false;
    }
    deferred_release(route);
    return true;
}
