/* Shares the time of a shard's state machine between projects.
 *
 * A project that has done extra work (node/machine/keyspace/budget.h) *rests* for a multiple of the
 * time that it took, provided that other projects are using the shard. Its reads then wait at the
 * replica that will execute them. Its writes wait at their gateways, because the leader denies them
 * credit (router_backlog.c), and its scripts wait at the leader. None of them times out meanwhile.
 *
 * Each kind of work rests separately, so that costly writes do not delay the project's own reads,
 * and a running script waits only briefly for its next rows. */
#include "base/mem.h"
#include "base/threshold.h"
#include "node/machine/codec/script_rows.h"
#include "node/router/router_internal.h"

enum {
    SHARE_DIVISOR = 5,        /* A project gets this part of the time, ... */
    SHARE_BURST_US = 1 << 20, /* ... but it can save up this much rest in advance. */
    SHARE_KEEP_MS = 10000,    /* After this time, a project's next costly request is free again. */
    SHARE_ACTIVE_MS = 2000,   /* Another project counts as active for this long after a request. */
    STALL_MS = 100,
    ROUND_ARRIVAL_MS = 50, /* The writes of a turn reach the leader within this time. */
    LONG_JOB_US = 300000,
    WAITER_SILENCE_MS = 1000, /* A gateway that no longer asks loses its place. */
    SHARES_MAX = 64,          /* Each read searches the list. */
    WAITERS_MAX = 16
};

enum work_kind { WORK_READS, WORK_WRITES, WORK_SCRIPT_ROWS, WORK_KINDS };

struct share {
    struct list_node link;
    uint64_t project;
    uint64_t rest_until_us[WORK_KINDS];
    uint64_t began_ms, ended_ms; /* of its latest costly job */
    uint64_t long_until_ms;
    uint64_t unblocked_ms; /* the last time at which the shard was running no long job */
    bool has_writes;
    bool lacks_permit; /* Its latest costly read has paused: see node/worker/memory_permit.h. */
    bool may_read;
    bool may_read_rows;
    const struct job *reading; /* the only job that may contain its reads, or NULL */

    /* Other projects send nothing while they wait for an entry or a long job, but they are still
     * active. */
    struct {
        uint64_t request_ms; /* of their latest request that this struct covers */
        uint64_t index;      /* That request waits for this entry at most. */
        uint64_t waited_ms;  /* the last time at which they had to wait */
    } others;

    /* Gateways take turns to write. The project's scripts count as gateway 0. */
    uint64_t last_gateway;
    uint64_t last_turn_ms;
    uint64_t awaited_index; /* follows the writes of the last turn; 0 if not chosen yet */
    unsigned n_waiters;
    struct waiter {
        uint64_t gateway;
        uint64_t asked_ms;
    } waiters[WAITERS_MAX];
};

