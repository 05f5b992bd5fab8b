/* Decides whether this node may believe the splits that a copy on its disk lists. A split is a
 * fact, unless an earlier recovery has continued its parent without it. Event loop only. */
#pragma once

#include "node/cluster/split/splitter.h"

/* In ascending order of severity. */
enum split_verdict {
    SPLIT_IS_FACT,
    SPLIT_IS_DOUBTFUL, /* It takes effect only if the copy becomes a source. */
    SPLIT_CONTRADICTS  /* The copy and the cluster disagree about which shard has a project. */
};

struct split_witness {
    unsigned shard; /* of the copy */
    struct slot_map listed;
    bool may_be_abandoned;    /* The cluster may have been recovered since the copy was made. */
    bool parent_may_be_stale; /* The local replica may be from before that recovery too. */
};

/* Returns the worst verdict on the copy's splits, and learns them if all are facts. */
enum split_verdict split_verdict_learn(struct shards *shards, struct splitter *splitter,
                                       struct split_witness witness);
