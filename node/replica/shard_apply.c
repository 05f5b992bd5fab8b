/* Passes committed entries to the state machine, in log order and with a bounded number of bytes in
 * flight. Entries that have left the log's cache are read from its files first. */
#include "base/assert.h"
#include "base/checked.h"
#include "base/threshold.h"
#include "node/replica/shard_internal.h"

enum {
    APPLY_ENTRIES = 1024,   /* entries of one job */
    APPLY_BYTES = 64 << 10, /* bytes of one job, unless a single entry is larger */
    APPLY_BYTES_OUT =
        32 << 20 /* bytes of the jobs in flight, shared equally by a node's replicas */
};

enum { TRACKED_GATEWAYS_MAX = 4, GATEWAY_RETENTION_MS = 10000 };

struct shard_applier {
    uint64_t next;     /* the index of the next entry to submit */
    uint64_t counted;  /* the last index that shard_count_entry() has seen */
    bool is_rewinding; /* The jobs in flight will apply nothing: see rewind_if_stopped(). */
    uint64_t overfill_after_ms; /* see has_memory() */
    unsigned jobs_in_flight;
    uint64_t bytes_in_flight;
    bool is_fetching;     /* Entries are being read from the log's files. */
    uint64_t fetch_epoch; /* The result of a read from an earlier epoch is discarded. */
    struct gateway {
        uint64_t node;
        uint64_t until_ms;
    } gateways[TRACKED_GATEWAYS_MAX]; /* see shard_keep_outcomes_of() */
};

void shard_applier_init(struct shard *shard) {
    shard->applier = mem_zalloc(1, sizeof *shard->applier);
    shard_apply_after(shard, shard->state.applied_index);
}

void shard_apply_after(struct shard *shard, uint64_t index) {
    shard->applier->next = index + 1;
    shard->applier->counted = index;
    shard->known_commit = 0;
}

void shard_cancel_fetch(struct shard *shard) {
    shard->applier->fetch_epoch++;
    shard->applier->is_fetching = false;
}

bool shard_is_applying(const struct shard *shard) {
    return shard->applier->jobs_in_flight > 0;
}

bool shard_is_fetching(const struct shard *shard) {
    return shard->applier->is_fetching;
}

static enum machine_entry_kind machine_kind(enum log_entry_kind kind) {
    switch (kind) {
    case LOG_ENTRY_COMMAND:
        return MACHINE_COMMANDS;
    case LOG_ENTRY_BARRIER:
        return MACHINE_BARRIER;
    case LOG_ENTRY_CHANGE:
        return MACHINE_CONFIG;
    }
    assert_fatal("the Raft log contains an entry of unknown type %d", (int)kind);
}

/* A small entry can write many megabytes, so only the job can tell when the memtable is full. The
 * entries that it has left are submitted again after a flush. */
static void rewind_if_stopped(struct shard *shard, const struct job *job) {
    enum { OVERFILL_RETRY_MS = 500 };
    if (job->state.applied_index < job->apply.entries[job->apply.n_entries - 1].index) {
        shard->applier->next = job->state.applied_index + 1;
        shard->applier->is_rewinding = true;
        shard->applier->overfill_after_ms =
            job->state.lacks_space ? shard_now_ms(shard) + OVERFILL_RETRY_MS : 0;
        shard_cancel_fetch(shard);
    }
}

