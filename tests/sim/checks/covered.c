/* Checks the time up to which a node tells the archiver that its entries are complete. If a write
 * was acknowledged before that time but comes after those entries, a restore could miss it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "node/server/server_internal.h"
#include "tests/sim/cluster.h"

#define QUERY_INTERVAL_NS UINT64_C(20000000)

/* The cluster time at which each entry committed, which is its earliest possible acknowledgment. */
struct acknowledged {
    uint64_t *at_ms; /* by index; 0: not seen */
    uint64_t n;
    uint64_t committed;
    uint64_t leader_time_ms; /* the latest time that any leader's open clock has shown */
};

static struct acknowledged shards[SIM_SHARDS];
static uint64_t last_query_ns[SIM_NODES + 1];

static void note_committed(struct acknowledged *shard, uint64_t commit, uint64_t now_ms) {
    if (commit >= shard->n) {
        uint64_t n = 2 * commit + 1024;
        shard->at_ms = sim_realloc(shard->at_ms, n * sizeof *shard->at_ms);
        memset(shard->at_ms + shard->n, 0, (n - shard->n) * sizeof *shard->at_ms);
        shard->n = n;
    }
    while (shard->committed < commit) {
        shard->at_ms[++shard->committed] = now_ms;
    }
}

void covered_note_leader_time(unsigned shard, uint64_t time_ms) {
    if (time_ms > shards[shard].leader_time_ms) {
        shards[shard].leader_time_ms = time_ms;
    }
}

/* The first node to see a commit is the leader. */
static void note_commits(const struct server *server) {
    for (unsigned k = 0; k < shards_count(server->shards); k++) {
        const struct shard *replica = shards_get(server->shards, k);
        if (shards_is_leader(server->shards, k) && shard_knows_time(replica)) {
            covered_note_leader_time(k, shard_time_ms(replica));
        }
        uint64_t commit = group_commit_index(shards_group(server->shards, k));
        if (commit > shards[k].committed) {
            struct group_clock clock;
            shard_clock(replica, &clock);
            /* A leader that has just started commits before it knows the time. */
            note_committed(&shards[k], commit, clock.anchored ? clock.time_ms : UINT64_MAX);
        }
    }
}

static void check_covered_time(const struct node *node, unsigned k, uint64_t last,
                               uint64_t covered_ms) {
    const struct acknowledged *shard = &shards[k];
    if (covered_ms > 0) {
        cover("moments covered for an archive");
    }
    if (covered_ms > shard->leader_time_ms) {
        sim_fail("COVERED shard %u: node %u covers a time that no leader has reached, by %llu ms",
                 k, node->id, (unsigned long long)(covered_ms - shard->leader_time_ms));
    }
    if (last < shard->committed && shard->at_ms[last + 1] < covered_ms) {
        sim_fail("COVERED shard %u: node %u has entries up to %llu, and covers %llu ms more than "
                 "it may: the next one was committed before",
                 k, node->id, (unsigned long long)last,
                 (unsigned long long)(covered_ms - shard->at_ms[last + 1]));
    }
}

/* Parses the next integer or array length of a RESP reply. */
static uint64_t next_number(char **at) {
    *at += strcspn(*at, "*:") + 1;
    return strtoull(*at, at, 10);
}

static void query_archive_state(const struct node *node) {
    struct incomplete_reports incomplete = {0};
    const struct archive_request request = {.kind = ARCHIVE_STATE, .incomplete = &incomplete};
    struct buffer reply = {0};
    struct error error = {0};
    if (archive_command(node->server->archive, &request, &reply, 2, &error) == ERROR_NONE) {
        buffer_append(&reply, "", 1);
        char *at = strstr((char *)reply.data, "\r\nshards\r\n");
        uint64_t n = next_number(&at);
        for (unsigned k = 0; k < n; k++) {
            uint64_t values[4] = {0}; /* first entry, last one, covered, age */
            uint64_t n_values = next_number(&at);
            for (unsigned i = 0; i < n_values; i++) {
                uint64_t value = next_number(&at);
                values[i < 4 ? i : 3] = value;
            }
            check_covered_time(node, k, values[1], values[2]);
        }
    }
    buffer_free(&reply);
}

void check_archive_coverage(const struct node *node) {
    if (!node->server->local.is_started) {
        return;
    }
    note_commits(node->server);
    if (kernel_now() >= last_query_ns[node->id] + QUERY_INTERVAL_NS) {
        last_query_ns[node->id] = kernel_now();
        query_archive_state(node);
    }
}
