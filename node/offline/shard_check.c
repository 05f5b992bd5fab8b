#include "node/offline/shard_check.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/plural.h"
#include "node/machine/catalog/top.h"
#include "node/process/release.h"

static bool matches(const struct machine_state *state, const struct backup_shard *described) {
    char digest[sizeof described->digest];
    snprintf(digest, sizeof digest, "%016" PRIx64, state->digest);
    /* With too early a time, the backup would be chosen for a restore to before it was taken. */
    return state->applied_index == described->index && state->applied_term == described->term &&
           state->clock_ms <= described->clock_ms && strcmp(digest, described->digest) == 0;
}

static void warn_about_evictions(const struct machine *machine, unsigned shard) {
    struct machine_top *top = mem_zalloc(1, sizeof *top);
    while (!top->done) {
        machine_top_step(machine, top);
    }
    if (top->overfull_caches > 0) {
        fprintf(stderr,
                "invoke-kvd: warning: shard %u has %s with an eviction policy above the quota; all "
                "keys are restored, but about %s will be evicted once writes are possible\n",
                shard, COUNTED(top->overfull_caches, "project"),
                COUNTED(top->excess_bytes, "byte"));
    }
    mem_free(top);
}

enum error_code shard_check(const char *dir, const char *cluster,
                            const struct backup_manifest *manifest, unsigned shard,
                            enum shard_check_depth depth, struct machine_state *state,
                            struct error *error) {
    char path[PATH_MAX];
    struct machine *machine;
    snprintf(path, sizeof path, "%s/%s", dir, manifest->shards[shard].file);
    const struct machine_options options = {.path = path,
                                            .cluster = cluster,
                                            .shard = shard,
                                            .filter_bytes = 16 * MIB,
                                            .level_max = release_level()};
    enum error_code code = machine_open_to_read(&machine, &options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = depth != SHARD_CHECK_METADATA ? machine_check(machine, error) : ERROR_NONE;
    if (code == ERROR_NONE && depth == SHARD_CHECK_RESTORED) {
        warn_about_evictions(machine, shard);
    }
    const struct machine_state found = machine_state(machine);
    machine_abandon(machine);
    if (state != NULL) {
        *state = found;
    }
    if (code == ERROR_NONE && !matches(&found, &manifest->shards[shard])) {
        return error_set(error, ERROR_CORRUPT,
                         "%s does not match the manifest of the backup; use another backup", path);
    }
    return code;
}
