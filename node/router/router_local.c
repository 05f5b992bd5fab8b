/* Serves reads from the local replica, whichever node leads. A session read waits until the replica
 * has applied what the session has seen, whereas an eventual read does not wait.
 *
 * Reads run in order of arrival and in one job at a time, so a session never sees the state go
 * backwards, even if a job leaves some reads for the next one.
 *
 * For a remote shard, router_remote.c sends the reads to another node, where this file serves
 * them. */
#include <stdio.h>

#include "base/assert.h"
#include "base/checked.h"
#include "base/threshold.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/router_local_internal.h"
#include "node/router/router_remote_internal.h"
#include "node/router/schedule/throttle_internal.h"

/* --- freshness -------------------------------------------------------------------------------- */

/* Whether everything that was committed at the time of the pending contact is applied. This
 * requires an entry of the current term, because until then a new leader may not know its
 * predecessor's commit index. */
static bool contact_is_applied(const struct route *route) {
    const struct shard *shard = route->shard;
    return shard->state.applied_index >= route->local.pending_contact.commit &&
           shard->state.applied_term == group_term(shard->group);
}

/* The conversion has to happen in the contact's term, because a later leader's clock may jump
 * ahead. The leader's own time is the limit, because a follower's estimate may still come from an
 * earlier leader whose clock was ahead. */
static void note_fresh_time(struct route *route) {
    uint64_t time_ms = shard_time_ms(route->shard);
    uint64_t age_ms = router_now(route->router) - route->local.fresh_ms;
    uint64_t max_ms = route->local.pending_contact.time_max_ms;
    if (shard_knows_time(route->shard) && time_ms > age_ms && max_ms > 0) {
        route->local.fresh_time_ms = time_ms - age_ms < max_ms ? time_ms - age_ms : max_ms;
        route->local.fresh_time_at_ms = route->local.fresh_ms;
    }
}

static void apply_pending_contact(struct route *route) {
    if (route->local.pending_contact.at_ms == 0 || !contact_is_applied(route)) {
        return;
    }
    if (route->local.pending_contact.at_ms > route->local.fresh_ms) {
        route->local.fresh_ms = route->local.pending_contact.at_ms;
        note_fresh_time(route);
    }
    route->local.pending_contact.at_ms = 0;
}

/* Under load, the latest contact with the leader is always slightly ahead of the applied index, so
 * an older contact is kept until it is reached. A contact from an earlier term is dropped. */
void local_update_freshness(struct route *route) {
    struct group_contact contact;
    apply_pending_contact(route);
    if (!group_contact(route->shard->group, &contact)) {
        route->local.pending_contact.at_ms = 0;
        return;
    }
    struct group_contact kept = route->local.pending_contact;
    route->local.pending_contact = contact;
    apply_pending_contact(route);
    if (route->local.pending_contact.at_ms > 0 && kept.at_ms > 0) {
        route->local.pending_contact = kept;
    }
}

/* --- refusals --------------------------------------------------------------------------------- */

static bool replica_is_running(const struct route *route) {
    const struct shard *shard = route->shard;
    return !route->location.is_remote && !shard->stopped && group_is_started(shard->group) &&
           !group_is_installing(shard->group);
}

static bool replica_is_readable(const struct route *route) {
    return replica_is_running(route) && route->shard->state.applied_index > 0;
}

bool router_replica_is_readable(const struct router *router, unsigned shard) {
    return replica_is_readable(&router->routes[shard]);
}

/* The intact data of a quarantined replica is better than no answer to an eventual read. */
static bool is_only_copy(const struct route *route) {
    const struct shard *shard = route->shard;
    return shard->condition == GROUP_CORRUPT && route->location.is_remote && !shard->stopped &&
           !shard->is_replacing && shard->state.applied_index > 0 &&
           (shard->repair == REPAIR_NO_COPY ||
            router_nearest_replica(route->router, route->number, 0) == 0);
}

static void fail_exceeds_max_stale(struct route *route, struct op *op, uint64_t now_ms) {
    char text[ERROR_MESSAGE_SIZE];
    if (route->local.fresh_ms == 0) {
        snprintf(text, sizeof text,
                 "this replica has not caught up with a leader since it started, so its age is "
                 "unknown; the limit is %llu ms (MAXSTALE); try another node",
                 (unsigned long long)op->max_stale_ms);
    } else {
        snprintf(text, sizeof text,
                 "this replica is %llu ms behind its leader, more than the limit of %llu ms "
                 "(MAXSTALE); try another node",
                 (unsigned long long)(now_ms - route->local.fresh_ms),
                 (unsigned long long)op->max_stale_ms);
    }
    router_fail(route->router, op, ERROR_STALE, text);
}

