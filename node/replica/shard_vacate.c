/* A replica is emptied when its node is no member of the shard any more. The log goes first: a
 * state without it is a replica that is behind, while a log without its state could not be started.
 */
#include "base/assert.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

bool shard_has_anything(const struct shard *shard) {
    return shard->state.applied_index > 0 || group_last(shard->group) > 0;
}

bool shard_may_vacate(const struct shard *shard, struct log_position floor) {
    bool applies = shard->applies_out > 0 || shard->fetching || !list_empty(&shard->applied) ||
                   shard->installed.index > 0 || shard->split.is_making;
    return !shard->stopped && !applies && !shard_uses_files(shard) && shard->pins == 0 &&
           !shard->receiving_job && shard->lead_term == 0 && group_may_vacate(shard->group, floor);
}

static void begin_anew(struct shard *shard, const struct job *job) {
    shard_take_state(shard, job);
    shard->room = job->room;
    shard->next = 1;
    shard->settled = 0;
    shard->durable = job->state;
    shard->durable_config.size = 0;
    shard->commit_after_ms = 0;
    shard->retry_after_ms = 0;
    shard->retain_until_ms = 0;
    shard->cut_is_due = false;
    shard->level_asked = 0;
    shard->split.asked = (struct shard_asked){0};
    shard->split.passed = 0;
    shard_end_waiting(shard);
    shard_count_log_from(shard, 0);
    cluster_time_init(&shard->clock, 0, shard_now_of(shard));
    shard->receiving_job = false;
}

static void state_is_gone(struct job *job) {
    struct shard *shard = job->data;
    const struct shard_port *port = &shard->options.port;
    if (job->code == ERROR_NONE) {
        port->discard(port->data, job->path);
        begin_anew(shard, job);
        job->code =
            group_start(shard->group, shard_now_of(shard), 0, 0, 0, (struct slice){0}, &job->error);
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
    struct job *job = job_new(JOB_VACATE, shard->options.number, state_is_gone, shard);
    job->snapshot_number = ++shard->n_snapshots;
    workers_submit(shard->options.workers, job);
}

void shard_vacate(struct shard *shard, struct log_position floor) {
    ASSERT(shard_may_vacate(shard, floor));
    shard->receiving_job = true;
    shard->vacating = (struct log_request){.done = log_is_gone, .data = shard};
    group_vacate(shard->group, floor, &shard->vacating);
}
