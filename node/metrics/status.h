/* A node's status, which is the source for INFO, /metrics, /readyz, CLUSTER MEMBERS and the reports
 * that nodes exchange. figures.def declares most of its numeric fields.
 *
 * node/server/status.c fills it on demand, and node/telemetry/collector.c adds the expensive parts
 * twice a second. It is plain data except for the constant `origin` and for `shards`: see
 * status_copy(). Times are in milliseconds, and sizes are in bytes. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"
#include "node/config/config.h"
#include "node/machine/catalog/top.h"
#include "node/metrics/bounds.h"
#include "node/metrics/client_stats.h"
#include "node/metrics/memory_holders.h"
#include "node/metrics/requests.h"
#include "node/process/memory_ceiling.h"
#include "node/process/memory_ledger.h"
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
    bool is_blank;    /* the node reports that its data directory was never part of a cluster */
    char release[PEER_RELEASE_SIZE]; /* empty if unknown */
    uint64_t queued_bytes;           /* in the send queue for this peer */
    /* The node's HTTP URL for clients of this node, such as https://10.0.0.1:7301. It is empty if
     * HTTP is off or the URL is unknown. */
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
    SHARD_HEALTHY,
    SHARD_NO_LEADER,  /* An election is running, or this node cannot reach a quorum. */
    SHARD_INSTALLING, /* A snapshot is replacing the replica's state. */
    SHARD_QUARANTINED,
    SHARD_BEHIND /* The replica's state is older than STATUS_STALE_MS. */
};
enum { STATUS_STALE_MS = 10000 };
/* For this long after a split, it is normal for the child to lack its state or a leader. */
enum { STATUS_NEW_SHARD_MS = 5000 };

struct status_member {
    uint32_t id;
    bool is_voter;
    bool is_reader;
    bool is_spare; /* a permanent non-voting replica of shard 0, which every node stores */
    /* The last index that the member has stored; 0 for peers unless this node leads. */
    uint64_t match;
};

struct status_shard {
#define SHARD_FIGURE(type, member, ...) type member;
#include "node/metrics/figures.def"

    uint64_t suspect_index;     /* see shard_suspect_index() */
    struct bad_entry bad_entry; /* at which the replica has halted */
    const char *bad_project;    /* valid only on the event loop */
    enum status_role role;
    uint64_t successor;  /* the target of a leadership transfer in progress, or 0 */
    bool is_changing;    /* a membership change is in progress */
    uint64_t created_ms; /* when the node learned of the shard's split; 0 if before startup */

    enum shard_fault fault;
    /* The fault is this node's own: it cannot reach the shard's leader, does not count towards its
     * quorum, or is behind another node. */
    bool is_excluded;
    bool has_staleness;      /* the replica has been up to date at least once since startup */
    uint64_t staleness_ms;   /* the time since then, or else since startup */
    bool knows_time;         /* see shard_knows_time() */
    int64_t clock_offset_ms; /* cluster time minus wall time */
    struct machine_state state;
    struct shard_stats stats;
    struct snapshot_progress snapshot;

    /* Set only on the leader, from its latest scan of the projects. */
    bool has_projects;
    uint64_t projects;
    uint64_t projects_near_quota;

    unsigned n_members;
    /* Must be last, because unused ones are not copied. */
    struct status_member members[LIMIT_NODES];
};

struct status {
#define FIGURE(type, member, ...) type member;
#include "node/metrics/figures.def"

    uint64_t taken_ms; /* the monotonic time of collection, or 0 */
    char cluster[CONFIG_NAME_SIZE];
    char zone[CONFIG_NAME_SIZE]; /* may be empty */
    uint64_t cluster_id;         /* 0 if the data directory was never part of a cluster */
    const char *origin;          /* see local_node.origin */
    uint32_t node_id;
    uint16_t port;          /* for clients */
    int64_t level_rises_ms; /* the time until the upgrade is finalized automatically, or -1 */
    bool is_bootstrapping;  /* a new cluster is still enabling its feature level */
    bool is_level_unsure;   /* the cluster may have a higher level, or is about to enable one */
    bool is_catching_up;    /* `level` is that of a replica which has yet to catch up */
    char order[STATUS_CHANGE_SIZE]; /* the pending membership change, such as "add 4", or empty */

    bool is_stopping;   /* the node is transferring its leaderships before a shutdown */
    bool is_joining;    /* other nodes have not accepted it yet */
    bool is_not_member; /* the node is not a member of the cluster */
    bool disk_is_low;   /* writes are refused */
    /* A peer's reason for refusing this node. It is empty unless it may explain a current
     * problem. */
    char refusal[STATUS_REFUSAL_SIZE];

    struct session_stats clients;
    struct bounds bounds;
    struct logins_stats logins;
    struct requests requests; /* sessions update these counters directly */
    struct router_stats routed;
    uint64_t waited_ms[WAIT_REASONS];
    struct memory_ceiling memory;
    uint64_t memory_bytes[MEMORY_KINDS];
    struct memory_holders memory_holders;
    struct log_stats log;

    unsigned n_nodes;
    struct status_node nodes[LIMIT_NODES];
    unsigned n_shards;
    struct status_shard *shards; /* belongs to the owner of this struct */
    struct machine_top top;      /* the largest projects in the shards that this node leads */
};

/* `to` must be zero-initialized or an earlier copy. The caller frees its `shards` with
 * mem_free(). */
void status_copy(struct status *to, const struct status *from);

/* With many shards, reports show totals, and list only the shards that need attention. */
static inline bool status_has_many_shards(const struct status *status) {
    return status->n_shards > LIMIT_FEW_SHARDS;
}
