/* Shares the time of a shard's state machine between projects.
 *
 * A project that has done extra work (node/machine/keyspace/budget.h) is *throttled* for a multiple
 * of the time that it took, provided that it has active neighbors. Its reads then wait at the
 * replica that will execute them. Its writes wait at their gateways, because the leader denies them
 * credit (resend.c), and its scripts wait at the leader. None of them times out meanwhile. Large
 * requests wait in the same places for the node's memory permit.
 *
 * Each kind of work is throttled separately, so that costly writes do not delay the project's own
 * reads, and a running script waits only briefly for its next rows. */
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/script_rows.h"
#include "node/router/router_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/throttle_internal.h"

enum {
    SHARE_DIVISOR = 5,           /* A project gets this part of the time, ... */
    THROTTLE_BURST_US = 1 << 20, /* ... but this much idle time counts in advance. */
    PROJECT_KEEP_MS = 10000, /* After this time, a project's next costly request is free again. */
    TURN_ARRIVAL_MS = 50,    /* The writes of a turn reach the leader within this time. */
    LONG_JOB_US = 300000,
    WAITER_SILENCE_MS = 1000, /* A gateway that no longer asks loses its place. */
    PROJECTS_MAX = 64         /* Each read searches the list. */
};

enum work_kind { WORK_READS, WORK_WRITES, WORK_SCRIPT_ROWS, WORK_KINDS };

