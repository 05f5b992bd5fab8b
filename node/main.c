/* invoke-kvd: command line, signals, and the loop. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <uv.h>

#include "base/mem.h"
#include "base/nearest.h"
#include "base/number.h"
#include "base/redact.h"
#include "node/config/config.h"
#include "node/config/tls_files.h"
#include "node/local/descriptors.h"
#include "node/machine/persist/page_memory.h"
#include "node/offline/audit_note.h"
#include "node/offline/offline.h"
#include "node/offline/owner.h"
#include "node/process/crash.h"
#include "node/process/last_words.h"
#include "node/process/logging.h"
#include "node/process/mapped_faults.h"
#include "node/process/memory_size.h"
#include "node/process/release.h"
#include "node/process/say_queue.h"
#include "node/process/short_turns.h"
#include "node/sandbox/sandbox.h"
#include "node/scripts/fork_server_uv.h"
#include "node/server/server.h"
#include "node/sessions/auth/credentials.h"
#include "protocol/slot.h"
#include "raft/core/libraft_check.h"

/* --- files for this user alone ---------------------------------------------------------------- */

/* Databases, log and identity are for the user of this program alone: keys, values and hashes of
 * tokens stand in them. Not used by the simulator, which has no modes. */

enum { OWNER_ONLY = S_IRWXU };

/* From now on files that the process creates are 0600 and directories 0700 at most. */
static void set_private_umask(void) {
    (void)umask(S_IRWXG | S_IRWXO);
}

static bool is_node_file_name(const char *name) {
    static const char *const names[] = {"identity", "boot",    "peers",      "lock",
                                        "level",    "history", "log",        "reserve",
                                        "archived", "scrub",   "quarantine", "usage"};
    for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcmp(name, names[i]) == 0) {
            return true;
        }
    }
    return strncmp(name, "shard-", 6) == 0 && strstr(name, ".db") != NULL;
}

static void restrict_permissions(int directory, const char *name) {
    struct stat info;
    if (fstatat(directory, name, &info, AT_SYMLINK_NOFOLLOW) != 0 || S_ISLNK(info.st_mode) ||
        (info.st_mode & (S_IRWXG | S_IRWXO)) == 0) {
        return;
    }
    if (fchmodat(directory, name, info.st_mode & OWNER_ONLY, 0) != 0) {
        say_warn("a file in the data directory is accessible to other users",
                 "file=%s reason=%s detail=%s", name, strerror(errno),
                 "the node cannot restrict its permissions; run chmod go-rwx on it");
    }
}

/* Everything in the directory, or what has a name of ours. */
static void restrict_directory_entries(int directory, bool only_ours) {
    DIR *stream = directory >= 0 ? fdopendir(directory) : NULL;
    const struct dirent *item;
    while (stream != NULL && (item = readdir(stream)) != NULL) {
        bool is_file = strcmp(item->d_name, ".") != 0 && strcmp(item->d_name, "..") != 0;
        if (is_file && (!only_ours || is_node_file_name(item->d_name))) {
            restrict_permissions(directory, item->d_name);
        }
    }
    if (stream != NULL) {
        (void)closedir(stream);
    }
}

/* Takes wider rights from what is in the data directory already. Others' files there, and the
 * directory itself, stay as they are. */
static void restrict_existing_files(const char *data_dir) {
    int directory = open(data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) {
        return; /* a new node */
    }
    restrict_directory_entries(openat(directory, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC), false);
    restrict_directory_entries(directory, true);
}

/* --- the command line ------------------------------------------------------------------------- */

enum { EXIT_CANNOT_START = 1, EXIT_USAGE = 64, EXIT_CONFIG = 78, MAX_OVERRIDES = 64 };

enum tool_number { TOOL_RESTORE, TOOL_RECOVER, TOOL_VERIFY, TOOL_EXPORT, TOOL_DOWNGRADE };

/* For a node that does not run. */
static const struct tool {
    const char *name;
    int n_words;
    bool has_config;
} tools[] = {[TOOL_RESTORE] = {"restore", 1, true},
             [TOOL_RECOVER] = {"recover", 0, true},
             [TOOL_VERIFY] = {"verify", 1, false},
             [TOOL_EXPORT] = {"export", 3, false},
             [TOOL_DOWNGRADE] = {"downgrade", 0, true}};

