/* A shard's state as one file: written to be sent or backed up, and received in place of the own
 * one. */
#include "base/assert.h"
#include "base/mem.h"
#include "node/process/logging.h"
#include "node/shard/shard_internal.h"

enum {
    RETAIN_MS = 60000,   /* how long the log waits for a follower that got a snapshot */
    PIN_RETRY_MS = 1000, /* after a snapshot could not be made */
    ROW_BYTES = 40       /* that a file takes for a row besides key and value */
};

/* Who wants a snapshot. */
struct pin {
    struct shard *shard;
    uint64_t to; /* a follower; 0: a backup, which is told by: */
    void (*held)(void *data, struct job *job);
    void *data;
};

static void release(struct shard *shard) {
    ASSERT(shard->pins > 0);
    shard->pins--;
}

/* Sends the file to a follower. */
static void send(struct shard *shard, uint64_t to, struct job *job) {
    struct shard_port *port = &shard->options.port;
    const struct machine_state *committed = &job->committed;
    struct snapshot_info info = {.leader_term = group_term(shard->group),
                                 .index = committed->applied_index,
                                 .term = committed->applied_term,
                                 .config_index = committed->config_index,
                                 .config = buffer_slice(&job->config),
                                 .size = snapshot_file_size(job->snapshot_file)};
    if (group_role(shard->group) == GROUP_LEADER &&
        port->send_snapshot(port->data, shard->options.number, to, &info, job->snapshot_file)) {
        job->snapshot_file = NULL;
        shard->retain_for = to;
        shard->retain_index = info.index;
        shard->retain_until_ms = UINT64_MAX; /* until the stream ends */
    } else {
        release(shard);
    }
}

static void refuse(struct shard *shard, uint64_t to, const struct job *job) {
    say_info("cannot make a snapshot", "shard=%u number=%llu reason=%s", shard->options.number,
             (unsigned long long)to, job->error.message);
    shard->pin_after_ms = shard_now_of(shard) + PIN_RETRY_MS;
    release(shard);
}

static void end_pin(struct job *job) {
    struct pin pin = *(struct pin *)job->data;
    mem_free(job->data);
    if (pin.held != NULL) {
        if (job->code != ERROR_NONE) {
            release(pin.shard);
        }
        pin.held(pin.data, job);
    } else if (job->code != ERROR_NONE) {
        refuse(pin.shard, pin.to, job);
    } else {
        send(pin.shard, pin.to, job);
    }
    job_free(job);
}

static void pinned(struct job *job) {
    struct pin *pin = job->data;
    shard_take_state(pin->shard, job);
    if (job->code != ERROR_NONE) {
        end_pin(job);
        return;
    }
    uint64_t room = pin->shard->options.port.room_bytes(pin->shard->options.port.data);
    uint64_t wanted = job->committed.used_bytes + job->committed.keys * ROW_BYTES;
    if (wanted > room) {
        job->code = error_set(&job->error, ERROR_NOSPACE,
                              "no room for a snapshot of about %llu bytes, %llu are free",
                              (unsigned long long)wanted, (unsigned long long)room);
        end_pin(job);
        return;
    }
    struct job *write = job_new(JOB_EXPORT, pin->shard->options.number, end_pin, pin);
    write->export = job->export;
    write->committed = job->committed;
    write->config = job->config;
    job->export = NULL;
    job->config = (struct buffer){0};
    job_free(job);
    workers_submit(pin->shard->options.workers, write);
}

/* A snapshot holds what was applied when it was asked for. */
static void submit_pin(struct shard *shard, struct pin pin) {
    struct pin *kept = mem_alloc(sizeof *kept);
    *kept = pin;
    kept->shard = shard;
    shard->pins++;
    shard->pin_index = shard->state.applied_index;
    shard->waiting_pin = job_new(JOB_PIN, shard->options.number, pinned, kept);
    shard_submit_waiting_pin(shard);
}

void shard_submit_waiting_pin(struct shard *shard) {
    struct job *job = shard->waiting_pin;
    if (job == NULL || shard->is_committing) {
        return;
    }
    if (shard->state.committed_index < shard->pin_index) {
        shard_commit(shard);
        return;
    }
    shard->waiting_pin = NULL;
    workers_submit(shard->options.workers, job);
}

void shard_send_snapshot(struct shard *shard, uint64_t to) {
    /* One at a time per shard: the next follower's turn comes with libraft's next request. */
    if (shard->stopped || shard->pins > 0 || shard->state.config_index == 0 ||
        shard_now_of(shard) < shard->pin_after_ms) {
        return;
    }
    submit_pin(shard, (struct pin){.to = to});
}

bool shard_pin_backup(struct shard *shard, void (*held)(void *data, struct job *job), void *data) {
    if (shard->stopped || shard->pins > 0 || shard->receiving_job ||
        shard->state.config_index == 0) {
        return false;
    }
    submit_pin(shard, (struct pin){.held = held, .data = data});
    return true;
}

void shard_unpin_backup(struct shard *shard) {
    release(shard);
}

