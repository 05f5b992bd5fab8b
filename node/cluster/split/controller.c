#include "node/cluster/split/controller.h"

#include "base/threshold.h"

enum {
    PROJECTS_MAX = 20000, /* unlike keys, projects are copied while clients wait */
    PREPARE_MIN_MS = 100,
    AHEAD_BYTES = 1 << 20,       /* more unflushed data than this is flushed before the split */
    MANY_FILES_BYTES = 256 << 20 /* replicas need time to open this much for the child */
};

static bool has_split_delay_passed(const struct cluster_view *view, uint64_t since_ms) {
    return view->now_ms >= since_ms + view->config->shard_split_after;
}

bool split_choose(const struct cluster_view *view, const struct split_history *history,
                  unsigned *shard, enum split_weight *weight) {
    uint64_t max_bytes = view->config->shard_split_size;
    if (view->is_stopping || view->is_disk_tight || view->level < MACHINE_LEVEL_3 ||
        slot_map_unsettled_split(view->slots) != NULL ||
        !has_split_delay_passed(view, history->started_ms)) {
        return false;
    }
    for (unsigned n = 1; n <= view->n_shards; n++) {
        unsigned i = (history->candidate + n) % view->n_shards; /* round-robin */
        bool is_large = max_bytes > 0 && view->shards[i].state->used_bytes > max_bytes;
        bool is_crowded = max_bytes > 0 && view->shards[i].state->projects > PROJECTS_MAX;
        bool is_busy =
            i == history->busiest && has_split_delay_passed(view, history->busiest_since_ms);
        if ((is_large || is_crowded || is_busy) && view->shards[i].is_ready &&
            has_split_delay_passed(view, history->split_ms[i]) &&
            has_split_delay_passed(view, history->rejected_ms[i])) {
            *shard = i;
            *weight = is_crowded ? SPLIT_BY_PROJECTS : is_busy ? SPLIT_BY_LOAD : SPLIT_BY_BYTES;
            return true;
        }
    }
    return false;
}

/* Such a member would give up the child's projects without creating the child. Unlike a voter, a
 * learner delays the split only briefly, because the child's quorum does not depend on it. */
static bool has_unidentified_member(const struct cluster_view *view, unsigned shard) {
    VIEW_EACH_MEMBER(member, view, shard) {
        if (member->directory == 0) {
            return true;
        }
    }
    return false;
}

enum split_step split_next_step(const struct cluster_view *view, uint64_t planned_ms) {
    const struct split *split = slot_map_unsettled_split(view->slots);
    if (split->index != 0) {
        /* Once the child has committed an entry of its own, a quorum has its data. */
        const struct view_shard *child = &view->shards[slot_map_newest(view->slots)];
        return child->commit > split->index ? SPLIT_SETTLE : SPLIT_WAIT;
    }
    const struct view_shard *parent = &view->shards[split->parent];
    bool needs_flush = parent->state->unflushed_bytes >= THRESHOLD(AHEAD_BYTES);
    bool is_slow = needs_flush || parent->is_flushing ||
                   parent->file_bytes >= THRESHOLD(MANY_FILES_BYTES) ||
                   has_unidentified_member(view, split->parent);
    uint64_t wait_ms = is_slow ? SPLIT_PREPARE_MAX_MS : PREPARE_MIN_MS;
    if (view->now_ms >= planned_ms + wait_ms && parent->is_ready && parent->quorum_has_space &&
        view_voters_are_identified(view, split->parent)) {
        return SPLIT_PROPOSE;
    }
    return needs_flush ? SPLIT_FLUSH : SPLIT_WAIT;
}