static void apply_done(struct job *job) {
    struct shard *shard = job->data;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < job->apply.n_entries; i++) {
        bytes += job->apply.entries[i].payload->size;
    }
    ASSERT(shard->applier->jobs_in_flight > 0);
    shard->applier->jobs_in_flight--;
    shard->applier->bytes_in_flight -= bytes;
    death_watch_on_survived(job->apply.watch);
    if (job->code == ERROR_CORRUPT &&
        (shard_found_invalid_entry(shard, job) || shard_found_corruption(shard, job))) {
        job_free(job);
        return;
    }
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot apply entry %llu: %s", shard->options.number,
                     (unsigned long long)job->apply.entries[0].index, job->error.message);
    }
    CHECKED_ASSERT(job->state.applied_index >= shard->state.applied_index);
    CHECKED_ASSERT(job->state.applied_term >= shard->state.applied_term);
    CHECKED_ASSERT(job->state.clock_ms >= shard->state.clock_ms);
    CHECKED_ASSERT(shard_is_applying(shard) || shard->applier->bytes_in_flight == 0);
    rewind_if_stopped(shard, job);
    /* Compaction has to keep up with the changed pages, in addition to the entries' own bytes. */
    uint64_t counted = shard->state.unflushed_bytes + bytes;
    if (job->state.unflushed_bytes > counted) {
        shard->options.replay->inflow.bytes += job->state.unflushed_bytes - counted;
    }
    shard_adopt_job_state(shard, job);
    shard_note_applied(shard);
    uint64_t last = job->state.applied_index;
    /* A gateway that saw the other results would take a discarded write for lost, and resend it. */
    bool has_results = last > shard->settled && !shard->recovery.discards;
    if (last > shard->settled) {
        uint64_t now_ms = shard_now_ms(shard);
        shard->settled = last;
        if (job->applied.batch_time_ms > 0) {
            cluster_time_observe(&shard->clock, job->applied.batch_time_ms, now_ms);
            shard_note_applied_lag(shard, job->apply.batch_lag_ms);
        }
    }
    if (has_results) {
        shard_note_results(shard, job);
    } else {
        job_free(job);
    }
    shard_lead_on_applied(shard);
    shard_expire(shard, shard_now_ms(shard));
    shard_apply_committed(shard);
}

/* The offset from this node's wall clock is stored with the state, so that cluster time can
 * continue after the whole cluster was down. */
static void set_wall_offset(const struct shard *shard, struct job *job) {
    /* In this order, a pause between the two readings cannot make keys expire early. */
    uint64_t time_ms = shard_time_ms(shard);
    uint64_t wall_ms = shard->options.port.wall_ms(shard->options.port.data);
    job->apply.knows_time = shard_knows_time(shard);
    job->apply.wall_offset_ms = (int64_t)(time_ms - wall_ms);
}

static struct gateway *find_gateway(const struct shard *shard, uint64_t node) {
    struct gateway *gateways = shard->applier->gateways;
    struct gateway *oldest = gateways;
    for (unsigned i = 0; i < TRACKED_GATEWAYS_MAX; i++) {
        if (gateways[i].node == node) {
            return &gateways[i];
        }
        oldest = gateways[i].until_ms < oldest->until_ms ? &gateways[i] : oldest;
    }
    return oldest;
}

void shard_keep_outcomes_of(struct shard *shard, uint64_t node) {
    if (node != 0) {
        *find_gateway(shard, node) =
            (struct gateway){node, shard_now_ms(shard) + GATEWAY_RETENTION_MS};
    }
}

/* Lists the voters that do not need this replica to keep their results. */
static void list_voters(const struct shard *shard, struct job *job) {
    uint64_t now_ms = shard_now_ms(shard);
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(shard->group, voters);
    for (unsigned i = 0, named = 0; i < n && named < LIMIT_VOTERS; i++) {
        const struct gateway *gateway = find_gateway(shard, voters[i]);
        if (gateway->node != voters[i] || now_ms >= gateway->until_ms) {
            job->apply.voters.ids[named++] = (uint32_t)voters[i];
        }
    }
}

static struct job *new_apply(struct shard *shard, unsigned capacity) {
    struct job *job = job_new(JOB_APPLY, shard->options.number, apply_done, shard);
    job->apply.entries = mem_alloc(capacity * sizeof *job->apply.entries);
    job->apply.watch = shard_death_watch(shard);
    job->apply.self = (uint32_t)shard->options.self;
    job->apply.boot = shard->options.boot;
    job->applied.events.limit_bytes = shard->options.feed_bytes;
    job->applied.events.after = shard->settled;
    job->apply.settled = shard->settled;
    job->reply_term = group_role(shard->group) == GROUP_LEADER ? group_term(shard->group) : 0;
    job->apply.is_on_all_nodes = !shard->is_placed;
    list_voters(shard, job);
    set_wall_offset(shard, job);
    return job;
}

