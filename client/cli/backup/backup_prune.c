#include "client/cli/backup/backup_prune.h"

#include <inttypes.h>

#include "backup/archive_check.h"
#include "backup/order.h"
#include "backup/retention.h"
#include "base/assert.h"
#include "base/mem.h"
#include "client/cli/backup/archive_source.h"
#include "client/cli/backup/backup_target.h"
#include "client/cli/backup/backup_verify.h"
#include "client/cli/cluster/gather.h"
#include "os/clock.h"
#include "protocol/health/cluster_health.h"

/* A listed file disappears when the archiver joins it with others, or another host deletes it. */
enum { ATTEMPTS = 5 };

struct pruning {
    struct cli *cli;
    struct store *store;
    const char *cluster;
    const struct backup_settings *settings;
    const char *program;
    struct store_list verified;          /* the backups that this run has verified */
    const struct backups_entry *corrupt; /* a backup that failed verification */
    bool is_last_attempt;
    uint64_t split_indexes[LIMIT_SHARDS];
    int64_t clock_lead_s; /* subtracted from this host's clock */
};

static enum error_code remove_backup(struct cli *cli, struct store *store,
                                     const struct backups_entry *backup, struct error *error) {
    enum error_code code = backups_remove(store, backup->path, error);
    if (code == ERROR_NONE) {
        cli_print(cli, "removed: %s\n", backup->path);
    }
    return code;
}

/* --- the time --------------------------------------------------------------------------------- */

/* Returns a recent cluster time of shard 0, or 0. That of its last entry can be much older. */
static uint64_t read_cluster_time_ms(struct cli *cli) {
    struct source *source = mem_zalloc(1, sizeof *source);
    struct source_state *state = mem_zalloc(1, sizeof *state);
    source->cli = cli;
    bool is_known = source_find_nodes(source) && source_query_state(source, state);
    uint64_t time_ms = is_known ? state->shards[0].covered_ms : 0;
    mem_free(source);
    mem_free(state);
    return time_ms;
}

/* A host whose clock is ahead would delete backups and archive files that have not expired. Returns
 * how far it is ahead of the nodes' median wall clock, or 0 if that is little or unknown. Cluster
 * time alone is no reference, because it can lag for years after the clocks were corrected. */
static int64_t measure_clock_lead_s(struct cli *cli) {
    struct cluster_info cluster;
    int64_t lead_s = 0;
    const struct node_info *median =
        cluster_gather(cli, &cluster) == EXIT_OK ? cluster_median_clock(&cluster) : NULL;
    if (median != NULL) {
        uint64_t applied_ms = node_info_shard(median, 0)->clock_ms;
        uint64_t time_ms = read_cluster_time_ms(cli);
        time_ms = time_ms > applied_ms ? time_ms : applied_ms;
        lead_s = clock_wall_s() - (int64_t)(time_ms / 1000) - median->wall_clock_ahead_s;
    }
    cluster_free(&cluster);
    if (lead_s <= SCHEDULE_CLOCK_SKEW_MAX_S) {
        return 0;
    }
    cli_note(cli,
             "invoke-kv: this host's clock is %" PRId64 " seconds ahead of the time that the "
             "nodes report, so retention uses their time",
             lead_s);
    return lead_s;
}

/* --- verifying what replaces the deleted files ------------------------------------------------ */

static enum error_code verify_backup(struct pruning *pruning, const struct backups_entry *backup,
                                     struct error *error) {
    struct scratch scratch = {0};
    const struct verifier verifier = {pruning->cli, pruning->store, &scratch, pruning->program};
    uint64_t size;
    for (size_t i = 0; i < pruning->verified.n; i++) {
        if (strcmp(pruning->verified.entries[i].name, backup->path) == 0) {
            return ERROR_NONE;
        }
    }
    int status = scratch_open(pruning->cli, pruning->settings->scratch, &scratch);
    if (status == EXIT_OK) {
        status = backup_verify(&verifier, backup->path, &size);
        scratch_close(&scratch);
    }
    if (status != EXIT_OK) {
        pruning->corrupt = status == EXIT_NEGATIVE_RESULT ? backup : NULL;
        return error_set(error, ERROR_IO, "%s, which replaces them, could not be verified",
                         backup->path);
    }
    store_list_add(&pruning->verified, backup->path, strlen(backup->path), 0);
    return ERROR_NONE;
}

/* The marker keeps the newer backup from now on, so that later runs need not read the archive. */
static enum error_code verify_archive(const struct pruning *pruning,
                                      const struct backups_entry *older,
                                      const struct backups_entry *newer, struct error *error) {
    struct store *store = pruning->store;
    struct backup_manifest *manifests = mem_zalloc(2, sizeof *manifests);
    enum error_code code = backups_read_manifest(store, older->path, &manifests[0], error);
    code =
        code == ERROR_NONE ? backups_read_manifest(store, newer->path, &manifests[1], error) : code;
    code = code == ERROR_NONE ? archive_check_between(store, &manifests[0], &manifests[1], error)
                              : code;
    mem_free(manifests);
    if (code != ERROR_CORRUPT) {
        return code;
    }
    if (!pruning->is_last_attempt) {
        return ERROR_MISSING; /* A listing can miss files while they are being merged. */
    }
    (void)backups_mark_base(store, newer->path, NULL);
    return error_wrap(error, "keeping %s, because the archive before it is corrupt", newer->path);
}

