/* Shares the time of a shard's state machine between projects.
 *
 * A project that has done extra work (node/machine/keyspace/budget.h) is *throttled* for a multiple
 * of the time that it took, provided that it has active neighbors. Its reads then wait at the
 * replica that will execute them. Its writes wait at their gateways, because the leader denies them
 * credit (rounds.c), and its scripts wait at the leader. None of them times out meanwhile. Large
 * requests wait in the same places for the node's memory permit.
 *
 * Each kind of work is throttled separately, so that costly writes do not delay the project's own
 * reads, and a running script waits only briefly for its next rows. */
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/script_rows.h"
#include "node/router/router_internal.h"

enum {
    SHARE_DIVISOR = 5,           /* A project gets this part of the time, ... */
    THROTTLE_BURST_US = 1 << 20, /* ... but this much idle time counts in advance. */
    SHARE_KEEP_MS = 10000, /* After this time, a project's next costly request is free again. */
    ROUND_ARRIVAL_MS = 50, /* The writes of a turn reach the leader within this time. */
    LONG_JOB_US = 300000,
    WAITER_SILENCE_MS = 1000, /* A gateway that no longer asks loses its place. */
    SHARES_MAX = 64           /* Each read searches the list. */
};

enum work_kind { WORK_READS, WORK_WRITES, WORK_SCRIPT_ROWS, WORK_KINDS };

struct share {
    struct list_node link;
    uint64_t project;
    uint64_t until_us[WORK_KINDS]; /* when the throttle ends */
    uint64_t ended_ms;             /* of its latest costly job */
    uint64_t long_until_ms;
    bool has_writes;
    bool lacks_permit; /* Its latest costly read has paused: see node/worker/memory_permit.h. */
    bool may_read;
    bool may_read_rows;
    const struct job *reading; /* the only job that may contain its reads, or NULL */

    /* Gateways take turns to write. The project's scripts count as gateway 0. */
    uint64_t last_gateway;
    uint64_t last_turn_ms;
    uint64_t awaited_index; /* follows the writes of the last turn; 0 if not chosen yet */
    struct turn_line writers;
};

static struct share *find_share(const struct route *route, uint64_t project) {
    LIST_EACH(struct share, share, &route->throttle.shares, link) {
        if (share->project == project) {
            return share;
        }
    }
    return NULL;
}

/* Waiting for the permit then no longer counts as progress. */
static bool has_stalled(const struct route *route) {
    return workers_permit_has_stalled(route->shard->options.workers);
}

static bool has_long_jobs(const struct share *share) {
    return share->ended_ms < share->long_until_ms;
}

/* Whether others already wait behind a long request, so that they would wait for one more. */
static bool are_others_stalled(const struct route *route, const struct share *share) {
    return has_long_jobs(share) && neighbors_await_entry(route) &&
           neighbors_in_shard(route, share->project);
}

/* Returns NULL unless the project's costly requests must run one at a time. Long ones must even if
 * it is alone, because they and the next project's first request would time out in a long queue. */
static struct share *find_paced(const struct route *route, struct slice project) {
    struct share *share = list_empty(&route->throttle.shares)
                              ? NULL
                              : find_share(route, router_project_hash(route->router, project));
    return share != NULL && (has_long_jobs(share) || share->lacks_permit ||
                             neighbors_in_shard(route, share->project))
               ? share
               : NULL;
}

static bool is_throttled(const struct route *route, const struct share *share,
                         enum work_kind kind) {
    return router_now(route->router) < share->until_us[kind] / 1000 &&
           neighbors_in_shard(route, share->project);
}

/* ---- charging ---- */

static uint64_t before(uint64_t time, uint64_t duration) {
    return time > duration ? time - duration : 0;
}

static uint64_t idle_since_ms(const struct share *share) {
    return time_later(time_later(share->until_us[WORK_READS], share->until_us[WORK_WRITES]) / 1000,
                      share->ended_ms);
}

static void share_free(struct share *share) {
    list_remove(&share->link);
    mem_free(share);
}

static struct share *add_share(struct route *route, uint64_t project) {
    struct share *idlest = NULL;
    unsigned n = 0;
    LIST_EACH(struct share, other, &route->throttle.shares, link) {
        idlest = n++ == 0 || idle_since_ms(other) < idle_since_ms(idlest) ? other : idlest;
    }
    if (n == SHARES_MAX) {
        share_free(idlest);
    }
    struct share *share = mem_zalloc(1, sizeof *share);
    share->project = project;
    list_push(&route->throttle.shares, &share->link);
    return share;
}

static void extend_throttle(struct share *share, enum work_kind kind, uint64_t work_us,
                            uint64_t now_us) {
    uint64_t from_us =
        time_later(share->until_us[kind], before(now_us, work_us + THRESHOLD(THROTTLE_BURST_US)));
    /* Short writes are not paced before their credit is spent, so their delay must not pile up. */
    if (work_us < LONG_JOB_US && from_us > now_us + THROTTLE_BURST_US) {
        return;
    }
    uint64_t n_kinds = 0;
    for (unsigned i = 0; i < WORK_KINDS; i++) {
        n_kinds += i == kind || share->until_us[i] + THROTTLE_BURST_US > before(now_us, work_us);
    }
    share->until_us[kind] = from_us + work_us * SHARE_DIVISOR * n_kinds;
}

