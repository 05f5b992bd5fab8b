#include "node/replica/shard.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/lsm.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

enum {
    APPLY_ENTRIES = 1024,      /* entries of one job */
    APPLY_BYTES = 64 << 10,    /* bytes of one job, unless a single entry is larger */
    APPLY_BYTES_OUT = 32 << 20 /* bytes of all jobs under way */
};

uint64_t shard_now_of(const struct shard *shard) {
    return shard->options.port.now_ms(shard->options.port.data);
}

static void note_reads(struct shard *shard) {
    shard->reads_are_due = true;
    shard_note_event(shard);
}

static void note_role(struct shard *shard) {
    shard->role_is_due = true;
    shard_note_event(shard);
}

void shard_init(struct shard *shard, const struct shard_options *options,
                struct machine_state state) {
    memset(shard, 0, sizeof *shard);
    shard->options = *options;
    shard->group = options->group;
    shard->state = state;
    shard->applied_term = state.applied_term;
    shard->settled = state.applied_index;
    shard->next = state.applied_index + 1;
    shard->durable = state;
    shard->room = workers_initial_room(options->workers, options->number);
    buffer_append_slice(&shard->durable_config,
                        workers_initial_config(options->workers, options->number));
    list_init(&shard->applied);
    cluster_time_init(&shard->clock, state.clock_ms, shard_now_of(shard));
}

void shard_stop(struct shard *shard) {
    shard->stopped = true;
}

static void free_jobs(struct list_node *jobs) {
    while (!list_empty(jobs)) {
        struct list_node *node = list_first(jobs);
        list_remove(node);
        job_free(LIST_ENTRY(node, struct job, link));
    }
}

void shard_free(struct shard *shard) {
    free_jobs(&shard->applied);
    if (shard->waiting_pin != NULL) {
        mem_free(shard->waiting_pin->data);
        job_free(shard->waiting_pin);
    }
    shard_end_waiting(shard);
    rows_spares_free(shard->split.spares);
    buffer_free(&shard->split.news);
    buffer_free(&shard->durable_config);
    buffer_free(&shard->received_config);
    mem_free(shard->received_path);
}

/* --- applying --------------------------------------------------------------------------------- */

static void try_open(struct shard *shard, uint64_t now_ms);
static void end_opening(struct shard *shard);

static enum machine_entry_kind machine_kind(enum log_entry_kind kind) {
    switch (kind) {
    case LOG_ENTRY_COMMAND:
        return MACHINE_COMMANDS;
    case LOG_ENTRY_BARRIER:
        return MACHINE_BARRIER;
    case LOG_ENTRY_CHANGE:
        return MACHINE_CONFIG;
    }
    assert_fatal("an entry of unknown kind %d in the log", (int)kind);
}

void shard_take_state(struct shard *shard, const struct job *job) {
    shard_note_replay(shard, &job->state);
    shard->state = job->state;
    shard->applied_term = job->state.applied_term;
    if (job->splits.size > 0) {
        shard->split.news.size = 0;
        buffer_append_slice(&shard->split.news, buffer_slice(&job->splits));
    }
}

static void apply_done(struct job *job) {
    struct shard *shard = job->data;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < job->n_entries; i++) {
        bytes += job->entries[i].payload->size;
    }
    ASSERT(shard->applies_out > 0);
    shard->applies_out--;
    shard->bytes_out -= bytes;
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot apply entry %llu: %s", shard->options.number,
                     (unsigned long long)job->entries[0].index, job->error.message);
    }
    shard_take_state(shard, job);
    shard_note_applied(shard);
    uint64_t last = job->state.applied_index;
    if (last > shard->settled) {
        uint64_t now_ms = shard_now_of(shard);
        shard->settled = last;
        if (job->batch_time_ms > 0) {
            cluster_time_observe(&shard->clock, job->batch_time_ms, now_ms);
        }
        list_push(&shard->applied, &job->link);
        note_reads(shard);
    } else {
        job_free(job);
    }
    try_open(shard, shard_now_of(shard));
    end_opening(shard);
    shard_expire(shard, shard_now_of(shard));
    shard_pump(shard);
}

