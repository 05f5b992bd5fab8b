/* The leader's expiry steps, which advance the shard's clock, purge expired keys and evict keys.
 *
 * From feature level 4 on, a step searches for expired keys on the state machine's thread, and then
 * proposes an entry that lists them (node/machine/keyspace/expiry.c). Below that level, a step is
 * an empty batch. Only one step is in flight, so clients' entries and reads run between any two of
 * them.
 *
 * A follower with a cold page cache applies a step far more slowly than the leader. From feature
 * level 6 on, followers report the steps that they have applied, and the leader waits for a quorum.
 */
#include "base/assert.h"
#include "node/replica/shard_internal.h"

enum {
    PACE_STEPS = 16,    /* The leader is at most twice this many steps ahead of a quorum, ... */
    PACE_WAIT_MS = 1000 /* ... but adds one after this time, because reports can be lost. */
};

struct expiry_pace {
    unsigned n_steps;
    uint64_t awaited_index;
    uint64_t next_index; /* is awaited after PACE_STEPS more steps */
    uint64_t step_ms;    /* when the latest step was proposed */
    struct applied_report {
        uint64_t node;
        uint64_t index;
    } reports[LIMIT_VOTERS];
};

struct shard_expiry {
    uint64_t search_term; /* the term in which the running search began, or 0 */
    uint64_t index;       /* the entry of the latest step in this leadership, or 0 */
    uint64_t began_ms;    /* when the latest step began, on the monotonic clock */
    uint64_t time_ms;     /* the same moment in cluster time */
    uint64_t awaited_ms;  /* see shard_await_clock() */
    bool must_restart;    /* see machine_plan_purge() */
    struct expiry_pace pace;
};

void shard_expiry_init(struct shard *shard) {
    shard->expiry = mem_zalloc(1, sizeof *shard->expiry);
}

struct expiry_step shard_expiry_step(const struct shard *shard) {
    return (struct expiry_step){.index = shard->expiry->index, .time_ms = shard->expiry->time_ms};
}

bool shard_may_need_purge(const struct shard *shard, uint64_t time_ms) {
    return shard->state.next_expiry_ms > 0 && shard->state.next_expiry_ms <= time_ms;
}

bool shard_propose_tick(struct shard *shard, uint64_t now_ms) {
    struct shard_expiry *expiry = shard->expiry;
    struct buffer batch = {0};
    expiry->began_ms = now_ms;
    expiry->time_ms = shard_time_ms(shard);
    command_batch_begin(&batch, expiry->time_ms, LIMIT_QUOTA_DEFAULT);
    return shard_propose_batch(shard, &batch, &expiry->index);
}

static bool clock_is_awaited(const struct shard *shard) {
    return shard->state.clock_ms < shard->expiry->awaited_ms || shard_opening_awaits_clock(shard);
}

static bool tick_fits(const struct shard *shard) {
    return log_has_space_for(shard->options.log, COMMAND_BATCH_HEADER_SIZE);
}

/* A new leader serves nothing before its clock has advanced, so it may use the log's reserve. */
static bool may_propose(const struct shard *shard) {
    return shard_has_open_clock(shard) && !group_is_transferring(shard->group) &&
           (shard_opening_awaits_clock(shard) || tick_fits(shard));
}

static void count_step(struct shard *shard, uint64_t now_ms) {
    struct expiry_pace *pace = &shard->expiry->pace;
    pace->step_ms = now_ms;
    if (shard->state.level >= MACHINE_LEVEL_6 && ++pace->n_steps % PACE_STEPS == 0) {
        pace->awaited_index = pace->next_index;
        pace->next_index = shard->expiry->index;
    }
}

/* Returns the node's report, or else the one that is the furthest behind. */
static struct applied_report *find_report(struct expiry_pace *pace, uint64_t node) {
    struct applied_report *found = &pace->reports[0];
    for (unsigned i = 1; i < LIMIT_VOTERS && found->node != node; i++) {
        if (pace->reports[i].node == node || pace->reports[i].index < found->index) {
            found = &pace->reports[i];
        }
    }
    return found;
}

static bool must_await_quorum(const struct shard *shard, uint64_t now_ms) {
    struct expiry_pace *pace = &shard->expiry->pace;
    if (pace->awaited_index == 0 || now_ms >= pace->step_ms + PACE_WAIT_MS) {
        return false;
    }
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(shard->group, servers), n_voters = 0, n_current = 1;
    for (unsigned i = 0; i < n; i++) {
        const struct applied_report *report = find_report(pace, servers[i].id);
        n_voters += servers[i].voter;
        n_current += servers[i].voter && report->node == servers[i].id &&
                     report->index >= pace->awaited_index;
    }
    return 2 * n_current <= n_voters;
}

