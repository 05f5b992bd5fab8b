/* The cluster as one node sees it at one moment. The membership, placement, split and upgrade
 * controllers are pure functions of this struct: they read no clock, do no I/O and return actions.
 *
 * A view is plain data, so a test can describe any situation. Its facts may be stale; safety comes
 * from Raft, which rejects the actions of a deposed leader. "Root" means shard 0, whose members are
 * the members of the cluster. */
#pragma once

#include "node/cluster/view/placement.h"
#include "node/cluster/view/upgrade_timer.h"
#include "node/machine/machine.h"
#include "node/sessions/host.h"
#include "raft/core/group.h"
#include "raft/transport/peers.h"

/* The latest announcement from a shard's leader. Only clusters with a placement map send these. */
struct announcement {
    uint64_t leader; /* 0: it has resigned */
    uint64_t term;   /* 0: nothing was announced yet */
    uint64_t commit; /* the index of an entry of that term */
    uint64_t heard_ms;
    uint64_t successor_until_ms; /* after a resignation, a successor is expected by then */
    uint64_t bytes;
    uint64_t operations; /* since the leader's process started */
    double load;         /* operations per second, averaged over minutes */
    bool is_changing;
    unsigned n_members;
    struct {
        uint32_t id;
        bool votes;
    } members[LIMIT_NODES];
};

/* What a node announces about itself for placement. */
struct node_settings {
    uint64_t heard_ms;
    unsigned replicas;
    uint64_t free_bytes;
    char zone[CONFIG_NAME_SIZE];
};

/* An operator's request, until it completes or times out. */
struct change_request {
    enum cluster_change kind; /* CLUSTER_CHANGE_NONE: no membership change is in progress */
    uint64_t node;
    uint64_t membership; /* the one to end (marks.h); a later membership of the node is not meant */
    uint64_t incarnation; /* the node's data directory when the change began, or 0 if unknown */
    bool is_readding;     /* the second phase of CLUSTER_REPLACE */
    uint64_t balance_after_ms;   /* leader balancing is paused until then */
    uint64_t balance_until_ms;   /* leader balancing is forced until then */
    uint64_t dismissed_until_ms; /* a peer has said that this node is no longer a member */
};

struct view_node {
    uint64_t id;
    bool is_connected; /* always true for this node */
    bool is_reader;
    bool is_refused;                /* it keeps connecting, and this node keeps refusing it */
    bool is_unrecognized;           /* this node remembers a different data directory for it */
    bool declines_shards;           /* see fitness_peer_declines_shards() */
    bool votes_slowly;              /* see fitness_votes_slowly() */
    bool has_unarchived;            /* see unarchived_delays_removal(); set at the root's leader */
    struct peer_identity handshake; /* the latest accepted one, or zero */
    uint64_t heard_ms; /* the time of its latest report, or else the start of this process */
    uint64_t refused_directory; /* from its latest handshake if that was refused, or else 0 */
    struct slice report;
    struct upgrade_timer timer;
    struct node_settings settings;
};

struct view_member {
    uint64_t id;
    const char *address; /* with its marks */
    bool is_voter;
    /* The rest is set only in the root and in the shards that this node leads. */
    bool is_leaving;
    bool is_drained;
    bool is_wiped;  /* the node now has a different data directory than this member had */
    bool is_fenced; /* a recovery has declared its data directory lost */
    bool is_joining;
    bool is_caught_up; /* see group_is_caught_up() */
    bool reads_only;   /* by its own account, which the configuration may not reflect yet */
    bool may_lead;     /* has space, does not lag, and accepts shards */
    uint64_t membership;
    uint64_t directory; /* 0: not recorded yet */
    uint64_t match;
};

/* Apart from `leader` and `announced`, this describes the local replica. */
struct view_shard {
    uint64_t leader; /* 0: unknown */
    const struct announcement *announced;
    bool is_remote; /* see locator_is_remote() */
    bool is_leader;
    bool is_ready;    /* this node leads the shard and accepts proposals */
    bool is_changing; /* the configuration is not committed */
    enum group_condition condition;
    bool is_transferring;
    bool is_flushing;
    bool has_proposed_split;
    bool quorum_has_space;
    uint64_t leading_since_ms;
    uint64_t commit;
    uint64_t file_bytes;
    const struct machine_state *state;
    unsigned n_members;
    struct view_member *members;
};

struct cluster_view {
    uint64_t now_ms;
    uint64_t self;
    const struct config *config;
    const struct slot_map *slots;
    const struct placement *map; /* as of the latest periodic update */
    struct change_request change;
    unsigned level; /* the feature level in use */
    bool is_started;
    bool is_stopping;
    bool is_joining; /* this node's replica of the root may describe the past */
    bool is_disk_tight;
    bool has_root_leader_contact; /* the root's leader was heard within two election timeouts */
    unsigned n_nodes;
    unsigned n_shards;
    struct view_node nodes[2 * LIMIT_NODES]; /* configured nodes and members of the root */
    struct view_shard shards[LIMIT_SHARDS];
};

#define VIEW_EACH_MEMBER(member, view, shard)                                                      \
    for (const struct view_member *member = (view)->shards[shard].members;                         \
         (member) != (view)->shards[shard].members + (view)->shards[shard].n_members; (member)++)

/* For an unknown id, these two return a struct in which every field is zero. */
const struct view_node *view_node(const struct cluster_view *view, uint64_t id);
const struct view_member *view_member(const struct cluster_view *view, unsigned shard, uint64_t id);
bool view_has_member(const struct cluster_view *view, unsigned shard, uint64_t id);
/* The newest feature level that the node supports, or 0 if it is not connected. */
unsigned view_supported_level(const struct cluster_view *view, uint64_t id);
/* Whether the node is connected, with the data directory that is a member of the shard. */
bool view_is_reachable(const struct cluster_view *view, unsigned shard, uint64_t id);
/* Whether the node is being removed, and its replicas cannot be relied on until then. */
bool view_is_leaving_unusable(const struct cluster_view *view, uint64_t id);
/* Whether the root's configuration is both recent and committed. */
bool view_root_is_fresh(const struct cluster_view *view);
/* Whether the committed configuration records the data directory of every voter. A split waits for
 * this, because those records decide which nodes may create the child. */
bool view_voters_are_identified(const struct cluster_view *view, unsigned shard);
/* Returns NULL unless the shard's leader has announced itself recently. */
const struct announcement *view_announcement(const struct cluster_view *view, unsigned shard);

bool announcement_is_recent(const struct config *config, uint64_t heard_ms, uint64_t now_ms);
bool announcement_has(const struct announcement *announced, uint64_t id, bool as_voter);
bool change_is_removing(const struct change_request *change);
bool change_is_adding(const struct change_request *change);
/* Whether a replacement is still removing the node's old data directory from the shards. */
bool change_is_removing_old_dir(const struct change_request *change, uint64_t id);
/* Returns "added", "removed", "replaced" or "drained". */
const char *change_participle(enum cluster_change kind);
