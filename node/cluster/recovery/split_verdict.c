#include "node/cluster/recovery/split_verdict.h"

/* After an earlier recovery, the replica of the parent has passed the index of an abandoned split,
 * so only a node that has one can tell. */
static enum split_verdict judge_split(struct shards *shards, const struct split_witness *witness,
                                      unsigned child) {
    const struct split *split = slot_map_find_split(&witness->listed, child);
    const struct split *known = slot_map_find_split(shards_slots(shards), child);
    if (known != NULL && (known->parent != split->parent || known->first != split->first ||
                          known->last != split->last)) {
        return SPLIT_CONTRADICTS;
    }
    if (known != NULL && known->index != 0) {
        return known->index == split->index ? SPLIT_IS_FACT : SPLIT_IS_DOUBTFUL;
    }
    if (split->parent >= shards_count(shards)) {
        return SPLIT_IS_FACT;
    }
    uint64_t applied = shards_get(shards, split->parent)->state.applied_index;
    if (applied >= split->index) {
        /* A copy of the parent would replace that replica, but another shard's would not. */
        return split->parent == witness->shard ? SPLIT_IS_DOUBTFUL : SPLIT_CONTRADICTS;
    }
    bool cannot_tell = applied == 0 || witness->parent_may_be_stale;
    return cannot_tell && witness->may_be_abandoned ? SPLIT_IS_DOUBTFUL : SPLIT_IS_FACT;
}

enum split_verdict split_verdict_learn(struct shards *shards, struct splitter *splitter,
                                       struct split_witness witness) {
    struct slot_map *listed = &witness.listed;
    enum split_verdict worst = SPLIT_IS_FACT;
    /* A split that is only planned has moved no data, and the cluster may have a different plan. */
    listed->n_splits = slot_map_shards(listed) - listed->n_bootstrap_shards;
    for (unsigned i = 0; i < shards_count(shards); i++) {
        splitter_on_shard_event(splitter, i); /* for the entries that were just applied */
    }
    for (unsigned i = 0; i < listed->n_splits; i++) {
        enum split_verdict verdict = judge_split(shards, &witness, listed->n_bootstrap_shards + i);
        worst = verdict > worst ? verdict : worst;
    }
    if (worst == SPLIT_IS_FACT) {
        splitter_learn(splitter, listed);
    }
    return worst;
}