struct throttled_project {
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

static struct throttled_project *find_project(const struct route *route, uint64_t project) {
    LIST_EACH(struct throttled_project, throttled, &route->throttle.projects, link) {
        if (throttled->project == project) {
            return throttled;
        }
    }
    return NULL;
}

/* Waiting for the permit then no longer counts as progress. */
static bool has_stalled(const struct route *route) {
    return workers_permit_has_stalled(route->shard->options.workers);
}

static bool has_long_jobs(const struct throttled_project *throttled) {
    return throttled->ended_ms < throttled->long_until_ms;
}

/* Whether others already wait behind a long request, so that they would wait for one more. */
static bool are_others_stalled(const struct route *route,
                               const struct throttled_project *throttled) {
    return has_long_jobs(throttled) && neighbors_await_entry(route) &&
           neighbors_in_shard(route, throttled->project);
}

/* Returns NULL unless the project's costly requests must run one at a time. Long ones must even if
 * it is alone, because they and the next project's first request would time out in a long queue. */
static struct throttled_project *find_paced(const struct route *route, struct slice project) {
    struct throttled_project *throttled =
        list_empty(&route->throttle.projects)
            ? NULL
            : find_project(route, router_project_hash(route->router, project));
    return throttled != NULL && (has_long_jobs(throttled) || throttled->lacks_permit ||
                                 neighbors_in_shard(route, throttled->project))
               ? throttled
               : NULL;
}

static bool is_throttled(const struct route *route, const struct throttled_project *throttled,
                         enum work_kind kind) {
    return router_now(route->router) < throttled->until_us[kind] / 1000 &&
           neighbors_in_shard(route, throttled->project);
}

/* ---- charging ---- */

static uint64_t before(uint64_t time, uint64_t duration) {
    return time > duration ? time - duration : 0;
}

static uint64_t idle_since_ms(const struct throttled_project *throttled) {
    return time_later(
        time_later(throttled->until_us[WORK_READS], throttled->until_us[WORK_WRITES]) / 1000,
        throttled->ended_ms);
}

static void forget_project(struct throttled_project *throttled) {
    list_remove(&throttled->link);
    mem_free(throttled);
}

static struct throttled_project *add_project(struct route *route, uint64_t project) {
    struct throttled_project *idlest = NULL;
    unsigned n = 0;
    LIST_EACH(struct throttled_project, other, &route->throttle.projects, link) {
        idlest = n++ == 0 || idle_since_ms(other) < idle_since_ms(idlest) ? other : idlest;
    }
    if (n == PROJECTS_MAX) {
        forget_project(idlest);
    }
    struct throttled_project *throttled = mem_zalloc(1, sizeof *throttled);
    throttled->project = project;
    list_push(&route->throttle.projects, &throttled->link);
    return throttled;
}

static void extend_throttle(struct throttled_project *throttled, enum work_kind kind,
                            uint64_t work_us, uint64_t now_us) {
    uint64_t from_us = time_later(throttled->until_us[kind],
                                  before(now_us, work_us + THRESHOLD(THROTTLE_BURST_US)));
    /* A throttled project keeps writing until its credit is spent. If each of those short jobs
     * extended the throttle, their sum would stop the project for a long time. */
    if (work_us < LONG_JOB_US && from_us > now_us + THROTTLE_BURST_US) {
        return;
    }
    uint64_t n_kinds = 0;
    for (unsigned i = 0; i < WORK_KINDS; i++) {
        n_kinds +=
            i == kind || throttled->until_us[i] + THROTTLE_BURST_US > before(now_us, work_us);
    }
    throttled->until_us[kind] = from_us + work_us * SHARE_DIVISOR * n_kinds;
}

static void charge(struct route *route, const struct extra_work *work, enum work_kind kind) {
    uint64_t project = router_project_hash(route->router, work->project);
    uint64_t now_us = router_now(route->router) * 1000;
    struct throttled_project *throttled = find_project(route, project);
    bool is_first = throttled == NULL;
    throttled = is_first ? add_project(route, project) : throttled;
    throttled->ended_ms = now_us / 1000;
    throttled->lacks_permit = kind == WORK_READS ? work->lacks_permit : throttled->lacks_permit;
    throttled->has_writes = throttled->has_writes || kind == WORK_WRITES;
    throttled->long_until_ms =
        work->us >= LONG_JOB_US ? throttled->ended_ms + PROJECT_KEEP_MS : throttled->long_until_ms;
    if (!is_first && !work->lacks_permit && neighbors_in_shard(route, throttled->project)) {
        extend_throttle(throttled, kind, work->us, now_us);
        if (is_throttled(route, throttled, kind)) {
            route->throttle.contended_until_ms =
                time_later(route->throttle.contended_until_ms,
                           throttled->until_us[kind] / 1000 + PROJECT_KEEP_MS);
        }
    }
}

void throttle_on_job(struct route *route, const struct job *job) {
    const struct router_port *port = &route->router->options.port;
    bool is_write = job->kind == JOB_APPLY;
    LIST_EACH(struct throttled_project, throttled, &route->throttle.projects, link) {
        throttled->reading = throttled->reading == job ? NULL : throttled->reading;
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

static struct throttled_project *project_of_read(const struct route *route, const struct op *op) {
    struct slice command = buffer_slice(&op->command);
    struct throttled_project *throttled = find_paced(route, command_project(command));
    return throttled != NULL && !command_is_housekeeping(command) ? throttled : NULL;
}

static bool is_of_script(const struct op *op) {
    const struct command command = command_view(buffer_slice(&op->command));
    return command_reads_for_script(&command);
}

/* The decision is made once for each pass over the waiting reads, which keeps them in order. */
bool throttle_begin_reads(struct route *route) {
    LIST_EACH(struct throttled_project, throttled, &route->throttle.projects, link) {
        throttled->may_read = throttled->reading == NULL &&
                              !is_throttled(route, throttled, WORK_READS) &&
                              !are_others_stalled(route, throttled) &&
                              !(throttled->lacks_permit &&
                                workers_await_permit(route->shard->options.workers, route->number));
        throttled->may_read_rows = !is_throttled(route, throttled, WORK_SCRIPT_ROWS);
    }
    return !list_empty(&route->throttle.projects);
}

bool throttle_delays_read(const struct route *route, const struct op *op) {
    const struct throttled_project *throttled = project_of_read(route, op);
    return throttled != NULL &&
           !(is_of_script(op) ? throttled->may_read_rows : throttled->may_read);
}

void throttle_submit_reads(struct route *route, struct job *job) {
    for (unsigned i = 0; i < job->reads.count && !list_empty(&route->throttle.projects); i++) {
        struct throttled_project *throttled = project_of_read(route, job->reads.items[i].data);
        if (throttled != NULL && !is_of_script(job->reads.items[i].data)) {
            job->reads.expects_permit |= throttled->lacks_permit;
            throttled->reading = job;
            throttled->may_read = false;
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
    const struct throttled_project *throttled =
        route_can_read(route, op) ? project_of_read(route, op) : NULL;
    return throttled == NULL         ? WAIT_NONE
           : throttled->lacks_permit ? (has_stalled(route) ? WAIT_NONE : WAIT_MEMORY)
           : is_throttled(route, throttled, WORK_READS) ? WAIT_THROTTLE
                                                        : WAIT_EXECUTION;
}

/* ---- writes and scripts ---- */

/* Takes the place of a gateway's ID in the line of a project's writers. */
enum { SCRIPTS_WAITER = 0 };

/* Returns line->n if `id` is not in the line. */
static unsigned find_waiter(const struct turn_line *line, uint64_t id) {
    unsigned at = 0;
    while (at < line->n && line->waiters[at].id != id) {
        at++;
    }
    return at;
}

static void leave_line(struct turn_line *line, uint64_t id) {
    unsigned at = find_waiter(line, id);
    if (at < line->n) {
        memmove(line->waiters + at, line->waiters + at + 1,
                (--line->n - at) * sizeof line->waiters[0]);
    }
}

/* Returns whether `id` is the first in line. */
static bool join_line(struct turn_line *line, uint64_t id, uint64_t now_ms) {
    unsigned at = find_waiter(line, id);
    if (at < TURN_WAITERS_MAX) {
        line->waiters[at] = (struct turn_waiter){id, now_ms};
        line->n += at == line->n;
    }
    for (; at > 0 && now_ms > line->waiters[0].asked_ms + WAITER_SILENCE_MS; at--) {
        leave_line(line, line->waiters[0].id);
    }
    return at == 0 && line->n > 0;
}

static bool has_turn(const struct route *route, struct throttled_project *throttled,
                     uint64_t gateway) {
    uint64_t now_ms = router_now(route->router);
    /* The first in line may be waiting for a permit that is reserved for a script, or for a write
     * behind a script's lock. Scripts therefore skip the line during a reservation. */
    bool is_next = join_line(&throttled->writers, gateway, now_ms) ||
                   (gateway == SCRIPTS_WAITER &&
                    workers_permit_is_reserved(route->shard->options.workers, route->number));
    if (!is_next || is_throttled(route, throttled, WORK_WRITES) ||
        are_others_stalled(route, throttled)) {
        return false;
    }
    /* The cost of another gateway's turn is unknown until its writes have been applied. */
    if (gateway != throttled->last_gateway && throttled->has_writes) {
        uint64_t last = group_last_index(route->shard->group);
        bool may_be_arriving =
            has_long_jobs(throttled) && now_ms < throttled->last_turn_ms + TURN_ARRIVAL_MS;
        if (throttled->awaited_index == 0 || throttled->awaited_index > last || may_be_arriving) {
            throttled->awaited_index = last;
            return false;
        }
        return route->applied.index >= throttled->awaited_index;
    }
    return true;
}

static bool reserve_permit(struct route *route, uint64_t waiter, bool is_script) {
    struct turn_line *line = &route->throttle.large_writes;
    if (!join_line(line, waiter, router_now(route->router)) ||
        !workers_reserve_permit(route->shard->options.workers, route->number, is_script)) {
        return false;
    }
    leave_line(line, waiter);
    return true;
}

/* `flags` are those of a grant. Scripts take their turn when they start, and not with their grant.
 */
static enum refusal_id take_turn(struct route *route, uint64_t gateway, struct slice project,
                                 unsigned flags) {
    bool is_script = (flags & COMMAND_FLAG_SCRIPTS) != 0;
    struct throttled_project *throttled =
        !is_script && (flags & COMMAND_FLAG_URGENT) == 0 ? find_paced(route, project) : NULL;
    if (throttled != NULL && !has_turn(route, throttled, gateway)) {
        return REFUSAL_THROTTLED;
    }
    if ((flags & COMMAND_FLAG_LARGE) != 0 &&
        !reserve_permit(route, digest_bytes(2 * gateway + is_script, project), is_script)) {
        return has_stalled(route) ? REFUSAL_POSTPONED : REFUSAL_LARGE;
    }
    if (throttled != NULL) {
        leave_line(&throttled->writers, gateway);
        throttled->last_gateway = gateway;
        throttled->last_turn_ms = router_now(route->router);
        throttled->awaited_index = 0;
    }
    return 0;
}

enum refusal_id throttle_check_grant(struct route *route, uint64_t gateway, struct slice grant) {
    return take_turn(route, gateway, command_project(grant), command_view(grant).flags);
}

bool router_take_script_turn(struct router *router, unsigned shard, struct slice project) {
    return take_turn(router_route(router, shard, false), SCRIPTS_WAITER, project, 0) == 0;
}

bool throttle_delays_scripts(const struct route *route, struct slice project) {
    const struct throttled_project *throttled = find_paced(route, project);
    return throttled != NULL && is_throttled(route, throttled, WORK_WRITES);
}

/* ---- time ---- */

void throttle_tick(struct route *route, uint64_t now_ms) {
    LIST_EACH_SAFE(struct throttled_project, throttled, &route->throttle.projects, link) {
        if (now_ms > time_later(idle_since_ms(throttled) + PROJECT_KEEP_MS,
                                route->progress.working_ms + ROUTER_SILENCE_MS)) {
            forget_project(throttled);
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
    LIST_EACH(const struct throttled_project, throttled, &route->throttle.projects, link) {
        ASSERT(find_project(route, throttled->project) == throttled);
        ASSERT(throttled->reading == NULL || route->lead.read_jobs > 0 || route->local.has_job);
        check_line(&throttled->writers);
        n++;
    }
    ASSERT(n <= PROJECTS_MAX);
    check_line(&route->throttle.large_writes);
    return n;
}
