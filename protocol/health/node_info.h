/* Parses the reports in CLUSTER HEALTH, in which each node describes itself and its peers, and
 * answers questions about them. This module does no I/O. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "protocol/health/reason.h"

/* The host name under which CLUSTER BACKUP TROUBLE reports corrupt backups. They belong to no host,
 * and any host may update or clear the report. */
#define BACKUP_TARGET_HOST "(target)"

enum { INFO_SHARDS = LIMIT_SHARDS, INFO_NODES = LIMIT_NODES };
enum { INFO_TEXT_SIZE = 64, INFO_REASON_SIZE = 300, INFO_BACKUP_FAILURES = 32, INFO_METRICS = 256 };

/* A member of a shard, as its leader sees it. */
struct member_info {
    uint64_t id;
    bool votes;
    bool is_learner; /* catching up in order to become a voter */
    bool is_copy;    /* a permanent non-voting replica of shard 0, with replica placement */
    uint64_t behind; /* committed entries that the member has not stored; 0 for a learner */
};

struct shard_info {
    bool is_known;
    bool leads;
    char role[INFO_TEXT_SIZE];
    uint64_t leader, term, commit, applied, keys, bytes, voters;
    uint64_t last;      /* the index of the last log entry, or 0 if not reported */
    uint64_t successor; /* the target of a leadership transfer in progress, or 0 */
    uint64_t corrupt;   /* 1 if the replica is quarantined, 2 if it has also halted */
    uint64_t clock_ms;  /* the shard's cluster time, or 0 if not reported */
    bool is_changing;   /* the leader reports a membership change in progress */
    unsigned n_members; /* 0 if not reported */
    struct member_info *members;
    uint64_t suspect;   /* a log entry that may have ended the previous process, or 0 */
    uint64_t bad_entry; /* the log entry at which the replica has halted, or 0 */
    uint64_t bad_operation;
    char *bad_project; /* NULL without such an entry */
};

/* A peer, as the reporting node sees it. */
struct link_info {
    uint64_t id;
    bool is_up; /* the outgoing link is connected */
    bool is_reader;
    char refuses[INFO_REASON_SIZE];    /* why this node refuses the peer, or empty */
    char refused_by[INFO_REASON_SIZE]; /* why the peer refuses this node, or empty */
};

/* The reason why backups or archiving fail on a host. */
struct backup_failure_info {
    char task[INFO_TEXT_SIZE]; /* "backup" or "archive" */
    char host[INFO_TEXT_SIZE];
    char reason[INFO_REASON_SIZE];
};

/* A numeric field of a report. The set of names depends on the node's release. */
struct metric_info {
    char name[INFO_TEXT_SIZE];
    int64_t value;
};

enum { INFO_MEMORY_PARTS = 24 };

/* The kinds or the largest holders of a node's memory. */
struct memory_parts {
    unsigned n;
    struct memory_part {
        uint64_t bytes;
        char *name;
    } list[INFO_MEMORY_PARTS];
};

/* At about 110 KiB, this struct is too large for the stack. A zero-initialized one is valid. */
struct node_info {
    uint64_t id;
    char address[256];
    bool is_up;                    /* the report is current */
    bool is_reached;               /* the node was queried directly, and not through a peer */
    char reason[INFO_REASON_SIZE]; /* why it was not reached */
    char version[INFO_TEXT_SIZE];
    char zone[INFO_TEXT_SIZE]; /* empty if not configured */

    unsigned n_metrics;
    struct metric_info metrics[INFO_METRICS];

