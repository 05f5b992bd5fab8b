/* Leadership: makes a new leader ready to serve, keeps cluster time, and proposes the shard's own
 * entries. A leader assigns no time before it has applied every entry of earlier leaders. */
#include <stdlib.h>

#include "base/checked.h"
#include "base/threshold.h"
#include "node/machine/codec/admission.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"
#include "node/replica/wall_time.h"

/* Recording the wall time in a batch costs a copy, which a smaller lag does not justify. */
enum { NEGLIGIBLE_LAG_MS = 10 };

struct shard_lead {
    uint64_t term;             /* 0 unless this node leads */
    uint64_t inherited_index;  /* the last index of the log when this leadership began */
    uint64_t opening_index;    /* of the batch that opened the clock; 0 before that */
    uint64_t opening_clock_ms; /* If not 0, the leader is not ready before the clock reaches it. */
    unsigned proposed_level;   /* the feature level that this node proposed last, or 0 */
    struct shard_proposal level_entry;
    bool is_held; /* see shard_hold_proposals() */
    struct wall_time wall;
    uint64_t poll_at_ms;     /* when to ask for the voters' wall clocks again */
    uint64_t proposed_ms;    /* the time of the last batch that this node proposed */
    int64_t proposed_lag_ms; /* of that batch */
    int64_t applied_lag_ms;  /* of the last batch that it applied */
    bool has_applied_lag;
};

void shard_lead_init(struct shard *shard) {
    shard->lead = mem_zalloc(1, sizeof *shard->lead);
}

void shard_lead_reset(struct shard *shard) {
    shard->lead->proposed_level = 0;
}

uint64_t shard_lead_term(const struct shard *shard) {
    return shard->lead->term;
}

uint64_t shard_inherited_index(const struct shard *shard) {
    return shard->lead->inherited_index;
}

bool shard_opening_awaits_clock(const struct shard *shard) {
    return shard->state.clock_ms < shard->lead->opening_clock_ms;
}

bool shard_knows_time(const struct shard *shard) {
    return shard->clock.anchored && !shard->clock.opening;
}

bool shard_has_open_clock(const struct shard *shard) {
    return !shard->stopped && !shard_is_bypassed(shard) && shard->lead->term != 0 &&
           group_role(shard->group) == GROUP_LEADER &&
           shard->lead->term == group_term(shard->group) && shard->lead->opening_index > 0;
}

bool shard_is_ready(const struct shard *shard) {
    return shard_has_open_clock(shard) && shard->lead->opening_clock_ms == 0;
}

uint64_t shard_time_ms(const struct shard *shard) {
    return cluster_time_estimate(&shard->clock, shard_now_ms(shard));
}

static uint64_t host_wall_ms(const struct shard *shard) {
    return shard->options.port.wall_ms(shard->options.port.data);
}

static bool tracks_wall_time(const struct shard *shard) {
    return shard->state.level >= MACHINE_LEVEL_5;
}

static int64_t lag_at(const struct shard *shard, uint64_t now_ms) {
    if (shard->lead->term == 0 || shard->clock.opening || !tracks_wall_time(shard)) {
        return 0;
    }
    int64_t lag_ms = (int64_t)(wall_time_estimate(&shard->lead->wall, now_ms) -
                               cluster_time_estimate(&shard->clock, now_ms));
    return llabs(lag_ms) > NEGLIGIBLE_LAG_MS ? lag_ms : 0;
}

int64_t shard_time_lag_ms(const struct shard *shard) {
    return lag_at(shard, shard_now_ms(shard));
}

void shard_note_applied_lag(struct shard *shard, int64_t lag_ms) {
    shard->lead->applied_lag_ms = lag_ms;
    shard->lead->has_applied_lag = true;
}

void shard_forget_applied_lag(struct shard *shard) {
    shard->lead->applied_lag_ms = 0;
    shard->lead->has_applied_lag = false;
}

/* The stored offset comes from a single clock, so it may only make a backup seem newer. A restore
 * then starts from an earlier backup, whereas the opposite error would restore too much. */
int64_t shard_applied_lag_ms(const struct shard *shard) {
    if (shard->lead->has_applied_lag || !tracks_wall_time(shard)) {
        return shard->lead->applied_lag_ms;
    }
    return shard->state.wall_offset_ms < -NEGLIGIBLE_LAG_MS ? -shard->state.wall_offset_ms : 0;
}