struct arguments {
    const char *config_path;
    const char *single_dir;
    const char *overrides[MAX_OVERRIDES];
    unsigned n_overrides;
    bool check_only;
    const struct tool *tool;              /* NULL: run the node */
    char **words;                         /* that it takes */
    struct source_request restore_source; /* of restore */
    bool accepts_data_loss;
    bool allows_corrupt;
    struct discard_list discards; /* of restore and recover */
    bool stages;                  /* restore --stage */
    struct replay_slot_filter staged;
    uint64_t versions_above; /* of restore and recover, or 0 */
    const char *project;     /* of restore, or NULL: all */
    bool undoes_clear;       /* restore --undo-clear */
    struct undo_request undo;
    bool detailed_exit_code; /* of restore, by its exit status */
};

static void print_usage(FILE *to) {
    fputs(
        "Usage: invoke-kvd --config FILE [--set KEY=VALUE]...\n"
        "       invoke-kvd --single DIR [--set KEY=VALUE]...\n"
        "       invoke-kvd restore BACKUP [--until TIME] --config FILE\n"
        "       invoke-kvd recover --config FILE --i-accept-data-loss\n"
        "       invoke-kvd verify DIR\n"
        "       invoke-kvd export DIR SHARD FILE\n"
        "       invoke-kvd downgrade --config FILE\n\n"
        "Runs one node of an invoke-kv cluster. Clients use the Redis protocol, for example:\n"
        "  redis-cli -p 7101 set greeting hello\n\n"
        "  --config FILE     read the configuration: `key = value` lines, # comments\n"
        "  --single DIR      run one node with its data in DIR, clients on 127.0.0.1:7101\n"
        "  --set KEY=VALUE   override one key; may be repeated. Environment variables of the form\n"
        "                    INVOKE_KVD_KEY=VALUE also take precedence over the file\n"
        "  --check-config    validate the configuration and exit\n"
        "  --help-config     list every key with its range, default and purpose\n"
        "  restore BACKUP    create this node's data directory from a backup (invoke-kv backup), "
        "or\n"
        "                    from the newest backup in a target (directory, URL or settings file)\n"
        "  --until TIME      restore to a point in time, such as '2026-12-20 14:03:07'\n"
        "                    (local time; append Z for UTC), or latest\n"
        "  --cluster NAME[-ID]\n"
        "                    restore this cluster or history, if the target has several\n"
        "  --project NAME    write the keys of this project to standard output instead, for\n"
        "                    invoke-kv import; the node may be running; --config is optional\n"
        "  --own-history NAME-ID\n"
        "                    with --project: the running cluster; default: the data directory's\n"
        "  --undo-clear MARKER,SECONDS[,TIME]\n"
        "                    with --project and --own-history: write only the keys that a clear\n"
        "                    deleted; used by invoke-kv project undo-clear\n"
        "  --stage SHARD,SLOT\n"
        "                    restore only this shard, as a copy that a recovery can use\n"
        "  --detailed-exit-code\n"
        "                    make restore exit with status 2 instead of 1 if the backup is "
        "corrupt\n"
        "  recover           force a single-node cluster after quorum is permanently lost\n"
        "  --allow-corrupt   let recover continue with the intact data of a corrupt shard\n"
        "  --discard SHARD,ENTRY,OPERATION\n"
        "                    with restore or recover: leave out this operation; may be repeated\n"
        "  --versions-above N\n"
        "                    with restore or recover: make all new versions exceed N. This is "
        "only\n"
        "                    needed if wall clocks are or were invalid; use the same N on every "
        "node\n"
        "  verify DIR        check the data directory of a stopped node for corruption\n"
        "  export DIR SHARD FILE\n"
        "                    write a shard of a stopped node to FILE as a SQLite database\n"
        "  downgrade         prepare the data of this stopped node for the previous release;\n"
        "                    fails once this release's feature level is enabled (alias: go-back)\n"
        "  --version         print the version\n"
        "  --help            print this help\n\n"
        "SIGHUP reloads TLS certificates, secrets and the `node` lines.\n"
        "SIGTERM and SIGINT stop the node gracefully: it transfers its leaderships first.\n"
        "Exit status: 0 success, 1 failure, 2 verify found corruption, 3 verify found a bad "
        "entry,\n"
        "64 invalid usage, 78 invalid configuration.\n",
        to);
}

