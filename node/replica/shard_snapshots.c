/* A shard's state as a snapshot: made to be sent or backed up, and received in place of the own
 * one. */
#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

enum {
    RETAIN_MS = 60000,    /* how long the log waits for a follower that got a snapshot */
    PIN_RETRY_MS = 1000,  /* after a snapshot could not be made */
    INSTALL_MS = 1000,    /* that a follower may take to put one in place, and ... */
    INSTALL_TIMES = 4,    /* ... so many times what the way took */
    STUCK_MS = 1000,      /* after a commit: who does not have its entries is not merely slow */
    DOUBLINGS = 4,        /* of that time, from one offer of a snapshot to the next */
    SMALL_BYTES = 4 << 20 /* a state that is sent rather than entries */
};

/* Who wants a snapshot. */
struct pin {
    struct shard *shard;
    uint64_t match; /* what the follower held when it was found to need one */
    uint64_t to;    /* a follower; 0: a backup, which is told by: */
    void (*held)(void *data, struct job *job);
    void *data;
    bool wants_old_form;
};

static void release(struct shard *shard) {
    ASSERT(shard->pins > 0);
    shard->pins--;
}

static void note_sending(struct shard *shard, uint64_t to, uint64_t index) {
    uint64_t now_ms = shard_now_of(shard);
    bool has_one = to == shard->retain_for && now_ms < shard->retain_until_ms;
    shard->sending.index = index;
    shard->sending.since_ms = now_ms;
    shard->sending.retained_until_ms = has_one ? shard->retain_until_ms : 0;
    shard->retain_for = to;
    shard->retain_index = has_one ? shard->retain_index : index;
    shard->retain_until_ms = UINT64_MAX; /* until the stream ends */
}

/* Sends the file to a follower, unless that has got on meanwhile. */
static void send(const struct pin *pin, struct job *job) {
    struct shard *shard = pin->shard;
    uint64_t to = pin->to;
    struct shard_port *port = &shard->options.port;
    const struct machine_state *committed = &job->committed;
    struct snapshot_info info = {.leader_term = group_term(shard->group),
                                 .index = committed->applied_index,
                                 .term = committed->applied_term,
                                 .config_index = committed->config_index,
                                 .config = buffer_slice(&job->config),
                                 .size = snapshot_file_size(job->snapshot_file)};
    if (group_role(shard->group) == GROUP_LEADER && group_match(shard->group, to) <= pin->match &&
        port->send_snapshot(port->data, shard->options.number, to, &info, job->snapshot_file)) {
        job->snapshot_file = NULL;
        note_sending(shard, to, info.index);
    } else {
        release(shard);
    }
}

static void refuse(struct shard *shard, uint64_t to, const struct job *job) {
    say_warn("cannot make a snapshot", "shard=%u number=%llu reason=%s", shard->options.number,
             (unsigned long long)to, job->error.message);
    shard->stats.snapshots_failed++;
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
        send(&pin, job);
    }
    if (job->snapshot_file != NULL) {
        const struct shard_port *port = &pin.shard->options.port;
        port->drop_snapshot(port->data, job->snapshot_file);
        job->snapshot_file = NULL;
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
    const struct shard_port *port = &pin->shard->options.port;
    struct job *write = job_new(JOB_EXPORT, pin->shard->options.number, end_pin, pin);
    write->snapshot_number = ++pin->shard->n_snapshots;
    write->room_bytes = port->room_bytes(port->data);
    write->wants_old_form = pin->wants_old_form;
    write->export = job->export;
    write->room = job->room;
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
    if (job == NULL) {
        return;
    }
    if (shard->is_committing || shard->state.committed_index < shard->pin_index) {
        shard_commit(shard);
        return;
    }
    shard->waiting_pin = NULL;
    workers_submit(shard->options.workers, job);
}

void shard_send_snapshot(struct shard *shard, uint64_t to) {
    uint64_t match = group_match(shard->group, to);
    bool installs = to == shard->retain_for && match < shard->retain_index &&
                    shard_now_of(shard) < shard->installs_until_ms;
    /* One at a time per shard: the next follower's turn comes with libraft's next request. */
    if (shard->stopped || shard->pins > 0 || shard->state.config_index == 0 || installs ||
        shard_now_of(shard) < shard->pin_after_ms) {
        return;
    }
    submit_pin(shard, (struct pin){.to = to, .match = match});
}

/* One without room that lacks this entry; 0: none. */
static uint64_t full_follower(const struct shard *shard, uint64_t index) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(shard->group, voters);
    for (unsigned i = 0; i < n; i++) {
        if (group_peer_space(shard->group, voters[i]) == GROUP_SPACE_LOW &&
            group_match(shard->group, voters[i]) < index) {
            return voters[i];
        }
    }
    return 0;
}

/* A follower without room takes no entries, not even the deletes behind those that it has no room
 * for. Once little is left, a snapshot brings it all of them at once. It may have no room for that
 * either: offers become rare, unless the state has shrunk. */
