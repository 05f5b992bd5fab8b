/* Verifies a received snapshot and installs it in place of the replica's state. Meanwhile
 * shard->is_replacing is set, so no entry is applied and no flush or compaction starts. */
#include "base/assert.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"
#include "os/clock.h"

/* Exists from the arrival of a snapshot until it is installed or discarded. */
struct shard_install {
    struct snapshot_info info;
    struct buffer config; /* info.config points into this */
    uint64_t from;
    char *path;
    bool awaits_files; /* Verification starts when the flush and the compaction have ended. */
};

void shard_on_snapshot_lost(struct shard *shard) {
    shard->stats.snapshots_failed++;
}

/* Whether the snapshot can replace a corrupt state without Raft, because the log continues it. For
 * a group that has not started, group_start() reconciles the two as it does after a crash. */
static bool rebuilds_in_place(const struct shard *shard, const struct snapshot_info *info) {
    if (shard->recovery.step != RECOVERY_NONE) {
        return shard_awaits_recovered(shard, info) || shard_awaits_base(shard, info);
    }
    return shard_is_quarantined(shard) && info->index >= shard_rebuild_index(shard) &&
           (!group_is_started(shard->group) || info->index <= group_commit_index(shard->group));
}

static bool is_from_leader_and_newer(const struct shard *shard, const struct snapshot_info *info) {
    return group_role(shard->group) != GROUP_LEADER && info->index > shard->state.applied_index &&
           info->leader_term > 0 && info->leader_term >= group_term(shard->group);
}

/* Files that are being sent or backed up cannot be replaced, so a transfer would be wasted. */
bool shard_accepts_snapshot(const struct shard *shard, const struct snapshot_info *info) {
    return !shard->stopped && shard_snapshot_pins(shard) == 0 && !shard->is_replacing &&
           !group_is_installing(shard->group) &&
           (rebuilds_in_place(shard, info) || is_from_leader_and_newer(shard, info)) &&
           group_config_is_valid(info->config);
}

void shard_install_free(struct shard *shard) {
    if (shard->install != NULL) {
        mem_free(shard->install->path);
        buffer_free(&shard->install->config);
        mem_free(shard->install);
    }
    shard->install = NULL;
    shard->is_replacing = false;
}

void shard_end_rebuild(struct shard *shard, uint64_t from) {
    const struct machine_state *state = &shard->durable;
    struct error error = {0};
    shard->stats.rebuilds++;
    shard->stats.rebuilt_at_ms = clock_wall_ms();
    say_info("corrupt replica rebuilt", "shard=%u from=%llu index=%llu", shard->options.number,
             (unsigned long long)from, (unsigned long long)state->applied_index);
    shard_end_quarantine(shard);
    if (!group_is_started(shard->group) && !shard->stopped &&
        group_start(shard->group, shard_now_ms(shard), state->applied_index, state->applied_term,
                    state->config_index, buffer_slice(&shard->durable_config),
                    &error) != ERROR_NONE) {
        assert_fatal("cannot start: %s", error.message);
    }
}

static void install_done(struct job *job) {
    struct shard *shard = job->data;
    if (job->code != ERROR_NONE && !shard_found_corruption(shard, job)) {
        assert_fatal("shard %u: cannot install the received snapshot: %s", shard->options.number,
                     job->error.message);
    }
    if (job->code == ERROR_NONE) {
        shard_replace_state(shard, job, buffer_slice(&shard->install->config));
        if (shard_awaits_recovered(shard, &shard->install->info)) {
            job_free(job);
            shard_install_free(shard);
            shard_on_recovered(shard);
            return;
        }
        if (shard_awaits_base(shard, &shard->install->info)) {
            uint64_t from = shard->install->from;
            job_free(job);
            shard_install_free(shard);
            shard_on_base_installed(shard, from);
            return;
        }
        if (shard_is_quarantined(shard)) {
            shard_end_rebuild(shard, shard->install->from);
        }
    }
    job_free(job);
    shard_install_free(shard);
    if (group_is_installing(shard->group)) {
        group_install(shard->group);
    } else {
        shard_end_installing(shard);
    }
}