static void print_config_help(void) {
    struct buffer text = {0};
    config_describe(&text);
    fwrite(text.data, 1, text.size, stdout);
    buffer_free(&text);
}

/* What the tools take. Returns -1 to go on, or the exit status. */
static int check_tool(int n_words, char **words, struct arguments *given) {
    bool restores = given->tool == &tools[TOOL_RESTORE];
    bool has_words = n_words == given->tool->n_words;
    bool has_config = (given->config_path != NULL) == given->tool->has_config ||
                      (given->project != NULL && !given->stages);
    given->words = words;
    given->restore_source.place = restores && has_words ? words[0] : NULL;
    if (!has_words || !has_config || (given->project != NULL && given->versions_above > 0) ||
        given->single_dir != NULL || given->check_only ||
        (given->stages && given->discards.n > 0) ||
        ((given->restore_source.until != NULL || given->restore_source.cluster != NULL ||
          given->project != NULL || given->detailed_exit_code) &&
         !restores)) {
        fprintf(stderr, "invoke-kvd: invalid arguments for %s\nTry 'invoke-kvd --help'.\n",
                given->tool->name);
        return EXIT_USAGE;
    }
    if (given->tool == &tools[TOOL_RECOVER] && !given->accepts_data_loss) {
        fputs("invoke-kvd: recover discards writes that only the lost nodes had, and those nodes "
              "must never be restarted: pass --i-accept-data-loss to confirm\n",
              stderr);
        return EXIT_USAGE;
    }
    return -1;
}

/* Takes the tool's name out of the words. */
static void find_tool(int *argc, char ***argv, struct arguments *given) {
    for (unsigned i = 0; i < sizeof tools / sizeof tools[0] && *argc > 1 && given->tool == NULL;
         i++) {
        /* Packages and playbooks use the alias, which older releases accept too. */
        if (strcmp((*argv)[1], tools[i].name) == 0 ||
            (i == TOOL_DOWNGRADE && strcmp((*argv)[1], "go-back") == 0)) {
            given->tool = &tools[i];
            (*argv)[1] = (*argv)[0];
            --*argc;
            ++*argv;
        }
    }
}

static int run_tool(const struct arguments *given, const struct config *config) {
    descriptors_raise();
    crash_install();
    if (given->stages) {
        return offline_stage(&given->restore_source, given->staged, config);
    }
    if (given->undoes_clear) {
        return offline_undo_clear(&given->restore_source, given->project, &given->undo, config);
    }
    if (given->project != NULL) {
        return offline_restore_project(&given->restore_source, given->project, config);
    }
    struct owner owner = owner_of(config->data_dir);
    int status = given->tool == &tools[TOOL_RESTORE]
                     ? offline_restore(&given->restore_source, given->versions_above, config)
                 : given->tool == &tools[TOOL_RECOVER]
                     ? offline_recover(config, given->versions_above, given->allows_corrupt,
                                       &given->discards)
                     : offline_downgrade(config);
    if (status == 0 && given->tool != &tools[TOOL_DOWNGRADE]) {
        audit_note_save(config, given->tool == &tools[TOOL_RESTORE] ? "cluster.restore"
                                                                    : "cluster.recover");
    }
    if (!owner_chown_directory(&owner, config->data_dir)) {
        return EXIT_CANNOT_START;
    }
    return status == 0 || given->detailed_exit_code ? status : EXIT_CANNOT_START;
}

/* Replaces the messages of getopt_long(), which would print the value of an unknown option.
 * `result` is what getopt_long() returned, and `word` is the last argument that it consumed. */
static void print_option_error(const struct option *options, int result, const char *word) {
    struct nearest nearest = {.word = slice_make(word, strcspn(word, "="))};
    struct redacted name = redact(word);
    name.text[strcspn(name.text, "=")] = '\0';
    if (result == ':') {
        fprintf(stderr, "invoke-kvd: option '%s' requires an argument\n", name.text);
    } else if (optopt > UCHAR_MAX) {
        fprintf(stderr, "invoke-kvd: option '%s' does not take an argument\n", name.text);
    } else if (optopt != 0) {
        fprintf(stderr, "invoke-kvd: invalid option '-%c'\n", optopt);
    } else {
        fprintf(stderr, "invoke-kvd: unrecognized or ambiguous option '%s'\n", name.text);
    }
    for (; optopt == 0 && options->name != NULL; options++) {
        nearest_try(&nearest, slice_of(options->name));
    }
    if (nearest.name[0] != '\0') {
        fprintf(stderr, "Did you mean --%s?\n", nearest.name);
    } else {
        fputs("Try 'invoke-kvd --help'.\n", stderr);
    }
}