bool shard_knows_time(const struct shard *shard) {
    return shard->clock.anchored && !shard->clock.opening;
}

/* Kept with what is applied: what the time is by this node's wall clock, once all were down. */
static void tell_offset(const struct shard *shard, struct job *job) {
    uint64_t wall_ms = shard->options.port.wall_ms(shard->options.port.data);
    job->knows_time = shard_knows_time(shard);
    job->wall_offset_ms = (int64_t)(shard_time_ms(shard) - wall_ms);
}

static void name_voters(const struct shard *shard, struct job *job) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(shard->group, voters);
    for (unsigned i = 0; i < n && i < LIMIT_VOTERS; i++) {
        job->voters.ids[i] = (uint32_t)voters[i];
    }
}

static struct job *new_apply(struct shard *shard, unsigned capacity) {
    struct job *job = job_new(JOB_APPLY, shard->options.number, apply_done, shard);
    job->entries = mem_alloc(capacity * sizeof *job->entries);
    job->self = (uint32_t)shard->options.self;
    job->boot = shard->options.boot;
    job->events.limit_bytes = shard->options.feed_bytes;
    job->events.after = shard->settled;
    job->settled = shard->settled;
    job->answer_term = group_role(shard->group) == GROUP_LEADER ? group_term(shard->group) : 0;
    job->keeps_outcomes = shard->is_placed;
    if (job->keeps_outcomes) {
        name_voters(shard, job);
    }
    tell_offset(shard, job);
    return job;
}

/* Takes over the entry's reference. */
static void add_entry(struct shard *shard, struct job *job, const struct log_entry *entry) {
    struct job_entry *added = &job->entries[job->n_entries++];
    added->index = shard->next++;
    added->term = entry->term;
    added->kind = machine_kind(entry->kind);
    added->payload = entry->payload;
    shard->bytes_out += entry->payload->size;
    shard->bytes_since_cut += entry->payload->size;
    shard->options.replay->log_bytes += entry->payload->size;
    shard->options.replay->inflow.bytes += entry->payload->size;
    shard->entries_since_cut++;
}

static void submit_apply(struct shard *shard, struct job *job) {
    shard->applies_out++;
    workers_submit(shard->options.workers, job);
}

/* It is a job of its own. */
static bool splits(const struct log_entry *entry) {
    return entry->kind == LOG_ENTRY_COMMAND && machine_entry_splits(payload_slice(entry->payload));
}

/* How many of these, from the next one on, are the next job. */
static unsigned count_job(struct shard *shard, const struct log_entry *entries, unsigned n) {
    unsigned taken = 0;
    while (taken < n && !splits(&entries[taken])) {
        taken++;
    }
    return taken == 0 && n > 0 && shard_may_pass(shard, entries) ? 1 : taken;
}

struct fetch {
    struct shard *shard;
    uint64_t epoch;
};

static void fetched(void *data, enum error_code code, uint64_t first, struct log_entry *entries,
                    unsigned n) {
    struct fetch *fetch = data;
    struct shard *shard = fetch->shard;
    bool current = fetch->epoch == shard->fetch_epoch;
    mem_free(fetch);
    if (code == ERROR_CORRUPT) {
        assert_fatal("shard %u: entry %llu cannot be read from the log: it is damaged; rebuild "
                     "this node from its peers",
                     shard->options.number, (unsigned long long)first);
    }
    if (current) {
        shard->fetching = false;
    }
    /* The log ends its reads after the state machine's threads have ended. */
    bool takes = !shard->stopped && !group_is_installing(shard->group);
    unsigned taken = current && first == shard->next && takes ? count_job(shard, entries, n) : 0;
    while (n > taken) {
        payload_unref(entries[--n].payload);
    }
    if (n == 0) {
        shard_pump(shard);
        return;
    }
    struct job *job = new_apply(shard, n);
    for (unsigned i = 0; i < n; i++) {
        add_entry(shard, job, &entries[i]);
    }
    submit_apply(shard, job);
    shard_pump(shard);
    note_reads(shard);
}