bool local_check_age(struct route *route, struct op *op, uint64_t age_ms) {
    char text[ERROR_MESSAGE_SIZE];
    if (op->level != READ_EVENTUAL || op->max_stale_ms == 0 || age_ms <= op->max_stale_ms) {
        return true;
    }
    snprintf(text, sizeof text,
             "including network delay, the nearest replica is %llu ms behind its leader, more than "
             "the limit of %llu ms (MAXSTALE); try another node",
             (unsigned long long)age_ms, (unsigned long long)op->max_stale_ms);
    router_fail(route->router, op, ERROR_STALE, text);
    return false;
}

static bool is_too_old(const struct route *route, const struct op *op, uint64_t now_ms) {
    return op->level == READ_EVENTUAL && op->max_stale_ms > 0 &&
           (route->local.fresh_ms == 0 || now_ms > route->local.fresh_ms + op->max_stale_ms);
}

/* Returns false if the read was refused. */
static bool admit_eventual(struct route *route, struct op *op) {
    bool is_replaying = replica_is_running(route) && shard_is_applying(route->shard);
    if (!replica_is_readable(route) && !is_replaying) {
        router_fail(route->router, op, ERROR_STALE, ROUTER_NOT_READABLE);
        return false;
    }
    /* Just after a restart, the read waits for the first entries to be replayed. */
    op->run.index = op->run.index > 0 ? op->run.index : 1;
    uint64_t now_ms = router_now(route->router);
    local_update_freshness(route);
    if (is_too_old(route, op, now_ms)) {
        fail_exceeds_max_stale(route, op, now_ms);
        return false;
    }
    return true;
}

/* --- running ---------------------------------------------------------------------------------- */

void local_submit(struct route *route, struct op *op) {
    op_set_state(op, OP_READING);
    /* A replica that has fallen back for lack of space must not serve an older state than
     * before. */
    op->run.index = op->level == READ_SESSION ? op->min_index : route->shard->settled;
    list_push(&route->local.reads, &op->link);
    if (op->level == READ_SESSION || route->location.is_remote || admit_eventual(route, op)) {
        local_run(route);
    }
}

void local_receive(struct route *route, uint64_t from, const struct forward *forward) {
    struct op *op = lead_take_read(route, from, forward);
    if (op == NULL) {
        return;
    }
    bool is_session = forward->flags == FORWARD_SESSION;
    op->level = is_session ? READ_SESSION : READ_EVENTUAL;
    *(is_session ? &op->min_index : &op->max_stale_ms) = forward->bound;
    if (replica_is_readable(route) || is_only_copy(route)) {
        local_submit(route, op);
    } else {
        router_fail(route->router, op, ERROR_STALE, ROUTER_NOT_READABLE);
    }
}

void local_on_moved(struct route *route) {
    remote_requeue_reads(route);
    LIST_EACH_SAFE(struct op, op, &route->local.reads, link) {
        if (op->level == READ_EVENTUAL && !route->location.is_remote) {
            (void)admit_eventual(route, op);
        }
    }
    local_run(route);
}

void local_finish(struct route *route, struct op *op, uint64_t index, struct result *result) {
    CHECKED_ASSERT(op->level != READ_LINEARIZABLE);
    CHECKED_ASSERT(op->level != READ_SESSION || result->kind == RESULT_ERROR ||
                   index >= op->min_index);
    if (op->level == READ_SESSION && index > route->local.seen_index) {
        route->local.seen_index = index;
    }
    op->run.seen_index = index;
    router_finish(route->router, op, result);
}

/* Finishes an executed read, unless the job took so long that its result is too stale. Jobs finish
 * in order, so the read has seen everything that `fresh_ms` covers. */
static void finish_read(struct route *route, struct op *op, struct job *job, unsigned i) {
    uint64_t now_ms = router_now(route->router);
    op->routing.read.job = NULL;
    if (is_too_old(route, op, now_ms)) {
        fail_exceeds_max_stale(route, op, now_ms);
    } else if (route->location.is_remote && job->reads.items[i].result.kind == RESULT_ERROR &&
               job->reads.items[i].result.code == ERROR_CORRUPT) {
        router_fail(route->router, op, ERROR_STALE,
                    "this replica's copy of the data is corrupt, and no healthy replica is "
                    "reachable; try another node");
    } else {
        op->routing.read.age_ms = op->max_stale_ms > 0 ? now_ms - route->local.fresh_ms : 0;
        local_finish(route, op, job->state.applied_index, &job->reads.items[i].result);
    }
}