/* Tools that are told a directory. */
static int run_directory_tool(const char *dir, const struct arguments *given) {
    struct owner owner = owner_of(dir);
    int status = given->tool != &tools[TOOL_VERIFY]
                     ? offline_export(dir, given->words[1], given->words[2])
                 : backup_is_partial(dir) ? offline_verify_partial(dir)
                                          : offline_verify(dir);
    return owner_chown_directory(&owner, dir) || status != 0 ? status : EXIT_CANNOT_START;
}

static bool parse_stage(const char *text, struct arguments *given) {
    struct slice list = slice_of(text);
    uint64_t shard = 0;
    uint64_t slot = 0;
    given->stages = given->tool == &tools[TOOL_RESTORE] && number_parse_next(&list, &shard) &&
                    shard < LIMIT_SHARDS && number_parse_range(list, 0, SLOT_COUNT - 1, &slot);
    given->staged = (struct replay_slot_filter){.slot = (unsigned)slot, .shard = (unsigned)shard};
    if (!given->stages) {
        fputs("invoke-kvd: --stage takes SHARD,SLOT, and applies only to restore\n", stderr);
    }
    return given->stages;
}

static bool parse_undo_clear(const char *text, struct arguments *given) {
    struct slice list = slice_of(text);
    given->undoes_clear =
        number_parse_range(slice_cut(&list, ','), 0, INT64_MAX, &given->undo.marker) &&
        number_parse_range(slice_cut(&list, ','), 0, INT32_MAX, &given->undo.wait_s);
    given->undo.time = list.size > 0 ? (const char *)list.data : NULL;
    if (!given->undoes_clear) {
        fputs("invoke-kvd: --undo-clear takes MARKER,SECONDS[,TIME]\n", stderr);
    }
    return given->undoes_clear;
}

static bool parse_discard(const char *text, struct arguments *given) {
    struct slice list = slice_of(text);
    uint64_t shard = 0;
    uint64_t index = 0;
    uint64_t operation = 0;
    bool applies = given->tool == &tools[TOOL_RESTORE] || given->tool == &tools[TOOL_RECOVER];
    if (!applies || !number_parse_range(slice_cut(&list, ','), 0, LIMIT_SHARDS - 1, &shard) ||
        !number_parse_range(slice_cut(&list, ','), 1, INT64_MAX, &index) ||
        !number_parse_range(list, 1, UINT16_MAX, &operation) ||
        !discard_list_add(&given->discards,
                          (struct discard){index, (uint32_t)shard, (uint32_t)operation})) {
        fprintf(stderr,
                "invoke-kvd: --discard takes SHARD,ENTRY,OPERATION, at most %d times, and applies "
                "only to restore and recover\n",
                DISCARDS_MAX);
        return false;
    }
    given->restore_source.discards = &given->discards;
    return true;
}

static bool parse_versions_above(const char *text, struct arguments *given) {
    int64_t version = 0;
    bool applies = given->tool == &tools[TOOL_RESTORE] || given->tool == &tools[TOOL_RECOVER];
    if (!applies || !number_parse_integer(slice_of(text), &version) || version < 0) {
        fputs("invoke-kvd: --versions-above takes a non-negative integer, and applies only to "
              "restore and recover\n",
              stderr);
        return false;
    }
    given->versions_above = (uint64_t)version;
    return true;
}

