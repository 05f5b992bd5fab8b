/* Fetches committed entries for `invoke-kv archive`. They are identical on all replicas, so any
 * node with the shard can supply them. Nodes also keep the latest archiver report, so that other
 * archivers can see whether one is active. */
#pragma once

#include "backup/format/backup.h"
#include "base/error.h"
#include "base/limits.h"
#include "client/cli/cli.h"

enum {
    SOURCE_READS_MAX = 32,
    SOURCE_ADDRESS_SIZE = 300,
    SOURCE_FAILURE_SIZE = SOURCE_ADDRESS_SIZE + ERROR_MESSAGE_SIZE + 8
};

struct source {
    struct cli *cli;
    unsigned n_nodes;
    unsigned at;             /* the preferred node, initially the first seed */
    bool has_preferred_node; /* the first seed has been looked up */
    char nodes[LIMIT_NODES][SOURCE_ADDRESS_SIZE];
    uint64_t node_ids[LIMIT_NODES];
    char failure[SOURCE_FAILURE_SIZE]; /* of the newest call that returned false */
};

struct source_shard {
    unsigned node;   /* the node that reported this, and that entries are read from */
    uint64_t first;  /* the first index in the node's log */
    uint64_t commit; /* the node's commit index; 0 if it has none or lacks the shard */
    /* `commit` covers all writes acknowledged before this cluster time; 0 if unknown. */
    uint64_t covered_ms;
    uint64_t age_ms; /* how stale `commit` may be */
    unsigned parent; /* the parent, if a split created this shard */
    uint64_t split;  /* index of that split, after which the shard's own entries begin, or 0 */
};

struct source_state {
    char cluster[BACKUP_NAME_SIZE];
    uint64_t cluster_id;
    uint64_t writer;        /* the archiver that reported last, or 0 */
    uint64_t report_age_ms; /* time since that report */
    uint64_t location;      /* the archive's target_id(), or 0 if unknown */
    bool checks_reports;    /* the node rejects reports that omit a shard */
    unsigned n_shards;
    struct source_shard shards[LIMIT_SHARDS];
};

/* Learns the nodes' addresses. */
bool source_find_nodes(struct source *source);
/* The list of nodes is cached, so it can lack recently added ones. Returns true if `node` confirms
 * that the list has every node that it knows. */
bool source_confirm_nodes(struct source *source, unsigned node);
/* Gets the state from the preferred node. If that fails, the first node to answer becomes
 * preferred. */
bool source_query_state(struct source *source, struct source_state *state);
/* Finds the best other node for each shard that is missing or stale in `state`, or whose entry
 * next[shard] was truncated. If `next` is NULL, any entries will do. Skips the node
 * `excluded_node`, and stops waiting once all shards are found. Returns false if a node that did
 * not answer might have been a better source. */
bool source_fill_missing_shards(struct source *source, const uint64_t *next, unsigned excluded_node,
                                struct source_state *state);

/* A request for the committed entries of one shard, from `index` on. */
struct source_read {
    unsigned node;
    unsigned shard;
    uint64_t index;
    struct buffer entries; /* the validated reply, which the caller frees */
    uint64_t last;         /* the index of its last entry, or index - 1 if it is empty */
};

/* Performs up to SOURCE_READS_MAX reads concurrently. To bound memory, it leaves further reads
 * empty once the replies would fill an archive file. Returns NULL, or a read that failed. After a
 * failure, other reads may be empty too. */
const struct source_read *source_read(struct source *source, struct source_read *reads, unsigned n);

struct source_report {
    uint64_t writer;
    uint64_t age_ms; /* the archive has every entry that was committed this long ago */
    uint64_t gaps;
    uint64_t location;
    unsigned n_shards;
    uint64_t archived[LIMIT_SHARDS];
};

/* Sends the report to all nodes without waiting. A node that misses it gets the next one. */
void source_send_report(struct source *source, const struct source_report *report);