void shard_clock(const struct shard *shard, struct group_clock *clock) {
    clock->time_ms = shard_time_ms(shard);
    uint64_t wall_ms = host_wall_ms(shard);
    clock->wall_ms = cluster_time_by_wall(wall_ms, shard->state.wall_offset_ms);
    clock->host_wall_ms = tracks_wall_time(shard) ? wall_ms : 0;
    clock->anchored = shard_knows_time(shard);
}

static bool propose_with_wall(struct shard *shard, struct payload *const *batches, unsigned n,
                              uint64_t now_ms, uint64_t *first) {
    uint64_t wall_ms = wall_time_estimate(&shard->lead->wall, now_ms);
    struct payload **copies = mem_zalloc(n, sizeof *copies);
    for (unsigned i = 0; i < n; i++) {
        copies[i] = command_batch_with_wall(payload_slice(batches[i]), wall_ms);
    }
    bool proposed = group_propose(shard->group, now_ms, copies, n, first);
    for (unsigned i = 0; i < n; i++) {
        payload_unref(copies[i]);
    }
    mem_free(copies);
    return proposed;
}

void shard_hold_proposals(struct shard *shard, bool is_held) {
    shard->lead->is_held = is_held && shard_is_ready(shard);
}

bool shard_propose(struct shard *shard, struct payload *const *batches, unsigned n,
                   uint64_t time_ms, uint64_t *first) {
    if (shard->lead->is_held) {
        return false;
    }
    uint64_t now_ms = shard_now_ms(shard);
    if (time_ms == UINT64_MAX && shard->before_proposal != NULL) {
        shard->before_proposal(shard->before_proposal_data);
        now_ms = shard_now_ms(shard);
    }
    uint64_t current_ms = cluster_time_estimate(&shard->clock, now_ms);
    time_ms = time_ms > shard->lead->proposed_ms ? time_ms : shard->lead->proposed_ms;
    time_ms = time_ms < current_ms ? time_ms : current_ms;
    int64_t lag_ms = lag_at(shard, now_ms);
    for (unsigned i = 0; i < n; i++) {
        command_batch_set_time(batches[i], time_ms);
        if (shard->state.level >= MACHINE_LEVEL_6) {
            command_batch_set_budget(batches[i]->data, shard->options.budget_bytes);
        }
        if (shard->state.level >= MACHINE_LEVEL_7) {
            command_batch_set_share(batches[i]->data, workers_share_shift(shard->options.workers));
        }
        if (shard->state.level >= MACHINE_LEVEL_8) {
            uint64_t once_bytes =
                once_pool_limit(shard->options.once_pool, shard->state.session_memory_bytes);
            command_batch_set_once_bytes(batches[i]->data, THRESHOLD(once_bytes));
        }
    }
    bool proposed = lag_ms != 0 ? propose_with_wall(shard, batches, n, now_ms, first)
                                : group_propose(shard->group, now_ms, batches, n, first);
    if (proposed) {
        CHECKED_ASSERT(shard_has_open_clock(shard) ||
                       shard->state.applied_index >= shard->lead->inherited_index);
        shard->lead->proposed_ms = time_ms;
        shard->lead->proposed_lag_ms = lag_ms;
    }
    return proposed;
}

bool shard_propose_own(struct shard *shard, struct payload *batch, uint64_t time_ms,
                       uint64_t *index) {
    struct error error;
    if (admission_check_batch(payload_slice(batch), shard->state.level, &error) != ERROR_NONE) {
        say_error("refused to propose an invalid entry", "shard=%u reason=%s",
                  shard->options.number, error.message);
        return false;
    }
    return shard_propose(shard, &batch, 1, time_ms, index);
}

bool shard_propose_batch(struct shard *shard, struct buffer *batch, uint64_t *index) {
    struct payload *payload = payload_copy(buffer_slice(batch));
    buffer_free(batch);
    bool proposed = shard_propose_own(shard, payload, UINT64_MAX, index);
    payload_unref(payload);
    return proposed;
}

/* Once its index or a later term is applied, the entry has either been applied or been lost. */
bool shard_proposal_is_pending(const struct shard *shard, const struct shard_proposal *proposal) {
    return shard->state.applied_index < proposal->index &&
           shard->state.applied_term <= proposal->term;
}

