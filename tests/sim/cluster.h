/* The nodes of the simulated cluster and their invariants. */
#pragma once

#include "node/config/config.h"
#include "tests/sim/platform/kernel.h"

enum { SIM_NODES = 7, SIM_SHARDS = 12 };
enum { CLIENT_PORT = 7101, PEER_PORT = 7201 };

/* The secrets of `service` and `admin`, if authentication is required. */
#define CLUSTER_SERVICE_SECRET "the-secret-of-services"
#define CLUSTER_ADMIN_SECRET "the-secret-of-administrators"

struct server;

enum node_state { NODE_DOWN, NODE_UP, NODE_STOPPING };

struct node {
    unsigned id;
    struct host *host;
    enum node_state state;
    struct process *process;
    struct server *server; /* NULL unless the node is serving */
    struct config config;
    bool ready;            /* the result of /readyz */
    bool damaged;          /* The simulator corrupted its files, so it may refuse to start. */
    bool refused;          /* It has refused to start. */
    bool may_have_bit_rot; /* its shard files may be corrupt: see rot.h */
    bool blank;            /* Its disk was wiped, so it must be replaced. */
    bool clean_stop;       /* Its last shutdown was graceful. */
    bool listed;           /* Every configuration has its `node` line, so it may run. */
    bool joins;            /* configured with join = yes */
    bool reads;            /* a read replica, for which `member` is false */
    bool member;           /* a voting member of the cluster */
    uint64_t starts;
    unsigned release; /* the newest feature level that it supports */
};

/* The properties of the cluster that a seed determines. */
struct cluster_options {
    unsigned n_nodes;           /* maximum number of nodes */
    unsigned n_initial_members; /* The first this many nodes are the initial members. */
    unsigned n_shards;          /* initial number of shards */
    uint64_t heartbeat_ms;
    uint64_t election_ms;
    uint64_t snapshot_log_bytes;
    uint64_t shard_cache;
    uint64_t trailing_entries;
    uint64_t log_cache;
    uint64_t shard_window;
    unsigned workers;
    bool rebalance;
    uint64_t request_timeout_ms;
    uint64_t default_quota;
    unsigned min_free_mib; /* min_free_disk; 0 for the default */
    bool has_small_budget; /* A request may use 16 MiB, and a value 1 MiB. */
    unsigned replicas;     /* initial value; see places.h */
    unsigned n_zones;      /* assigned round-robin; 0 for no zones */
    uint64_t repair_after_ms;
    uint64_t split_size;        /* shard_split_size */
    uint64_t split_load;        /* shard_split_load */
    uint64_t split_after_ms;    /* shard_split_after; 0 disables automatic splits */
    uint64_t scrub_interval_ms; /* 0: the default */
    bool upgrades;              /* The cluster starts on the previous release: upgrades.h */
    bool auth;                  /* auth = required */
};

void cluster_start(const struct cluster_options *options);
const struct cluster_options *cluster_options(void);
struct node *cluster_node(unsigned id); /* 1 to n_nodes */
/* Counts all shards, including children that some nodes do not know of yet. */
unsigned cluster_shards(void);
/* Fills in node->config, as node_start() does. */
void node_configure(struct node *node);
void node_start(struct node *node);
/* kill -9, or a power loss of its host. */
void node_kill(struct node *node, bool by_power);
/* SIGTERM. */
void node_stop(struct node *node);
bool node_may_exit(const struct node *node);
void node_set_ready(struct node *node, bool ready);
unsigned cluster_count_members(void);
unsigned cluster_some_member(void);
/* Makes running nodes reload their configuration if it has changed. */
void cluster_reread_files(void);
/* Whether every member is up, has joined and knows the leaders. Used by the liveness check. */
bool cluster_is_healthy(char *reason, size_t size);
/* Whether all members have the same applied index and digest in every shard. */
bool cluster_has_converged(void);
/* The real leader of the shard, or 0. The macro avoids a clash with the function of
 * protocol/health/node_info.h, which a scenario must include before this header. */
#define cluster_leader sim_cluster_leader
unsigned cluster_leader(unsigned shard);
bool cluster_transfer(unsigned shard, unsigned to);
/* Whether every member sees exactly the members as the voters of every shard. With a placement map,
 * returns sim_placement_is_applied(). */
bool cluster_has_all_voters(void);
/* Whether all other members are connected to the node, and thus accept its data directory. */
bool cluster_all_connected_to(const struct node *node);
/* Recounts the databases of a node that is down. */
void cluster_verify_files(struct node *node);

/* invariants.c: called after each iteration of a node's loop. */
void invariants_start(unsigned n_shards);
void invariants_check(struct node *node);
/* Records that the node has announced this term and vote (0 for none) to a peer. Both must survive
 * any crash. */
void invariants_note_sent_vote(const struct node *node, unsigned shard, uint64_t term,
                               uint64_t voted_for);
/* Forgets the node's terms and votes, because its disk was wiped. */
void invariants_forget_node(const struct node *node);
/* Records that a replica has applied the split that creates `child`. The child must start with this
 * configuration and clock. */
void invariants_note_split(unsigned child, uint64_t config_index, struct slice config,
                           uint64_t clock_ms);
/* Called when a node considers the split that created `child` complete. */
void invariants_check_settled(unsigned child);
/* Whether so many voters of some shard lack its cluster time that a quorum may use wall clocks. */
bool invariants_may_use_wall_time(void);
uint64_t invariants_checked(void);

/* covered.c: called after each iteration of a node's loop. */
void check_archive_coverage(const struct node *node);
/* Records a time that a leader has sent, because it may crash before the end of its iteration. */
void covered_note_leader_time(unsigned shard, uint64_t time_ms);

/* origins.c: called once for each committed entry that contains commands. */
void origins_note_committed(unsigned shard, uint64_t index, struct slice entry);
/* Records that the child starts after this entry of its parent, at this cluster time. */
void origins_note_split(unsigned child, uint64_t index, uint64_t time_ms);