/* Returns -1 to go on, or the exit status. */
static int parse_arguments(int argc, char **argv, struct arguments *given) {
    enum {
        OPT_CONFIG = 256,
        OPT_SINGLE,
        OPT_SET,
        OPT_CHECK,
        OPT_DATA_LOSS,
        OPT_DISCARD,
        OPT_ALLOW_CORRUPT,
        OPT_UNTIL,
        OPT_CLUSTER,
        OPT_PROJECT,
        OPT_OWN_HISTORY,
        OPT_STAGE,
        OPT_UNDO_CLEAR,
        OPT_DETAILED_EXIT_CODE,
        OPT_VERSIONS_ABOVE,
        OPT_HELP_CONFIG,
        OPT_VERSION,
        OPT_HELP
    };
    static const struct option options[] = {
        {"config", required_argument, NULL, OPT_CONFIG},
        {"single", required_argument, NULL, OPT_SINGLE},
        {"set", required_argument, NULL, OPT_SET},
        {"check-config", no_argument, NULL, OPT_CHECK},
        {"i-accept-data-loss", no_argument, NULL, OPT_DATA_LOSS},
        {"until", required_argument, NULL, OPT_UNTIL},
        {"cluster", required_argument, NULL, OPT_CLUSTER},
        {"project", required_argument, NULL, OPT_PROJECT},
        {"own-history", required_argument, NULL, OPT_OWN_HISTORY},
        {"allow-corrupt", no_argument, NULL, OPT_ALLOW_CORRUPT},
        {"discard", required_argument, NULL, OPT_DISCARD},
        {"stage", required_argument, NULL, OPT_STAGE},
        {"undo-clear", required_argument, NULL, OPT_UNDO_CLEAR},
        {"detailed-exit-code", no_argument, NULL, OPT_DETAILED_EXIT_CODE},
        {"tell-damage", no_argument, NULL, OPT_DETAILED_EXIT_CODE}, /* the former name */
        {"versions-above", required_argument, NULL, OPT_VERSIONS_ABOVE},
        {"help-config", no_argument, NULL, OPT_HELP_CONFIG},
        {"version", no_argument, NULL, OPT_VERSION},
        {"help", no_argument, NULL, OPT_HELP},
        {NULL, 0, NULL, 0}};
    int option;
    while ((option = getopt_long(argc, argv, ":h", options, NULL)) != -1) {
        switch (option) {
        case OPT_CONFIG:
            given->config_path = optarg;
            break;
        case OPT_SINGLE:
            given->single_dir = optarg;
            break;
        case OPT_SET:
            if (given->n_overrides == MAX_OVERRIDES) {
                fprintf(stderr, "invoke-kvd: more than %d --set options\n", MAX_OVERRIDES);
                return EXIT_USAGE;
            }
            given->overrides[given->n_overrides++] = optarg;
            break;
        case OPT_DATA_LOSS:
            given->accepts_data_loss = true;
            break;
        case OPT_ALLOW_CORRUPT:
            given->allows_corrupt = true;
            break;
        case OPT_UNTIL:
            given->restore_source.until = optarg;
            break;
        case OPT_CLUSTER:
            given->restore_source.cluster = optarg;
            break;
        case OPT_STAGE:
            if (!parse_stage(optarg, given)) {
                return EXIT_USAGE;
            }
            break;
        case OPT_UNDO_CLEAR:
            if (!parse_undo_clear(optarg, given)) {
                return EXIT_USAGE;
            }
            break;
        case OPT_DISCARD:
            if (!parse_discard(optarg, given)) {
                return EXIT_USAGE;
            }
            break;
        case OPT_PROJECT:
            given->project = optarg;
            break;
        case OPT_OWN_HISTORY:
            given->restore_source.own_history = optarg;
            break;
        case OPT_DETAILED_EXIT_CODE:
            given->detailed_exit_code = true;
            break;
        case OPT_VERSIONS_ABOVE:
            if (!parse_versions_above(optarg, given)) {
                return EXIT_USAGE;
            }
            break;
        case OPT_CHECK:
            given->check_only = true;
            break;
        case OPT_HELP_CONFIG:
            print_config_help();
            return EXIT_SUCCESS;
        case OPT_VERSION:
            printf("invoke-kvd %s\n", release_name());
            return EXIT_SUCCESS;
        case 'h':
        case OPT_HELP:
            print_usage(stdout);
            return EXIT_SUCCESS;
        default:
            print_option_error(options, option, argv[optind - 1]);
            return EXIT_USAGE;
        }
    }
    if (given->allows_corrupt && given->tool != &tools[TOOL_RECOVER]) {
        fputs("invoke-kvd: --allow-corrupt applies only to recover\n", stderr);
        return EXIT_USAGE;
    }
    if (given->restore_source.own_history != NULL && given->project == NULL) {
        fputs("invoke-kvd: --own-history applies only to restore --project\n", stderr);
        return EXIT_USAGE;
    }
    const struct source_request *source = &given->restore_source;
    if (given->undoes_clear &&
        (source->own_history == NULL || source->until != NULL || source->cluster != NULL ||
         source->discards != NULL || given->stages)) {
        fputs(
            "invoke-kvd: --undo-clear requires --project and --own-history, and excludes --until, "
            "--cluster, --discard and --stage\n",
            stderr);
        return EXIT_USAGE;
    }
    if (given->tool != NULL) {
        return check_tool(argc - optind, argv + optind, given);
    }
    if (given->restore_source.until != NULL || given->restore_source.cluster != NULL ||
        given->project != NULL || given->detailed_exit_code || given->accepts_data_loss) {
        fputs("invoke-kvd: --until, --cluster, --project and --detailed-exit-code apply only to "
              "restore, and --i-accept-data-loss only to recover\n"
              "Try 'invoke-kvd --help'.\n",
              stderr);
        return EXIT_USAGE;
    }
    bool one_source = (given->config_path != NULL) != (given->single_dir != NULL);
    if (!one_source || optind != argc) {
        fputs("invoke-kvd: give either --config FILE or --single DIR\n"
              "Try 'invoke-kvd --help'.\n",
              stderr);
        return EXIT_USAGE;
    }
    return -1;
}

