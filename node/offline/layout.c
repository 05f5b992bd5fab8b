#include "node/offline/layout.h"

#include <limits.h>
#include <stdio.h>

#include "node/machine/machine.h"
#include "node/process/release.h"

static enum error_code fail_inconsistent_splits(const struct backup_shard *shard,
                                                struct error *error) {
    return error_set(error, ERROR_CORRUPT,
                     "the history of shard splits in backup file %s is inconsistent with the other "
                     "shards; use another backup",
                     shard->file);
}

/* Adds the shard's list of splits to `all`. */
static enum error_code read_list(const char *dir, const struct backup_manifest *manifest,
                                 unsigned shard, struct slot_map *all, struct error *error) {
    const struct backup_shard *described = &manifest->shards[shard];
    char path[PATH_MAX];
    struct slot_map own;
    snprintf(path, sizeof path, "%s/%s", dir, described->file);
    const struct machine_options options = {
        .path = path, .cluster = manifest->cluster, .shard = shard, .level_max = release_level()};
    enum error_code code = machine_read_slots(&options, &own, error);
    if (code == ERROR_NONE && own.n_splits > 0) {
        all->n_bootstrap_shards =
            all->n_splits == 0 ? own.n_bootstrap_shards : all->n_bootstrap_shards;
        (void)slot_map_merge(all, &own);
        code = all->n_bootstrap_shards == own.n_bootstrap_shards
                   ? code
                   : fail_inconsistent_splits(described, error);
    }
    slot_map_free(&own);
    /* Corruption is the most likely cause, and the checksum gives the clearest error. */
    struct error damage = {0};
    if (code != ERROR_NONE && backup_check_file(dir, described, &damage) != ERROR_NONE) {
        return error_set(error, damage.code, "%s", damage.message);
    }
    return code;
}

/* The backup must contain the child if and only if its copy of the parent has applied the split. */
static enum error_code apply_split_to_layout(const struct backup_manifest *manifest,
                                             const struct split *split, unsigned child,
                                             struct layout *layout, struct error *error) {
    bool has_given = backup_has_shard(manifest, split->parent) &&
                     manifest->shards[split->parent].index >= split->index;
    if (manifest->is_partial && !backup_has_shard(manifest, split->parent)) {
        has_given = true;
    }
    bool is_omitted = manifest->is_partial && !backup_has_shard(manifest, child);
    if (!is_omitted && has_given != backup_has_shard(manifest, child)) {
        return error_set(
            error, ERROR_CORRUPT,
            "the backup contains some slots %s: shard %u is from %s the split that made shard %u, "
            "which is %s. The backup was probably created by a release without split support",
            has_given ? "in no shard" : "twice", split->parent, has_given ? "after" : "before",
            child, has_given ? "missing" : "also present");
    }
    for (unsigned slot = split->first; slot <= split->last && has_given; slot++) {
        if (layout->owners[slot] == split->parent) {
            layout->owners[slot] = (uint16_t)child;
        }
    }
    return ERROR_NONE;
}

unsigned layout_last_shard(const struct backup_manifest *manifest) {
    unsigned last = manifest->n_shards - 1;
    while (last > 0 && !backup_has_shard(manifest, last)) {
        last--;
    }
    return last;
}

static enum error_code build_layout(const struct backup_manifest *manifest,
                                    const struct slot_map *all, struct layout *layout,
                                    struct error *error) {
    enum error_code code = ERROR_NONE;
    unsigned last = layout_last_shard(manifest);
    if (manifest->n_shards < all->n_bootstrap_shards || last >= slot_map_shards(all)) {
        return fail_inconsistent_splits(&manifest->shards[last], error);
    }
    layout->knows_splits = all->n_splits > 0;
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        layout->owners[slot] = (uint16_t)slot_shard(slot, all->n_bootstrap_shards);
    }
    for (unsigned i = all->n_bootstrap_shards; i < slot_map_shards(all) && code == ERROR_NONE;
         i++) {
        code = apply_split_to_layout(manifest, slot_map_find_split(all, i), i, layout, error);
    }
    return code;
}

enum error_code layout_read(const char *dir, const struct backup_manifest *manifest,
                            struct layout *layout, struct error *error) {
    struct slot_map all = {.n_bootstrap_shards = manifest->n_shards};
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < manifest->n_shards && code == ERROR_NONE; i++) {
        code = backup_has_shard(manifest, i) ? read_list(dir, manifest, i, &all, error) : code;
    }
    code = code == ERROR_NONE ? build_layout(manifest, &all, layout, error) : code;
    slot_map_free(&all);
    return code;
}

enum error_code layout_read_for(const char *dir, const struct backup_manifest *manifest,
                                unsigned shard, struct layout *layout, struct error *error) {
    struct slot_map all = {.n_bootstrap_shards = manifest->is_partial ? manifest->n_initial_shards
                                                                      : manifest->n_shards};
    enum error_code code = read_list(dir, manifest, layout_last_shard(manifest), &all, error);
    code = code == ERROR_NONE ? read_list(dir, manifest, shard, &all, error) : code;
    code = code == ERROR_NONE ? build_layout(manifest, &all, layout, error) : code;
    slot_map_free(&all);
    return code;
}