/* Only a recovery applies entries that are not known to be committed. */
static bool is_committed_entry(const struct shard *shard, uint64_t index, uint64_t term) {
    uint64_t logged_term = 0;
    enum log_entry_kind kind;
    return log_lookup(shard->options.log, shard->options.number, index, &logged_term, &kind) &&
           logged_term == term &&
           (index <= group_commit_index(shard->group) || index <= shard->known_commit ||
            shard->recovery.step != RECOVERY_NONE);
}

/* Takes over the entry's reference. */
static void add_entry(struct shard *shard, struct job *job, const struct log_entry *entry) {
    struct job_entry *added = &job->apply.entries[job->apply.n_entries++];
    added->index = shard->applier->next++;
    CHECKED_ASSERT(is_committed_entry(shard, added->index, entry->term));
    added->term = entry->term;
    added->kind = machine_kind(entry->kind);
    added->payload = entry->payload;
    if (added->index > shard->applier->counted) {
        shard->applier->counted = added->index;
        shard_count_entry(shard, entry->payload->size);
    }
    if (shard->recovery.discards && added->kind == MACHINE_COMMANDS) {
        shard_filter_entry(shard, added);
    }
    shard->applier->bytes_in_flight += added->payload->size;
}

static void submit_apply(struct shard *shard, struct job *job) {
    shard->applier->is_rewinding = false;
    shard->applier->jobs_in_flight++;
    workers_submit(shard->options.workers, job);
}

/* A SPLIT entry needs a job of its own. */
static bool is_split(const struct log_entry *entry) {
    return entry->kind == LOG_ENTRY_COMMAND &&
           command_batch_is_split(payload_slice(entry->payload));
}

/* Returns how many of these entries belong to the next job. */
static unsigned next_job_size(struct shard *shard, const struct log_entry *entries, unsigned n) {
    unsigned taken = 0;
    while (taken < n && !is_split(&entries[taken])) {
        taken++;
    }
    return taken == 0 && n > 0 && shard_may_apply_split(shard, entries) ? 1 : taken;
}

struct fetch {
    struct shard *shard;
    uint64_t epoch;
};

static void on_entries_fetched(void *data, enum error_code code, uint64_t first,
                               struct log_entry *entries, unsigned n) {
    struct fetch *fetch = data;
    struct shard *shard = fetch->shard;
    bool current = fetch->epoch == shard->applier->fetch_epoch;
    mem_free(fetch);
    if (code == ERROR_CORRUPT) {
        assert_fatal("shard %u: entry %llu cannot be read from the log: it is corrupt; replace the "
                     "node (docs/runbook.md#replacing-a-node)",
                     shard->options.number, (unsigned long long)first);
    }
    if (current) {
        shard->applier->is_fetching = false;
    }
    /* During a shutdown, the log completes its reads after the workers have stopped. */
    bool takes = !shard->stopped && !group_is_installing(shard->group);
    unsigned taken =
        current && first == shard->applier->next && takes ? next_job_size(shard, entries, n) : 0;
    while (n > taken) {
        payload_unref(entries[--n].payload);
    }
    if (n == 0) {
        shard_apply_committed(shard);
        return;
    }
    struct job *job = new_apply(shard, n);
    for (unsigned i = 0; i < n; i++) {
        add_entry(shard, job, &entries[i]);
    }
    submit_apply(shard, job);
    shard_apply_committed(shard);
    shard_note_reads(shard);
}

static void fetch_entries(struct shard *shard, uint64_t last) {
    struct fetch *fetch = mem_zalloc(1, sizeof *fetch);
    uint64_t n = last - shard->applier->next + 1;
    fetch->shard = shard;
    fetch->epoch = shard->applier->fetch_epoch;
    shard->applier->is_fetching = true;
    log_read(shard->options.log, shard->options.number, shard->applier->next,
             n < APPLY_ENTRIES ? (unsigned)n : APPLY_ENTRIES, THRESHOLD(APPLY_BYTES),
             on_entries_fetched, fetch);
}