bool shard_propose_command(struct shard *shard, enum command_kind kind, struct slice arg,
                           struct shard_proposal *proposal) {
    const struct command head = {.kind = kind};
    struct buffer command = {0};
    struct buffer batch = {0};
    command_encode(&command, &head, &arg, 1);
    command_batch_begin(&batch, shard_time_ms(shard), LIMIT_QUOTA_DEFAULT);
    command_batch_add(&batch, (struct gateway_request_id){0}, buffer_slice(&command));
    buffer_free(&command);
    *proposal = (struct shard_proposal){.term = group_term(shard->group)};
    return shard_propose_batch(shard, &batch, &proposal->index);
}

unsigned shard_proposed_level(const struct shard *shard) {
    return shard_proposal_is_pending(shard, &shard->lead->level_entry) ? shard->lead->proposed_level
                                                                       : 0;
}

void shard_raise_level(struct shard *shard, unsigned level) {
    if (!shard_is_ready(shard) || shard_proposed_level(shard) != 0) {
        return;
    }
    /* The state machine accepts one step at a time, but the entries need not wait for each other.
     */
    for (unsigned next = shard->state.level + 1; next <= level; next++) {
        uint8_t number[sizeof(uint64_t)];
        struct shard_proposal entry;
        bytes_put_u64(number, next);
        if (!shard_propose_command(shard, COMMAND_RAISE_LEVEL, slice_make(number, sizeof number),
                                   &entry)) {
            return;
        }
        shard->lead->level_entry = entry;
        shard->lead->proposed_level = next;
    }
}

static void update_wall_time(struct shard *shard) {
    uint64_t voters[LIMIT_NODES];
    unsigned n_voters = group_voters(shard->group, voters);
    uint64_t now_ms = shard_now_ms(shard);
    wall_time_add(&shard->lead->wall, shard->options.self, host_wall_ms(shard), 0, now_ms);
    wall_time_update(&shard->lead->wall, voters, n_voters, now_ms);
}

static void record_wall_reading(struct shard *shard, uint64_t from,
                                const struct group_clock *clock) {
    struct wall_time *wall = &shard->lead->wall;
    uint64_t now_ms = shard_now_ms(shard);
    if (!shard->clock.opening) {
        /* The voter's cluster time in the same reply shows how old the reply can be. */
        uint64_t time_ms = cluster_time_estimate(&shard->clock, now_ms);
        uint64_t age_max_ms = time_ms > clock->time_ms ? time_ms - clock->time_ms : 0;
        if (clock->anchored) {
            wall_time_add(wall, from, clock->host_wall_ms, age_max_ms, now_ms);
        }
    } else if (!wall_time_has_reading(wall, from, now_ms)) {
        /* Only the election limits the age, so the first reply is the most precise. */
        wall_time_add(wall, from, clock->host_wall_ms, now_ms - shard->clock.opening_since_ms,
                      now_ms);
    }
}

static void follow_wall_time(struct shard *shard) {
    struct shard_lead *lead = shard->lead;
    uint64_t now_ms = shard_now_ms(shard);
    bool polls = now_ms >= lead->poll_at_ms;
    if (polls) {
        /* All shards poll at the same moments, so that their messages share socket writes. */
        lead->poll_at_ms = (now_ms / WALL_TIME_POLL_MS + 1) * WALL_TIME_POLL_MS;
        group_poll_clocks(shard->group);
    }
    if (polls || lead->wall.has_new_readings) {
        update_wall_time(shard);
    }
    cluster_time_slew(&shard->clock, wall_time_estimate(&lead->wall, now_ms), now_ms);
    /* Archives and the offsets that replicas store for a restart learn of the lag from entries. */
    if (llabs(lag_at(shard, now_ms) - lead->proposed_lag_ms) >= WALL_TIME_LOG_STEP_MS &&
        log_has_space(shard->options.log) && group_quorum_has_space(shard->group)) {
        shard_await_clock(shard, shard_time_ms(shard));
    }
}

static void record_sample(struct shard *shard, uint64_t node, const struct group_clock *clock) {
    struct cluster_time_sample sample = {.node = node,
                                         .time_ms = clock->time_ms,
                                         .wall_ms = clock->wall_ms,
                                         .received_mono = shard_now_ms(shard),
                                         .anchored = clock->anchored};
    cluster_time_sample(&shard->clock, &sample);
}

/* Tries to make a new leader ready. The leader first applies its whole inherited log, for which
 * libraft proposes a barrier if necessary. It has then seen every committed time, so its own time
 * cannot be earlier. Next it opens its clock and proposes an empty batch. Followers continue from
 * that batch's time, and routers treat the entry as the end of all earlier terms. */