static enum error_code load_config(const struct arguments *given, struct config *config,
                                   struct error *error) {
    enum error_code code;
    config_init(config);
    if (given->single_dir != NULL) {
        code = config_default_single(config, given->single_dir, error);
    } else {
        code = config_load(config, given->config_path, error);
    }
    if (code == ERROR_NONE) {
        code = config_set_environment(config, environ, error);
    }
    for (unsigned i = 0; i < given->n_overrides && code == ERROR_NONE; i++) {
        code = config_set(config, given->overrides[i], error);
    }
    if (code == ERROR_NONE) {
        config->memory_limit = memory_size("");
        code = config_finish(config, error);
    }
    if (code == ERROR_NONE && given->check_only) {
        struct credentials credentials;
        struct tls_files tls = {0};
        code = credentials_load(&credentials, config, error);
        code = code == ERROR_NONE ? tls_files_load(&tls, config, error) : code;
        tls_files_free(&tls);
    }
    return code;
}

static uv_signal_t signal_handles[2];
static uv_signal_t reload_handle;

static struct arguments arguments; /* read again on SIGHUP */

static void on_reload(uv_signal_t *handle, int number) {
    struct config *fresh = mem_zalloc(1, sizeof *fresh);
    struct error error = {0};
    say_info("received a signal", "number=%d detail=%s", number,
             "SIGHUP: reloading the configuration");
    if (load_config(&arguments, fresh, &error) == ERROR_NONE) {
        server_reload(handle->data, fresh);
    } else {
        say_error("configuration not reloaded", "reason=%s detail=%s", redact(error.message).text,
                  "the previous settings stay in use; fix the error and send SIGHUP again");
    }
    mem_free(fresh);
}

static void on_signal(uv_signal_t *handle, int number) {
    say_info("received a signal", "number=%d detail=%s", number,
             number == SIGINT ? "SIGINT: shutting down" : "SIGTERM: shutting down");
    /* A second one takes its default action: an impatient operator gets an end at once. */
    for (unsigned i = 0; i < 2; i++) {
        if (!uv_is_closing((uv_handle_t *)&signal_handles[i])) {
            uv_close((uv_handle_t *)&signal_handles[i], NULL);
        }
    }
    /* What comes too late for it has no effect, rather than the default one. */
    if (!uv_is_closing((uv_handle_t *)&reload_handle)) {
        uv_close((uv_handle_t *)&reload_handle, NULL);
        (void)signal(SIGHUP, SIG_IGN);
    }
    server_stop(handle->data);
}

static void watch_signals(uv_loop_t *loop, struct server *server) {
    static const int numbers[2] = {SIGTERM, SIGINT};
    (void)signal(SIGPIPE, SIG_IGN);
    for (unsigned i = 0; i < 2; i++) {
        uv_signal_init(loop, &signal_handles[i]);
        signal_handles[i].data = server;
        uv_signal_start(&signal_handles[i], on_signal, numbers[i]);
    }
    uv_signal_init(loop, &reload_handle);
    reload_handle.data = server;
    uv_signal_start(&reload_handle, on_reload, SIGHUP);
}

