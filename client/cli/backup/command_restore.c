/* `project restore` restores an earlier state of a project into a new or an existing project.
 * invoke-kvd reads the backup and the archive, and its output is imported.
 *
 * `restore` delegates to invoke-kvd, because only that program knows a node's data directory. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "backup/backups.h"
#include "base/plural.h"
#include "client/cli/backup/key_selection.h"
#include "client/cli/backup/restore_destination.h"
#include "client/cli/backup/restored_keys.h"
#include "client/cli/backup/server_tool.h"
#include "client/cli/transfer/import_file.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum { FIRST_KEY = 3 }; /* among the arguments of `project restore` */
enum { RESTORE_COMMON_WORDS = 7, RESTORE_WORDS_MAX = 16 }; /* of the command line of invoke-kvd */

static const char config_default[] = "/etc/invoke-kv/invoke-kvd.conf";

static int create(struct cli *cli, const char *project, const char *quota) {
    ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("CREATE"), ikv_text(project),
                         ikv_text("QUOTA"), ikv_text("")};
    char number[24];
    uint64_t bytes = 0;
    if (quota != NULL && (!units_parse_size(quota, &bytes) || bytes > INT64_MAX)) {
        return cli_fail(cli, EXIT_USAGE, "'%s' is not a size, such as 512MiB or 2GiB", quota);
    }
    snprintf(number, sizeof number, "%" PRIu64, bytes);
    words[4] = ikv_text(number);
    return cli_call_node(cli, quota != NULL ? 5 : 3, words, NULL);
}

/* A partly restored project is deleted, so that it is not mistaken for a complete one. */
static void remove_project(struct cli *cli, const char *project) {
    ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("DELETE"), ikv_text(project)};
    (void)cli_call_node(cli, 3, words, NULL);
}

/* Starts invoke-kvd with its standard output on the descriptor `to`. `options` ends with NULL. */
static int start_restore(struct cli *cli, const struct arguments *arguments, const char *target,
                         const char *const *options, int to, pid_t *child) {
    const char *until = argument_option(arguments, "until");
    const char *config = argument_option(arguments, "node-config");
    char *words[RESTORE_WORDS_MAX] = {NULL,
                                      "restore",
                                      (char *)target,
                                      "--until",
                                      (char *)(until != NULL ? until : "latest"),
                                      "--config",
                                      (char *)(config != NULL ? config : config_default)};
    for (unsigned n = RESTORE_COMMON_WORDS; *options != NULL; n++) {
        ASSERT(n + 1 < RESTORE_WORDS_MAX);
        words[n] = (char *)*options++;
    }
    return server_tool_start(cli, arguments, words, to, child);
}

static int start(struct cli *cli, const struct arguments *arguments, int to, pid_t *child) {
    const char *cluster = argument_option(arguments, "cluster");
    const char *options[RESTORE_WORDS_MAX] = {"--project", arguments->words[1]};
    unsigned n = 2;
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    int code = restore_read_history(cli, history);
    if (history[0] != '\0') {
        options[n++] = "--own-history";
        options[n++] = history;
    }
    if (cluster != NULL) {
        options[n++] = "--cluster";
        options[n] = cluster;
    }
    return code == EXIT_OK ? start_restore(cli, arguments, arguments->words[0], options, to, child)
                           : code;
}

int restore_staged_copy(struct cli *cli, const struct arguments *arguments, uint64_t shard,
                        uint64_t slot) {
    char value[48];
    pid_t child = -1;
    snprintf(value, sizeof value, "%" PRIu64 ",%" PRIu64, shard, slot);
    int code = start_restore(cli, arguments, argument_option(arguments, "from"),
                             (const char *const[]){"--stage", value, NULL}, STDERR_FILENO, &child);
    return code == EXIT_OK ? server_tool_wait(child) : code;
}

/* Runs the equivalent of `import -`. */
static int import(struct cli *cli, const struct import_mode *mode) {
    char *words[] = {"-"};
    struct arguments arguments = {.words = words, .n_words = 1};
    return import_file_run(cli, &arguments, mode);
}

/* A project can hold more than its quota, so only a quota that the user has chosen for this restore
 * limits it. Below feature level 6, the mode is a merge. */
static int choose_mode(struct cli *cli, const struct arguments *arguments,
                       struct import_mode *mode) {
    enum staging staging;
    int code =
        import_limits_get_staging(&(struct import_limits){.cli = cli}, OVERDRAFT_NEVER, &staging);
    *mode = (struct import_mode){.replaces = staging != STAGING_UNAVAILABLE,
                                 .is_dry = argument_option(arguments, "dry-run") != NULL,
                                 .is_confirmed = true,
                                 .overdraft = argument_option(arguments, "quota") != NULL
                                                  ? OVERDRAFT_NEVER
                                                  : OVERDRAFT_IF_PERMITTED};
    return code;
}

