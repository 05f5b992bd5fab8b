/* A replica's part in a split (docs/splits.md). The parent creates the child's state before it
 * applies the SPLIT entry, and the child then opens that state. */
#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/lsm.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

enum {
    RETRY_MS = 500, /* the delay after a failure for lack of disk space */
    CHILD_METADATA_MS =
        30000 /* Prepared metadata expires, because this node may never create the child. */
};

struct shard_split {
    /* As the parent. */
    struct shard_proposal proposal;
    struct job_entry entry; /* the SPLIT that waits for its child; no payload if there is none */
    uint64_t passed;        /* the index of a SPLIT that no longer has to wait */
    bool is_making;
    uint64_t retry_after_ms;
    bool is_opening;                    /* `file_metadata` is being prepared. */
    struct lsm_metadata *file_metadata; /* file metadata for the child, or NULL */
    uint64_t metadata_until_ms;
    /* As the child. */
    bool is_opening_child;
    bool campaigns_first; /* This node led the parent, so it campaigns at once. */
};

void shard_split_init(struct shard *shard) {
    shard->split = mem_zalloc(1, sizeof *shard->split);
}

static void end_waiting(struct shard *shard) {
    payload_unref(shard->split->entry.payload);
    shard->split->entry = (struct job_entry){0};
}

void shard_split_reset(struct shard *shard) {
    shard->split->proposal = (struct shard_proposal){0};
    shard->split->passed = 0;
    end_waiting(shard);
}

void shard_split_free(struct shard *shard) {
    end_waiting(shard);
    lsm_metadata_free(shard->split->file_metadata);
    mem_free(shard->split);
}

bool shard_awaits_child(const struct shard *shard) {
    return shard->split->entry.payload != NULL;
}

bool shard_is_making_child(const struct shard *shard) {
    return shard->split->is_making;
}

bool shard_is_opening_child(const struct shard *shard) {
    return shard->split->is_opening_child;
}

bool shard_has_child_metadata(const struct shard *shard) {
    return shard->split->file_metadata != NULL;
}

bool shard_is_preparing_split(const struct shard *shard) {
    return shard->split->is_opening;
}

/* ---- the parent ---- */

static void split_prepared(struct job *job) {
    struct shard *shard = job->data;
    shard->split->is_opening = false;
    shard->split->file_metadata = job->file_metadata;
    shard->split->metadata_until_ms = shard_now_ms(shard) + CHILD_METADATA_MS;
    job->file_metadata = NULL;
    job_free(job);
    shard_resume_after_job(shard);
}

void shard_prepare_split(struct shard *shard) {
    if (shard->split->file_metadata == NULL && shard->state.applied_index > 0 &&
        !shard->split->is_opening && !shard->stopped && !shard_is_quarantined(shard) &&
        !shard->is_replacing) {
        shard->split->is_opening = true;
        workers_submit(
            shard->options.workers,
            job_new(JOB_COPY_FILE_METADATA, shard->options.number, split_prepared, shard));
    }
}

void shard_expire_child_metadata(struct shard *shard, uint64_t now_ms) {
    if (shard_has_child_metadata(shard) && now_ms >= shard->split->metadata_until_ms) {
        lsm_metadata_free(shard->split->file_metadata);
        shard->split->file_metadata = NULL;
    }
}

void shard_propose_split(struct shard *shard, const struct slot_map *slots) {
    struct buffer list = {0};
    if (!shard_is_ready(shard) || shard_proposal_is_pending(shard, &shard->split->proposal)) {
        return;
    }
    slot_map_encode(slots, &list);
    (void)shard_propose_command(shard, COMMAND_SPLIT, buffer_slice(&list), &shard->split->proposal);
    buffer_free(&list);
}

bool shard_has_proposed_split(const struct shard *shard) {
    return shard_proposal_is_pending(shard, &shard->split->proposal);
}

static void child_made(struct job *job) {
    struct shard *shard = job->data;
    shard->split->is_making = false;
    if (shard_found_corruption(shard, job)) {
        end_waiting(shard);
    } else if (job->code == ERROR_NOSPACE) {
        say_warn("cannot split a shard; retrying", "shard=%u reason=%s", shard->options.number,
                 job->error.message);
        shard->split->retry_after_ms = shard_now_ms(shard) + RETRY_MS;
    } else if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot split: %s", shard->options.number, job->error.message);
    } else {
        shard->split->passed = job->apply.entries[0].index;
        end_waiting(shard);
    }
    job_free(job);
    shard_apply_committed(shard);
}

