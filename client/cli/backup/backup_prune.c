#include "client/cli/backup/backup_prune.h"

#include "backup/archived.h"
#include "backup/retention.h"
#include "base/mem.h"
#include "client/cli/backup/archive_source.h"
#include "os/clock.h"

/* A listed file disappears when the archiver joins it with others, or another host deletes it. */
enum { ATTEMPTS = 5 };

struct pruning {
    struct cli *cli;
    struct store *store;
    const char *cluster;
    const struct backup_settings *settings;
    uint64_t split_indexes[LIMIT_SHARDS];
};

/* Without an answer every split looks like a gap in the archive, which only keeps more backups. */
static void read_splits(struct pruning *pruning) {
    struct source *source = mem_zalloc(1, sizeof *source);
    struct source_state *state = mem_zalloc(1, sizeof *state);
    source->cli = pruning->cli;
    if (source_find_nodes(source) && source_ask(source, state)) {
        for (unsigned i = 0; i < state->n_shards; i++) {
            pruning->split_indexes[i] = state->shards[i].split;
        }
    }
    mem_free(source);
    mem_free(state);
}

static enum error_code remove_backup(struct cli *cli, struct store *store,
                                     const struct backups_entry *backup, struct error *error) {
    enum error_code code = backups_remove(store, backup->path, error);
    if (code == ERROR_NONE) {
        cli_print(cli, "removed: %s\n", backup->path);
    }
    return code;
}

static enum error_code prune_archive(struct store *store, const struct backups_entry *base,
                                     struct error *error) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    enum error_code code = backups_read_manifest(store, base->path, manifest, error);
    code = code == ERROR_NONE ? archived_forget(store, manifest, error) : code;
    mem_free(manifest);
    return code;
}

static enum error_code apply_plan(const struct pruning *pruning,
                                  const struct retention_input *input, struct error *error) {
    const struct backup_settings *settings = pruning->settings;
    const struct backups *backups = input->backups;
    const struct schedule_keep keep = {settings->keep_daily, settings->keep_weekly,
                                       settings->keep_monthly};
    bool *keeps = mem_zalloc(backups->n + 1, sizeof *keeps);
    const struct backups_entry *base =
        retention_plan(input, &keep, settings->keep_archive_days, clock_wall_s(), keeps);
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < backups->n && code == ERROR_NONE; i++) {
        if (!keeps[i]) {
            code = remove_backup(pruning->cli, pruning->store, &backups->entries[i], error);
        }
    }
    mem_free(keeps);
    return code == ERROR_NONE && base != NULL ? prune_archive(pruning->store, base, error) : code;
}

static enum error_code prune_once(const struct pruning *pruning, bool is_last_attempt,
                                  struct error *error) {
    struct backups backups;
    struct retention_input input = {0};
    enum error_code code = backups_list(pruning->store, pruning->cluster, &backups, error);
    if (code == ERROR_NONE && !backups_have_suspect(&backups)) {
        code = retention_read(pruning->store, pruning->cluster, &backups, pruning->split_indexes,
                              &input, error);
        code = code == ERROR_NONE ? apply_plan(pruning, &input, error) : code;
    }
    if (input.unreadable != NULL &&
        (code == ERROR_CORRUPT || (code == ERROR_MISSING && is_last_attempt))) {
        code = backups_set_suspect(pruning->store, input.unreadable->path, true, error);
    }
    mem_free(input.details);
    backups_free(&backups);
    return code;
}

enum error_code backup_prune(struct cli *cli, struct store *store, const char *cluster,
                             const struct backup_settings *settings, struct error *error) {
    struct pruning pruning = {.cli = cli, .store = store, .cluster = cluster, .settings = settings};
    enum error_code code = ERROR_MISSING;
    read_splits(&pruning);
    for (unsigned i = 1; i <= ATTEMPTS && code == ERROR_MISSING; i++) {
        code = prune_once(&pruning, i == ATTEMPTS, error);
    }
    return code == ERROR_NONE ? code : error_wrap(error, "cannot delete expired backups");
}

enum error_code backup_prune_corrupt(struct cli *cli, struct store *store, const char *cluster,
                                     struct error *error) {
    struct backups backups;
    enum error_code code = backups_list(store, cluster, &backups, error);
    for (size_t i = 0; i < backups.n && code == ERROR_NONE; i++) {
        if (backups.entries[i].corrupt_s != 0) {
            code = remove_backup(cli, store, &backups.entries[i], error);
        }
    }
    backups_free(&backups);
    return code;
}