/* Later reads of a paused read's client run again too, so that they do not see an older state.
 * Returns the index of the first read that has to run again. */
static unsigned pause_later_client_reads(struct job *job) {
    unsigned first = 0;
    while (first < job->reads.n_done && !job->reads.items[first].has_paused) {
        first++;
    }
    struct client_set clients = {0};
    for (struct job_read *read = job->reads.items + first;
         read < job->reads.items + job->reads.n_done; read++) {
        if (read->data != NULL && (read->has_paused || client_set_has(&clients, read->data))) {
            client_set_add(&clients, read->data);
            read->has_paused = true;
        }
    }
    return first;
}

static void local_done(struct job *job) {
    struct route *route = job->data;
    ASSERT(route->local.has_job);
    route->local.has_job = false;
    throttle_on_job(route, job);
    (void)shard_found_corruption(route->shard, job);
    shard_adopt_expiring_counts(route->shard, job);
    local_update_freshness(route);
    if (route->location.is_remote && job->state.applied_index > route->local.floor) {
        route->local.floor = job->state.applied_index;
    }
    unsigned first = pause_later_client_reads(job);
    for (unsigned i = job->reads.count; i-- > first;) {
        struct op *op = job->reads.items[i].data;
        if (op != NULL && (i >= job->reads.n_done || job->reads.items[i].has_paused)) {
            job->reads.items[i].data = NULL;
            op->routing.read.job = NULL;
            list_insert_before(route->local.reads.next, &op->link);
        }
    }
    for (unsigned i = 0; i < job->reads.n_done; i++) {
        struct op *op = job->reads.items[i].data;
        if (op != NULL) {
            finish_read(route, op, job, i);
        }
    }
    job_free(job);
    local_run(route);
}

static bool is_runnable(const struct route *route, const struct op *op) {
    if (route->location.is_remote) {
        return op->level == READ_EVENTUAL; /* see is_only_copy() */
    }
    return (op->level == READ_EVENTUAL ||
            (replica_is_readable(route) &&
             route->local.floor <= shard_enqueued_index(route->shard))) &&
           op->run.index <= shard_enqueued_index(route->shard) && !shard_is_bypassed(route->shard);
}

static void submit_runnable(struct route *route) {
    struct job *job = NULL;
    struct list_node *at = route->local.reads.next;
    bool may_delay = throttle_begin_reads(route);
    while (at != &route->local.reads &&
           (job == NULL || job->reads.count < THRESHOLD(ROUTER_READ_JOB))) {
        struct op *op = LIST_ENTRY(at, struct op, link);
        at = at->next;
        if (!is_runnable(route, op) || router_skips_read(route, op, may_delay)) {
            continue;
        }
        if (job == NULL) {
            job = job_new(JOB_READ, route->number, local_done, route);
            job->time_ms = shard_time_ms(route->shard);
        }
        bool needs_floor = op->level == READ_SESSION && route->local.floor > op->run.index;
        job_add_read(job, buffer_slice(&op->command),
                     needs_floor ? route->local.floor : op->run.index, op);
        list_remove(&op->link);
    }
    if (job == NULL) {
        return;
    }
    for (unsigned i = 0; i < job->reads.count; i++) {
        struct op *op = job->reads.items[i].data;
        op->routing.read.job = &job->reads.items[i];
    }
    route->local.has_job = true;
    throttle_submit_reads(route, job);
    job->reads.is_last_resort = route->shard->is_last_resort || route->location.is_remote;
    workers_submit(route->shard->options.workers, job);
}

void local_run(struct route *route) {
    if (!route->local.has_job && (!route->location.is_remote || is_only_copy(route))) {
        submit_runnable(route);
    }
    if (!route->local.has_job && route->location.is_remote) {
        remote_send_reads(route);
    }
}

void local_time_out(struct route *route, struct op *op) {
    char text[ERROR_MESSAGE_SIZE];
    if (op->routing.state != OP_READING) {
        remote_requeue_reads(route);
    }
    if (route->location.is_remote) {
        router_fail(route->router, op, ERROR_STALE,
                    "this node has no replica of the project's shard, and no sufficiently "
                    "up-to-date replica answered in time; try another node");
        return;
    }
    if (is_runnable(route, op)) {
        router_fail(route->router, op, ERROR_BUSY, ROUTER_MACHINE_TIMEOUT);
        return;
    }
    snprintf(text, sizeof text,
             "this replica has applied entry %llu of its shard, this session has seen entry %llu, "
             "and the replica did not catch up in time; try another node",
             (unsigned long long)route->shard->state.applied_index,
             (unsigned long long)op->run.index);
    router_fail(route->router, op, ERROR_STALE, text);
}