static uint64_t later(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

static struct share *find_share(const struct route *route, uint64_t project) {
    LIST_EACH(struct share, share, &route->shares.list, link) {
        if (share->project == project) {
            return share;
        }
    }
    return NULL;
}

static bool has_long_jobs(const struct share *share) {
    return share->ended_ms < share->long_until_ms;
}

static uint64_t others_active_ms(const struct route *route, const struct share *share) {
    return later(router_other_project_ms(route, share->project), share->others.waited_ms);
}

/* A client that is blocked by a long job sends nothing, so the time counts from the job's start. */
static bool is_contended(const struct route *route, const struct share *share) {
    uint64_t other_ms = others_active_ms(route, share);
    return other_ms != 0 && other_ms + SHARE_ACTIVE_MS >= share->began_ms;
}

static void watch_others(const struct route *route, struct share *share, uint64_t now_ms) {
    uint64_t request_ms = router_other_project_ms(route, share->project);
    uint64_t last = route->location.is_remote ? 0 : group_last_index(route->shard->group);
    if (route->applied.index < share->others.index && share->others.index <= last) {
        share->others.waited_ms = now_ms;
    } else {
        bool is_new = request_ms != share->others.request_ms && is_contended(route, share);
        share->others.request_ms = request_ms;
        share->others.index = is_new ? last : 0;
    }
}

/* Whether others already wait behind a long request, so that they would wait for one more. */
static bool are_others_stalled(const struct route *route, const struct share *share) {
    return has_long_jobs(share) && route->applied.index < share->others.index &&
           share->others.waited_ms > share->others.request_ms + STALL_MS;
}

/* Returns NULL unless the project's costly requests must run one at a time. Long ones must even if
 * it is alone, because they and the next project's first request would time out in a long queue. */
static struct share *find_paced(const struct route *route, struct slice project) {
    struct share *share = find_share(route, router_project_hash(route->router, project));
    return share != NULL &&
                   (has_long_jobs(share) || share->lacks_permit || is_contended(route, share))
               ? share
               : NULL;
}

static bool must_rest(struct route *route, const struct share *share, enum work_kind kind) {
    uint64_t now_ms = router_now(route->router);
    bool rests = now_ms < share->rest_until_us[kind] / 1000 &&
                 now_ms < later(others_active_ms(route, share), share->ended_ms) + SHARE_ACTIVE_MS;
    route->shares.contended_until_ms =
        rests ? now_ms + SHARE_KEEP_MS : route->shares.contended_until_ms;
    return rests;
}

/* ---- charging ---- */

static uint64_t before(uint64_t time, uint64_t duration) {
    return time > duration ? time - duration : 0;
}

static uint64_t idle_since_ms(const struct share *share) {
    return later(later(share->rest_until_us[WORK_READS], share->rest_until_us[WORK_WRITES]) / 1000,
                 share->ended_ms);
}

static void share_free(struct share *share) {
    list_remove(&share->link);
    mem_free(share);
}

static struct share *add_share(struct route *route, uint64_t project) {
    struct share *idlest = NULL;
    unsigned n = 0;
    LIST_EACH(struct share, other, &route->shares.list, link) {
        idlest = n++ == 0 || idle_since_ms(other) < idle_since_ms(idlest) ? other : idlest;
    }
    if (n == SHARES_MAX) {
        share_free(idlest);
    }
    struct share *share = mem_zalloc(1, sizeof *share);
    share->project = project;
    list_push(&route->shares.list, &share->link);
    return share;
}

static void add_rest(struct share *share, enum work_kind kind, uint64_t work_us, uint64_t now_us) {
    uint64_t from_us =
        later(share->rest_until_us[kind], before(now_us, work_us + THRESHOLD(SHARE_BURST_US)));
    /* Short writes are not paced before their credit is spent, so their rest must not pile up. */
    if (work_us < LONG_JOB_US && from_us > now_us + SHARE_BURST_US) {
        return;
    }
    uint64_t n_kinds = 0;
    for (unsigned i = 0; i < WORK_KINDS; i++) {
        n_kinds += i == kind || share->rest_until_us[i] + SHARE_BURST_US > before(now_us, work_us);
    }
    share->rest_until_us[kind] = from_us + work_us * SHARE_DIVISOR * n_kinds;
}

static void charge(struct route *route, const struct extra_work *work, enum work_kind kind) {
    uint64_t project = router_project_hash(route->router, work->project);
    uint64_t now_us = router_now(route->router) * 1000;
    struct share *share = find_share(route, project);
    bool is_first = share == NULL;
    share = is_first ? add_share(route, project) : share;
    share->began_ms = before(now_us, work->us) / 1000;
    share->ended_ms = now_us / 1000;
    share->unblocked_ms = is_first ? share->began_ms : share->unblocked_ms;
    share->lacks_permit = kind == WORK_READS ? work->lacks_permit : share->lacks_permit;
    share->has_writes = share->has_writes || kind == WORK_WRITES;
    share->long_until_ms =
        work->us >= LONG_JOB_US ? share->ended_ms + SHARE_KEEP_MS : share->long_until_ms;
    watch_others(route, share, share->ended_ms);
    if (!is_first && !work->lacks_permit && is_contended(route, share)) {
        add_rest(share, kind, work->us, now_us);
    }
}

void shares_on_job(struct route *route, const struct job *job) {
    const struct router_port *port = &route->router->options.port;
    bool is_write = job->kind == JOB_APPLY;
    LIST_EACH(struct share, share, &route->shares.list, link) {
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
bool shares_begin_reads(struct route *route) {
    LIST_EACH(struct share, share, &route->shares.list, link) {
        share->may_read = share->reading == NULL && !must_rest(route, share, WORK_READS) &&
                          !are_others_stalled(route, share) &&
                          !(share->lacks_permit &&
                            workers_await_permit(route->shard->options.workers, route->number));
        share->may_read_rows = !must_rest(route, share, WORK_SCRIPT_ROWS);
    }
    return !list_empty(&route->shares.list);
}

bool shares_delay_read(const struct route *route, const struct op *op) {
    const struct share *share = share_of_read(route, op);
    return share != NULL && !(is_of_script(op) ? share->may_read_rows : share->may_read);
}

void shares_submit_reads(struct route *route, struct job *job) {
    for (unsigned i = 0; i < job->reads.count && !list_empty(&route->shares.list); i++) {
        struct share *share = share_of_read(route, job->reads.items[i].data);
        if (share != NULL && !is_of_script(job->reads.items[i].data)) {
            job->reads.expects_permit |= share->lacks_permit;
            share->reading = job;
            share->may_read = false;
        }
    }
}

/* Restarts the timeouts of the reads that wait only for their project's turn. Gateways are also
 * told about other slow reads, because they would resend them and so multiply their cost. */
static void renew_reads(struct route *route, struct list_node *reads, uint64_t now_ms) {
    uint64_t deadline_ms = now_ms + route->router->options.request_timeout_ms;
    LIST_EACH(struct op, op, reads, link) {
        bool is_linearizable = op->level == READ_LINEARIZABLE;
        if (op->deadline_ms + router_renewal_ms(route->router) > deadline_ms ||
            op->index > shard_enqueued_index(route->shard)) {
            continue;
        }
        if (op->is_forwarded && is_linearizable) {
            lead_renew_read(op);
        }
        if (share_of_read(route, op) != NULL) {
            op->deadline_ms = deadline_ms;
            if (op->backlog != NULL) {
                backlog_note_progress(route->router, op->backlog);
            }
        }
    }
}

/* ---- writes and scripts ---- */

static void remove_first_waiter(struct share *share) {
    memmove(share->waiters, share->waiters + 1, --share->n_waiters * sizeof share->waiters[0]);
}

/* Returns whether the gateway is the first in line. */
static bool join_waiters(struct share *share, uint64_t gateway, uint64_t now_ms) {
    unsigned at = 0;
    while (at < share->n_waiters && share->waiters[at].gateway != gateway) {
        at++;
    }
    if (at < WAITERS_MAX) {
        share->waiters[at] = (struct waiter){gateway, now_ms};
        share->n_waiters += at == share->n_waiters;
    }
    for (; at > 0 && now_ms > share->waiters[0].asked_ms + WAITER_SILENCE_MS; at--) {
        remove_first_waiter(share);
    }
    return at == 0 && share->n_waiters > 0;
}

static bool take_turn(struct route *route, struct share *share, uint64_t gateway) {
    uint64_t now_ms = router_now(route->router);
    if (!join_waiters(share, gateway, now_ms) || must_rest(route, share, WORK_WRITES) ||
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
        if (route->applied.index < share->awaited_index) {
            return false;
        }
    }
    remove_first_waiter(share);
    share->last_gateway = gateway;
    share->last_turn_ms = now_ms;
    share->awaited_index = 0;
    return true;
}

bool shares_deny_grant(struct route *route, uint64_t gateway, struct slice command) {
    if (!command_is(command, COMMAND_GRANT_CREDIT) || command_view(command).flags != 0) {
        return false;
    }
    struct share *share = find_paced(route, command_project(command));
    return share != NULL && !take_turn(route, share, gateway);
}

bool router_take_script_turn(struct router *router, unsigned shard, struct slice project) {
    struct route *route = router_route(router, shard, false);
    struct share *share = list_empty(&route->shares.list) ? NULL : find_paced(route, project);
    return share == NULL || take_turn(route, share, 0);
}

/* ---- time ---- */

void shares_tick(struct route *route, uint64_t now_ms) {
    LIST_EACH_SAFE(struct share, share, &route->shares.list, link) {
        bool is_blocked = router_runs_long_request(route->router, route->number);
        uint64_t request_ms = router_other_project_ms(route, share->project);
        if (!is_blocked) {
            share->unblocked_ms = now_ms;
        } else if (request_ms != 0 && request_ms + SHARE_ACTIVE_MS > share->unblocked_ms) {
            share->others.waited_ms = now_ms;
        }
        watch_others(route, share, now_ms);
        if (now_ms > idle_since_ms(share) + SHARE_KEEP_MS && !is_blocked) {
            share_free(share);
        }
    }
    if (now_ms >= route->shares.renew_reads_ms && route->shard->state.level >= MACHINE_LEVEL_6) {
        route->shares.renew_reads_ms = now_ms + router_renewal_ms(route->router);
        renew_reads(route, &route->lead.reading, now_ms);
        renew_reads(route, &route->executing, now_ms);
        renew_reads(route, &route->local.reads, now_ms);
    }
}

bool router_is_contended(const struct router *router, unsigned shard) {
    const struct route *route = router_route(router, shard, false);
    return router_now(router) < route->shares.contended_until_ms && router_leads(route);
}

void shares_free(struct route *route) {
    LIST_DRAIN(struct share, share, &route->shares.list, link) {
        share_free(share);
    }
}
