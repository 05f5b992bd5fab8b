#include "tests/sim/checks/messages.h"

#include <stdio.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "raft/core/messages.h"
#include "raft/log/log_internal.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/faults/pressure.h"
#include "tests/sim/faults/triggers.h"
#include "tests/sim/platform/disk.h"

bool __real_peers_send(struct peers *peers, uint64_t to, enum peer_priority priority,
                       const struct peer_message *message);

static bool is_consensus(const struct peer_message *message) {
    return message->type >= PEER_MESSAGE_APPEND && message->type <= PEER_MESSAGE_RAFT_LAST;
}

enum { TERMS = 4096 };

/* The terms in which each node has sent a leadership probe. */
static bool probed_in[SIM_NODES + 1][SIM_SHARDS][TERMS];

static struct raft_wire last_sent[SIM_NODES + 1];

const struct raft_wire *messages_last_of(const struct node *node) {
    return &last_sent[node->id];
}

/* A node may confirm a leader only for a term in which that leader sent a probe. Otherwise it might
 * confirm a deposed leader. */
static void note_probe(const struct node *node, uint64_t to, unsigned shard,
                       const struct raft_wire *wire) {
    if (wire->term >= TERMS) {
        return;
    }
    if (wire->kind == PEER_MESSAGE_PROBE) {
        probed_in[node->id][shard][wire->term] = true;
    } else if (wire->kind == PEER_MESSAGE_PROBE_ACK && !probed_in[to][shard][wire->term]) {
        sim_fail("PROBE shard %u: node %u confirms node %u in term %llu, in which that did not ask",
                 shard, node->id, (unsigned)to, (unsigned long long)wire->term);
    }
}

/* A follower acknowledges only entries that its log has reported as durable. */
static void check_ack_is_durable(const struct node *node, unsigned shard,
                                 const struct raft_wire *wire) {
    if (node->server == NULL) {
        return;
    }
    const struct group *group = shards_group(node->server->shards, shard);
    if (wire->kind != PEER_MESSAGE_APPEND_RESULT || wire->append_result.rejected != 0 ||
        wire->term != group_term(group) || group_is_installing(group)) {
        return;
    }
    uint64_t last = wire->append_result.last_index;
    const struct log_index_entry *entry =
        log_index_get(shards_log(node->server->shards)->index, shard, last);
    if (entry != NULL && entry->pending) {
        sim_fail("HELD shard %u: node %u acknowledges entry %llu, which is not on its disk yet",
                 shard, node->id, (unsigned long long)last);
    }
}

/* Records the term and vote in a message, which must survive any later crash. */
static void note_promise(struct node *node, uint64_t to, const struct peer_message *message) {
    struct raft_wire wire;
    if (!raft_wire_decode(message->type, message->header, &wire)) {
        sim_fail("MESSAGE node %u sends what nobody can read", node->id);
    }
    last_sent[node->id] = wire;
    note_probe(node, to, message->group, &wire);
    check_ack_is_durable(node, message->group, &wire);
    if (wire.kind == PEER_MESSAGE_APPEND) {
        covered_note_leader_time(message->group, wire.append.time_ms);
    }
    bool votes = false;
    uint64_t voted_for = 0;
    if (wire.kind == PEER_MESSAGE_VOTE) {
        if (wire.vote.pre_vote) {
            return; /* A pre-vote names a term that may never begin. */
        }
        votes = true;
        voted_for = node->id;
    } else if (wire.kind == PEER_MESSAGE_VOTE_RESULT) {
        if (wire.vote_result.pre_vote) {
            return;
        }
        votes = wire.vote_result.granted;
        voted_for = votes ? to : 0;
    }
    invariants_note_sent_vote(node, message->group, wire.term, voted_for);
    if (votes || wire.kind == PEER_MESSAGE_APPEND_RESULT) {
        nemesis_on_vote_or_ack(node, votes);
    }
}

/* When startup resets a log, the database must be able to survive a power loss. An interrupted
 * checkpoint is harmless, because the WAL still has its pages for the next one. */
static void check_database(const struct node *node, unsigned shard) {
    enum { WAL_HEADER = 32 };
    struct disk *disk = node->host->disk;
    char database[DISK_PATH_SIZE];
    char wal[DISK_PATH_SIZE];
    snprintf(database, sizeof database, "/data/shard-%u.db", shard);
    snprintf(wal, sizeof wal, "/data/shard-%u.db-wal", shard);
    const struct inode *frames = disk_find(disk, wal);
    bool has_frames = frames != NULL && frames->durable_size > WAL_HEADER;
    if (!disk_is_synced(disk, wal) || !(has_frames || disk_is_synced(disk, database))) {
        sim_fail("RESET shard %u: node %u begins its log behind %s, which is in memory only", shard,
                 node->id, disk_is_synced(disk, wal) ? database : wal);
    }
}

void __real_log_reset(struct log *log, unsigned group, uint64_t index, uint64_t term,
                      struct log_request *request);
void __wrap_log_reset(struct log *log, unsigned group, uint64_t index, uint64_t term,
                      struct log_request *request);

void __wrap_log_reset(struct log *log, unsigned group, uint64_t index, uint64_t term,
                      struct log_request *request) {
    struct node *node = process_current() != NULL ? process_current()->node : NULL;
    __real_log_reset(log, group, index, term, request);
    if (node != NULL) {
        bool at_start = request == NULL;
        cover(at_start     ? "logs that were behind their database at a start"
              : index == 0 ? "replicas given up"
                           : "logs begun anew behind a snapshot");
        if (at_start) {
            check_database(node, group);
        }
        nemesis_on_reset(node, at_start);
    }
}

bool __wrap_peers_send(struct peers *peers, uint64_t to, enum peer_priority priority,
                       const struct peer_message *message) {
    struct node *node = process_current() != NULL ? process_current()->node : NULL;
    if (node != NULL && message_is_lost(node->id, (unsigned)to, message)) {
        return true;
    }
    bool sent = __real_peers_send(peers, to, priority, message);
    if (message->type == PEER_MESSAGE_RECALLED || message->type == PEER_MESSAGE_EVENTS) {
        cover(message->type == PEER_MESSAGE_RECALLED ? "outcomes recalled for a far node"
                                                     : "events sent to a far node");
    }
    if (sent && node != NULL) {
        triggers_on_message(node->id, (unsigned)to, message);
        pressure_on_message(node->id, (unsigned)to, message);
    }
    if (!sent || node == NULL || !is_consensus(message) || to > SIM_NODES) {
        return sent;
    }
    note_promise(node, to, message);
    return true;
}