/* The next kept backup replaces a deleted one. Within the recovery window, so do the previous kept
 * backup and the archive after it. */
static enum error_code verify_replacements(struct pruning *pruning,
                                           const struct retention_input *input, const bool *keeps,
                                           const struct backups_entry *base, struct error *error) {
    const struct backups_entry *previous = NULL;
    bool follows_deleted = false;
    enum error_code code = ERROR_NONE;
    ASSERT(input->backups->n == 0 || input->backups->entries != NULL);
    for (size_t i = 0; i < input->backups->n && code == ERROR_NONE; i++) {
        const struct backups_entry *backup = &input->backups->entries[i];
        if (!backups_is_usable(backup)) {
            follows_deleted |= !keeps[i] && (backup->is_complete || backup->partial);
        } else if (keeps[i]) {
            code = follows_deleted ? verify_backup(pruning, backup, error) : code;
            follows_deleted = false;
            previous = input->has_archive && (base == NULL || backup >= base) ? backup : NULL;
        } else {
            follows_deleted = true;
            if (previous != NULL) {
                code = verify_backup(pruning, previous, error);
                code = code == ERROR_NONE ? verify_archive(pruning, previous, backup, error) : code;
            }
        }
    }
    return code;
}

/* --- deleting --------------------------------------------------------------------------------- */

static enum error_code prune_archive(struct pruning *pruning, const struct backups_entry *base,
                                     struct error *error) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    struct store_list obsolete = {0};
    enum error_code code = backups_read_manifest(pruning->store, base->path, manifest, error);
    code = code == ERROR_NONE ? archived_list_obsolete(pruning->store, manifest, &obsolete, error)
                              : code;
    if (code == ERROR_NONE && obsolete.n > 0) {
        code = verify_backup(pruning, base, error);
        code = code == ERROR_NONE ? store_remove_all(pruning->store, &obsolete, error) : code;
    }
    store_list_free(&obsolete);
    mem_free(manifest);
    return code;
}

static enum error_code apply_plan(struct pruning *pruning, const struct retention_input *input,
                                  struct error *error) {
    const struct backup_settings *settings = pruning->settings;
    const struct backups *backups = input->backups;
    const struct retention_counts keep = {settings->keep_daily, settings->keep_weekly,
                                          settings->keep_monthly};
    bool *keeps = mem_zalloc(backups->n + 1, sizeof *keeps);
    const struct backups_entry *base = retention_plan(
        input, &keep, settings->keep_archive_days, clock_wall_s() - pruning->clock_lead_s, keeps);
    enum error_code code = verify_replacements(pruning, input, keeps, base, error);
    for (size_t i = 0; i < backups->n && code == ERROR_NONE; i++) {
        if (!keeps[i]) {
            code = remove_backup(pruning->cli, pruning->store, &backups->entries[i], error);
        }
    }
    mem_free(keeps);
    return code == ERROR_NONE && base != NULL ? prune_archive(pruning, base, error) : code;
}

static enum error_code prune_once(struct pruning *pruning, struct error *error) {
    struct backups backups;
    struct retention_input input = {0};
    enum error_code code = order_list_history(pruning->store, pruning->cluster, &backups, error);
    if (code == ERROR_NONE && !backups_have_suspect(&backups)) {
        code = retention_read(pruning->store, pruning->cluster, &backups, pruning->split_indexes,
                              &input, error);
        code = code == ERROR_NONE ? apply_plan(pruning, &input, error) : code;
    }
    if (input.unreadable != NULL &&
        (code == ERROR_CORRUPT || (code == ERROR_MISSING && pruning->is_last_attempt))) {
        pruning->corrupt = input.unreadable;
    }
    if (pruning->corrupt != NULL) {
        code = backups_set_suspect(pruning->store, pruning->corrupt->path, true, error);
        pruning->corrupt = NULL;
    }
    mem_free(input.details);
    backups_free(&backups);
    return code;
}

enum error_code backup_prune(struct cli *cli, struct store *store, const char *cluster,
                             const struct backup_settings *settings, const char *program,
                             const char *verified, struct error *error) {
    struct pruning pruning = {
        .cli = cli, .store = store, .cluster = cluster, .settings = settings, .program = program};
    enum error_code code = ERROR_MISSING;
    store_list_add(&pruning.verified, verified, strlen(verified), 0);
    target_read_splits(cli, pruning.split_indexes);
    pruning.clock_lead_s = measure_clock_lead_s(cli);
    for (unsigned i = 1; i <= ATTEMPTS && code == ERROR_MISSING; i++) {
        pruning.is_last_attempt = i == ATTEMPTS;
        code = prune_once(&pruning, error);
    }
    store_list_free(&pruning.verified);
    return code == ERROR_NONE ? code : error_wrap(error, "cannot delete expired backups");
}

enum error_code backup_prune_corrupt(struct cli *cli, struct store *store, const char *cluster,
                                     struct error *error) {
    struct backups backups;
    enum error_code code = order_list_history(store, cluster, &backups, error);
    for (size_t i = 0; i < backups.n && code == ERROR_NONE; i++) {
        if (backups.entries[i].corruption_found_s != 0) {
            code = remove_backup(cli, store, &backups.entries[i], error);
        }
    }
    backups_free(&backups);
    return code;
}
