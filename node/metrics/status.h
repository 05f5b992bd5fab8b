/* What a node tells of itself: INFO (commands/admin/info.c), /metrics (metrics.c) and the reports
 * that nodes send to each other (telemetry/health.c) walk the table of its figures, figures.def;
 * CLUSTER MEMBERS and its like (commands/admin/cluster.c, topology.c) and /readyz (readiness.c) are
 * other words for this struct. node/server/status.c gathers it; what is counted in it at once says
 * so, and node/telemetry/collector.c adds twice a second what takes longer.
 *
 * Plain data but for `shards`: see status_copy(). Times are
 * milliseconds, sizes are bytes. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"
#include "node/config/config.h"
#include "node/machine/catalog/top.h"
#include "node/metrics/bounds.h"
#include "node/metrics/client_stats.h"
#include "node/metrics/requests.h"
#include "node/process/memory_ceiling.h"
#include "node/replica/shard.h"
#include "node/router/router.h"
#include "raft/log/log.h"
#include "raft/snapshot/snapshot_stream.h"

enum {
    STATUS_REFUSAL_SIZE = 256,
    STATUS_CHANGE_SIZE = 48,
    STATUS_CONSOLE_SIZE = CONFIG_HOST_SIZE + 24 /* https://[HOST]:PORT and NUL */
};

struct status_node {
    uint32_t id;
    struct config_address client;
    struct config_address peer;
    bool is_reader;
    bool is_leaving;  /* it is being removed, or is not a member */
    bool is_draining; /* its replicas must move away, after a drain or before a removal */
    bool connected;   /* the link to it is up; true for this node itself */
    bool is_blank;    /* as it said, its data directory was never part of a cluster */
    char release[PEER_RELEASE_SIZE]; /* empty: not known */
    uint64_t queued_bytes;           /* wait to be sent to it */
    /* Where it serves HTTP to those who reach this node, such as https://10.0.0.1:7301; empty: it
     * does not, or that is not known. */
    char console[STATUS_CONSOLE_SIZE];
};

enum status_role {
    STATUS_LEADER,
    STATUS_FOLLOWER,
    STATUS_CANDIDATE,
    STATUS_STANDBY,
    STATUS_READER,
    STATUS_NONE /* the shard is on other nodes */
};
enum { STATUS_ROLES = 6 };
const char *status_role_name(enum status_role role);

enum shard_fault {
    SHARD_FINE,
    SHARD_NO_LEADER,  /* this replica knows none: an election, or it is cut from the majority */
    SHARD_INSTALLING, /* it is about to be replaced by the leader's database */
    SHARD_QUARANTINED,
    SHARD_BEHIND /* its state is older than STATUS_STALE_MS */
};
enum { STATUS_STALE_MS = 10000 };
/* So long a shard that a split has made may lack its state or a leader, and nothing is wrong. */
enum { STATUS_YOUNG_MS = 5000 };

struct status_member {
    uint32_t id;
    bool is_voter;
    bool is_reader;
    bool is_spare;  /* of shard 0, where others vote: it has a copy as every node */
    uint64_t match; /* it has the log up to here; of others the leader knows, else 0 */
};

struct status_shard {
#define SHARD_FIGURE(type, member, ...) type member;
#include "node/metrics/figures.def"

    enum status_role role;
    uint64_t successor; /* the target of a leadership transfer in progress, or 0 */
    bool is_changing;   /* its members are */
    uint64_t born_ms;   /* when the node learnt of the split that made it; 0: before its start */

    enum shard_fault fault;
    /* The shard has a leader, but this node cannot reach it or does not count towards its quorum.
     */
    bool is_excluded;
    bool has_staleness;      /* false: this replica never held all that was committed ... */
    uint64_t staleness_ms;   /* ... for as long as the process runs */
    bool knows_time;         /* false: no leader has told it yet ... */
    int64_t clock_offset_ms; /* ... cluster time less wall time */
    struct machine_state state;
    struct shard_stats stats;
    struct snapshot_progress snapshot;

    /* Of the leader, as of the newest walk through the projects: notices.c. */
    bool has_projects;
    uint64_t projects;
    uint64_t projects_near_quota;

    unsigned n_members;
    struct status_member members[LIMIT_NODES]; /* last: those that are not used are not copied */
};

struct status {
#define FIGURE(type, member, ...) type member;
#include "node/metrics/figures.def"

    uint64_t taken_ms; /* monotonic; 0: never */
    char cluster[CONFIG_NAME_SIZE];
    char zone[CONFIG_NAME_SIZE]; /* empty: none */
    uint64_t cluster_id;         /* 0: the data directory was never part of a cluster */
    uint32_t node_id;
    uint16_t port;          /* for clients */
    int64_t level_rises_ms; /* until the newest level is used; -1: it is, or not by itself */
    bool is_bootstrapping;  /* a new cluster is still enabling its feature level */
    bool is_level_unsure;   /* `level` is that of a replica which has yet to catch up */
    char order[STATUS_CHANGE_SIZE]; /* what is to become of a member, such as "add 4", or empty */

    bool is_stopping; /* leaderships are handed over */
    bool is_joining;  /* other nodes have not accepted it yet */
    bool is_unadded;  /* it is no member of the cluster (yet) */
    bool disk_is_low; /* writes are refused */
    /* What a peer said when it refused this node; only where that may be why something is missing,
     * else empty. */
    char refusal[STATUS_REFUSAL_SIZE];

    struct session_stats clients;
    struct bounds bounds;
    struct logins_stats logins;
    struct requests requests; /* counted here */
    struct router_stats routed;
    struct memory_ceiling memory;
    struct log_stats log;

    unsigned n_nodes;
    struct status_node nodes[LIMIT_NODES];
    unsigned n_shards;
    struct status_shard *shards; /* so many, owned by whoever has the struct */
    struct machine_top top;      /* projects of the shards that this node leads; notices.c */
};

/* `to` is zeroed or an earlier copy; mem_free() its `shards` in the end. */
void status_copy(struct status *to, const struct status *from);

/* So many that people are told sums, and of those that need a look. */
static inline bool status_has_many_shards(const struct status *status) {
    return status->n_shards > LIMIT_FEW_SHARDS;
}
