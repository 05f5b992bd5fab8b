#include "client/cli/backup/backup_verify.h"

#include <errno.h>
#include <limits.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/clock.h"
#include "os/fs.h"

/* --- one backup ------------------------------------------------------------------------------- */

enum { PATH_SIZE = PATH_MAX, EXIT_STATUS_CORRUPT = 2 /* exit status of invoke-kvd */ };

/* Writes the configuration of a node that is never started, so its addresses do not matter. */
static int write_config(const struct cli *cli, const char *path, const char *data,
                        const struct backup_manifest *manifest) {
    struct buffer text = {0};
    buffer_printf(&text,
                  "cluster = %s\nnode_id = 1\nshards = %u\ndata_dir = '%s'\n"
                  "node = 1 127.0.0.1:7101 127.0.0.1:7201\n",
                  manifest->cluster, manifest->n_shards, data);
    bool ok = fs_replace(path, buffer_slice(&text)) == 0;
    buffer_free(&text);
    return ok ? EXIT_OK
              : cli_fail(cli, EXIT_LOCAL_ERROR, "cannot write %s: %s", path, strerror(errno));
}

/* Runs invoke-kvd with its output on standard error. The environment has only PATH, because other
 * variables could select the data directory of a running node. */
static int run_server(const struct cli *cli, char *const words[]) {
    char path[PATH_SIZE];
    char *environment[] = {path, NULL};
    posix_spawn_file_actions_t actions;
    pid_t child;
    int status = 0;
    const char *search = getenv("PATH");
    snprintf(path, sizeof path, "PATH=%s", search != NULL ? search : "/usr/bin:/bin");
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, STDERR_FILENO, STDOUT_FILENO);
    int reason = posix_spawnp(&child, words[0], &actions, NULL, words, environment);
    posix_spawn_file_actions_destroy(&actions);
    if (reason != 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot run %s (part of the server package): %s",
                        words[0], strerror(reason));
    }
    while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
    }
    if (WIFEXITED(status) && WEXITSTATUS(status) == 0) {
        return EXIT_OK;
    }
    /* Anything else may be this host's fault, such as a full disk or an older release. */
    bool found_corruption = WIFEXITED(status) && WEXITSTATUS(status) == EXIT_STATUS_CORRUPT;
    return cli_fail(cli, found_corruption ? EXIT_NEGATIVE_RESULT : EXIT_LOCAL_ERROR,
                    "the backup is not verified: a test with %s %s %s", words[0], words[1],
                    found_corruption
                        ? "found it corrupt; make a new backup"
                        : "could not finish on this host; fix the cause and run the command again");
}

static int restore(const struct cli *cli, const struct scratch *scratch, const char *program,
                   const struct backup_manifest *manifest) {
    char fetched[PATH_SIZE];
    char config[PATH_SIZE];
    char data[PATH_SIZE];
    char *server = mem_strdup(program != NULL ? program : "invoke-kvd");
    char restore_command[] = "restore";
    char corruption_option[] = "--tell-damage";
    char config_option[] = "--config";
    char verify_command[] = "verify";
    snprintf(fetched, sizeof fetched, "%s/fetched", scratch->path);
    snprintf(config, sizeof config, "%s/invoke-kvd.conf", scratch->path);
    snprintf(data, sizeof data, "%s/data", scratch->path);
    int code = write_config(cli, config, data, manifest);
    if (code == EXIT_OK && !manifest->is_partial) {
        code = run_server(cli, (char *const[]){server, restore_command, fetched, corruption_option,
                                               config_option, config, NULL});
        scratch_remove(fetched);
    }
    if (code == EXIT_OK) {
        /* No node can be restored from a partial backup, so its files are verified in place. */
        char *checked = manifest->is_partial ? fetched : data;
        code = run_server(cli, (char *const[]){server, verify_command, checked, NULL});
    }
    scratch_remove(fetched);
    scratch_remove(data);
    mem_free(server);
    return code;
}

/* Whether another host has deleted the backup, which begins with its manifest. */
static bool is_deleted(struct store *store, const char *path) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    enum error_code code = backups_read_manifest(store, path, manifest, NULL);
    mem_free(manifest);
    return code == ERROR_MISSING;
}

static int download(const struct verifier *verifier, const char *path) {
    char fetched[PATH_SIZE];
    struct error error;
    snprintf(fetched, sizeof fetched, "%s/fetched", verifier->scratch->path);
    enum error_code code = backups_fetch(verifier->store, path, fetched, &error);
    if (code == ERROR_NONE) {
        return EXIT_OK;
    }
    /* ERROR_MISSING can also refer to the scratch directory or to the whole backup. */
    bool is_corrupt = backups_is_corruption(code) && access(verifier->scratch->path, F_OK) == 0 &&
                      !is_deleted(verifier->store, path);
    return cli_fail(verifier->cli, is_corrupt ? EXIT_NEGATIVE_RESULT : EXIT_LOCAL_ERROR, "%s",
                    error.message);
}

