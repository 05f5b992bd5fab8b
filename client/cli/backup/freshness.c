#include "client/cli/backup/freshness.h"

#include "os/clock.h"

enum {
    CATCH_UP_MS = 2000, /* how long a follower or read replica may take to catch up */
    STALL_MS = 30000,   /* how long the leader may apply nothing */
    POLL_MS = 20
};

static const struct shard_info *leader_report(const struct cluster_info *cluster, unsigned shard) {
    return node_info_shard(cluster_leader(cluster, shard), shard);
}

/* Returns false if the node does not report the shard. */
static bool query_applied(struct cli *cli, const char *address, unsigned shard, uint64_t *applied) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("MEMBERS")};
    ikv_reply *reply = NULL;
    const ikv_value *shards = ikv_node_command(cli->client, address, 2, words, 0, &reply) == IKV_OK
                                  ? cli_field(ikv_reply_value(reply), "shards")
                                  : NULL;
    bool is_reported = shards != NULL && shards->type == IKV_ARRAY && shard < shards->size;
    if (is_reported) {
        *applied = cli_field_number(&shards->elements[shard], "applied");
    }
    ikv_reply_free(reply);
    return is_reported;
}

bool freshness_is_reported(const struct cluster_info *cluster, unsigned shard,
                           const struct node_info *node) {
    return node_info_shard(node, shard)->applied >= leader_report(cluster, shard)->commit;
}

bool freshness_wait(struct cli *cli, const struct cluster_info *cluster, unsigned shard,
                    const struct node_info *node) {
    const struct shard_info *leader = leader_report(cluster, shard);
    /* The leader is the last resort, and it may have a long log to replay after a restart. */
    bool is_last_resort = node == cluster_leader(cluster, shard) && leader->corrupt == 0;
    uint64_t deadline_ms = clock_monotonic_ms() + (is_last_resort ? STALL_MS : CATCH_UP_MS);
    uint64_t applied = node_info_shard(node, shard)->applied;
    for (uint64_t pause_ms = 0; applied < leader->commit; pause_ms = POLL_MS) {
        uint64_t before = applied;
        clock_sleep_ms(pause_ms);
        if (cli_interrupted || clock_monotonic_ms() >= deadline_ms ||
            !query_applied(cli, node->address, shard, &applied)) {
            return false;
        }
        if (is_last_resort && applied > before) {
            deadline_ms = clock_monotonic_ms() + STALL_MS;
        }
    }
    return true;
}

/* A new leader's commit index can be lower than its predecessor's. The writes of earlier terms are
 * all in its log, however, and they precede the first entry of its own term. */
bool freshness_accepts(const struct cluster_info *cluster, unsigned shard, uint64_t index,
                       uint64_t term) {
    const struct shard_info *leader = leader_report(cluster, shard);
    bool has_whole_log = leader->last != 0 && index >= leader->last;
    return index >= leader->commit && (term >= leader->term || has_whole_log);
}
