/* Removes a replica's data after its node has left the shard. The log is removed first, because a
 * state without a log is merely a lagging replica, whereas a log without its state cannot be
 * started. */
#include "base/assert.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

bool shard_has_data(const struct shard *shard) {
    return shard->state.applied_index > 0 || group_last_index(shard->group) > 0 ||
           shard_is_quarantined(shard);
}

bool shard_may_remove(const struct shard *shard, struct log_position floor) {
    bool applies = shard_is_applying(shard) || shard_is_fetching(shard) ||
                   shard_has_results(shard) || shard_is_making_child(shard);
    return !shard->stopped && !applies && !shard_uses_files(shard) &&
           shard_snapshot_pins(shard) == 0 && !shard->is_replacing && shard_lead_term(shard) == 0 &&
           group_may_discard_log(shard->group, floor);
}

static void reset_to_empty(struct shard *shard, const struct job *job) {
    shard_adopt_job_state(shard, job);
    shard->room = job->room;
    shard->settled = 0;
    shard_apply_after(shard, 0);
    shard_set_durable(shard, &job->state, (struct slice){0});
    shard_flusher_reset(shard);
    shard_sender_reset(shard);
    shard_retention_reset(shard);
    shard_lead_reset(shard);
    shard_split_reset(shard);
    shard_end_quarantine(shard);
    cluster_time_init(&shard->clock, 0, shard_now_ms(shard));
    shard->is_replacing = false;
}

static void state_is_gone(struct job *job) {
    struct shard *shard = job->data;
    const struct shard_port *port = &shard->options.port;
    if (job->code == ERROR_NONE) {
        port->discard(port->data, job->path);
        reset_to_empty(shard, job);
        job->code =
            group_start(shard->group, shard_now_ms(shard), 0, 0, 0, (struct slice){0}, &job->error);
    }
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot remove the replica: %s", shard->options.number,
                     job->error.message);
    }
    say_info("replica removed", "shard=%u", shard->options.number);
    job_free(job);
}

static void log_is_gone(struct log_request *request) {
    struct shard *shard = request->data;
    if (shard->stopped) {
        return;
    }
    struct job *job = job_new(JOB_REMOVE_REPLICA, shard->options.number, state_is_gone, shard);
    job->snapshot.number = ++shard->n_snapshots;
    workers_submit(shard->options.workers, job);
}

void shard_remove(struct shard *shard, struct log_position floor) {
    ASSERT(shard_may_remove(shard, floor));
    shard->is_replacing = true;
    shard->log_removal = (struct log_request){.done = log_is_gone, .data = shard};
    group_discard_log(shard->group, floor, &shard->log_removal);
}
