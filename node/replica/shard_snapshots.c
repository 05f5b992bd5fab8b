/* Takes snapshots for followers and for backups, one at a time. A snapshot contains every entry
 * that was applied when it was requested, so it may first have to wait for a flush. */
#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

enum {
    RETAIN_MS = 60000,       /* how long the log waits for a follower that got a snapshot */
    PIN_RETRY_MS = 1000,     /* the delay after a failed snapshot */
    INSTALL_MS = 1000,       /* the time that a follower gets to install a snapshot, plus ... */
    INSTALL_TIME_FACTOR = 4, /* ... this multiple of the transfer time */
    STUCK_MS = 1000, /* A full follower is stuck if it lacks flushed entries for this long. */
    BACKOFF_DOUBLINGS_MAX = 4, /* how often that time doubles between repeated offers */
    SMALL_BYTES = 4 << 20      /* Only states up to this size are offered to full followers. */
};

/* A request for a snapshot. */
struct pin {
    struct shard *shard;
    uint64_t match; /* the follower's match index at the time of the request */
    uint64_t to;    /* the follower, or 0 for a backup, which uses the callback */
    void (*on_pinned)(void *data, struct job *job);
    void *data;
    bool wants_legacy_format;
    bool is_rebuild; /* The receiver needs it whatever its log holds, and from any replica. */
};

/* The leader's latest check for followers that are stuck because their disk is full. */
struct stuck_check {
    uint64_t checked_ms;
    uint64_t index;  /* the durable index at that time */
    uint64_t bytes;  /* the size of the state at that time */
    unsigned offers; /* the number of consecutive snapshot offers */
};

struct shard_sender {
    unsigned pins;           /* snapshots that are being written or sent */
    uint64_t pin_after_ms;   /* After a failure, the next attempt waits until this time. */
    struct job *waiting_pin; /* waits for a flush that includes `pin_index` */
    uint64_t pin_index;
    uint64_t pin_began_ms;
    struct log_hold hold;
    uint64_t installs_until_ms; /* Until then, hold.follower gets no other snapshot. */
    struct {
        uint64_t index;
        uint64_t since_ms;
        uint64_t retained_until_ms; /* of the previous hold, in case this snapshot is declined */
    } sending;
    struct stuck_check stuck_check;
};

void shard_sender_init(struct shard *shard) {
    shard->sender = mem_zalloc(1, sizeof *shard->sender);
}

void shard_sender_reset(struct shard *shard) {
    shard->sender->hold.until_ms = 0;
    shard->sender->installs_until_ms = 0;
}

void shard_sender_free(struct shard *shard) {
    if (shard->sender->waiting_pin != NULL) {
        mem_free(shard->sender->waiting_pin->data);
        job_free(shard->sender->waiting_pin);
    }
    mem_free(shard->sender);
}

unsigned shard_snapshot_pins(const struct shard *shard) {
    return shard->sender->pins;
}

struct log_hold shard_snapshot_hold(const struct shard *shard) {
    return shard->sender->hold;
}

static void release_pin(struct shard *shard) {
    ASSERT(shard->sender->pins > 0);
    shard->sender->pins--;
}

static void note_sending(struct shard *shard, uint64_t to, uint64_t index) {
    uint64_t now_ms = shard_now_ms(shard);
    bool has_one = to == shard->sender->hold.follower && now_ms < shard->sender->hold.until_ms;
    shard->sender->sending.index = index;
    shard->sender->sending.since_ms = now_ms;
    shard->sender->sending.retained_until_ms = has_one ? shard->sender->hold.until_ms : 0;
    shard->sender->installs_until_ms = 0; /* It may have applied to another follower. */
    shard->sender->hold.follower = to;
    shard->sender->hold.index = has_one ? shard->sender->hold.index : index;
    shard->sender->hold.until_ms = UINT64_MAX; /* until the stream ends */
}

/* Sends the snapshot, unless the follower has made progress in the meantime. */
static void send(const struct pin *pin, struct job *job) {
    struct shard *shard = pin->shard;
    uint64_t to = pin->to;
    struct shard_port *port = &shard->options.port;
    const struct machine_state *flushed = &job->flushed;
    bool leads = group_role(shard->group) == GROUP_LEADER;
    struct snapshot_info info = {.leader_term = leads ? group_term(shard->group) : 0,
                                 .index = flushed->applied_index,
                                 .term = flushed->applied_term,
                                 .config_index = flushed->config_index,
                                 .config = buffer_slice(&job->config),
                                 .size = snapshot_file_size(job->snapshot.file)};
    if ((pin->is_rebuild || (leads && group_match_index(shard->group, to) <= pin->match)) &&
        port->send_snapshot(port->data, shard->options.number, to, &info, job->snapshot.file)) {
        job->snapshot.file = NULL;
        note_sending(shard, to, info.index);
    } else {
        release_pin(shard);
    }
}

