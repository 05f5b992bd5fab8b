/* The nodes of the simulated cluster, and what must always hold of them. */
#pragma once

#include "node/config/config.h"
#include "tests/sim/kernel.h"

enum { SIM_NODES = 7, SIM_SHARDS = 12 };
enum { CLIENT_PORT = 7101, PEER_PORT = 7201 };

/* What the users `service` and `admin` show where a token is asked for. */
#define CLUSTER_SERVICE_SECRET "the-secret-of-services"
#define CLUSTER_ADMIN_SECRET "the-secret-of-administrators"

struct server;

enum node_state { NODE_DOWN, NODE_UP, NODE_STOPPING };

struct node {
    unsigned id;
    struct host *host;
    enum node_state state;
    struct process *process;
    struct server *server; /* while its process serves */
    struct config config;
    bool ready;      /* as /readyz would say */
    bool damaged;    /* the simulator damaged its files: it may refuse to start */
    bool refused;    /* ... and did */
    bool is_rotten;  /* its shard files may be corrupt: see rot.h */
    bool blank;      /* its disk is empty: it has to be replaced */
    bool clean_stop; /* the last end was an orderly one */
    bool listed;     /* the files of all nodes have its line: it may run */
    bool joins;      /* its file says join = yes */
    bool reads;      /* its file says role = reader; it is no `member`, which votes */
    bool member;     /* one of those that make up the cluster */
    uint64_t starts;
    unsigned release; /* the newest feature level that it knows */
};

/* What a seed decides about the cluster. */
struct cluster_options {
    unsigned n_nodes;    /* that there may be */
    unsigned n_founders; /* the first of them: members from the beginning */
    unsigned n_shards;   /* of the founding */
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
    unsigned replicas; /* at first: places.h */
    unsigned n_zones;  /* nodes are in them in turn; 0: they name none */
    uint64_t repair_after_ms;
    uint64_t split_size;        /* shard_split_size, ... */
    uint64_t split_load;        /* ... _load and ... */
    uint64_t split_after_ms;    /* ... _after; 0: shards do not split by themselves */
    uint64_t scrub_interval_ms; /* 0: the default */
    bool upgrades;              /* The cluster starts on the previous release: upgrades.h */
    bool auth;                  /* clients must show a token, or one of the secrets above */
};

void cluster_start(const struct cluster_options *options);
const struct cluster_options *cluster_options(void);
struct node *cluster_node(unsigned id); /* 1 to n_nodes */
/* With those that came from splits, whether a node knows of them or not. */
unsigned cluster_shards(void);
/* Fills in node->config, as node_start() does. */
void node_configure(struct node *node);
void node_start(struct node *node);
/* kill -9, or a power loss of its host. */
void node_kill(struct node *node, bool by_power);
/* SIGTERM. */
void node_stop(struct node *node);
bool node_may_end(const struct node *node);
void node_set_ready(struct node *node, bool ready);
/* Of the members. */
unsigned cluster_count_members(void);
unsigned cluster_some_member(void);
/* Running nodes whose files have changed read them again. */
void cluster_reread_files(void);
/* Every member is up, joined and led; for the liveness check. */
bool cluster_is_healthy(char *reason, size_t size);
/* All members have applied the same index of every shard, with the same digest. */
bool cluster_is_even(void);
/* The real leader of the shard, or 0. The macro avoids a clash with the function of
 * protocol/health/node_info.h, which a scenario must include before this header. */
#define cluster_leader sim_cluster_leader
unsigned cluster_leader(unsigned shard);
bool cluster_transfer(unsigned shard, unsigned to);
/* At every member the voters of every shard are the members, and nobody else, but for readers; or,
 * where there is a map, places_are_settled(). */
bool cluster_has_all_voters(void);
/* All other members have links to it: none refuses its data directory. */
bool cluster_is_met_by_all(const struct node *node);
/* Recounts the databases of a node that is down. */
void cluster_verify_files(struct node *node);

/* invariants.c: called after each iteration of a node's loop. */
void invariants_start(unsigned n_shards);
void invariants_check(struct node *node);
/* The node has told another one that it is in this term, and voted in it (0: not): that must hold
 * whatever happens to it. */
void invariants_note_promise(const struct node *node, unsigned shard, uint64_t term,
                             uint64_t voted_for);
/* The node's disk is empty now: what it had promised is void. */
void invariants_forget_node(const struct node *node);
/* A replica has applied the entry that makes this shard, which goes on from there: with this
 * configuration, from the entry of that index, and at this time. */
void invariants_note_split(unsigned child, uint64_t config_index, struct slice config,
                           uint64_t clock_ms);
/* Somebody takes the split that made this shard for done. */
void invariants_check_settled(unsigned child);
/* So many voters of some shard do not know its time that a majority may go by wall clocks. */
bool invariants_walls_may_decide(void);
uint64_t invariants_checked(void);

/* covered.c: the same. */
void covered_check(const struct node *node);

/* origins.c: of each committed entry with commands, once. */
void origins_note_committed(unsigned shard, uint64_t index, struct slice entry);
/* The shard begins behind this entry of its parent, at this time. */
void origins_note_split(unsigned child, uint64_t index, uint64_t time_ms);