void shard_on_snapshot_sent(struct shard *shard, uint64_t to, enum error_code code) {
    shard->retain_until_ms = code == ERROR_NONE ? shard_now_of(shard) + RETAIN_MS : 0;
    release(shard);
    if (code == ERROR_NONE) {
        shard->stats.snapshots_sent++;
        say_info("snapshot sent", "shard=%u number=%llu", shard->options.number,
                 (unsigned long long)to);
    } else {
        shard->stats.snapshots_failed++;
        shard->pin_after_ms = shard_now_of(shard) + PIN_RETRY_MS; /* it may have no room */
    }
}

void shard_on_snapshot_lost(struct shard *shard) {
    shard->stats.snapshots_failed++;
}

/* A database that is being sent or backed up stays until that is over: another one would arrive in
 * vain. */
bool shard_accepts_snapshot(const struct shard *shard, const struct snapshot_info *info) {
    return !shard->stopped && shard->pins == 0 && group_role(shard->group) != GROUP_LEADER &&
           !shard->receiving_job && !group_is_installing(shard->group) &&
           info->index > shard->state.applied_index &&
           info->leader_term >= group_term(shard->group) && group_config_is_valid(info->config);
}

static void end_receiving(struct shard *shard) {
    shard->receiving_job = false;
    mem_free(shard->received_path);
    shard->received_path = NULL;
    buffer_free(&shard->received_config);
}

static void install_done(struct job *job) {
    struct shard *shard = job->data;
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot put the received snapshot in place: %s",
                     shard->options.number, job->error.message);
    }
    shard_take_state(shard, job);
    shard->room = job->room;
    if (job->state.applied_index > shard->settled) {
        shard->settled = job->state.applied_index;
    }
    shard->next = job->state.applied_index + 1;
    shard->durable = job->state;
    shard->durable_config.size = 0;
    buffer_append_slice(&shard->durable_config, buffer_slice(&shard->received_config));
    shard_count_log_from(shard, job->state.applied_index);
    cluster_time_observe(&shard->clock, job->state.clock_ms, shard_now_of(shard));
    job_free(job);
    end_receiving(shard);
    group_install(shard->group);
}

static void verify_done(struct job *job) {
    struct shard *shard = job->data;
    struct shard_port *port = &shard->options.port;
    uint64_t now_ms = shard_now_of(shard);
    bool good = job->code == ERROR_NONE && job->state.applied_index == shard->received.index &&
                job->state.applied_term == shard->received.term;
    /* A database that is being sent, by a leader that was deposed meanwhile, stays until that is
     * over; the leader offers its snapshot again. */
    bool wanted = good && shard->next <= shard->received.index && shard->pins == 0;
    job_free(job);
    /* Jobs that apply entries may still be under way: the install job runs behind them, and nothing
     * new is submitted until it is done. */
    if (!wanted ||
        !group_offer_snapshot(shard->group, now_ms, shard->received_from, &shard->received)) {
        shard->stats.snapshots_failed += good ? 0 : 1;
        say_info(good ? "received snapshot is not needed any more"
                      : "received snapshot is not sound",
                 "shard=%u number=%llu", shard->options.number,
                 (unsigned long long)shard->received.index);
        port->discard(port->data, shard->received_path);
        end_receiving(shard);
        shard_pump(shard);
        return;
    }
    shard->fetch_epoch++; /* entries being read belong to the log that is replaced */
    shard->fetching = false;
    struct job *install = job_new(JOB_INSTALL, shard->options.number, install_done, shard);
    install->path = mem_strdup(shard->received_path);
    workers_submit(shard->options.workers, install);
}

void shard_verify_received(struct shard *shard) {
    struct job *verify = job_new(JOB_VERIFY, shard->options.number, verify_done, shard);
    verify->path = mem_strdup(shard->received_path);
    workers_submit(shard->options.workers, verify);
}

void shard_on_snapshot_received(struct shard *shard, uint64_t from,
                                const struct snapshot_info *info, const char *path) {
    struct shard_port *port = &shard->options.port;
    if (!shard_accepts_snapshot(shard, info)) {
        port->discard(port->data, path);
        return;
    }
    shard->receiving_job = true;
    shard->received = *info;
    shard->received_from = from;
    shard->received_path = mem_strdup(path);
    buffer_free(&shard->received_config);
    buffer_append_slice(&shard->received_config, info->config);
    shard->received.config = buffer_slice(&shard->received_config);
    /* Commits and merges work on the files that would be replaced. */
    if (shard_uses_files(shard)) {
        shard->verify_is_waiting = true;
    } else {
        shard_verify_received(shard);
    }
}

void shard_end_installing(struct shard *shard) {
    shard->stats.snapshots_installed++;
    say_info("snapshot installed", "shard=%u number=%llu", shard->options.number,
             (unsigned long long)shard->state.applied_index);
    shard->installed = (struct shard_event){
        .kind = SHARD_APPLIED, .index = shard->state.applied_index, .term = shard->applied_term};
    shard_pump(shard);
}