static void charge(struct route *route, const struct extra_work *work, enum work_kind kind) {
    uint64_t project = router_project_hash(route->router, work->project);
    uint64_t now_us = router_now(route->router) * 1000;
    struct share *share = find_share(route, project);
    bool is_first = share == NULL;
    share = is_first ? add_share(route, project) : share;
    share->ended_ms = now_us / 1000;
    share->lacks_permit = kind == WORK_READS ? work->lacks_permit : share->lacks_permit;
    share->has_writes = share->has_writes || kind == WORK_WRITES;
    share->long_until_ms =
        work->us >= LONG_JOB_US ? share->ended_ms + SHARE_KEEP_MS : share->long_until_ms;
    if (!is_first && !work->lacks_permit && neighbors_in_shard(route, share->project)) {
        extend_throttle(share, kind, work->us, now_us);
        if (is_throttled(route, share, kind)) {
            route->throttle.contended_until_ms = time_later(
                route->throttle.contended_until_ms, share->until_us[kind] / 1000 + SHARE_KEEP_MS);
        }
    }
}

void throttle_on_job(struct route *route, const struct job *job) {
    const struct router_port *port = &route->router->options.port;
    bool is_write = job->kind == JOB_APPLY;
    LIST_EACH(struct share, share, &route->throttle.shares, link) {
        share->reading = share->reading == job ? NULL : share->reading;
    }
    /* All replicas apply a write, but only the leader that has proposed it counts it. */
    if (is_write && job->reply_term != job->apply.entries[0].term) {
        return;
    }
    for (unsigned i = 0; i < job->work.n_extra; i++) {
        const struct extra_work *work = &job->work.extra[i];
        charge(route, work,
               is_write                ? WORK_WRITES
               : work->has_client_read ? WORK_READS
                                       : WORK_SCRIPT_ROWS);
        port->on_work(port->data, work->project, job->state.applied_index, work->units);
    }
}

/* ---- reads ---- */

static struct share *share_of_read(const struct route *route, const struct op *op) {
    struct slice command = buffer_slice(&op->command);
    struct share *share = find_paced(route, command_project(command));
    return share != NULL && !command_is_housekeeping(command) ? share : NULL;
}

static bool is_of_script(const struct op *op) {
    const struct command command = command_view(buffer_slice(&op->command));
    return command_reads_for_script(&command);
}

/* The decision is made once for each pass over the waiting reads, which keeps them in order. */
bool throttle_begin_reads(struct route *route) {
    LIST_EACH(struct share, share, &route->throttle.shares, link) {
        share->may_read = share->reading == NULL && !is_throttled(route, share, WORK_READS) &&
                          !are_others_stalled(route, share) &&
                          !(share->lacks_permit &&
                            workers_await_permit(route->shard->options.workers, route->number));
        share->may_read_rows = !is_throttled(route, share, WORK_SCRIPT_ROWS);
    }
    return !list_empty(&route->throttle.shares);
}

bool throttle_delays_read(const struct route *route, const struct op *op) {
    const struct share *share = share_of_read(route, op);
    return share != NULL && !(is_of_script(op) ? share->may_read_rows : share->may_read);
}

void throttle_submit_reads(struct route *route, struct job *job) {
    for (unsigned i = 0; i < job->reads.count && !list_empty(&route->throttle.shares); i++) {
        struct share *share = share_of_read(route, job->reads.items[i].data);
        if (share != NULL && !is_of_script(job->reads.items[i].data)) {
            job->reads.expects_permit |= share->lacks_permit;
            share->reading = job;
            share->may_read = false;
        }
    }
}

/* Otherwise, a queue of large reads would make those of other projects time out. */
void throttle_yield_reads(struct route *route, struct slice project) {
    struct list_node others;
    list_init(&others);
    LIST_EACH_SAFE(struct op, op, &route->lead.reading, link) {
        if (!slice_equal(command_project(buffer_slice(&op->command)), project)) {
            list_move(&others, &op->link);
        }
    }
    list_splice_tail(&others, &route->lead.reading);
    list_splice_tail(&route->lead.reading, &others);
}

enum wait_reason throttle_read_reason(const struct route *route, const struct op *op) {
    const struct share *share = route_can_read(route, op) ? share_of_read(route, op) : NULL;
    return share == NULL                            ? WAIT_NONE
           : share->lacks_permit                    ? (has_stalled(route) ? WAIT_NONE : WAIT_MEMORY)
           : is_throttled(route, share, WORK_READS) ? WAIT_THROTTLE
                                                    : WAIT_EXECUTION;
}

/* ---- writes and scripts ---- */