void shard_note_purge_applied(struct shard *shard, uint64_t node, uint64_t index) {
    *find_report(&shard->expiry->pace, node) = (struct applied_report){node, index};
    shard_expire(shard, shard_now_ms(shard));
}

static void search_done(struct job *job) {
    struct shard *shard = job->data;
    struct shard_expiry *expiry = shard->expiry;
    uint64_t now_ms = shard_now_ms(shard);
    if (shard_found_corruption(shard, job)) {
        expiry->search_term = 0;
        job_free(job);
        return;
    }
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot search for expired keys: %s", shard->options.number,
                     job->error.message);
    }
    shard_adopt_job_state(shard, job);
    if (shard->before_purge != NULL && job->purge.size > 0) {
        shard->before_purge(shard->before_proposal_data, &job->purge);
    }
    bool is_usable = expiry->search_term == shard_lead_term(shard) && may_propose(shard) &&
                     log_has_space(shard->options.log);
    expiry->search_term = 0;
    if (is_usable && job->purge.size > 0) {
        is_usable = shard_propose_batch(shard, &job->purge, &expiry->index);
        count_step(shard, now_ms);
    } else if (is_usable && clock_is_awaited(shard)) {
        is_usable = shard_propose_tick(shard, now_ms);
    }
    expiry->must_restart = !is_usable;
    job_free(job);
    if (is_usable) {
        shard_expire(shard, now_ms);
    }
}

static void begin_search(struct shard *shard, uint64_t now_ms) {
    struct shard_expiry *expiry = shard->expiry;
    struct job *job = job_new(JOB_PLAN_PURGE, shard->options.number, search_done, shard);
    expiry->began_ms = now_ms;
    expiry->time_ms = shard_time_ms(shard);
    expiry->search_term = shard_lead_term(shard);
    job->time_ms = expiry->time_ms;
    job->restarts = expiry->must_restart;
    workers_submit(shard->options.workers, job);
}

static bool eviction_is_due(const struct shard *shard, uint64_t now_ms) {
    const struct shard_expiry *expiry = shard->expiry;
    uint64_t due_ms = shard->state.next_eviction_ms;
    return due_ms != 0 &&
           (due_ms <= expiry->time_ms ||
            (now_ms > expiry->began_ms && due_ms <= cluster_time_estimate(&shard->clock, now_ms)));
}

/* Steps follow each other without a pause only while the previous one has left a backlog. */
static bool step_is_due(const struct shard *shard, uint64_t now_ms) {
    const struct shard_expiry *expiry = shard->expiry;
    return clock_is_awaited(shard) || expiry->must_restart || eviction_is_due(shard, now_ms) ||
           shard_may_need_purge(shard, expiry->time_ms) ||
           ((now_ms >= expiry->began_ms + shard->options.tick_ms ||
             shard->state.garbage_ms > expiry->time_ms) &&
            shard_may_need_purge(shard, cluster_time_estimate(&shard->clock, now_ms)));
}

static bool step_is_in_flight(const struct shard *shard) {
    return shard->expiry->search_term != 0 || shard->state.applied_index < shard->expiry->index;
}

void shard_expire(struct shard *shard, uint64_t now_ms) {
    if (shard_lead_term(shard) == 0 || step_is_in_flight(shard) || !step_is_due(shard, now_ms) ||
        !may_propose(shard)) {
        return;
    }
    if (!log_has_space(shard->options.log) || shard_accepts_only_clears(shard) ||
        must_await_quorum(shard, now_ms)) {
        /* Reads may be waiting for a tick, which is small and cheap. */
        if (clock_is_awaited(shard)) {
            (void)shard_propose_tick(shard, now_ms);
        }
    } else if (expiry_is_exact(&shard->state)) {
        begin_search(shard, now_ms);
    } else {
        shard->expiry->must_restart = false;
        (void)shard_propose_tick(shard, now_ms);
    }
}

void shard_await_clock(struct shard *shard, uint64_t time_ms) {
    shard->expiry->awaited_ms = time_ms;
    shard_expire(shard, shard_now_ms(shard));
}

/* A full follower may still have room for the entry, so only one that does not commit counts. */
bool shard_clock_lacks_space(const struct shard *shard) {
    enum { COMMIT_WAIT_MS = 1000 };
    const struct shard_expiry *expiry = shard->expiry;
    return !tick_fits(shard) || (group_commit_index(shard->group) < expiry->index &&
                                 shard_now_ms(shard) >= expiry->began_ms + COMMIT_WAIT_MS &&
                                 !group_quorum_has_space(shard->group));
}

void shard_abandon_expiry(struct shard *shard) {
    struct shard_expiry *expiry = shard->expiry;
    /* Another leader may replace the last entry, whose keys the search has already passed. */
    expiry->must_restart = expiry_is_exact(&shard->state);
    expiry->index = 0;
    expiry->awaited_ms = 0;
    expiry->pace = (struct expiry_pace){0};
}
