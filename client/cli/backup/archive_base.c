#include "client/cli/backup/archive_base.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "backup/backups.h"
#include "base/mem.h"
#include "client/cli/backup/backup_partial.h"

enum { LOOK_MS = 60000, AGAIN_MS = 600000 };

/* --- existing backups ------------------------------------------------------------------------- */

/* Whether the archive continues the backup without a gap. A shard that is newer than the backup is
 * restored from its parent's entries. */
static bool reaches(const struct backup_manifest *backup, const struct archive_file *archived,
                    const struct source_state *state) {
    for (unsigned i = 0; i < archived->n_shards; i++) {
        uint64_t index = i < backup->n_shards ? backup->shards[i].index : state->shards[i].split;
        bool is_omitted = i < backup->n_shards && !backup_has_shard(backup, i);
        if (!is_omitted && index + 1 < archived->parts[i].since) {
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
    enum error_code code = backups_list(store, cluster, &backups, error);
    size_t at = backups.n;
    while (at > 0 && !backups_is_usable(&backups.entries[at - 1])) {
        at--;
    }
    if (code == ERROR_NONE && at > 0) {
        code = backups_read_manifest(store, backups.entries[at - 1].path, manifest, error);
    }
    *found = code == ERROR_NONE && at > 0 && reaches(manifest, archived, state);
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
    bool found = backups_list(store, cluster, &backups, NULL) == ERROR_NONE &&
                 partial_is_current(cli, store, &backups, 0, manifest) &&
                 reaches(manifest, archived, state);
    backups_free(&backups);
    mem_free(manifest);
    return found;
}

/* --- making a base backup --------------------------------------------------------------------- */

/* Executes `invoke-kv backup` with this process's settings. */
static void run(const struct cli *cli, const char *place) {
    char *words[] = {(char *)"invoke-kv", (char *)"backup", (char *)place, NULL};
    settings_write_environment(&cli->settings);
    execv("/proc/self/exe", words);
    _exit(EXIT_LOCAL);
}

/* Converts a directory to a URL, because `backup DIR` would treat it as a single backup. */
static const char *url_of(const char *place, char url[PATH_MAX + 8]) {
    struct stat there;
    char path[PATH_MAX];
    if (store_is_url(place) || stat(place, &there) != 0 || !S_ISDIR(there.st_mode) ||
        realpath(place, path) == NULL) {
        return place;
    }
    snprintf(url, PATH_MAX + 8, "file://%s", path);
    return url;
}

static void begin(struct archive_base *base, const struct cli *cli, const char *place) {
    char url[PATH_MAX + 8];
    const char *word = url_of(place, url);
    cli_note(cli, "invoke-kv: the archive needs a new base backup; creating one");
    base->child = fork();
    if (base->child == 0) {
        run(cli, word);
    }
    base->child = base->child > 0 ? base->child : 0;
}

/* Whether the backup process is still running. */
static bool is_at_work(struct archive_base *base, const struct cli *cli, uint64_t now_ms) {
    int status = 0;
    if (base->child == 0 || waitpid(base->child, &status, WNOHANG) == 0) {
        return base->child != 0;
    }
    base->child = 0;
    if (status != 0) {
        cli_note(cli, "invoke-kv: the backup failed; the next attempt is in 10 minutes");
        base->look_after_ms = now_ms + AGAIN_MS;
    }
    return false;
}

void archive_base_look(struct archive_base *base, struct cli *cli, struct store *store,
                       const char *place, const char *cluster, const struct archive_file *archived,
                       const struct source_state *state, uint64_t now_ms) {
    struct error error = {0};
    if (is_at_work(base, cli, now_ms) || base->is_there || now_ms < base->look_after_ms) {
        return;
    }
    base->look_after_ms = now_ms + LOOK_MS;
    if (find(store, cluster, archived, state, &base->is_there, &error) != ERROR_NONE) {
        cli_note(cli, "invoke-kv: cannot check whether the archive has a base backup: %s",
                 error.message);
    } else if (!base->is_there && !has_partial_base(cli, store, cluster, archived, state)) {
        begin(base, cli, place);
    }
}
