/* The `import` command checks its options, and chooses between a file and a Redis source. */
#include "client/cli/dump/dump_file.h"
#include "client/cli/migration/import_redis.h"
#include "client/cli/redis/redis_url.h"
#include "client/cli/transfer/unpack.h"

static int choose_strategy(const struct cli *cli, const struct arguments *arguments,
                           bool *replaces) {
    const char *text = argument_option(arguments, "strategy");
    *replaces = text != NULL && strcmp(text, "replace") == 0;
    if (text != NULL && !*replaces && strcmp(text, "merge") != 0) {
        return cli_fail(cli, EXIT_USAGE, "--strategy must be merge or replace, not '%s'", text);
    }
    return EXIT_OK;
}

/* Rejects options for the other kind of source instead of silently ignoring them. */
static int check_options(const struct cli *cli, const struct arguments *arguments, bool is_server) {
    static const struct {
        const char *name;
        bool for_server;
    } options[] = {{"match", true},          {"until-caught-up", true},  {"format", false},
                   {"encoding", false},      {"table", false},           {"all-projects", false},
                   {"quiet-period", true},   {"within", true},           {"reconnect", true},
                   {"notifications", true},  {"source-db", true},        {"single-node", true},
                   {"source-ca-file", true}, {"source-cert-file", true}, {"source-key-file", true},
                   {"allow-stale", true}};
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++) {
        if (options[i].for_server != is_server &&
            argument_option(arguments, options[i].name) != NULL) {
            return cli_fail(cli, EXIT_USAGE, "--%s applies only to an import from a %s",
                            options[i].name, is_server ? "file" : "server (redis://HOST)");
        }
    }
    return EXIT_OK;
}

static int check_merge_options(const struct cli *cli, const struct arguments *arguments,
                               bool replaces, bool is_server) {
    bool has_all_projects = argument_option(arguments, "all-projects") != NULL;
    const char *keyv = argument_option(arguments, "keyv");
    if (replaces && !is_server &&
        (has_all_projects || argument_option(arguments, "skip-refused") != NULL)) {
        return cli_fail(cli, EXIT_USAGE,
                        "--all-projects and --skip-refused cannot be used with --strategy replace "
                        "for this file");
    }
    if (replaces && argument_option(arguments, "single-node") != NULL) {
        return cli_fail(
            cli, EXIT_USAGE,
            "--single-node with --strategy replace would delete the keys of the other primaries");
    }
    if (!replaces && argument_option(arguments, "allow-empty") != NULL) {
        return cli_fail(cli, EXIT_USAGE, "--allow-empty requires --strategy replace");
    }
    if (!replaces && argument_option(arguments, "ignore-quota") != NULL) {
        return cli_fail(cli, EXIT_USAGE, "--ignore-quota requires --strategy replace");
    }
    if (has_all_projects && (keyv == NULL || strcmp(keyv, "prefixes") == 0)) {
        return cli_fail(cli, EXIT_USAGE, "--all-projects requires --keyv kv or --keyv projects");
    }
    if (has_all_projects && cli->has_database) {
        return cli_fail(cli, EXIT_USAGE, "--all-projects and --db are mutually exclusive");
    }
    if (has_all_projects && cli->connection.token != NULL) {
        return cli_fail(
            cli, EXIT_USAGE,
            "--all-projects cannot use a project token; use --user service or --user admin");
    }
    return EXIT_OK;
}

static int import_source(struct cli *cli, const struct arguments *arguments, const char *path,
                         const char *unpacked_path) {
    struct import_mode mode = {.is_dry = argument_option(arguments, "dry-run") != NULL,
                               .is_confirmed = argument_option(arguments, "yes") != NULL,
                               .unpacked_path = unpacked_path,
                               .overdraft = argument_option(arguments, "ignore-quota") != NULL
                                                ? OVERDRAFT_REQUIRED
                                                : OVERDRAFT_NEVER};
    mode.consent.allows_skipped = argument_option(arguments, "skip-refused") != NULL;
    mode.consent.allows_empty = argument_option(arguments, "allow-empty") != NULL;
    mode.consent.allows_stale = argument_option(arguments, "allow-stale") != NULL;
    bool is_server =
        is_redis_url(path) || (argument_option(arguments, "format") == NULL &&
                               is_redis_dump(unpacked_path != NULL ? unpacked_path : path));
    int code = check_options(cli, arguments, is_server);
    code = code == EXIT_OK ? choose_strategy(cli, arguments, &mode.replaces) : code;
    code = code == EXIT_OK ? check_merge_options(cli, arguments, mode.replaces, is_server) : code;
    if (code != EXIT_OK) {
        return code;
    }
    return is_server ? import_redis(cli, arguments, path, &mode)
                     : import_file_run(cli, arguments, &mode);
}

int run_import(struct cli *cli, const struct arguments *arguments) {
    const char *path = arguments->n_words > 0 ? arguments->words[0] : "";
    struct unpacked unpacked = {0};
    cli_catch_signals();
    int code = unpack_open(&unpacked, cli, path);
    if (code == EXIT_OK) {
        code = import_source(cli, arguments, path, unpacked.is_open ? unpacked.path : NULL);
    }
    unpack_close(&unpacked);
    return code;
}
