/* The first start of a restored node. Before any Raft group runs, the node agrees with the others
 * on the base index, moves its replicas to that index, and takes the cluster id that follows from
 * it. Each step is durable before the next one begins, and can be repeated after a crash.
 *
 * PEER_MESSAGE_RESTORE: provisional id u64, the sender's candidate u64, its vote 4 x u64. */
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "node/process/logging.h"
#include "node/router/forward.h"
#include "node/server/cluster.h"
#include "node/server/parts.h"

enum { ID_HALF_BITS = 32 };

bool server_is_restoring(const struct server *server) {
    return server->identity.standing == IDENTITY_RESTORING;
}

/* Two restores of one backup get different ids, and therefore separate archives. The upper half
 * stays, so that a node that starts late recognizes the nodes that know the result. */
static uint64_t final_id(const struct restore_record *record) {
    struct prng prng;
    prng_seed(&prng, record->poll.own.chosen);
    return record->provisional_id ^ (prng_next(&prng) >> ID_HALF_BITS | 1);
}

bool server_shares_restore(const struct server *server, const struct peer_identity *peer) {
    const struct restore_record *record = &server->restore.record;
    if (!peer->is_restoring) {
        return (peer->cluster_id ^ record->provisional_id) >> ID_HALF_BITS == 0;
    }
    /* After a forced recovery the record describes an earlier cluster. */
    return peer->cluster_id == record->provisional_id &&
           (server_is_restoring(server) || server->identity.cluster_id == final_id(record));
}

enum error_code server_open_restore(struct server *server, struct error *error) {
    struct restore_record *record = &server->restore.record;
    enum error_code code =
        restore_file_load(server->config->data_dir, server_is_restoring(server), record, error);
    record->poll.self = server->config->node_id;
    server->restore.saved = record->poll.own;
    if (code != ERROR_NONE || !server_is_restoring(server)) {
        return code;
    }
    say_info("waiting for a majority of the restored nodes", "nodes=%u", record->poll.n_voters);
    if (!restore_clock_is_plausible(record->floor, server_wall(server))) {
        say_warn(RESTORE_CLOCK_WARNING, "wall_ms=%" PRIu64 " backup_ms=%" PRIu64,
                 server_wall(server), record->floor.wall_ms);
    }
    return ERROR_NONE;
}

/* The index of shard 0 also tells the nodes that joined the cluster after the restore. */
void server_note_restored_id(struct server *server) {
    if (server_is_restoring(server) || server->shards[0].state.applied_index >= RESTORE_BASE_MIN) {
        server->sessions.restored_id = server->identity.cluster_id;
    }
}

/* --- applying the result ---------------------------------------------------------------------- */

static void on_rebased(struct job *job) {
    struct server *server = job->data;
    const struct restore_record *record = &server->restore.record;
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot complete the restore: %s", job->shard, job->error.message);
    }
    shard_on_rebased(&server->shards[job->shard], job);
    job_free(job);
    if (--server->restore.n_rebasing == 0 && !server->closing) {
        say_info("restore complete", "versions_above=%" PRIu64 " cluster_id=%016" PRIx64,
                 record->poll.own.chosen, final_id(record));
        server_start_restored(server, final_id(record));
    }
}

/* Shard 0 always gets a job, so that a node without replicas also reaches on_rebased(). */
static void rebase_shards(struct server *server) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        if (i == 0 || server->shards[i].state.applied_index > 0) {
            struct job *job = job_new(JOB_REBASE, i, on_rebased, server);
            job->base_index = server->restore.saved.chosen;
            server->restore.n_rebasing++;
            workers_submit(server->workers, job);
        }
    }
}

/* --- voting ----------------------------------------------------------------------------------- */

static uint64_t own_candidate(struct server *server) {
    return restore_base(server->restore.record.floor, server_wall(server));
}

static void send_vote(struct server *server, uint64_t to) {
    struct buffer header = {0};
    buffer_put_u64(&header, server->restore.record.provisional_id);
    buffer_put_u64(&header, own_candidate(server));
    restore_vote_write(&server->restore.saved, &header);
    const struct peer_message message = {.type = PEER_MESSAGE_RESTORE,
                                         .header = buffer_slice(&header)};
    (void)peers_send(server->peers, to, PEER_PRIORITY_NORMAL, &message); /* resent periodically */
    buffer_free(&header);
}

/* Returns true if the vote has changed and is durable. */
static bool save_vote(struct server *server) {
    struct server_restore *restore = &server->restore;
    struct error error = {0};
    if (memcmp(&restore->saved, &restore->record.poll.own, sizeof restore->saved) == 0) {
        return false;
    }
    if (restore_file_save(server->config->data_dir, &restore->record, &error) != ERROR_NONE) {
        say_error("cannot save the progress of the restore; retrying", "reason=%s", error.message);
        return false;
    }
    restore->saved = restore->record.poll.own;
    return true;
}

static void advance(struct server *server, bool resends) {
    const struct config *config = server->config;
    struct server_restore *restore = &server->restore;
    restore_poll_step(&restore->record.poll, own_candidate(server), server_now(server));
    bool sends = save_vote(server) || resends;
    for (unsigned i = 0; i < config->n_nodes && sends; i++) {
        if (config->nodes[i].id != config->node_id) {
            send_vote(server, config->nodes[i].id);
        }
    }
    if (restore->saved.chosen != 0 && restore->n_rebasing == 0) {
        rebase_shards(server);
    }
}

void server_update_restore(struct server *server) {
    advance(server, true);
}

bool server_receive_restore(struct server *server, uint64_t from, struct slice header) {
    struct server_restore *restore = &server->restore;
    struct reader reader = reader_make(header);
    uint64_t provisional_id = reader_u64(&reader);
    struct restore_voter voter = {.id = (uint32_t)from, .candidate = reader_u64(&reader)};
    if (!restore_vote_read(&reader, &voter.vote) || !reader_done(&reader) ||
        !restore_base_is_valid(voter.candidate) ||
        provisional_id != restore->record.provisional_id) {
        return false;
    }
    if (restore->saved.chosen != 0 && voter.vote.chosen == 0) {
        send_vote(server, from);
    } else if (server_is_restoring(server)) {
        restore_poll_receive(&restore->record.poll, &voter);
        advance(server, false);
    }
    return true;
}
