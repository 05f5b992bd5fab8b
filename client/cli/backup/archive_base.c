#include "client/cli/backup/archive_base.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "backup/backups.h"
#include "backup/order.h"
#include "base/mem.h"
#include "client/cli/backup/backup_partial.h"

enum { CHECK_INTERVAL_MS = 60000, RETRY_MS = 600000 };

/* --- existing backups ------------------------------------------------------------------------- */

/* Whether the archive continues the backup without a gap. A shard that is newer than the backup is
 * restored from its parent's entries. */
static bool archive_continues_backup(const struct backup_manifest *backup,
                                     const struct archive_file *archived,
                                     const struct source_state *state) {
    for (unsigned i = 0; i < archived->n_shards; i++) {
        uint64_t index = i < backup->n_shards ? backup->shards[i].index : state->shards[i].split;
        bool is_omitted = i < backup->n_shards && !backup_has_shard(backup, i);
        if (!is_omitted && index + 1 < archived->parts[i].contiguous_from) {
            return false;
        }
    }
    return true;
}

/* Sets *found if the archive continues the newest complete backup without a gap. */
static enum error_code find(struct store *store, const char *cluster,
                            const struct archive_file *archived, const struct source_state *state,
                            bool *found, struct error *error) {
    struct backups backups;
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    enum error_code code = order_list_history(store, cluster, &backups, error);
    size_t at = backups.n;
    while (at > 0 && !backups_is_usable(&backups.entries[at - 1])) {
        at--;
    }
    if (code == ERROR_NONE && at > 0) {
        code = backups_read_manifest(store, backups.entries[at - 1].path, manifest, error);
    }
    *found = code == ERROR_NONE && at > 0 && archive_continues_backup(manifest, archived, state);
    backups_free(&backups);
    mem_free(manifest);
    return code;
}

/* Whether a partial backup is the base of every shard that could be backed up now. */
static bool has_partial_base(struct cli *cli, struct store *store, const char *cluster,
                             const struct archive_file *archived,
                             const struct source_state *state) {
    struct backups backups;
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    bool found = order_list_history(store, cluster, &backups, NULL) == ERROR_NONE &&
                 partial_is_current(cli, store, &backups, 0, manifest) &&
                 archive_continues_backup(manifest, archived, state);
    backups_free(&backups);
    mem_free(manifest);
    return found;
}

/* --- making a base backup --------------------------------------------------------------------- */

/* Executes `invoke-kv backup` with this process's settings. */
static void exec_backup(const struct cli *cli, const char *location) {
    char *words[] = {(char *)"invoke-kv", (char *)"backup", (char *)location, NULL};
    settings_write_environment(&cli->settings);
    execv("/proc/self/exe", words);
    _exit(EXIT_LOCAL_ERROR);
}

/* Converts a directory to a URL, because `backup DIR` would treat it as a single backup. */
static const char *url_of(const char *location, char url[PATH_MAX + 8]) {
    struct stat info;
    char path[PATH_MAX];
    if (store_is_url(location) || stat(location, &info) != 0 || !S_ISDIR(info.st_mode) ||
        realpath(location, path) == NULL) {
        return location;
    }
    snprintf(url, PATH_MAX + 8, "file://%s", path);
    return url;
}

static void start_backup(struct archive_base *base, const struct cli *cli, const char *location) {
    char url[PATH_MAX + 8];
    const char *word = url_of(location, url);
    cli_note(cli, "invoke-kv: the archive needs a new base backup; creating one");
    base->child = fork();
    if (base->child == 0) {
        exec_backup(cli, word);
    }
    base->child = base->child > 0 ? base->child : 0;
}

/* Whether the backup process is still running. */
static bool is_backup_running(struct archive_base *base, const struct cli *cli, uint64_t now_ms) {
    int status = 0;
    if (base->child == 0 || waitpid(base->child, &status, WNOHANG) == 0) {
        return base->child != 0;
    }
    base->child = 0;
    if (status != 0) {
        cli_note(cli, "invoke-kv: the backup failed; the next attempt is in 10 minutes");
        base->next_check_ms = now_ms + RETRY_MS;
    }
    return false;
}

void archive_base_ensure(struct archive_base *base, struct cli *cli, struct store *store,
                         const char *location, const char *cluster,
                         const struct archive_file *archived, const struct source_state *state,
                         uint64_t now_ms) {
    struct error error = {0};
    if (is_backup_running(base, cli, now_ms) || base->exists || now_ms < base->next_check_ms) {
        return;
    }
    base->next_check_ms = now_ms + CHECK_INTERVAL_MS;
    if (find(store, cluster, archived, state, &base->exists, &error) != ERROR_NONE) {
        cli_note(cli, "invoke-kv: cannot check whether the archive has a base backup: %s",
                 error.message);
    } else if (!base->exists && !has_partial_base(cli, store, cluster, archived, state)) {
        start_backup(base, cli, location);
    }
}
