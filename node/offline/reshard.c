#include "node/offline/reshard.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "node/machine/machine.h"
#include "node/process/release.h"
#include "protocol/slot.h"

enum { FILTER_BYTES = 16 << 20, ROWS_BYTES = 64 << 20 };

struct resharding {
    const char *from;
    const struct backup_manifest *manifest;
    const struct layout *layout;
    const char *to;
    unsigned n_shards;
};

struct shard_set reshard_sources(struct shard_set shards, unsigned n_to,
                                 const struct layout *layout) {
    struct shard_set sources = {0};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        if (shard_set_has(&shards, slot_shard(slot, n_to))) {
            shard_set_add(&sources, layout->owners[slot]);
        }
    }
    return sources;
}

static struct machine_options options_of(const struct resharding *all, const char *path,
                                         unsigned shard) {
    return (struct machine_options){.path = path,
                                    .cluster = all->manifest->cluster,
                                    .shard = shard,
                                    .filter_bytes = FILTER_BYTES,
                                    .rows_bytes = ROWS_BYTES,
                                    .level_max = release_level()};
}

static enum error_code copy_projects_from(const struct resharding *all, unsigned source,
                                          struct machine *machine, unsigned shard,
                                          struct error *error) {
    char path[PATH_MAX];
    struct machine *from;
    snprintf(path, sizeof path, "%s/%s", all->from, all->manifest->shards[source].file);
    const struct machine_options options = options_of(all, path, source);
    enum error_code code = machine_open_to_read(&from, &options, error);
    if (code == ERROR_NONE) {
        code = machine_copy_projects(machine, from, shard, all->n_shards, error);
        machine_abandon(from);
    }
    return code;
}

static enum error_code make_shard(const struct resharding *all, unsigned shard,
                                  struct backup_shard *described, struct error *error) {
    char path[PATH_MAX];
    struct machine *machine;
    struct shard_set own = {0};
    backup_file_name(shard, described->file);
    snprintf(path, sizeof path, "%s/%s", all->to, described->file);
    const struct machine_options options = options_of(all, path, shard);
    enum error_code code = machine_open(&machine, &options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    shard_set_add(&own, shard);
    const struct shard_set sources = reshard_sources(own, all->n_shards, all->layout);
    SHARD_SET_EACH (i, &sources) {
        code = code == ERROR_NONE ? copy_projects_from(all, i, machine, shard, error) : code;
    }
    const struct machine_state state = machine_state(machine);
    described->index = state.applied_index;
    described->term = state.applied_term;
    described->keys = state.keys;
    described->clock_ms = state.clock_ms;
    snprintf(described->digest, sizeof described->digest, "%016" PRIx64, state.digest);
    machine_abandon(machine);
    return code == ERROR_NONE ? code : error_wrap(error, "shard %u of %u", shard, all->n_shards);
}

enum error_code reshard(const char *from, struct backup_manifest *manifest,
                        const struct layout *layout, const char *to, struct shard_set shards,
                        unsigned n_shards, struct error *error) {
    struct backup_manifest *before = mem_alloc(sizeof *before);
    *before = *manifest;
    const struct resharding all = {
        .from = from, .manifest = before, .layout = layout, .to = to, .n_shards = n_shards};
    enum error_code code =
        mkdir(to, 0700) == 0 ? ERROR_NONE : error_set_errno(error, errno, "cannot create %s", to);
    manifest->n_shards = n_shards;
    SHARD_SET_EACH (i, &shards) {
        manifest->shards[i] = (struct backup_shard){0};
        code = code == ERROR_NONE ? make_shard(&all, i, &manifest->shards[i], error) : code;
    }
    mem_free(before);
    return code;
}