static void try_open_clock(struct shard *shard) {
    uint64_t voters[LIMIT_NODES];
    if (shard->lead->term == 0 || shard->lead->opening_index > 0 ||
        shard->state.applied_index < shard->lead->inherited_index ||
        group_role(shard->group) != GROUP_LEADER || group_term(shard->group) != shard->lead->term) {
        return;
    }
    if (shard->state.level >= MACHINE_LEVEL_4 &&
        !shard->options.port.may_lead(shard->options.port.data)) {
        return;
    }
    /* The host's clock may have been corrected since the election. */
    struct group_clock own;
    shard_clock(shard, &own);
    record_sample(shard, shard->options.self, &own);
    uint64_t now_ms = shard_now_ms(shard);
    if (!cluster_time_try_open(&shard->clock, group_voters(shard->group, voters), now_ms)) {
        return;
    }
    uint64_t time_ms = cluster_time_estimate(&shard->clock, now_ms);
    wall_time_assume(&shard->lead->wall, time_ms + (uint64_t)shard->lead->applied_lag_ms, now_ms);
    update_wall_time(shard);
    if (!shard_propose_tick(shard, now_ms)) {
        return;
    }
    struct expiry_step step = shard_expiry_step(shard);
    shard->lead->opening_index = step.index;
    if (shard_may_need_purge(shard, step.time_ms)) {
        shard->lead->opening_clock_ms = step.time_ms;
    } else {
        shard_note_role(shard);
    }
}

/* The shard's clock stands still without a leader, possibly for hours. A new leader serves no
 * requests until the clock has caught up. */
void shard_lead_on_applied(struct shard *shard) {
    try_open_clock(shard);
    if (shard->lead->opening_clock_ms > 0 &&
        shard->state.clock_ms >= shard->lead->opening_clock_ms) {
        shard->lead->opening_clock_ms = 0;
        shard_note_role(shard);
    }
}

static void forget_opening(struct shard *shard) {
    shard->lead->opening_index = 0;
    shard->lead->opening_clock_ms = 0;
}

static void begin_leading(struct shard *shard) {
    uint64_t now_ms = shard_now_ms(shard);
    shard->lead->term = group_term(shard->group);
    shard->lead->inherited_index = group_last_index(shard->group);
    forget_opening(shard);
    shard->lead->wall = (struct wall_time){0};
    shard->lead->poll_at_ms = 0;
    cluster_time_begin_opening(&shard->clock, now_ms);
    (void)group_request_read_index(
        shard->group); /* The replies to its probes carry the voters' clocks. */
    try_open_clock(shard);
}

/* Repeats the probes while the clock is opening, to include voters that have started since. */
void shard_lead_tick(struct shard *shard) {
    /* A leader that cannot apply its own clients' writes has to ask for their results. */
    shard_keep_outcomes_of(shard, group_leader(shard->group));
    try_open_clock(shard);
    if (shard->clock.opening && shard->lead->term != 0 &&
        group_role(shard->group) == GROUP_LEADER) {
        (void)group_request_read_index(shard->group);
    }
    if (tracks_wall_time(shard) && shard_has_open_clock(shard)) {
        follow_wall_time(shard);
    }
}

/* This also runs if the node has already been reelected in a later term. */
static void end_leading(struct shard *shard) {
    shard->lead->term = 0;
    shard->lead->is_held = false;
    forget_opening(shard);
    shard_abandon_expiry(shard);
    cluster_time_abandon(&shard->clock);
    shard_note_lead_lost(shard);
}

void shard_on_role_change(struct shard *shard) {
    bool leads = group_role(shard->group) == GROUP_LEADER;
    shard_keep_outcomes_of(shard, group_leader(shard->group));
    if (shard->lead->term != 0 && (!leads || shard->lead->term != group_term(shard->group))) {
        end_leading(shard);
    }
    if (leads && shard->lead->term == 0) {
        begin_leading(shard);
    }
    shard_note_role(shard);
}

void shard_on_clock_report(struct shard *shard, uint64_t from, const struct group_clock *clock) {
    if (group_role(shard->group) != GROUP_LEADER) {
        if (clock->anchored) {
            cluster_time_follow(&shard->clock, clock->time_ms, clock->age_max_ms,
                                shard_now_ms(shard));
        }
        return;
    }
    record_sample(shard, from, clock);
    if (clock->host_wall_ms != 0) {
        record_wall_reading(shard, from, clock);
    }
    try_open_clock(shard);
}