/* `fault` is NULL if the snapshot is intact but obsolete. */
static void log_discarded(const struct shard *shard, const char *fault) {
    unsigned long long number = shard->install->info.index;
    if (fault == NULL) {
        say_info("discarding an obsolete snapshot", "shard=%u number=%llu detail=%s",
                 shard->options.number, number,
                 "no action is needed; `number` is the snapshot's log index");
    } else {
        say_warn("received snapshot failed verification",
                 "shard=%u number=%llu reason=%s detail=%s", shard->options.number, number, fault,
                 "the snapshot was discarded and is sent again if needed; if this repeats, check "
                 "both nodes' disks; `number` is its log index");
    }
}

static bool keeps_old_files(const struct shard *shard) {
    const struct shard_port *port = &shard->options.port;
    uint64_t bytes = shard->room.file_bytes;
    return shard_is_quarantined(shard) && !shard->disk_is_low && bytes > 0 &&
           bytes <= shard->options.quarantine_size &&
           bytes <= port->snapshot_space_bytes(port->data);
}

static void verify_done(struct job *job) {
    struct shard *shard = job->data;
    struct shard_port *port = &shard->options.port;
    uint64_t now_ms = shard_now_ms(shard);
    bool good = job->code == ERROR_NONE && job->state.applied_index == shard->install->info.index &&
                job->state.applied_term == shard->install->info.term;
    /* A deposed leader may still be sending its own files, and has to keep them until it has
     * finished. The new leader will offer its snapshot again. */
    bool is_in_place = rebuilds_in_place(shard, &shard->install->info);
    bool wanted = good &&
                  (is_in_place || shard_enqueued_index(shard) < shard->install->info.index) &&
                  shard_snapshot_pins(shard) == 0;
    struct error error = job->error;
    if (job->code == ERROR_CORRUPT && shard_is_quarantined(shard)) {
        shard->corrupt_source = shard->install->from;
    }
    if (job->code == ERROR_NONE) {
        (void)error_set(&error, ERROR_MISMATCH,
                        "the snapshot ends at a different log entry than its sender announced");
    }
    job_free(job);
    /* Apply jobs may still be in flight. The install job runs after them, and nothing else is
     * submitted until it has finished. */
    if (!wanted ||
        (!is_in_place && !group_offer_snapshot(shard->group, now_ms, shard->install->from,
                                               &shard->install->info))) {
        shard->stats.snapshots_failed += good ? 0 : 1;
        log_discarded(shard, good ? NULL : error.message);
        port->discard(port->data, shard->install->path);
        shard_install_free(shard);
        shard_apply_committed(shard);
        return;
    }
    shard_cancel_fetch(shard); /* entries being read belong to the log that is replaced */
    struct job *install = job_new(JOB_INSTALL, shard->options.number, install_done, shard);
    install->path = mem_strdup(shard->install->path);
    install->quarantine_ms = keeps_old_files(shard) ? port->wall_ms(port->data) : 0;
    workers_submit(shard->options.workers, install);
}

static void verify_received(struct shard *shard) {
    struct job *verify = job_new(JOB_VERIFY, shard->options.number, verify_done, shard);
    verify->path = mem_strdup(shard->install->path);
    workers_submit(shard->options.workers, verify);
}

void shard_resume_install(struct shard *shard) {
    if (shard->install != NULL && shard->install->awaits_files && !shard_uses_files(shard)) {
        shard->install->awaits_files = false;
        verify_received(shard);
    }
}

void shard_on_snapshot_received(struct shard *shard, uint64_t from,
                                const struct snapshot_info *info, const char *path) {
    struct shard_port *port = &shard->options.port;
    if (!shard_accepts_snapshot(shard, info)) {
        port->discard(port->data, path);
        return;
    }
    shard->is_replacing = true;
    shard->install = mem_alloc(sizeof *shard->install);
    *shard->install = (struct shard_install){.info = *info, .from = from, .path = mem_strdup(path)};
    buffer_append_slice(&shard->install->config, info->config);
    shard->install->info.config = buffer_slice(&shard->install->config);
    /* Flushes and compactions work on the files that would be replaced. */
    if (shard_uses_files(shard)) {
        shard->install->awaits_files = true;
        shard_flush(shard); /* only ends the throttling of a flush in flight */
    } else {
        verify_received(shard);
    }
}

void shard_end_installing(struct shard *shard) {
    if (shard_is_halted(shard)) {
        return; /* The new files are corrupt too. */
    }
    shard->stats.snapshots_installed++;
    say_info("snapshot installed", "shard=%u number=%llu detail=%s", shard->options.number,
             (unsigned long long)shard->state.applied_index,
             "`number` is the snapshot's log index");
    shard_note_new_state(shard);
}
