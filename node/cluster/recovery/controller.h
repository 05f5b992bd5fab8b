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

struct planned_shard {
    struct recovery_step step;
    struct shard_copy copy;
    uint64_t committed; /* the highest index that is known to have been committed */
    unsigned holder;    /* the shard that `copy` belongs to: this one or an ancestor */
    bool is_staged;
};

struct recovery_plan {
    uint64_t id; /* covers everything that determines what is lost */
    unsigned n_shards;
    struct planned_shard shards[LIMIT_SHARDS];
    unsigned n_lost;
    struct known_directory lost[FENCES_MAX];
};

/* Returns NULL if the node has not answered. */
const struct inventory *census_find(const struct census *census, uint64_t node);

/* Returns ERROR_BUSY if the obstacle may be temporary. */
enum error_code recovery_decide(const struct census *census, bool allows_empty,
                                struct recovery_plan *plan, struct error *error);
/* Chooses an index that the lost replicas cannot have reached, and a term above the survivors'. */
enum error_code recovery_choose_point(const struct census *census, struct log_position *point,
                                      struct error *error);
const char *recovery_source_name(enum recovery_source source);