static void report_snapshot_failure(struct shard *shard, uint64_t to, const struct job *job) {
    say_warn("cannot create a snapshot", "shard=%u number=%llu reason=%s detail=%s",
             shard->options.number, (unsigned long long)to, job->error.message,
             "it is retried if still needed; `number` is the ID of the node that needs it");
    shard->stats.snapshots_failed++;
    shard->sender->pin_after_ms = shard_now_ms(shard) + PIN_RETRY_MS;
    release_pin(shard);
}

static void end_pin(struct job *job) {
    struct pin pin = *(struct pin *)job->data;
    mem_free(job->data);
    (void)shard_found_corruption(pin.shard, job);
    if (pin.on_pinned != NULL) {
        if (job->code != ERROR_NONE) {
            release_pin(pin.shard);
        }
        pin.on_pinned(pin.data, job);
    } else if (job->code != ERROR_NONE) {
        report_snapshot_failure(pin.shard, pin.to, job);
    } else {
        send(&pin, job);
    }
    if (job->snapshot.file != NULL) {
        const struct shard_port *port = &pin.shard->options.port;
        port->drop_snapshot(port->data, job->snapshot.file);
        job->snapshot.file = NULL;
    }
    job_free(job);
}

static void on_pin_done(struct job *job) {
    struct pin *pin = job->data;
    shard_adopt_job_state(pin->shard, job);
    if (job->code != ERROR_NONE) {
        end_pin(job);
        return;
    }
    const struct shard_port *port = &pin->shard->options.port;
    struct job *write = job_new(JOB_EXPORT, pin->shard->options.number, end_pin, pin);
    write->snapshot.number = ++pin->shard->n_snapshots;
    write->snapshot.space_bytes = port->snapshot_space_bytes(port->data);
    write->snapshot.wants_legacy_format = pin->wants_legacy_format;
    write->snapshot.export = job->snapshot.export;
    write->room = job->room;
    write->flushed = job->flushed;
    write->config = job->config;
    job->snapshot.export = NULL;
    job->config = (struct buffer){0};
    job_free(job);
    workers_submit(pin->shard->options.workers, write);
}

static void submit_pin(struct shard *shard, struct pin pin) {
    struct pin *kept = mem_alloc(sizeof *kept);
    *kept = pin;
    kept->shard = shard;
    shard->sender->pins++;
    shard->sender->pin_index = shard->state.applied_index;
    shard->sender->pin_began_ms = shard_now_ms(shard);
    shard->sender->waiting_pin =
        job_new(JOB_PIN_SNAPSHOT, shard->options.number, on_pin_done, kept);
    shard_submit_waiting_pin(shard);
}

/* Only a flush shows that the disk has room again, so the pin fails after several attempts. */
void shard_submit_waiting_pin(struct shard *shard) {
    enum { SPACE_WAIT_MS = 3000 };
    struct job *job = shard->sender->waiting_pin;
    if (job == NULL) {
        return;
    }
    bool needs_flush =
        !shard_is_halted(shard) && shard->state.flushed_index < shard->sender->pin_index;
    job->lacked_space = needs_flush && shard->state.lacks_space &&
                        shard_now_ms(shard) >= shard->sender->pin_began_ms + SPACE_WAIT_MS;
    if ((needs_flush && !job->lacked_space) ||
        (!shard_is_halted(shard) && shard_is_flushing(shard))) {
        shard_flush(shard);
        return;
    }
    shard->sender->waiting_pin = NULL;
    workers_submit(shard->options.workers, job);
}

static bool may_send(const struct shard *shard) {
    return !shard->stopped && !shard_is_quarantined(shard) && !shard->is_replacing &&
           shard->recovery.step == RECOVERY_NONE && shard->sender->pins == 0 &&
           shard->state.config_index > 0 && shard_now_ms(shard) >= shard->sender->pin_after_ms;
}

void shard_send_rebuild(struct shard *shard, uint64_t to, uint64_t min_index) {
    if (may_send(shard) && shard->state.applied_index >= min_index) {
        submit_pin(shard, (struct pin){.to = to, .is_rebuild = true});
    }
}

