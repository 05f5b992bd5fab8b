#include "node/cluster/join/restore.h"

#include <inttypes.h>
#include <string.h>

#include "base/checked.h"
#include "node/cluster/join/restore_file.h"
#include "node/router/forward.h"
#include "os/clock.h"

struct restore {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    restore_done_fn *done;
    void *data;
    struct restore_record record;
    struct restore_vote saved;
    struct origin origin; /* has no ancestors if it is unknown */
    unsigned n_rebasing;  /* jobs in flight */
};

struct restore *restore_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, restore_done_fn *done, void *data) {
    struct restore *restore = mem_zalloc(1, sizeof *restore);
    restore->local = local;
    restore->shards = shards;
    restore->registry = registry;
    restore->done = done;
    restore->data = data;
    return restore;
}

const struct restore_vote *restore_saved_vote(const struct restore *restore) {
    return &restore->saved;
}

static uint64_t final_id(const struct restore_record *record) {
    return restore_cluster_id(record->provisional_id, record->poll.own.chosen);
}

bool restore_has_same_backup(const struct restore *restore, const struct peer_identity *peer) {
    const struct restore_record *record = &restore->record;
    if (!peer->is_restoring) {
        return (peer->cluster_id ^ record->provisional_id) >> RESTORE_ID_HALF_BITS == 0;
    }
    /* After a forced recovery the record describes an earlier cluster. */
    return peer->cluster_id == record->provisional_id &&
           (local_is_restoring(restore->local) ||
            restore->local->identity.cluster_id == final_id(record));
}

enum error_code restore_open(struct restore *restore, struct error *error) {
    struct restore_record *record = &restore->record;
    enum error_code code = restore_file_load(restore->local->config->data_dir,
                                             local_is_restoring(restore->local), record, error);
    record->poll.self = restore->local->id;
    restore->saved = record->poll.own;
    if (code != ERROR_NONE || !local_is_restoring(restore->local)) {
        return code;
    }
    char origin[ORIGIN_TEXT_SIZE];
    restore_origin_load(restore->local->config->data_dir, record->provisional_id, origin);
    if (!origin_parse(origin, &restore->origin)) {
        restore->origin.n_ancestors = 0;
    }
    say_info("waiting for a majority of the restored nodes", "nodes=%u detail=%s",
             record->poll.n_voters, "restore the other nodes from the same backup and start them");
    if (!restore_clock_is_plausible(record->floor, clock_wall_ms())) {
        say_warn(RESTORE_CLOCK_WARNING, "wall_ms=%" PRIu64 " backup_ms=%" PRIu64, clock_wall_ms(),
                 record->floor.wall_ms);
    }
    return ERROR_NONE;
}

static void on_rebased(struct job *job) {
    struct restore *restore = job->data;
    const struct restore_record *record = &restore->record;
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot complete the restore: %s", job->shard, job->error.message);
    }
    shard_on_rebased(shards_get(restore->shards, job->shard), job);
    job_free(job);
    if (--restore->n_rebasing == 0 && !restore->local->is_closing) {
        say_info("restore complete", "versions_above=%" PRIu64 " cluster_id=%016" PRIx64,
                 record->poll.own.chosen, final_id(record));
        restore->done(restore->data, final_id(record));
    }
}

/* Shard 0 always gets a job, so that a node without replicas also reaches on_rebased(). */
static void rebase_shards(struct restore *restore) {
    CHECKED_ASSERT(restore_base_is_valid(restore->saved.chosen));
    for (unsigned i = 0; i < shards_count(restore->shards); i++) {
        if (i == 0 || shards_get(restore->shards, i)->state.applied_index > 0) {
            struct job *job = job_new(JOB_REBASE, i, on_rebased, restore);
            job->base_index = restore->saved.chosen;
            restore->n_rebasing++;
            workers_submit(shards_workers(restore->shards), job);
        }
    }
}

static uint64_t own_candidate(struct restore *restore) {
    uint64_t base = restore_base(restore->record.floor, clock_wall_ms());
    return restore_base_with_new_tag(base, restore->record.provisional_id, &restore->origin);
}

/* PEER_MESSAGE_RESTORE: provisional id u64, the sender's candidate u64, its vote 4 x u64. */
static void send_vote(struct restore *restore, uint64_t to) {
    struct buffer header = {0};
    buffer_put_u64(&header, restore->record.provisional_id);
    buffer_put_u64(&header, own_candidate(restore));
    restore_vote_write(&restore->saved, &header);
    registry_send(restore->registry, to, PEER_MESSAGE_RESTORE, &header);
}

/* Returns true if the vote has changed and is durable. */
static bool save_vote(struct restore *restore) {
    struct error error = {0};
    if (memcmp(&restore->saved, &restore->record.poll.own, sizeof restore->saved) == 0) {
        return false;
    }
    /* Paxos is safe only if a node never takes back a promise, an acceptance or the result. */
    const struct restore_vote *next = &restore->record.poll.own;
    CHECKED_ASSERT(restore->saved.chosen == 0 && next->promised >= restore->saved.promised);
    CHECKED_ASSERT(next->accepted >= restore->saved.accepted && next->accepted <= next->promised);
    if (restore_file_save(restore->local->config->data_dir, &restore->record, &error) !=
        ERROR_NONE) {
        say_error("cannot save the progress of the restore; retrying", "reason=%s", error.message);
        return false;
    }
    restore->saved = restore->record.poll.own;
    return true;
}

static void advance(struct restore *restore, bool resends) {
    const struct config *config = restore->local->config;
    restore_paxos_step(&restore->record.poll, own_candidate(restore), clock_monotonic_ms());
    bool sends = save_vote(restore) || resends;
    for (unsigned i = 0; i < config->n_nodes && sends; i++) {
        if (config->nodes[i].id != config->node_id) {
            send_vote(restore, config->nodes[i].id);
        }
    }
    if (restore->saved.chosen != 0 && restore->n_rebasing == 0) {
        rebase_shards(restore);
    }
}

void restore_update(struct restore *restore) {
    advance(restore, true);
}

bool restore_receive(struct restore *restore, uint64_t from, struct slice header) {
    struct reader reader = reader_make(header);
    uint64_t provisional_id = reader_u64(&reader);
    struct restore_voter voter = {.id = (uint32_t)from, .candidate = reader_u64(&reader)};
    if (!restore_vote_read(&reader, &voter.vote) || !reader_done(&reader) ||
        !restore_base_is_valid(voter.candidate) ||
        provisional_id != restore->record.provisional_id) {
        return false;
    }
    if (restore->saved.chosen != 0 && voter.vote.chosen == 0) {
        send_vote(restore, from);
    } else if (local_is_restoring(restore->local)) {
        restore_paxos_receive(&restore->record.poll, &voter);
        advance(restore, false);
    }
    return true;
}