static void fetch_entries(struct shard *shard, uint64_t last) {
    struct fetch *fetch = mem_zalloc(1, sizeof *fetch);
    uint64_t n = last - shard->next + 1;
    fetch->shard = shard;
    fetch->epoch = shard->fetch_epoch;
    shard->fetching = true;
    log_read(shard->options.log, shard->options.number, shard->next,
             n < APPLY_ENTRIES ? (unsigned)n : APPLY_ENTRIES, THRESHOLD(APPLY_BYTES), fetched,
             fetch);
}

static bool can_apply(const struct shard *shard, uint64_t commit) {
    return !shard->stopped && shard->next <= commit && !shard->fetching && !shard->receiving_job &&
           shard->split.entry.payload == NULL && !shard->state.is_full &&
           (shard->paced_until_ms == 0 || shard->applies_out == 0) &&
           shard_now_of(shard) >= shard->paced_until_ms && !group_is_installing(shard->group) &&
           shard->bytes_out < THRESHOLD(APPLY_BYTES_OUT);
}

/* What is not applied here, or not held by a follower that keeps up, stays in memory. */
static void keep_ahead(struct shard *shard) {
    uint64_t held = group_held_by_followers(shard->group);
    log_expect(shard->options.log, shard->options.number,
               held < shard->next ? held + 1 : shard->next);
}

/* Of `entry`, whose reference it takes, and of those behind it that are in memory. */
static void apply_cached(struct shard *shard, struct log_entry entry, uint64_t commit) {
    uint64_t left = commit - shard->next + 1;
    struct job *job = new_apply(shard, left < APPLY_ENTRIES ? (unsigned)left : APPLY_ENTRIES);
    uint64_t bytes = entry.payload->size;
    bool is_alone = splits(&entry);
    add_entry(shard, job, &entry);
    while (!is_alone && shard->next <= commit && job->n_entries < APPLY_ENTRIES &&
           bytes < THRESHOLD(APPLY_BYTES) &&
           log_cached(shard->options.log, shard->options.number, shard->next, &entry)) {
        if (splits(&entry)) {
            payload_unref(entry.payload);
            break;
        }
        bytes += entry.payload->size;
        add_entry(shard, job, &entry);
    }
    submit_apply(shard, job);
}

void shard_pump(struct shard *shard) {
    uint64_t commit = group_commit(shard->group);
    keep_ahead(shard);
    shard_go_on_splitting(shard);
    while (can_apply(shard, commit)) {
        struct log_entry entry;
        if (!log_cached(shard->options.log, shard->options.number, shard->next, &entry)) {
            fetch_entries(shard, commit);
        } else if (count_job(shard, &entry, 1) > 0) {
            apply_cached(shard, entry, commit);
        } else {
            payload_unref(entry.payload);
        }
    }
}

uint64_t shard_enqueued(const struct shard *shard) {
    return shard->next - 1;
}

/* --- leading ---------------------------------------------------------------------------------- */

bool shard_has_opened(const struct shard *shard) {
    return !shard->stopped && shard->lead_term != 0 && group_role(shard->group) == GROUP_LEADER &&
           shard->lead_term == group_term(shard->group) && shard->opening_index > 0;
}

bool shard_is_ready(const struct shard *shard) {
    return shard_has_opened(shard) && shard->opening_clock_ms == 0;
}

uint64_t shard_time_ms(const struct shard *shard) {
    return cluster_time_estimate(&shard->clock, shard_now_of(shard));
}

static uint64_t time_by_wall(const struct shard *shard) {
    return cluster_time_by_wall(shard->options.port.wall_ms(shard->options.port.data),
                                shard->state.wall_offset_ms);
}

void shard_clock(const struct shard *shard, struct group_clock *clock) {
    clock->time_ms = shard_time_ms(shard);
    clock->wall_ms = time_by_wall(shard);
    clock->anchored = shard_knows_time(shard);
}

