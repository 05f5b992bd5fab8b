/* `project undo-clear` brings back the keys that a clear has deleted. invoke-kvd finds those that
 * no client has changed since (node/offline/undo_clear.c), and this command stores each one unless
 * it exists. It overwrites and deletes nothing, so an interrupted run can simply be repeated. */
#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backup/format/archive.h"
#include "base/json.h"
#include "base/number.h"
#include "base/plural.h"
#include "client/cli/backup/restore_destination.h"
#include "client/cli/backup/restored_keys.h"
#include "client/cli/backup/server_tool.h"
#include "client/cli/transfer/import_eviction.h"
#include "client/cli/transfer/import_file.h"
#include "client/cli/transfer/import_limits.h"
#include "os/clock.h"

enum { WAIT_DEFAULT_S = 60, WAIT_MAX_S = 86400, TIME_TEXT_SIZE = 64 };

struct undo {
    struct cli *cli;
    const struct arguments *arguments;
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    uint64_t wait_s;
    uint64_t marker;
    int64_t marker_ms; /* this host's time at the marker, from which the keys' TTLs count */
    char cleared_at[TIME_TEXT_SIZE];
    struct restored_keys keys;
    uint64_t n_keys;
};

static int parse_options(struct undo *undo) {
    const char *wait = argument_option(undo->arguments, "wait");
    const char *at = argument_option(undo->arguments, "at");
    if (wait != NULL && !number_parse_range(slice_of(wait), 1, WAIT_MAX_S, &undo->wait_s)) {
        return cli_fail(undo->cli, EXIT_USAGE, "--wait must be 1 to %d seconds, not '%s'",
                        WAIT_MAX_S, wait);
    }
    return at == NULL || at[0] != '\0' ? EXIT_OK
                                       : cli_fail(undo->cli, EXIT_USAGE, "--at requires a time");
}

/* Deleting a missing key changes nothing, but is logged: see node/offline/clear_search.h. */
static int log_marker(struct undo *undo) {
    struct buffer key = {0};
    if (getentropy(&undo->marker, sizeof undo->marker) != 0) {
        return cli_fail(undo->cli, EXIT_LOCAL_ERROR, "cannot get random bytes: %s",
                        strerror(errno));
    }
    undo->marker &= INT64_MAX;
    undo->marker_ms = (int64_t)clock_wall_ms();
    buffer_append(&key, ENTRIES_INTERNAL_PREFIX, sizeof ENTRIES_INTERNAL_PREFIX - 1);
    buffer_printf(&key, ARCHIVE_MARKER_FORMAT, undo->marker);
    const ikv_bytes words[] = {ikv_text("DEL"), ikv_bytes_of(key.data, key.size)};
    int code = cli_call(undo->cli, 2, words, NULL);
    buffer_free(&key);
    return code;
}

static int run_search(struct undo *undo, const char *at) {
    const struct arguments *arguments = undo->arguments;
    struct buffer request = {0};
    pid_t child = -1;
    buffer_printf(&request, "%" PRIu64 ",%" PRIu64 ",%s", undo->marker, undo->wait_s,
                  at != NULL ? at : "");
    char *words[] = {NULL,          "restore",           arguments->words[0],
                     "--project",   arguments->words[1], "--own-history",
                     undo->history, "--undo-clear",      (char *)request.data,
                     NULL};
    int code = server_tool_start(undo->cli, arguments, words, undo->keys.file, &child);
    buffer_free(&request);
    return code == EXIT_OK ? server_tool_wait(child) : code;
}

static void report(struct cli *cli, const char *name, uint64_t n_keys, uint64_t n_kept) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, name, n_keys);
        json_put_unsigned(&cli->out, "kept", n_kept);
        cli_json_close(cli);
        return;
    }
    cli_print(cli, "%s: %s\n", name, COUNTED(n_keys, "key"));
    if (n_kept > 0) {
        cli_print(cli, "kept: %s that already existed\n", COUNTED(n_kept, "key"));
    }
}

static int merge_keys(const struct undo *undo, struct import_file *file) {
    struct importer *importer = &file->importer;
    int code = EXIT_OK;
    importer->ttl_origin_ms = undo->marker_ms;
    importer->loader.keeps_existing = true;
    while (code == EXIT_OK && !importer->is_done) {
        code = import_file_step(file);
    }
    int cleaned = loader_clean_up(&importer->loader);
    code = code == EXIT_OK ? cleaned : code;
    file->state.done = file->state.total;
    progress_end(&file->progress, &file->state, code != EXIT_OK);
    uint64_t n_restored = importer->n_keys - importer->loader.n_kept;
    if (code == EXIT_OK) {
        report(undo->cli, "restored", n_restored, importer->loader.n_kept);
    } else {
        cli_note(undo->cli,
                 "invoke-kv: %s %s restored; run the command again to restore the others",
                 COUNTED(n_restored, "key"), plural(n_restored, "was", "were"));
    }
    int counted = import_file_count_evictions(file);
    int evicted = import_eviction_report(undo->cli, &file->evictions, false);
    return code != EXIT_OK ? code : counted != EXIT_OK ? counted : evicted;
}