void shard_help_full_followers(struct shard *shard, uint64_t now_ms) {
    struct shard_help *help = &shard->help;
    uint64_t bytes = shard->room.data_bytes;
    unsigned offers = 2 * bytes < help->bytes ? 0 : help->offers;
    if (group_role(shard->group) != GROUP_LEADER || bytes > THRESHOLD(SMALL_BYTES) ||
        now_ms < help->looked_ms + ((uint64_t)STUCK_MS << offers)) {
        return;
    }
    uint64_t to = full_follower(shard, help->index);
    *help = (struct shard_help){
        .looked_ms = now_ms, .index = shard->durable.applied_index, .bytes = bytes};
    if (to != 0) {
        help->offers = offers < DOUBLINGS ? offers + 1 : offers;
        shard_send_snapshot(shard, to);
    }
}

bool shard_pin_backup(struct shard *shard, bool wants_old_form,
                      void (*held)(void *data, struct job *job), void *data) {
    if (shard->stopped || shard->pins > 0 || shard->receiving_job ||
        shard->state.config_index == 0) {
        return false;
    }
    submit_pin(shard, (struct pin){.held = held, .data = data, .wants_old_form = wants_old_form});
    return true;
}

void shard_unpin_backup(struct shard *shard) {
    release(shard);
}

void shard_on_snapshot_sent(struct shard *shard, uint64_t to, enum error_code code) {
    uint64_t now_ms = shard_now_of(shard);
    release(shard);
    if (code == ERROR_NONE) {
        shard->installs_until_ms =
            now_ms + INSTALL_MS + INSTALL_TIMES * (now_ms - shard->sending.since_ms);
        shard->retain_index = shard->sending.index;
        shard->retain_until_ms = shard->installs_until_ms + RETAIN_MS;
        shard->stats.snapshots_sent++;
        say_info("snapshot sent", "shard=%u number=%llu", shard->options.number,
                 (unsigned long long)to);
    } else {
        shard->retain_until_ms = shard->sending.retained_until_ms;
        shard->stats.snapshots_failed++;
        shard->pin_after_ms = now_ms + PIN_RETRY_MS; /* it may have no room */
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

void shard_take_place(struct shard *shard, const struct job *job, struct slice config) {
    shard_take_state(shard, job);
    shard->room = job->room;
    if (job->state.applied_index > shard->settled) {
        shard->settled = job->state.applied_index;
    }
    shard->next = job->state.applied_index + 1;
    shard->durable = job->state;
    shard->durable_config.size = 0;
    buffer_append_slice(&shard->durable_config, config);
    shard_count_log_from(shard, job->state.applied_index);
    cluster_time_observe(&shard->clock, job->state.clock_ms, shard_now_of(shard));
}

void shard_on_rebased(struct shard *shard, const struct job *job) {
    ASSERT(!group_is_started(shard->group));
    shard_take_place(shard, job, buffer_slice(&job->config));
    shard_note_new_state(shard);
}

static void install_done(struct job *job) {
    struct shard *shard = job->data;
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot install the received snapshot: %s", shard->options.number,
                     job->error.message);
    }
    shard_take_place(shard, job, buffer_slice(&shard->received_config));
    job_free(job);
    end_receiving(shard);
    group_install(shard->group);
}

/* `fault`: NULL when nothing is wrong with it. */
static void say_discarded(const struct shard *shard, const char *fault) {
    unsigned long long number = shard->received.index;
    if (fault == NULL) {
        say_info("received snapshot is not needed any more", "shard=%u number=%llu",
                 shard->options.number, number);
    } else {
        say_warn("received snapshot failed verification", "shard=%u number=%llu reason=%s",
                 shard->options.number, number, fault);
    }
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
    struct error error = job->error;
    if (job->code == ERROR_NONE) {
        (void)error_set(&error, ERROR_MISMATCH, "its last entry differs from the announced one");
    }
    job_free(job);
    /* Jobs that apply entries may still be under way: the install job runs behind them, and nothing
     * new is submitted until it is done. */
    if (!wanted ||
        !group_offer_snapshot(shard->group, now_ms, shard->received_from, &shard->received)) {
        shard->stats.snapshots_failed += good ? 0 : 1;
        say_discarded(shard, good ? NULL : error.message);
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
        shard_commit(shard); /* begins none now, but one under way rests no more */
    } else {
        shard_verify_received(shard);
    }
}

void shard_end_installing(struct shard *shard) {
    shard->stats.snapshots_installed++;
    say_info("snapshot installed", "shard=%u number=%llu", shard->options.number,
             (unsigned long long)shard->state.applied_index);
    shard_note_new_state(shard);
}

void shard_note_new_state(struct shard *shard) {
    shard->installed = (struct shard_event){
        .kind = SHARD_APPLIED, .index = shard->state.applied_index, .term = shard->applied_term};
    shard_note_event(shard);
    shard_pump(shard);
}