bool shard_propose_batch(struct shard *shard, struct buffer *batch, uint64_t now_ms,
                         uint64_t *index) {
    struct payload *payload = payload_copy(buffer_slice(batch));
    buffer_free(batch);
    command_batch_set_time(payload, shard_time_ms(shard));
    bool proposed = group_propose(shard->group, now_ms, &payload, 1, index);
    payload_unref(payload);
    return proposed;
}

/* Once its index is applied, or a later term, the entry was, too, or never will be. */
bool shard_is_asked(const struct shard *shard, const struct shard_asked *asked) {
    return shard->state.applied_index < asked->index && shard->state.applied_term <= asked->term;
}

bool shard_ask(struct shard *shard, enum command_kind kind, struct slice arg,
               struct shard_asked *asked) {
    const struct command head = {.kind = kind};
    struct buffer command = {0};
    struct buffer batch = {0};
    command_encode(&command, &head, &arg, 1);
    command_batch_begin(&batch, shard_time_ms(shard), LIMIT_QUOTA_DEFAULT);
    command_batch_add(&batch, (struct command_origin){0}, buffer_slice(&command));
    buffer_free(&command);
    *asked = (struct shard_asked){.term = group_term(shard->group)};
    return shard_propose_batch(shard, &batch, shard_now_of(shard), &asked->index);
}

unsigned shard_level_asked(const struct shard *shard) {
    return shard_is_asked(shard, &shard->level_entry) ? shard->level_asked : 0;
}

void shard_raise_level(struct shard *shard, unsigned level) {
    if (!shard_is_ready(shard) || shard_level_asked(shard) != 0) {
        return;
    }
    /* The state machine accepts one step at a time, but the entries need not wait for each other.
     */
    for (unsigned next = shard->state.level + 1; next <= level; next++) {
        uint8_t number[sizeof(uint64_t)];
        struct shard_asked entry;
        bytes_put_u64(number, next);
        if (!shard_ask(shard, COMMAND_RAISE_LEVEL, slice_make(number, sizeof number), &entry)) {
            return;
        }
        shard->level_entry = entry;
        shard->level_asked = next;
    }
}

/* Tries to make a new leader ready. First it applies all that it found in its log (libraft proposes
 * a barrier when some of that is not committed): by then it has seen every time that was ever
 * committed, so that its own cannot fall behind one. Then it opens its clock and tells the others
 * by an empty batch: they carry the time on after it, and routers take this entry of the new term
 * as the end of the older ones. */
static void try_open(struct shard *shard, uint64_t now_ms) {
    uint64_t voters[LIMIT_NODES];
    if (shard->lead_term == 0 || shard->opening_index > 0 ||
        shard->state.applied_index < shard->inherited || group_role(shard->group) != GROUP_LEADER ||
        group_term(shard->group) != shard->lead_term) {
        return;
    }
    if (!cluster_time_settle(&shard->clock, group_voters(shard->group, voters), now_ms)) {
        return;
    }
    if (!shard_propose_tick(shard, now_ms)) {
        return;
    }
    shard->opening_index = shard->expiry.index;
    if (shard_has_expired(shard, shard->expiry.time_ms)) {
        shard->opening_clock_ms = shard->expiry.time_ms;
    } else {
        note_role(shard);
    }
}

/* While nobody led, perhaps for hours, the shard's clock stood still. Nothing is answered before
 * it has caught up. */
static void end_opening(struct shard *shard) {
    if (shard->opening_clock_ms > 0 && shard->state.clock_ms >= shard->opening_clock_ms) {
        shard->opening_clock_ms = 0;
        note_role(shard);
    }
}

static void forget_opening(struct shard *shard) {
    shard->opening_index = 0;
    shard->opening_clock_ms = 0;
}

static void begin_leading(struct shard *shard) {
    uint64_t now_ms = shard_now_of(shard);
    struct cluster_time_sample own = {.node = shard->options.self,
                                      .time_ms = shard_time_ms(shard),
                                      .wall_ms = time_by_wall(shard),
                                      .anchored = shard->clock.anchored};
    shard->lead_term = group_term(shard->group);
    shard->inherited = group_last(shard->group);
    forget_opening(shard);
    cluster_time_open(&shard->clock, now_ms);
    cluster_time_sample(&shard->clock, &own);
    (void)group_read(shard->group); /* its probes bring the voters' clocks */
    try_open(shard, now_ms);
}