static int store_keys(const struct undo *undo) {
    char *words[] = {"-"};
    const struct arguments arguments = {.words = words, .n_words = 1};
    struct import_file file;
    int code = restored_keys_to_stdin(undo->cli, &undo->keys);
    if (code != EXIT_OK) {
        return code;
    }
    cli_catch_signals();
    code = import_file_open(&file, undo->cli, &arguments, &(struct import_mode){0});
    file.name = "the restored keys";
    code = code == EXIT_OK ? merge_keys(undo, &file) : code;
    import_file_close(&file);
    return code;
}

/* A project with an eviction policy would make room by deleting the writes since the clear. The
 * file's size only approximates what the keys are charged, so the estimate is generous. */
static int check_space(const struct undo *undo) {
    enum { SIZE_FACTOR = 2, BYTES_PER_KEY = 64 };
    struct import_limits limits = {.cli = undo->cli};
    struct project_space space;
    struct stat file;
    int code = import_limits_get_space(&limits, undo->cli->project, &space);
    if (code != EXIT_OK || undo->n_keys == 0 || space.evicting_databases == 0) {
        return code;
    }
    if (fstat(undo->keys.file, &file) != 0) {
        return cli_fail(undo->cli, EXIT_LOCAL_ERROR, "cannot measure the restored keys: %s",
                        strerror(errno));
    }
    uint64_t needed =
        space.used_bytes + SIZE_FACTOR * (uint64_t)file.st_size + BYTES_PER_KEY * undo->n_keys;
    return needed <= space.quota_bytes
               ? EXIT_OK
               : cli_fail(undo->cli, EXIT_REFUSED,
                          "the restored keys could evict later writes, so nothing was restored: "
                          "raise the project's quota to %" PRIu64 " bytes first",
                          needed);
}

/* Fetches the keys to restore as of now. `at` selects the clear, and may be NULL. */
static int fetch_keys(struct undo *undo, const char *at) {
    struct cli *cli = undo->cli;
    struct restored_keys *keys = &undo->keys;
    restored_keys_close(keys);
    int code = restored_keys_open(cli, keys);
    code = code == EXIT_OK ? log_marker(undo) : code;
    code = code == EXIT_OK ? run_search(undo, at) : code;
    if (code == EXIT_OK) {
        code = restored_keys_take_line(cli, keys, undo->cleared_at, sizeof undo->cleared_at);
    }
    code = code == EXIT_OK ? restored_keys_count(cli, keys, &undo->n_keys) : code;
    return code == EXIT_OK ? check_space(undo) : code;
}

/* The answer can take any time, and keys that clients delete meanwhile must not come back. */
static int confirm_and_fetch_again(struct undo *undo) {
    struct cli *cli = undo->cli;
    char confirmed[TIME_TEXT_SIZE];
    int code = cli_confirm(cli, false, "Restore %s into project %s?", COUNTED(undo->n_keys, "key"),
                           undo->arguments->words[1]);
    if (code != EXIT_OK) {
        return code;
    }
    cli_note(cli, "reading the archive again for the changes since the question");
    memcpy(confirmed, undo->cleared_at, sizeof confirmed);
    code = fetch_keys(undo, confirmed);
    return code != EXIT_OK || strcmp(undo->cleared_at, confirmed) == 0
               ? code
               : cli_fail(cli, EXIT_REFUSED,
                          "the clear at %s can no longer be undone, so nothing was restored",
                          confirmed);
}

static int confirm_and_store(struct undo *undo) {
    struct cli *cli = undo->cli;
    uint64_t n_before = 0;
    int code = restore_count_live_keys(cli, true, &n_before);
    if (code != EXIT_OK) {
        return code;
    }
    cli_note(cli, "project %s has %s now, and up to %" PRIu64 " afterwards",
             undo->arguments->words[1], COUNTED(n_before, "key"), n_before + undo->n_keys);
    if (argument_option(undo->arguments, "dry-run") != NULL) {
        report(cli, "restorable", undo->n_keys, 0);
        return EXIT_OK;
    }
    if (undo->n_keys > 0 && argument_option(undo->arguments, "yes") == NULL) {
        code = confirm_and_fetch_again(undo);
    }
    return code == EXIT_OK ? store_keys(undo) : code;
}

int run_project_undo_clear(struct cli *cli, const struct arguments *arguments) {
    struct undo undo = {
        .cli = cli, .arguments = arguments, .wait_s = WAIT_DEFAULT_S, .keys.file = -1};
    int code = parse_options(&undo);
    code = code == EXIT_OK ? restore_open_project(cli, arguments->words[1]) : code;
    /* Without authentication, the marker would create a mistyped project. */
    code = code == EXIT_OK ? restore_count_live_keys(cli, true, &(uint64_t){0}) : code;
    code = code == EXIT_OK ? restore_read_history(cli, undo.history) : code;
    if (code == EXIT_OK && undo.history[0] == '\0') {
        code = cli_fail(cli, EXIT_REFUSED,
                        "this release of the server reports its cluster ID only to an "
                        "administrator: pass --user admin");
    }
    code = code == EXIT_OK ? fetch_keys(&undo, argument_option(arguments, "at")) : code;
    code = code == EXIT_OK ? confirm_and_store(&undo) : code;
    restored_keys_close(&undo.keys);
    return code;
}