/* If the disk has no room for a flush, each job decides for itself (node/worker/job_memory.h). */
static bool has_memory(const struct shard *shard) {
    return !shard->state.is_full ||
           (shard->state.lacks_space && shard_now_ms(shard) >= shard->applier->overfill_after_ms);
}

static bool fills_share(const struct shard *shard, uint64_t bytes) {
    return bytes * shard->options.replay->shards >= THRESHOLD(APPLY_BYTES_OUT);
}

static bool may_begin_next_entry(struct shard *shard) {
    uint64_t index = shard->applier->next;
    uint64_t bytes = log_entry_size(shard->options.log, shard->options.number, index);
    return !fills_share(shard, bytes) || shard_claim_oversized_entry(shard, index, bytes);
}

static bool can_apply(const struct shard *shard, uint64_t commit) {
    return !shard->stopped && shard->applier->next <= commit && !shard->applier->is_fetching &&
           !shard->is_replacing && !shard_awaits_child(shard) && has_memory(shard) &&
           !(shard->applier->is_rewinding && shard_is_applying(shard)) &&
           (shard->paced_until_ms == 0 || shard->applier->jobs_in_flight == 0) &&
           shard_now_ms(shard) >= shard->paced_until_ms && !group_is_installing(shard->group) &&
           !fills_share(shard, shard->applier->bytes_in_flight);
}

/* Keeps entries cached until they are applied here and stored by all responsive followers. */
static void keep_entries_cached(struct shard *shard) {
    uint64_t held = group_min_follower_match(shard->group);
    uint64_t next =
        shard_is_bypassed(shard) ? group_commit_index(shard->group) + 1 : shard->applier->next;
    log_keep_cached_from(shard->options.log, shard->options.number, held < next ? held + 1 : next);
}

/* Applies `entry` and the cached entries after it. Takes over the entry's reference. */
static void apply_cached(struct shard *shard, struct log_entry entry, uint64_t commit) {
    uint64_t left = commit - shard->applier->next + 1;
    struct job *job = new_apply(shard, left < APPLY_ENTRIES ? (unsigned)left : APPLY_ENTRIES);
    uint64_t bytes = entry.payload->size;
    bool is_alone = is_split(&entry);
    add_entry(shard, job, &entry);
    while (!is_alone && shard->applier->next <= commit && job->apply.n_entries < APPLY_ENTRIES &&
           bytes < THRESHOLD(APPLY_BYTES) &&
           log_cached(shard->options.log, shard->options.number, shard->applier->next, &entry)) {
        if (is_split(&entry) || fills_share(shard, entry.payload->size)) {
            payload_unref(entry.payload);
            break;
        }
        bytes += entry.payload->size;
        add_entry(shard, job, &entry);
    }
    submit_apply(shard, job);
}

void shard_apply_committed(struct shard *shard) {
    uint64_t commit = group_commit_index(shard->group);
    if (shard_is_quarantined(shard) && shard_lead_term(shard) == 0) {
        commit = shard->apply_limit;
    } else if (shard->known_commit > commit) {
        commit = shard->known_commit;
    }
    if (shard->recovery.step == RECOVERY_APPLYING) {
        commit = shard_recovery_last_index(shard);
    } else if (shard->recovery.step == RECOVERY_REPLAYING) {
        commit = shard->recovery.replay_index;
    }
    commit = shard_guard_limit(shard, commit);
    keep_entries_cached(shard);
    shard_advance_split(shard);
    while (can_apply(shard, commit) && may_begin_next_entry(shard)) {
        struct log_entry entry;
        if (!log_cached(shard->options.log, shard->options.number, shard->applier->next, &entry)) {
            fetch_entries(shard, commit);
        } else if (next_job_size(shard, &entry, 1) > 0) {
            apply_cached(shard, entry, commit);
        } else {
            payload_unref(entry.payload);
        }
    }
}

uint64_t shard_enqueued_index(const struct shard *shard) {
    return shard->applier->next - 1;
}