/* The child is a copy of the last flush, so all entries before the SPLIT must be flushed first. */
void shard_advance_split(struct shard *shard) {
    struct shard_split *split = shard->split;
    const struct shard_port *port = &shard->options.port;
    if (split->entry.payload == NULL || split->is_making || shard->stopped ||
        shard_is_halted(shard) || shard_is_applying(shard) || shard->is_replacing ||
        shard_recovery_holds_splits(shard) || shard_now_ms(shard) < split->retry_after_ms) {
        return;
    }
    /* A snapshot has superseded the entry. */
    if (split->entry.index != shard_enqueued_index(shard) + 1) {
        end_waiting(shard);
        return;
    }
    if (shard_is_flushing(shard) || shard->state.flushed_index != shard->state.applied_index) {
        shard_flush(shard);
        return;
    }
    char *path = port->child_path(port->data, payload_slice(split->entry.payload),
                                  buffer_slice(&shard->durable_config));
    if (path == NULL) {
        split->passed = split->entry.index;
        end_waiting(shard);
        return;
    }
    struct job *job = job_new(JOB_MAKE_CHILD, shard->options.number, child_made, shard);
    job->path = path;
    job->apply.entries = mem_dup(&split->entry, sizeof split->entry);
    job->apply.n_entries = 1;
    (void)payload_ref(split->entry.payload);
    split->is_making = true;
    workers_submit(shard->options.workers, job);
}

static bool has_passed_split(const struct shard *shard) {
    return shard->split->passed == shard_enqueued_index(shard) + 1 &&
           !shard_recovery_holds_splits(shard);
}

bool shard_may_apply_split(struct shard *shard, const struct log_entry *entry) {
    if (!has_passed_split(shard)) {
        shard->split->entry = (struct job_entry){.index = shard_enqueued_index(shard) + 1,
                                                 .term = entry->term,
                                                 .kind = MACHINE_COMMANDS,
                                                 .payload = payload_ref(entry->payload)};
        shard_advance_split(shard);
    }
    return has_passed_split(shard);
}

/* ---- the child ---- */

static void child_opened(struct job *job) {
    struct shard *shard = job->data;
    const struct machine_state *state = &job->state;
    uint64_t now_ms = shard_now_ms(shard);
    shard->is_replacing = false;
    shard->split->is_opening_child = false;
    if (shard_found_corruption(shard, job)) {
        job_free(job);
        return;
    }
    if (job->code == ERROR_NONE) {
        shard_replace_state(shard, job, buffer_slice(&job->config));
        job->code = group_start(shard->group, now_ms, state->applied_index, state->applied_term,
                                state->config_index, buffer_slice(&job->config), &job->error);
    }
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot open the state created by a split: %s",
                     shard->options.number, job->error.message);
    }
    if (shard->split->campaigns_first) {
        group_campaign_at_start(shard->group, now_ms);
    }
    say_info("shard created by a split", "shard=%u index=%llu keys=%llu", shard->options.number,
             (unsigned long long)state->applied_index, (unsigned long long)state->keys);
    shard_note_new_state(shard);
    job_free(job);
}

static void submit_open_child(struct shard *shard, struct lsm_metadata *file_metadata) {
    struct job *job = job_new(JOB_OPEN_CHILD, shard->options.number, child_opened, shard);
    job->file_metadata = file_metadata;
    if (shard->stopped) {
        job_free(job);
    } else {
        workers_submit(shard->options.workers, job);
    }
}

static void group_is_reset(struct log_request *request) {
    submit_open_child(request->data, NULL);
}

/* A group that has started without a state may have voted, and keeps its vote. */
bool shard_open_child(struct shard *shard, struct shard *parent) {
    const struct log_position no_floor = {0};
    bool has_begun = group_is_started(shard->group);
    if (shard->is_replacing || (has_begun && !shard_may_remove(shard, no_floor))) {
        return false;
    }
    shard->is_replacing = true;
    shard->split->is_opening_child = true;
    shard->split->campaigns_first = group_role(parent->group) == GROUP_LEADER;
    if (shard_knows_time(parent)) {
        shard->clock = parent->clock;
    }
    if (has_begun) {
        shard->log_removal = (struct log_request){.done = group_is_reset, .data = shard};
        group_discard_log(shard->group, no_floor, &shard->log_removal);
    } else {
        submit_open_child(shard, parent->split->file_metadata);
        parent->split->file_metadata = NULL;
    }
    return true;
}
