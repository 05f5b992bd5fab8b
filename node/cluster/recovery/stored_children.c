#include "node/cluster/recovery/stored_children.h"

#include "base/mem.h"
#include "node/process/release.h"

/* Whether a parent has passed the index of one of these splits without splitting, which only an
 * earlier recovery can cause. */
static bool has_abandoned_split(const struct shards *shards, const struct slot_map *stored) {
    unsigned n_known = shards_count(shards);
    for (unsigned child = n_known; child < slot_map_shards(stored); child++) {
        const struct split *split = slot_map_find_split(stored, child);
        if (split->parent < n_known &&
            shards_get(shards, split->parent)->state.applied_index >= split->index) {
            return true;
        }
    }
    return false;
}

void stored_children_learn(const struct local_node *local, struct shards *shards,
                           struct splitter *splitter) {
    struct shard_set with_files = {0};
    struct error error;
    (void)shards_find_files(shards, &with_files, &error);
    SHARD_SET_EACH (child, &with_files) {
        if (child < shards_count(shards)) {
            continue;
        }
        const struct local_path file = shards_path(shards, child);
        char *pending = machine_pending_child_path(file.text);
        const struct machine_options options = {
            .path = machine_has_pending_child(file.text) ? pending : file.text,
            .cluster = local->config->cluster,
            .shard = child,
            .level_max = release_level()};
        struct slot_map stored;
        if (machine_read_slots(&options, &stored, &error) == ERROR_NONE &&
            stored.n_bootstrap_shards == local->config->shards &&
            !has_abandoned_split(shards, &stored)) {
            splitter_learn(splitter, &stored);
        }
        slot_map_free(&stored);
        mem_free(pending);
    }
}