static int run(struct config *config) {
    struct error error = {0};
    struct server *server = NULL;
    uv_loop_t loop;
    (void)signal(SIGPIPE, SIG_IGN);
    /* What clients store, their tokens' digests and private keys would stand in a core file, and
     * other processes of the same user could look into this one's memory. */
    if (!config->core_dumps) {
        (void)prctl(PR_SET_DUMPABLE, 0);
    }
    crash_install();
    last_words_enable();
    assert_set_prelude(last_words_begin);
    say_use_queue();
    mapped_faults_install();
    (void)signal(SIGHUP, SIG_IGN); /* until there is something to reload */
    restrict_existing_files(config->data_dir);
    mem_enable_large_cache();
    uv_loop_init(&loop);
    say_set_level(config->log_level);
    say_info("starting", "version=%s build_id=%s node=%u cluster=%s data_dir=%s", release_name(),
             crash_build_id(), config->node_id, config->cluster, config->data_dir);
    config_warn_loopback_names(config);
    config_warn_memory(config);
    if (libraft_check(&error) != ERROR_NONE ||
        descriptors_ensure_limit(config, &error) != ERROR_NONE ||
        server_open(&server, &loop, config, &error) != ERROR_NONE) {
        say_error("cannot start", "reason=%s", redact(error.message).text);
        last_words_begin();
        /* Nothing was promised to anybody yet: threads and files end with the process. */
        _Exit(EXIT_CANNOT_START);
    }
    audit_note_publish(config);
    watch_signals(&loop, server);
    /* Clients and other nodes wait for this thread; the others compute. */
    if (!request_short_time_slices()) {
        say_debug("cannot request short scheduler time slices", "allowed=no detail=%s",
                  "the Linux CPU scheduler did not grant this optional latency tuning; no action "
                  "is needed");
    }
    uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
    enum { LAST_LINES_MS = 1000 }; /* audit_backlog_close() has already waited. */
    say_queue_drain(LAST_LINES_MS);
    return EXIT_SUCCESS;
}

int main(int argc, char **argv) {
    say_detect_journal();
    if (argc == 2 && strcmp(argv[1], SANDBOX_ARGUMENT) == 0) {
        return sandbox_main();
    }
    fork_server_note_program(argc, argv);
    page_memory_install(); /* The tools need it too, to tell a lack of memory from corruption. */
    struct config *config = mem_zalloc(1, sizeof *config);
    struct error error = {0};
    set_private_umask();
    find_tool(&argc, &argv, &arguments);
    int status = parse_arguments(argc, argv, &arguments);
    if (status < 0 && arguments.tool != NULL && !arguments.tool->has_config) {
        status = run_directory_tool(arguments.words[0], &arguments);
    }
    /* Reading a project needs the configuration only to choose among the backups of clusters. */
    bool needs_config = arguments.project == NULL || arguments.config_path != NULL;
    if (status < 0 && needs_config && load_config(&arguments, config, &error) != ERROR_NONE) {
        fprintf(stderr, "invoke-kvd: %s\n", redact(error.message).text);
        status = EXIT_CONFIG;
    }
    if (status < 0 && arguments.tool != NULL) {
        status = run_tool(&arguments, config);
    }
    if (status < 0 && arguments.check_only) {
        puts("the configuration is valid");
        printf("the largest request needs about %llu MiB in addition to the caches, including its "
               "memory budget of %llu MiB\n",
               (unsigned long long)(config_largest_request_bytes(config) / MIB),
               (unsigned long long)(config_budget_bytes(config) / MIB));
        printf("with max_memory at %llu MiB, the node and its scripts need %s %llu MiB of the "
               "available %llu MiB\n",
               (unsigned long long)(config->max_memory / MIB),
               config->max_memory > 0 ? "up to" : "an unlimited amount, and at least",
               (unsigned long long)(config_needed_memory(config) / MIB),
               (unsigned long long)(config->memory_limit / MIB));
        config_warn_memory(config);
        status = EXIT_SUCCESS;
    }
    if (status < 0) {
        status = run(config);
    }
    mem_free(config);
    return status;
}
