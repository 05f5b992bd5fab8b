/* What a node tells of itself and of the others: its report, as text, in CLUSTER HEALTH. Pure. */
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
enum { INFO_TEXT = 64, INFO_REASON = 300, INFO_TROUBLES = 32, INFO_FIGURES = 256 };

/* A member of a shard, as its leader sees it. */
struct member_info {
    uint64_t id;
    bool votes;
    bool is_standby; /* it is being filled, and is to vote */
    bool is_copy;    /* of shard 0 in a placed cluster, and is to stay without a vote */
    uint64_t behind; /* entries that are committed and not on its disk; 0 of those that join */
};

struct shard_info {
    bool is_known;
    bool leads;
    char role[INFO_TEXT];
    uint64_t leader, term, commit, applied, keys, bytes, voters;
    uint64_t successor; /* the target of a leadership transfer in progress, or 0 */
    uint64_t corrupt;   /* 1 if the replica is quarantined, 2 if it has also halted */
    uint64_t clock_ms;  /* the shard's clock; 0: not told */
    bool is_changing;   /* its members, at the leader */
    unsigned n_members; /* 0: not told */
    struct member_info *members;
};

/* Another node in the eyes of this one. */
struct link_info {
    uint64_t id;
    bool is_up; /* messages go there */
    bool is_reader;
    char refuses[INFO_REASON];    /* why this node refuses the other; empty: it does not */
    char refused_by[INFO_REASON]; /* and the other way round */
};

/* What keeps a host from making backups, or from archiving. */
struct trouble_info {
    char task[INFO_TEXT]; /* "backup" or "archive" */
    char host[INFO_TEXT];
    char reason[INFO_REASON];
};

/* A number of the report, by its name there: whatever the node's release has. */
struct figure_info {
    char name[INFO_TEXT];
    int64_t value;
};

/* Some 110 KiB: not for a stack. A zeroed one is valid. */
struct node_info {
    uint64_t id;
    char address[256];
    bool is_up;               /* what stands below is of now */
    bool is_reached;          /* it was asked itself, else others tell */
    char reason[INFO_REASON]; /* why it was not reached */
    char version[INFO_TEXT];
    char zone[INFO_TEXT]; /* empty: it names none */

    unsigned n_figures;
    struct figure_info figures[INFO_FIGURES];

    /* Those that health is judged and shown by; node_info.c has their names. */
    uint64_t n_shards; /* 0: the node has told nothing */
    uint64_t replicas; /* voters that each shard is to have; 0: every node has every shard */
    uint64_t splits;   /* so many of n_shards came from these ... */
    uint64_t n_young;  /* ... and so many of those a moment ago */
    uint64_t split_child, split_parent, split_age_s; /* of one under way; child 0: none */
    uint64_t uptime_s, requests_total, requests_per_1000s, latency_p50_us, latency_p99_us;
    uint64_t errors_per_1000s, unserved_per_1000s; /* of the requests */
    uint64_t connections, connections_max, memory_bytes, memory_max_bytes;
    uint64_t disk_free_bytes, disk_total_bytes, disk_reserve_bytes, digest_mismatches;
    uint64_t level;                 /* feature level that it uses; 0: older releases do not tell */
    uint64_t level_newest;          /* ... and that it knows */
    uint64_t level_rises_ms;        /* until that is used; 0: not by itself */
    uint64_t clients_certificate_s; /* expiry since the Unix epoch; 0: without TLS */
    uint64_t peers_certificate_s;
    uint64_t backup_age_s; /* without one, since one was wanted; 0: nobody wants any */
    /* Unix time, 0: not known: see struct backup_summary. */
    uint64_t backup_proved_s, backup_newest_s, backup_next_s;

    uint64_t recent_corruptions;
    uint64_t clock_error_s;
    bool disk_is_full;
    bool is_ready;
    bool can_serve;            /* It passes /readyz, although it fails the cluster-wide check. */
    unsigned n_unready;        /* reasons */
    char unready[INFO_REASON]; /* the first of them */
    enum reason_code unready_code;
    uint64_t order_node;     /* the node that `order` concerns, or 0 */
    bool order_empties_node; /* `order` is a removal or a drain */
    char order[INFO_TEXT];   /* of an operator, that it carries out; empty: none */
    bool backup_is_missing;  /* one is wanted, and none was ever proved */
    bool knows_archive;      /* and so how old that is: */
    uint64_t archive_age_s;
    unsigned n_troubles;
    struct trouble_info troubles[INFO_TROUBLES];
    unsigned n_draining;
    uint64_t draining[INFO_NODES]; /* the nodes whose replicas must move away */
    unsigned n_links;
    struct link_info links[INFO_NODES];
    unsigned n_told;
    struct shard_info *told; /* see node_info_shard() */
};