    /* The metrics that health checks and displays use. node_info.c maps their names. */
    uint64_t n_shards; /* 0 if the node has sent no report */
    /* The target number of voters per shard, or 0 if every node has every shard. */
    uint64_t replicas;
    uint64_t splits; /* the number of shards that splits have created */
    uint64_t n_new;  /* how many of those are only a few seconds old */
    uint64_t split_child, split_parent, split_age_s; /* The child is 0 without a split. */
    uint64_t uptime_s, requests_total, requests_per_1000s, latency_p50_us, latency_p99_us;
    uint64_t errors_per_1000s, unserved_per_1000s; /* request rates */
    uint64_t connections, connections_max, memory_bytes, memory_max_bytes;
    uint64_t memory_pressure; /* 1 while writes are refused, 2 while reads are too */
    struct memory_parts memory_kinds;
    struct memory_parts memory_holders; /* largest first */
    uint64_t disk_free_bytes, disk_total_bytes, disk_reserve_bytes, digest_mismatches;
    uint64_t level;          /* the feature level in use; 0 for releases that do not report it */
    uint64_t level_newest;   /* the highest level that the node supports */
    uint64_t level_rises_ms; /* the time until that level is enabled automatically, or 0 */
    uint64_t clients_certificate_s; /* the expiry in Unix time, or 0 without TLS */
    uint64_t peers_certificate_s;
    uint64_t ca_expiry_s;        /* the two above include it; 0 if the node reports no CA */
    uint64_t tls_usable_until_s; /* when it can no longer start; 0 if it does not report that */
    uint64_t backup_age_s;       /* see backup_summary.age_s; 0 if backups are disabled */
    /* Unix times, or 0 if unknown: see struct backup_summary. */
    uint64_t backup_verified_s, backup_newest_s, backup_next_s;

    uint64_t crash_loop_s; /* how much longer the node has to run to end a crash loop, or 0 */
    uint64_t recent_corruptions;
    uint64_t disk_stall_s, apply_stall_s, unstable_s; /* 0 unless the node is unfit to lead */
    uint64_t quarantined_at_ms; /* the latest of any replica since the node started, or 0 */
    uint64_t rebuilt_at_ms;
    uint64_t clock_error_s;
    bool knows_wall_clock;      /* `wall_clock_ahead_s` was reported */
    int64_t wall_clock_ahead_s; /* the host's clock minus the cluster time of shard 0 */
    bool disk_is_full;
    bool is_ready;
    bool can_serve;     /* It passes /readyz, although it fails the cluster-wide check. */
    unsigned n_unready; /* the number of reasons why the node is not ready */
    char unready[INFO_REASON_SIZE]; /* the first of them */
    enum reason_code unready_code;
    uint64_t member_change_node; /* the node that `order` concerns, or 0 */
    bool member_change_drains;   /* `order` is a removal or a drain */
    char order[INFO_TEXT_SIZE];  /* the membership change that the node is executing, or empty */
    bool backup_is_missing;      /* backups are enabled, but none has been verified */
    bool knows_archive;          /* `archive_age_s` was reported */
    uint64_t archive_age_s;
    unsigned n_backup_failures;
    struct backup_failure_info backup_failures[INFO_BACKUP_FAILURES];
    unsigned n_draining;
    uint64_t draining[INFO_NODES]; /* the nodes whose replicas must move away */
    unsigned n_links;
    struct link_info links[INFO_NODES];
    unsigned n_shard_entries;
    struct shard_info *shards; /* see node_info_shard() */
};

/* Consumes the next "name:value" line of a report. Returns false at the end. */
bool node_info_line(struct slice *report, struct slice *name, struct slice *value);
/* Merges a report into `node`, and ignores unknown lines. */
void node_info_parse(struct node_info *node, struct slice report);
/* Frees the memory that node_info_parse() has allocated. */
void node_info_free(struct node_info *node);
/* Never returns NULL. With many shards, a node reports only those of which it has a replica. */
const struct shard_info *node_info_shard(const struct node_info *node, unsigned shard);
/* Appends the node's metrics for the API and `cluster status --json` to an open JSON object. They
 * are null if the node has sent no report. */
void node_info_put_metrics(const struct node_info *node, struct buffer *out);
/* Appends the object "figures", which has every numeric field of the report. */
void node_info_put_all_metrics(const struct node_info *node, struct buffer *out);
/* Whether the node reports a replica of the shard, even one that is still catching up. */
bool node_info_has_shard(const struct node_info *node, unsigned shard);
/* Returns NULL if the report does not mention that peer. */
const struct link_info *node_info_link(const struct node_info *node, uint64_t id);