/* Voters may have come up since the first probes: all their wall clocks count. */
static void ask_again(struct shard *shard) {
    if (shard->clock.opening && shard->lead_term != 0 && group_role(shard->group) == GROUP_LEADER) {
        (void)group_read(shard->group);
    }
}

/* Leads no more, even if it does again in a later term. */
static void end_leading(struct shard *shard) {
    shard->lead_term = 0;
    forget_opening(shard);
    shard_abandon_expiry(shard);
    cluster_time_abandon(&shard->clock);
    shard->lead_was_lost = true;
}

static void follow_role(struct shard *shard) {
    bool leads = group_role(shard->group) == GROUP_LEADER;
    if (shard->lead_term != 0 && (!leads || shard->lead_term != group_term(shard->group))) {
        end_leading(shard);
    }
    if (leads && shard->lead_term == 0) {
        begin_leading(shard);
    }
    note_role(shard);
}

static void take_clock(struct shard *shard, uint64_t from, const struct group_clock *clock) {
    if (group_role(shard->group) != GROUP_LEADER) {
        if (clock->anchored) {
            cluster_time_follow(&shard->clock, clock->time_ms, clock->age_max_ms,
                                shard_now_of(shard));
        }
        return;
    }
    struct cluster_time_sample sample = {.node = from,
                                         .time_ms = clock->time_ms,
                                         .wall_ms = clock->wall_ms,
                                         .anchored = clock->anchored};
    cluster_time_sample(&shard->clock, &sample);
    try_open(shard, shard_now_of(shard));
}

void shard_on_group(struct shard *shard, const struct group_event *event) {
    switch (event->kind) {
    case GROUP_ROLE_CHANGED:
        follow_role(shard);
        return;
    case GROUP_INSTALLED:
        shard_end_installing(shard);
        return;
    case GROUP_COMMITTED:
        shard_pump(shard);
        note_reads(shard);
        return;
    case GROUP_CLOCK_TOLD:
        take_clock(shard, event->node, &event->clock);
        return;
    case GROUP_READS_CONFIRMED:
        note_reads(shard);
        return;
    case GROUP_SNAPSHOT_NEEDED:
        shard_send_snapshot(shard, event->node);
        return;
    }
}

bool shard_take(struct shard *shard, struct shard_event *event) {
    struct list_node *first = list_first(&shard->applied);
    *event = (struct shard_event){0};
    if (shard->installed.index > 0) { /* before what was applied behind it */
        *event = shard->installed;
        shard->installed.index = 0;
    } else if (first != NULL) {
        list_remove(first);
        event->kind = SHARD_APPLIED;
        event->job = LIST_ENTRY(first, struct job, link);
        event->index = event->job->state.applied_index;
        event->term = event->job->state.applied_term;
    } else if (shard->role_is_due) {
        event->kind = SHARD_ROLE_CHANGED;
        event->lead_was_lost = shard->lead_was_lost;
        shard->role_is_due = false;
        shard->lead_was_lost = false;
    } else if (shard->reads_are_due) {
        event->kind = SHARD_READS_MOVED;
        shard->reads_are_due = false;
    } else {
        shard_set_remove(shard->options.with_events, shard->options.number);
        return false;
    }
    return true;
}

/* --- time ------------------------------------------------------------------------------------- */

void shard_tick(struct shard *shard, uint64_t now_ms) {
    try_open(shard, now_ms);
    ask_again(shard);
    shard_expire(shard, now_ms);
    shard_commit_due(shard, now_ms);
    if (shard->state.applied_index > 0) { /* else there may be no machine */
        shard_merge_due(shard, now_ms);
    }
    shard_drop_old_spares(shard, now_ms);
    shard_help_full_followers(shard, now_ms);
    shard_submit_waiting_pin(shard);
    shard_pump(shard);
}