static void remove_first_waiter(struct turn_line *line) {
    memmove(line->waiters, line->waiters + 1, --line->n * sizeof line->waiters[0]);
}

/* Returns whether `id` is the first in line. */
static bool join_line(struct turn_line *line, uint64_t id, uint64_t now_ms) {
    unsigned at = 0;
    while (at < line->n && line->waiters[at].id != id) {
        at++;
    }
    if (at < TURN_WAITERS_MAX) {
        line->waiters[at] = (struct turn_waiter){id, now_ms};
        line->n += at == line->n;
    }
    for (; at > 0 && now_ms > line->waiters[0].asked_ms + WAITER_SILENCE_MS; at--) {
        remove_first_waiter(line);
    }
    return at == 0 && line->n > 0;
}

static bool has_turn(const struct route *route, struct share *share, uint64_t gateway) {
    uint64_t now_ms = router_now(route->router);
    if (!join_line(&share->writers, gateway, now_ms) || is_throttled(route, share, WORK_WRITES) ||
        are_others_stalled(route, share)) {
        return false;
    }
    /* The cost of another gateway's turn is unknown until its writes have been applied. */
    if (gateway != share->last_gateway && share->has_writes) {
        uint64_t last = group_last_index(route->shard->group);
        bool may_be_arriving =
            has_long_jobs(share) && now_ms < share->last_turn_ms + ROUND_ARRIVAL_MS;
        if (share->awaited_index == 0 || share->awaited_index > last || may_be_arriving) {
            share->awaited_index = last;
            return false;
        }
        return route->applied.index >= share->awaited_index;
    }
    return true;
}

static bool reserve_permit(struct route *route, uint64_t waiter, bool is_script) {
    struct turn_line *line = &route->throttle.large_writes;
    if (!join_line(line, waiter, router_now(route->router)) ||
        !workers_reserve_permit(route->shard->options.workers, route->number, is_script)) {
        return false;
    }
    remove_first_waiter(line);
    return true;
}

/* `flags` are those of a grant. Scripts take their turn when they start, and not with their grant.
 */
static enum refusal_id take_turn(struct route *route, uint64_t gateway, struct slice project,
                                 unsigned flags) {
    bool is_script = (flags & COMMAND_FLAG_SCRIPTS) != 0;
    struct share *share =
        !is_script && (flags & COMMAND_FLAG_URGENT) == 0 ? find_paced(route, project) : NULL;
    if (share != NULL && !has_turn(route, share, gateway)) {
        return REFUSAL_THROTTLED;
    }
    if ((flags & COMMAND_FLAG_LARGE) != 0 &&
        !reserve_permit(route, digest_bytes(2 * gateway + is_script, project), is_script)) {
        return has_stalled(route) ? REFUSAL_POSTPONED : REFUSAL_LARGE;
    }
    if (share != NULL) {
        remove_first_waiter(&share->writers);
        share->last_gateway = gateway;
        share->last_turn_ms = router_now(route->router);
        share->awaited_index = 0;
    }
    return 0;
}

enum refusal_id throttle_check_grant(struct route *route, uint64_t gateway, struct slice grant) {
    return take_turn(route, gateway, command_project(grant), command_view(grant).flags);
}

bool router_take_script_turn(struct router *router, unsigned shard, struct slice project) {
    return take_turn(router_route(router, shard, false), 0, project, 0) == 0;
}

bool throttle_delays_scripts(const struct route *route, struct slice project) {
    const struct share *share = find_paced(route, project);
    return share != NULL && is_throttled(route, share, WORK_WRITES);
}

/* ---- time ---- */

void throttle_tick(struct route *route, uint64_t now_ms) {
    LIST_EACH_SAFE(struct share, share, &route->throttle.shares, link) {
        if (now_ms > time_later(idle_since_ms(share) + SHARE_KEEP_MS,
                                route->working_ms + ROUTER_SILENCE_MS)) {
            share_free(share);
        }
    }
}

bool router_is_contended(const struct router *router, unsigned shard) {
    const struct route *route = router_route(router, shard, false);
    return router_now(router) < route->throttle.contended_until_ms && router_leads(route);
}

/* ---- invariants ---- */

static void check_line(const struct turn_line *line) {
    ASSERT(line->n <= TURN_WAITERS_MAX);
    for (unsigned i = 0; i < line->n; i++) {
        for (unsigned k = 0; k < i; k++) {
            ASSERT(line->waiters[k].id != line->waiters[i].id);
        }
    }
}

unsigned throttle_check(const struct route *route) {
    unsigned n = 0;
    LIST_EACH(const struct share, share, &route->throttle.shares, link) {
        ASSERT(find_share(route, share->project) == share);
        ASSERT(share->reading == NULL || route->lead.read_jobs > 0 || route->local.has_job);
        check_line(&share->writers);
        n++;
    }
    ASSERT(n <= SHARES_MAX);
    check_line(&route->throttle.large_writes);
    return n;
}