struct cluster_info {
    char name[256];
    unsigned n_nodes;
    unsigned n_shards;
    unsigned n_new; /* how many of the last shards were just created by splits */
    unsigned
        n_new_leaderless;    /* new shards beyond `n_shards` that have not reported a leader yet */
    uint64_t now_s;          /* since the Unix epoch */
    struct node_info *nodes; /* owned by the caller */
};

/* Frees `nodes`, but not the struct itself. */
void cluster_free(struct cluster_info *cluster);
/* Returns NULL if the node is not listed. */
struct node_info *cluster_find_node(const struct cluster_info *cluster, uint64_t id);
/* Derives the three shard counts from the reports, which may differ because nodes learn of a split
 * at different times. Ignores nodes that were bootstrapped with a different number of shards. */
void cluster_count_shards(struct cluster_info *cluster, unsigned n_initial);
/* Returns the node that first learned of the split in progress, or NULL if there is no split. */
const struct node_info *cluster_split_reporter(const struct cluster_info *cluster);
/* Returns the node that claims the shard's leadership in the highest term, or NULL. */
const struct node_info *cluster_leader(const struct cluster_info *cluster, unsigned shard);
/* Returns the node's entry in the member list that the shard's leader reports, or NULL. */
const struct member_info *cluster_member(const struct cluster_info *cluster, unsigned shard,
                                         uint64_t id);
/* The same, but without a leader it uses the last known members, whose `behind` is meaningless. */
const struct member_info *cluster_known_member(const struct cluster_info *cluster, unsigned shard,
                                               uint64_t id);
/* Returns the leader's replica, or else the most advanced one that is up, or NULL. */
const struct shard_info *cluster_best_replica(const struct cluster_info *cluster, unsigned shard);
/* Whether any report lists the members of the shard. */
bool cluster_knows_members(const struct cluster_info *cluster, unsigned shard);
/* Whether the node is drained or being removed, in a cluster with replica placement. */
bool cluster_is_draining(const struct cluster_info *cluster, uint64_t id);
/* Whether the node is ready, or lacks only shards whose outage is not its fault. */
bool cluster_node_is_ready(const struct cluster_info *cluster, const struct node_info *node);
/* Returns the target number of voters per shard, or 0 if every node has every shard. */
unsigned cluster_replicas(const struct cluster_info *cluster);
/* Whether the node has the shard or is receiving it, even if the node is down. */
bool cluster_node_has_shard(const struct cluster_info *cluster, const struct node_info *node,
                            unsigned shard);
/* Returns the node's role in the shard. The node must be up and hold the shard. */
const char *cluster_role(const struct node_info *node, unsigned shard);
/* Whether any node reports this one as a read replica. */
bool cluster_is_read_replica(const struct cluster_info *cluster, uint64_t id);
/* The state of backups, according to the best-informed node. */
struct backup_summary {
    bool is_wanted;
    bool is_missing; /* no backup has been verified */
    uint64_t age_s; /* of the latest verified backup, or else the time since backups were enabled */
    uint64_t verified_s; /* when that backup began, in Unix time; 0 if unknown */
    uint64_t newest_s;   /* when the latest backup began, verified or not */
    uint64_t next_s;     /* when the next backup is due; 0 if unknown */
};
struct backup_summary cluster_backups(const struct cluster_info *cluster);
/* Returns the lowest archive lag that any node reports, in seconds, or 0 if there is no archive. */
uint64_t cluster_archive_age(const struct cluster_info *cluster);
/* Whether any other node is connected to this one. */
bool cluster_has_link_to(const struct cluster_info *cluster, uint64_t id);
/* Whether no node reports that it leads the shard, but only because a planned transfer is in
 * progress or because the new leader's report has not arrived yet. */
bool cluster_is_changing_leader(const struct cluster_info *cluster, unsigned shard);
/* Whether the replicas follow a leader that is connected but has sent no report. */
bool cluster_has_unseen_leader(const struct cluster_info *cluster, unsigned shard);
/* Computes the number of committed entries that the node has not applied. Returns false if that is
 * unknown, or if the node does not have the shard. */
bool cluster_lag(const struct cluster_info *cluster, const struct node_info *node, unsigned shard,
                 uint64_t *lag);