/* The match index is 0 if this node no longer leads, or if the follower has left or lost its
 * replica. That follower must not seem to be installing the snapshot again. */
void shard_review_latest_snapshot(struct shard *shard, uint64_t now_ms) {
    struct shard_sender *sender = shard->sender;
    if (sender->pins > 0 || now_ms >= sender->hold.until_ms) {
        return;
    }
    uint64_t match = group_match_index(shard->group, sender->hold.follower);
    if (group_role(shard->group) != GROUP_LEADER || match >= sender->hold.index) {
        sender->installs_until_ms = 0;
    }
    if (sender->installs_until_ms == 0 && match == 0) {
        sender->hold.until_ms = 0;
    }
}

void shard_send_snapshot(struct shard *shard, uint64_t to) {
    uint64_t match = group_match_index(shard->group, to);
    bool installs = to == shard->sender->hold.follower && match < shard->sender->hold.index &&
                    shard_now_ms(shard) < shard->sender->installs_until_ms;
    /* A shard sends one snapshot at a time. libraft repeats its requests for other followers. */
    if (!may_send(shard) || installs) {
        return;
    }
    submit_pin(shard, (struct pin){.to = to, .match = match});
}

/* Returns a voter with a full disk that lacks this entry, or 0. */
static uint64_t full_follower(const struct shard *shard, uint64_t index) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(shard->group, voters);
    for (unsigned i = 0; i < n; i++) {
        if (group_peer_space(shard->group, voters[i]) == GROUP_SPACE_LOW &&
            group_match_index(shard->group, voters[i]) < index) {
            return voters[i];
        }
    }
    return 0;
}

/* A follower with a full disk accepts no entries, so it never reaches the deletions later in the
 * log. Once the state is small, a snapshot delivers them all at once. The snapshot may not fit
 * either, so the offers back off until the state shrinks further. */
void shard_help_full_followers(struct shard *shard, uint64_t now_ms) {
    struct stuck_check *stuck_check = &shard->sender->stuck_check;
    uint64_t bytes = shard->room.data_bytes;
    unsigned offers = 2 * bytes < stuck_check->bytes ? 0 : stuck_check->offers;
    if (group_role(shard->group) != GROUP_LEADER || bytes > THRESHOLD(SMALL_BYTES) ||
        now_ms < stuck_check->checked_ms + ((uint64_t)STUCK_MS << offers)) {
        return;
    }
    uint64_t to = full_follower(shard, stuck_check->index);
    *stuck_check = (struct stuck_check){
        .checked_ms = now_ms, .index = shard->durable.applied_index, .bytes = bytes};
    if (to != 0) {
        stuck_check->offers = offers < BACKOFF_DOUBLINGS_MAX ? offers + 1 : offers;
        shard_send_snapshot(shard, to);
    }
}

bool shard_pin_backup(struct shard *shard, bool wants_legacy_format,
                      void (*on_pinned)(void *data, struct job *job), void *data) {
    if (shard->stopped || shard->sender->pins > 0 || shard->is_replacing ||
        shard_is_bypassed(shard) || shard->state.config_index == 0) {
        return false;
    }
    submit_pin(shard, (struct pin){.on_pinned = on_pinned,
                                   .data = data,
                                   .wants_legacy_format = wants_legacy_format});
    return true;
}

void shard_unpin_backup(struct shard *shard) {
    release_pin(shard);
}

void shard_on_snapshot_sent(struct shard *shard, uint64_t to, enum error_code code) {
    uint64_t now_ms = shard_now_ms(shard);
    release_pin(shard);
    if (code == ERROR_NONE) {
        shard->sender->installs_until_ms =
            now_ms + INSTALL_MS + INSTALL_TIME_FACTOR * (now_ms - shard->sender->sending.since_ms);
        shard->sender->hold.index = shard->sender->sending.index;
        shard->sender->hold.until_ms = shard->sender->installs_until_ms + RETAIN_MS;
        shard->stats.snapshots_sent++;
        say_info("snapshot sent", "shard=%u number=%llu detail=%s", shard->options.number,
                 (unsigned long long)to, "`number` is the receiving node's ID");
    } else {
        shard->sender->hold.until_ms = shard->sender->sending.retained_until_ms;
        shard->stats.snapshots_failed++;
        shard->sender->pin_after_ms = now_ms + PIN_RETRY_MS; /* The receiver may be full. */
    }
}
