#include "node/cluster/recovery/stored_children.h"

#include "base/mem.h"
#include "node/cluster/recovery/split_verdict.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"
#include "node/process/release.h"

/* Whether the latest recovery has continued the child, and has therefore kept its split. A recovery
 * raises the index by 1,024 for each millisecond since the previous one, which is far more than a
 * child commits before every shard has stored the split. */
static bool was_recovered(const struct shards *shards, const char *path,
                          const struct split_witness *witness) {
    enum { JUMP_MIN = 1 << 23 };
    const struct split *split = slot_map_find_split(&witness->listed, witness->shard);
    struct machine_state state = {0};
    struct error error = {0};
    if (split == NULL || split->index == 0 ||
        machine_peek_state(path, &state, &error) != ERROR_NONE) {
        return false;
    }
    for (unsigned i = 0; i < shards_count(shards); i++) {
        if (shards_get(shards, i)->state.applied_index > state.applied_index) {
            return false; /* A later recovery has continued that shard without the split. */
        }
    }
    return state.applied_index >= split->index + JUMP_MIN;
}

/* Returns why the child's files are ignored, or NULL. */
static const char *learn_from_child(const struct local_node *local, struct shards *shards,
                                    struct splitter *splitter, struct split_witness witness,
                                    struct error *error) {
    const struct local_path file = shards_path(shards, witness.shard);
    char *pending = machine_pending_child_path(file.text);
    const struct machine_options options = {
        .path = machine_has_pending_child(file.text) ? pending : file.text,
        .cluster = local->config->cluster,
        .shard = witness.shard,
        .level_max = release_level()};
    const char *problem = NULL;
    if (machine_read_slots(&options, &witness.listed, error) != ERROR_NONE) {
        /* Without a database, the parent may still be creating the child. */
        problem = machine_exists(&options) ? error->message : NULL;
    } else if (witness.listed.n_bootstrap_shards == local->config->shards) {
        witness.may_be_abandoned &= !was_recovered(shards, options.path, &witness);
        if (split_verdict_learn(shards, splitter, witness) != SPLIT_IS_FACT) {
            problem = "an earlier recovery may have abandoned its split";
        }
    }
    slot_map_free(&witness.listed);
    mem_free(pending);
    return problem;
}

void stored_children_learn(const struct local_node *local, struct shards *shards,
                           struct splitter *splitter, enum earlier_recovery earlier,
                           uint64_t *warned_ms) {
    enum { WARN_EVERY_MS = 10000 };
    struct shard_set with_files = {0};
    struct error error;
    (void)shards_find_files(shards, &with_files, &error);
    SHARD_SET_EACH (child, &with_files) {
        if (child < shards_count(shards)) {
            continue;
        }
        const struct split_witness witness = {.shard = child,
                                              .may_be_abandoned = earlier != EARLIER_RECOVERY_NONE,
                                              .parent_may_be_stale =
                                                  earlier == EARLIER_RECOVERY_ONLINE};
        const char *problem = learn_from_child(local, shards, splitter, witness, &error);
        if (problem != NULL && local_log_is_due(warned_ms, WARN_EVERY_MS)) {
            say_warn("ignoring the files of an unknown shard", "shard=%u reason=%s detail=%s",
                     child, problem, "see docs/recovery.md#files-of-an-unknown-shard");
        }
    }
}
