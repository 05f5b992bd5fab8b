/* Decides which shards have lost their quorum, which copy each continues from, and which data
 * directories are fenced. These are pure functions of the inventories of all reachable nodes,
 * because one node's cluster_view knows nothing about the logs of its peers. */
#pragma once

#include "node/cluster/recovery/messages.h"

struct census {
    const struct slot_map *slots;
    unsigned n;
    struct inventory *nodes[LIMIT_NODES]; /* by ascending id */
};

/* The losses that the operator accepts. */
struct recovery_consent {
    bool allows_empty;
    bool allows_discard;
};

struct planned_shard {
    struct recovery_step step;
    struct shard_copy copy;
    uint64_t committed; /* the highest index that is known to have been committed */
    unsigned holder;    /* the shard that `copy` belongs to: this one or an ancestor */
    bool is_staged;     /* The state comes from a staged copy. */
    bool needs_staging; /* It comes from a replica of `holder` that the plan is going to replace. */
    bool is_on_older_node;
    bool is_verified;
    uint64_t logged;            /* the end of a more recent log that the plan cannot use, or 0 */
    uint32_t log_node;          /* has that log */
    bool could_replay;          /* It could be used if the copy were staged on that node. */
    struct bad_entry discarded; /* for SOURCE_HALTED_REPLICA */
};

struct recovery_plan {
    uint64_t id; /* covers everything that determines what is lost */
    unsigned n_shards;
    struct planned_shard shards[LIMIT_SHARDS];
    struct shard_set
        corrupt; /* Shards that are left out, because they need a backup or a discard. */
    unsigned n_lost;
    struct known_directory lost[FENCES_MAX];
};

/* Returns NULL if the node has not answered. */
const struct inventory *census_find(const struct census *census, uint64_t node);

/* Returns ERROR_BUSY if the obstacle may be temporary. */
enum error_code recovery_decide(const struct census *census, struct recovery_consent consent,
                                struct recovery_plan *plan, struct error *error);
/* Checks that the sources are verified and that the nodes have enough disk space. */
enum error_code recovery_check_sources(const struct census *census,
                                       const struct recovery_plan *plan, struct error *error);
/* Whether the plan leaves all Raft groups as they are, so that it fences and loses nothing. */
bool recovery_only_repairs(const struct recovery_plan *plan);
bool recovery_discards(const struct recovery_plan *plan);
/* Returns the node that has the state from which the step starts. */
uint32_t recovery_state_node(const struct recovery_step *step);
/* Chooses an index that the lost replicas cannot have reached, and a term above the survivors'. */
enum error_code recovery_choose_point(const struct census *census, struct log_position *point,
                                      struct error *error);
const char *recovery_source_name(const struct recovery_step *step);
