#include "node/replica/shard.h"

#include <string.h>

#include "base/assert.h"
#include "base/checked.h"
#include "base/mem.h"
#include "node/replica/shard_internal.h"

/* The events that shard_take_event() has not returned yet. */
struct shard_events {
    struct list_node applied;     /* finished jobs */
    struct shard_event installed; /* index 0 if there is none */
    bool role_is_due;
    bool lead_was_lost;
    bool reads_are_due;
};

static void note_event(const struct shard *shard) {
    shard_set_add(shard->options.with_events, shard->options.number);
}

uint64_t shard_now_ms(const struct shard *shard) {
    return shard->options.port.now_ms(shard->options.port.data);
}

void shard_note_reads(struct shard *shard) {
    shard->events->reads_are_due = true;
    note_event(shard);
}

void shard_note_role(struct shard *shard) {
    shard->events->role_is_due = true;
    note_event(shard);
}

void shard_note_lead_lost(struct shard *shard) {
    shard->events->lead_was_lost = true;
}

void shard_note_results(struct shard *shard, struct job *job) {
    list_push(&shard->events->applied, &job->link);
    shard_note_reads(shard);
}

bool shard_has_results(const struct shard *shard) {
    return !list_empty(&shard->events->applied) || shard->events->installed.index > 0;
}

void shard_init(struct shard *shard, const struct shard_options *options,
                struct machine_state state) {
    memset(shard, 0, sizeof *shard);
    shard->options = *options;
    shard->group = options->group;
    shard->state = state;
    options->replay->us += state.replay_us;
    options->replay->change_us += state.change_us;
    shard->settled = state.applied_index;
    shard->room = workers_initial_disk_usage(options->workers, options->number);
    shard_set_durable(shard, &state, workers_initial_config(options->workers, options->number));
    shard->events = mem_zalloc(1, sizeof *shard->events);
    list_init(&shard->events->applied);
    list_init(&shard->oversized.link);
    shard_applier_init(shard);
    shard_guard_init(shard);
    shard_lead_init(shard);
    shard_expiry_init(shard);
    shard_flusher_init(shard);
    shard_retention_init(shard);
    shard_sender_init(shard);
    shard_split_init(shard);
    cluster_time_init(&shard->clock, state.clock_ms, shard_now_ms(shard));
}

void shard_stop(struct shard *shard) {
    shard->stopped = true;
}

void shard_free(struct shard *shard) {
    LIST_EACH_SAFE(struct job, job, &shard->events->applied, link) {
        job_free(job);
    }
    buffer_free(&shard->new_slots);
    buffer_free(&shard->durable_config);
    shard_sender_free(shard);
    shard_install_free(shard);
    shard_split_free(shard);
    shard_guard_free(shard);
    mem_free(shard->applier);
    mem_free(shard->lead);
    mem_free(shard->expiry);
    mem_free(shard->flusher);
    mem_free(shard->retention);
    mem_free(shard->events);
}

void shard_set_disk_low(struct shard *shard, bool is_low) {
    shard->disk_is_low = is_low;
}

void shard_set_placed(struct shard *shard, bool is_placed) {
    shard->is_placed = is_placed;
}

bool shard_take_new_slots(struct shard *shard, struct slot_map *slots) {
    if (shard->new_slots.size == 0) {
        return false;
    }
    bool is_valid = slot_map_decode(buffer_slice(&shard->new_slots), slots);
    ASSERT(is_valid);
    buffer_free(&shard->new_slots);
    return true;
}

void shard_adopt_job_state(struct shard *shard, const struct job *job) {
    if (job->has_halted) {
        return;
    }
    shard_note_replay(shard, &job->state);
    shard->state = job->state;
    if (job->splits.size > 0) {
        shard->new_slots.size = 0;
        buffer_append_slice(&shard->new_slots, buffer_slice(&job->splits));
    }
}

void shard_adopt_expiring_counts(struct shard *shard, const struct job *job) {
    if (shard->state.is_counting_expiring && !job->has_halted &&
        job->state.applied_index == shard->state.applied_index) {
        shard->state.expiring = job->state.expiring;
        shard->state.is_counting_expiring = job->state.is_counting_expiring;
    }
}

void shard_set_durable(struct shard *shard, const struct machine_state *state,
                       struct slice config) {
    shard->durable = *state;
    shard->durable_config.size = 0;
    buffer_append_slice(&shard->durable_config, config);
}

void shard_replace_state(struct shard *shard, const struct job *job, struct slice config) {
    shard_adopt_job_state(shard, job);
    shard->room = job->room;
    if (job->state.applied_index > shard->settled) {
        shard->settled = job->state.applied_index;
    }
    shard_apply_after(shard, job->state.applied_index);
    shard_set_durable(shard, &job->state, config);
    shard_count_log_from(shard, job->state.applied_index);
    shard_forget_applied_lag(shard);
    cluster_time_observe(&shard->clock, job->state.clock_ms, shard_now_ms(shard));
}