/* --- into a new project ----------------------------------------------------------------------- */

static int pipe_restore_into_import(struct cli *cli, const struct arguments *arguments,
                                    const struct import_mode *mode, bool *is_restored) {
    int ends[2];
    pid_t child = -1;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot create a pipe: %s", strerror(errno));
    }
    int code = start(cli, arguments, ends[1], &child);
    (void)dup2(ends[0], STDIN_FILENO);
    close(ends[0]);
    close(ends[1]);
    if (code == EXIT_OK) {
        code = import(cli, mode);
        close(STDIN_FILENO); /* ends the child, if the import ended before it */
        int ended = server_tool_wait(child);
        /* Only evictions give this import a negative result, and a cache is still usable then. */
        *is_restored = ended == EXIT_OK && (code == EXIT_OK || code == EXIT_NEGATIVE_RESULT);
        code = code == EXIT_OK ? ended : code;
    }
    return code;
}

static int restore_into_new_project(struct cli *cli, const struct arguments *arguments) {
    const char *project = arguments->words[2];
    char failure[CLI_FAILURE_SIZE] = "";
    cli->failure = failure;
    int code = create(cli, project, argument_option(arguments, "quota"));
    cli->failure = NULL;
    if (code != EXIT_OK) {
        if (reason_of(failure) == REASON_PROJECT_EXISTS) {
            cli_note(cli, "invoke-kv: use --replace to overwrite the existing project");
        }
        return code;
    }
    struct import_mode mode;
    bool is_restored = false;
    code = restore_open_project(cli, project);
    code = code == EXIT_OK ? choose_mode(cli, arguments, &mode) : code;
    mode.restores_policies = true;
    code = code == EXIT_OK ? pipe_restore_into_import(cli, arguments, &mode, &is_restored) : code;
    if (!is_restored) {
        remove_project(cli, project);
    }
    return code;
}

/* --- into an existing project ----------------------------------------------------------------- */

/* Call restored_keys_close() in any case. */
static int fetch_keys(struct cli *cli, const struct arguments *arguments,
                      struct restored_keys *keys) {
    pid_t child = -1;
    int code = restored_keys_open(cli, keys);
    code = code == EXIT_OK ? start(cli, arguments, keys->file, &child) : code;
    return code == EXIT_OK ? server_tool_wait(child) : code;
}

/* Imports the keys into a temporary project with the same quota. */
static int rehearse(struct cli *cli, const char *project, const struct import_mode *mode) {
    struct import_usage usage;
    char trial[64], quota[24];
    int code = import_limits_get_usage(&(struct import_limits){.cli = cli}, cli->project,
                                       cli->connection.user == NULL, &usage);
    snprintf(trial, sizeof trial, "restore-trial-%" PRIu64 "-%ld", clock_wall_ms(), (long)getpid());
    snprintf(quota, sizeof quota, "%" PRIu64, usage.space.quota_bytes);
    code = code == EXIT_OK ? create(cli, trial, quota) : code;
    if (code != EXIT_OK) {
        return code;
    }
    size_t printed = cli->out.size;
    code = restore_open_project(cli, trial);
    code = code == EXIT_OK ? import(cli, mode) : code;
    cli->out.size = mode->is_dry ? cli->out.size : printed;
    remove_project(cli, trial);
    (void)lseek(STDIN_FILENO, 0, SEEK_SET);
    return code == EXIT_OK ? restore_open_project(cli, project) : code;
}

/* Below feature level 6, the project has to be cleared first. */
static int replace_without_stage(struct cli *cli, const char *project,
                                 const struct import_mode *mode) {
    ikv_bytes flush = ikv_text("FLUSHALL");
    /* A token cannot create a project, and the service cannot delete one. */
    const char *user = cli->connection.user;
    bool may_rehearse =
        cli->connection.token == NULL && (user == NULL || strcmp(user, "service") != 0);
    if (!may_rehearse) {
        return import(cli, &(struct import_mode){
                               .replaces = true, .is_dry = mode->is_dry, .is_confirmed = true});
    }
    int code = rehearse(cli, project, mode);
    if (code != EXIT_OK || mode->is_dry) {
        cli_note(cli, "invoke-kv: project %s was not changed", project);
        return code;
    }
    code = cli_call(cli, 1, &flush, NULL);
    code = code == EXIT_OK ? import(cli, mode) : code;
    if (code != EXIT_OK) {
        cli_note(cli, "invoke-kv: project %s may be incomplete: run the command again", project);
    }
    return code;
}