/* Passes the next line of a report, "name:value"; false at the end. */
bool node_info_line(struct slice *report, struct slice *name, struct slice *value);
/* Fills what the report tells, on top of what is there. What it does not know is ignored. */
void node_info_parse(struct node_info *node, struct slice report);
/* Releases what that has allocated. */
void node_info_free(struct node_info *node);
/* Never NULL. Of many shards a node tells only of those that it has. */
const struct shard_info *node_info_shard(const struct node_info *node, unsigned shard);
/* Appends what the API and `cluster status --json` tell of each node to a JSON object; null: it
 * never told. */
void node_info_put_figures(const struct node_info *node, struct buffer *out);
/* Appends the object "figures", with all of them. */
void node_info_put_all_figures(const struct node_info *node, struct buffer *out);
/* By its own word; also while it is being filled. */
bool node_info_has_shard(const struct node_info *node, unsigned shard);
/* NULL: nothing is known. */
const struct link_info *node_info_link(const struct node_info *node, uint64_t id);

struct cluster_info {
    char name[256];
    unsigned n_nodes;
    unsigned n_shards;
    unsigned n_young;        /* the last of them: splits made these a moment ago */
    unsigned n_unled;        /* behind them: as young, and no node tells yet that it leads them */
    uint64_t now_s;          /* since the Unix epoch */
    struct node_info *nodes; /* owned by the caller */
};

/* Releases its nodes. */
void cluster_free(struct cluster_info *cluster);
/* Returns NULL if the node is not listed. */
struct node_info *cluster_find_node(const struct cluster_info *cluster, uint64_t id);
/* Sets the three numbers of shards by what the nodes tell, which learn of a split one after the
 * other. Nodes that were founded with another number do not count. */
void cluster_count_shards(struct cluster_info *cluster, unsigned n_founded);
/* The node that has known longest of the split that is under way; NULL: none is. */
const struct node_info *cluster_open_split(const struct cluster_info *cluster);
/* The node that says that it leads the shard, in the newest term; NULL when there is none. */
const struct node_info *cluster_leader(const struct cluster_info *cluster, unsigned shard);
/* The node among the members of the shard, as its leader sees them; NULL: not there, or not told.
 */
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
/* Voters that each shard is to have; 0: the cluster is not placed, every node has every shard. */
unsigned cluster_replicas(const struct cluster_info *cluster);
/* Whether the node has the shard or is receiving it, even if the node is down. */
bool cluster_holds(const struct cluster_info *cluster, const struct node_info *node,
                   unsigned shard);
/* Of a node that is up and holds the shard. */
const char *cluster_role(const struct node_info *node, unsigned shard);
/* It holds copies and never votes, by the word of any node. */
bool cluster_is_reader(const struct cluster_info *cluster, uint64_t id);
/* The newest proved backup, by the node that knows best. */
struct backup_summary {
    bool is_wanted;
    bool is_missing;   /* there is none */
    uint64_t age_s;    /* of the newest one; of the wish for one */
    uint64_t proved_s; /* Unix time at which it was begun; 0: not known */
    uint64_t newest_s; /* the same of the newest one, proved or not */
    uint64_t next_s;   /* when one is due; 0: not known */
};
struct backup_summary cluster_backups(const struct cluster_info *cluster);
/* What was written in this time is not archived, as the node says that knows best; 0: there is no
 * archive. */
uint64_t cluster_archive_age(const struct cluster_info *cluster);
/* Another node's messages go to it. */
bool cluster_reaches(const struct cluster_info *cluster, uint64_t id);
/* Whether no node reports that it leads the shard, but only because a planned transfer is in
 * progress or because the new leader's report has not arrived yet. */
bool cluster_is_changing_leader(const struct cluster_info *cluster, unsigned shard);
/* Others follow a leader that tells nothing of itself, and reach it. */
bool cluster_has_unseen_leader(const struct cluster_info *cluster, unsigned shard);
/* Entries that the leader has committed and the node has not applied; false when not known, or it
 * does not have the shard. */
bool cluster_lag(const struct cluster_info *cluster, const struct node_info *node, unsigned shard,
                 uint64_t *lag);