void shard_on_rebased(struct shard *shard, const struct job *job) {
    ASSERT(!group_is_started(shard->group));
    shard_replace_state(shard, job, buffer_slice(&job->config));
    shard_note_new_state(shard);
}

void shard_note_new_state(struct shard *shard) {
    shard->events->installed = (struct shard_event){.kind = SHARD_APPLIED,
                                                    .index = shard->state.applied_index,
                                                    .term = shard->state.applied_term};
    note_event(shard);
    shard_apply_committed(shard);
}

bool shard_uses_files(const struct shard *shard) {
    return shard_is_flushing(shard) || shard_is_compacting(shard) ||
           shard_is_preparing_split(shard) || shard->is_scrubbing;
}

void shard_resume_after_job(struct shard *shard) {
    if (!shard->stopped) {
        shard_submit_waiting_pin(shard);
        shard_resume_install(shard);
    }
}

void shard_on_group_event(struct shard *shard, const struct group_event *event) {
    switch (event->kind) {
    case GROUP_ROLE_CHANGED:
        shard_update_last_resort(shard);
        shard_on_role_change(shard);
        return;
    case GROUP_INSTALLED:
        shard_end_installing(shard);
        return;
    case GROUP_COMMITTED:
        shard_apply_committed(shard);
        shard_note_reads(shard);
        return;
    case GROUP_CLOCK_REPORTED:
        shard_on_clock_report(shard, event->node, &event->clock);
        return;
    case GROUP_READS_CONFIRMED:
        shard_note_reads(shard);
        return;
    case GROUP_SNAPSHOT_NEEDED:
        shard_send_snapshot(shard, event->node);
        return;
    case GROUP_LINK_BACKLOGGED:
    case GROUP_CONFLICT:
    case GROUP_DIVERGED:
        return; /* These concern the whole node. */
    }
}

bool shard_take_event(struct shard *shard, struct shard_event *event) {
    struct list_node *first = list_first(&shard->events->applied);
    *event = (struct shard_event){0};
    if (shard->events->installed.index > 0) { /* A snapshot precedes the entries after it. */
        *event = shard->events->installed;
        shard->events->installed.index = 0;
    } else if (first != NULL) {
        list_remove(first);
        event->kind = SHARD_APPLIED;
        event->job = LIST_ENTRY(first, struct job, link);
        event->index = event->job->state.applied_index;
        event->term = event->job->state.applied_term;
    } else if (shard->events->role_is_due) {
        event->kind = SHARD_ROLE_CHANGED;
        event->lead_was_lost = shard->events->lead_was_lost;
        shard->events->role_is_due = false;
        shard->events->lead_was_lost = false;
    } else if (shard->events->reads_are_due) {
        event->kind = SHARD_READS_ADVANCED;
        shard->events->reads_are_due = false;
    } else {
        shard_set_remove(shard->options.with_events, shard->options.number);
        return false;
    }
    return true;
}

/* Checks the relations that the comment on struct shard states. */
static void check_indexes(const struct shard *shard) {
    if (shard->is_replacing || shard_is_halted(shard)) {
        return;
    }
    ASSERT(shard->durable.applied_index <= shard->state.applied_index);
    ASSERT(shard->state.applied_index <= shard->settled);
    ASSERT(shard->state.applied_index <= shard_enqueued_index(shard));
    if (group_is_started(shard->group) && !group_is_installing(shard->group)) {
        struct log_group_state log = log_state(shard->options.log, shard->options.number);
        ASSERT(log.first <= shard->durable.applied_index + 1);
        ASSERT(shard_enqueued_index(shard) <= log.last);
    }
}

void shard_tick(struct shard *shard, uint64_t now_ms) {
    if (checks_enabled()) {
        check_indexes(shard);
    }
    group_set_applied(shard->group, shard->state.applied_index);
    shard_update_last_resort(shard);
    shard_limit_halted_log(shard);
    shard_reopen_if_due(shard);
    shard_lead_tick(shard);
    shard_expire(shard, now_ms);
    shard_flush_if_due(shard, now_ms);
    if (shard->state.applied_index > 0) { /* An empty replica may have no state machine. */
        shard_compact_if_due(shard, now_ms);
    }
    shard_expire_child_metadata(shard, now_ms);
    shard_review_latest_snapshot(shard, now_ms);
    shard_help_full_followers(shard, now_ms);
    shard_submit_waiting_pin(shard);
    shard_apply_committed(shard);
}