/* invoke-kvd has already printed the source and the time that it reached. */
static int confirm_replacement(struct cli *cli, const struct arguments *arguments,
                               const struct restored_keys *keys) {
    const char *project = arguments->words[2];
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    uint64_t n_before = 0;
    uint64_t n_after = 0;
    int code = restore_read_history(cli, history);
    code = code == EXIT_OK ? restore_count_live_keys(cli, false, &n_before) : code;
    code = code == EXIT_OK ? restored_keys_count(cli, keys, &n_after) : code;
    if (code != EXIT_OK) {
        return code;
    }
    cli_note(cli, "destination: project %s%s%s, with %s now and %" PRIu64 " after the restore",
             project, history[0] != '\0' ? " of cluster " : "", history, COUNTED(n_before, "key"),
             n_after);
    if (n_after == 0 && n_before > 0) {
        cli_note(cli,
                 "warning: the restore deletes every key. If the project had just been cleared "
                 "at that time, use invoke-kv project undo-clear, which keeps later writes");
    }
    return cli_confirm(cli,
                       argument_option(arguments, "yes") != NULL ||
                           argument_option(arguments, "dry-run") != NULL,
                       "Replace all keys of project %s with the restored keys of %s?", project,
                       arguments->words[1]);
}

static int replace(struct cli *cli, const struct arguments *arguments) {
    struct restored_keys keys;
    struct import_mode mode;
    int code = fetch_keys(cli, arguments, &keys);
    code = code == EXIT_OK ? confirm_replacement(cli, arguments, &keys) : code;
    code = code == EXIT_OK ? restored_keys_to_stdin(cli, &keys) : code;
    restored_keys_close(&keys);
    code = code == EXIT_OK ? choose_mode(cli, arguments, &mode) : code;
    if (code != EXIT_OK) {
        return code;
    }
    return mode.replaces ? import(cli, &mode)
                         : replace_without_stage(cli, arguments->words[2], &mode);
}

static int merge(struct cli *cli, const struct arguments *arguments) {
    struct key_selection selection;
    const struct import_mode mode = {.is_dry = argument_option(arguments, "dry-run") != NULL,
                                     .selects = key_selection_accepts,
                                     .data = &selection};
    struct restored_keys keys = {.file = -1};
    int code = key_selection_parse(&selection, cli, arguments, FIRST_KEY);
    code = code == EXIT_OK ? fetch_keys(cli, arguments, &keys) : code;
    if (code == EXIT_OK && selection.pattern != NULL) {
        code = cli_confirm(cli, mode.is_dry || argument_option(arguments, "yes") != NULL,
                           "Overwrite the keys of project %s that match %s?", arguments->words[2],
                           selection.pattern);
    }
    code = code == EXIT_OK ? restored_keys_to_stdin(cli, &keys) : code;
    restored_keys_close(&keys);
    code = code == EXIT_OK ? import(cli, &mode) : code;
    code = code == EXIT_OK ? key_selection_report_missing(&selection) : code;
    key_selection_free(&selection);
    return code;
}

int run_project_restore(struct cli *cli, const struct arguments *arguments) {
    bool replaces = argument_option(arguments, "replace") != NULL;
    bool merges = arguments->n_words > FIRST_KEY || argument_option(arguments, "match") != NULL;
    if (replaces && merges) {
        return cli_fail(cli, EXIT_USAGE, "--replace cannot be used with keys or --match");
    }
    if (!merges && argument_option(arguments, "only-db") != NULL) {
        return cli_fail(cli, EXIT_USAGE, "--only-db requires keys or --match");
    }
    if (!replaces && !merges) {
        return argument_option(arguments, "dry-run") != NULL
                   ? cli_fail(cli, EXIT_USAGE, "--dry-run requires keys, --match or --replace")
                   : restore_into_new_project(cli, arguments);
    }
    if (argument_option(arguments, "quota") != NULL) {
        return cli_fail(
            cli, EXIT_USAGE,
            "--quota applies only to a new project; an existing project keeps its quota");
    }
    int code = restore_open_project(cli, arguments->words[2]);
    if (code != EXIT_OK) {
        return code;
    }
    return merges ? merge(cli, arguments) : replace(cli, arguments);
}

/* --- a node ----------------------------------------------------------------------------------- */

int run_restore(struct cli *cli, const struct arguments *arguments) {
    const char *config = argument_option(arguments, "node-config");
    const char *program = server_tool_program(arguments);
    if (config == NULL) {
        return cli_fail(cli, EXIT_USAGE,
                        "restore: specify the node's configuration with --node-config FILE");
    }
    int code = cli_flush(cli);
    if (code != EXIT_OK) {
        return code;
    }
    char *const words[] = {(char *)program, "restore",      arguments->words[0],
                           "--config",      (char *)config, NULL};
    execvp(program, words);
    return cli_fail(
        cli, EXIT_LOCAL_ERROR,
        "cannot run %s: %s; run this command on the node's host, or give the path with --program",
        program, strerror(errno));
}