int backup_verify(const struct verifier *verifier, const char *path, uint64_t *size) {
    const struct cli *cli = verifier->cli;
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    struct error error;
    int code = EXIT_OK;
    enum error_code read = backups_read_manifest(verifier->store, path, manifest, &error);
    if (read != ERROR_NONE) {
        code = cli_fail(cli, read == ERROR_CORRUPT ? EXIT_NEGATIVE_RESULT : EXIT_LOCAL_ERROR, "%s",
                        error.message);
    }
    *size = backup_bytes(manifest);
    if (code == EXIT_OK && !scratch_has_space(verifier->scratch, 2 * *size)) {
        code = cli_fail(cli, EXIT_LOCAL_ERROR,
                        "not enough space in %s to verify the backup: twice its size is required "
                        "(see the scratch setting)",
                        verifier->scratch->path);
    }
    code = code == EXIT_OK ? download(verifier, path) : code;
    code = code == EXIT_OK ? restore(cli, verifier->scratch, verifier->program, manifest) : code;
    mem_free(manifest);
    return code;
}

/* --- suspect backups -------------------------------------------------------------------------- */

/* The related backups are marked first, so that a run that is interrupted forgets none of them. */
static enum error_code record_corruption(struct store *store, struct backups *backups, size_t at,
                                         const bool *checked, struct error *error) {
    struct backups_entry *corrupt = &backups->entries[at];
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < backups->n && code == ERROR_NONE; i++) {
        struct backups_entry *other = &backups->entries[i];
        if (!checked[i] && !other->suspect && backups_is_usable(other) &&
            backups_may_share_files(corrupt->begun_s, other->begun_s)) {
            other->suspect = true;
            code = backups_set_suspect(store, other->path, true, error);
        }
    }
    return code == ERROR_NONE ? backups_mark_corrupt(store, corrupt->path, clock_wall_s(), error)
                              : code;
}

static int verify_suspect(const struct verifier *verifier, struct backups *backups, size_t at,
                          const bool *checked, unsigned *n_corrupt) {
    const char *path = backups->entries[at].path;
    struct error error;
    uint64_t size;
    enum error_code marked;
    int code = backup_verify(verifier, path, &size);
    if (code == EXIT_NEGATIVE_RESULT) {
        cli_print(verifier->cli, "corrupt: %s\n", path);
        ++*n_corrupt;
        marked = record_corruption(verifier->store, backups, at, checked, &error);
    } else if (code == EXIT_OK) {
        cli_print(verifier->cli, "intact: %s\n", path);
        marked = backups_set_suspect(verifier->store, path, false, &error);
    } else {
        return is_deleted(verifier->store, path) ? EXIT_OK : code;
    }
    return marked == ERROR_NONE
               ? EXIT_OK
               : cli_fail(verifier->cli, EXIT_LOCAL_ERROR,
                          "cannot record the verification result of %s: %s", path, error.message);
}

static bool find_unchecked(const struct backups *backups, const bool *checked, size_t *at) {
    for (size_t i = backups->n; i-- > 0;) {
        if (backups->entries[i].suspect && !checked[i]) {
            *at = i;
            return true;
        }
    }
    return false;
}

int backup_verify_suspects(const struct verifier *verifier, struct backups *backups,
                           unsigned *n_corrupt) {
    bool *checked = mem_zalloc(backups->n + 1, sizeof *checked);
    int code = EXIT_OK;
    size_t at;
    while (!cli_interrupted && find_unchecked(backups, checked, &at)) {
        checked[at] = true;
        int result = verify_suspect(verifier, backups, at, checked, n_corrupt);
        code = code == EXIT_OK ? result : code;
    }
    mem_free(checked);
    return cli_interrupted ? EXIT_INTERRUPTED : code;
}

static bool is_verified(struct store *store) {
    struct buffer text = {0};
    bool found =
        store_get_first_bytes(store, BACKUPS_VERIFICATION_FILE, 1, &text, NULL) == ERROR_NONE;
    buffer_free(&text);
    return found;
}

void target_mark_suspect(const struct cli *cli, struct store *store, const char *path) {
    struct error error;
    enum error_code code = ERROR_NONE;
    if (path[0] != '\0') {
        code = backups_suspect_related(store, path, &error);
    } else if (is_verified(store)) {
        code = backups_set_suspect(store, path, true, &error);
    }
    if (code != ERROR_NONE) {
        cli_note(cli, "invoke-kv: cannot flag possibly corrupt backups to be verified again: %s",
                 error.message);
    }
}
