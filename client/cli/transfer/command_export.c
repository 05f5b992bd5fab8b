/* The `export` command: its options, its output file and its messages. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/json.h"
#include "base/mem.h"
#include "client/cli/commands.h"
#include "client/cli/keys/walk.h"
#include "client/cli/progress.h"
#include "client/cli/transfer/cli_runner.h"
#include "formats/transfer/export.h"
#include "os/fs.h"

struct target {
    int file;
    char *path;      /* NULL: standard output */
    char *temporary; /* in the same directory as `path` */
};

struct exporting {
    struct cli *cli;
    struct cli_runner runner;
    struct exporter exporter;
    struct target target;
    struct progress progress;
    struct progress_state state;
};

/* --- the output file -------------------------------------------------------------------------- */

static int open_target(const struct cli *cli, struct target *target, const char *path) {
    target->file = STDOUT_FILENO;
    if (path == NULL || strcmp(path, "-") == 0) {
        return EXIT_OK;
    }
    size_t size = strlen(path) + 32;
    target->path = mem_strdup(path);
    target->temporary = mem_alloc(size);
    snprintf(target->temporary, size, "%s.%ld.partial", path, (long)getpid());
    target->file = open(target->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (target->file < 0) {
        return cli_fail(cli, EXIT_LOCAL, "cannot write %s: %s", target->temporary, strerror(errno));
    }
    return EXIT_OK;
}

/* Returns the default permissions of a new file, which replace the temporary file's 0600. */
static mode_t usual_mode(void) {
    mode_t mask = umask(0);
    umask(mask);
    return 0666 & ~mask;
}

static int finish_target(struct cli *cli, struct target *target) {
    if (target->path == NULL) {
        return EXIT_OK;
    }
    if (fchmod(target->file, usual_mode()) != 0 || fs_sync(target->file) != 0 ||
        fs_rename(target->temporary, target->path) != 0) {
        return cli_fail(cli, EXIT_LOCAL, "cannot write %s: %s", target->path, strerror(errno));
    }
    mem_free(target->temporary);
    target->temporary = NULL;
    return EXIT_OK;
}

static void close_target(struct target *target) {
    if (target->temporary != NULL && target->file >= 0) {
        fs_unlink(target->temporary);
    }
    if (target->file > STDOUT_FILENO) {
        close(target->file);
    }
    mem_free(target->temporary);
    mem_free(target->path);
}

/* --- the entries ------------------------------------------------------------------------------ */

static void update_progress(struct exporting *exporting) {
    exporting->state.count = exporting->exporter.n_keys;
    exporting->state.done = exporting->exporter.n_keys;
    exporting->state.bytes = exporting->exporter.bytes;
    progress_tell(&exporting->progress, &exporting->state);
}

static int write_output(void *data, struct slice bytes) {
    struct exporting *exporting = data;
    update_progress(exporting);
    return fs_write(exporting->target.file, bytes) == 0
               ? EXIT_OK
               : cli_fail(exporting->cli, EXIT_LOCAL, "cannot write the export: %s",
                          strerror(errno));
}

static int fail_entry(void *data, bool is_reply, struct slice message) {
    const struct exporting *exporting = data;
    return cli_fail(exporting->cli, is_reply ? EXIT_REFUSED : EXIT_LOCAL, "%s%.*s",
                    is_reply ? "cannot read a key for the export: " : "", (int)message.size,
                    (const char *)message.data);
}

static int after_batch(void *data) {
    struct exporting *exporting = data;
    update_progress(exporting);
    return cli_interrupted ? cli_fail(exporting->cli, EXIT_INTERRUPTED, "interrupted") : EXIT_OK;
}

static const struct exporter_callbacks callbacks = {write_output, fail_entry, after_batch};

static int add_key(void *exporter, struct slice key) {
    return exporter_add(exporter, key, 0);
}

static int export_keys(struct exporting *exporting, const char *prefix) {
    struct walk walk = {.prefix = slice_of(prefix)};
    int code = EXIT_OK;
    exporter_begin(&exporting->exporter);
    while (code == EXIT_OK && !walk.is_done) {
        code = walk_next(exporting->cli, &walk, add_key, &exporting->exporter);
    }
    walk_free(&walk);
    code = code == EXIT_OK ? exporter_finish(&exporting->exporter) : code;
    return code == EXIT_OK ? finish_target(exporting->cli, &exporting->target) : code;
}

/* The format that each file extension implies. ENTRIES_AUTO marks those that export cannot
 * write. */
static const struct {
    const char *suffix;
    enum entries_form form;
} suffixes[] = {{".jsonl", ENTRIES_LINES}, {".ndjson", ENTRIES_LINES}, {".csv", ENTRIES_TABLE},
                {".tsv", ENTRIES_AUTO},    {".sql", ENTRIES_AUTO},     {".xls", ENTRIES_AUTO},
                {".xlsx", ENTRIES_AUTO},   {".ods", ENTRIES_AUTO},     {".xml", ENTRIES_AUTO},
                {".yaml", ENTRIES_AUTO},   {".yml", ENTRIES_AUTO},     {".gz", ENTRIES_AUTO},
                {".zst", ENTRIES_AUTO},    {".zip", ENTRIES_AUTO}};

static int form_of_name(const struct cli *cli, const char *path, enum entries_form *form) {
    size_t size = strlen(path);
    *form = ENTRIES_OBJECT;
    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        size_t suffix = strlen(suffixes[i].suffix);
        if (size >= suffix && strcasecmp(path + size - suffix, suffixes[i].suffix) == 0) {
            *form = suffixes[i].form;
        }
    }
    return *form != ENTRIES_AUTO
               ? EXIT_OK
               : cli_fail(
                     cli, EXIT_USAGE,
                     "%s: unsupported file extension; use .json, .jsonl or .csv, or pass --format",
                     path);
}

static int choose_form(const struct cli *cli, const struct arguments *arguments,
                       enum entries_form *form) {
    const char *path = arguments->n_words > 0 ? arguments->words[0] : "-";
    const char *text = argument_option(arguments, "format");
    if (text == NULL) {
        return form_of_name(cli, path, form);
    }
    *form = strcmp(text, "lines") == 0 ? ENTRIES_LINES
            : strcmp(text, "csv") == 0 ? ENTRIES_TABLE
                                       : ENTRIES_OBJECT;
    return *form != ENTRIES_OBJECT || strcmp(text, "object") == 0
               ? EXIT_OK
               : cli_fail(cli, EXIT_USAGE, "--format must be object, lines or csv, not '%s'", text);
}

static void report(struct exporting *exporting, const char *path) {
    struct cli *cli = exporting->cli;
    if (exporting->exporter.n_dropped_expiries > 0) {
        cli_note(cli,
                 "invoke-kv: %llu keys have an expiry, which this format cannot store; --format "
                 "lines keeps it",
                 (unsigned long long)exporting->exporter.n_dropped_expiries);
    }
    if (cli->json && exporting->target.path != NULL) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "file", path);
        json_put_unsigned(&cli->out, "exported", exporting->state.count);
        json_put_unsigned(&cli->out, "bytes", exporting->state.bytes);
        json_put_unsigned(&cli->out, "expiries_left_out", exporting->exporter.n_dropped_expiries);
        cli_json_close(cli);
    }
}

/* Estimates the number of keys for the progress bar. Returns 0 with a prefix or on failure. */
static uint64_t count_keys(struct cli *cli, const char *prefix) {
    enum { TIMEOUT_MS = 500 }; /* This request needs a leader, and an eventual export does not. */
    ikv_usage usage;
    bool known = *prefix == '\0' && ikv_get_usage(cli->project, TIMEOUT_MS, &usage) == IKV_OK;
    return known ? usage.keys : 0;
}

/* Puts the export in the audit log. Servers of earlier releases lack the command. */
static int announce(struct cli *cli) {
    const ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("BEGIN-EXPORT")};
    ikv_reply *reply = NULL;
    int error = ikv_command(cli->project, 2, words, 0, &reply);
    bool has_failed = error != IKV_OK && cli_reason(reply) != REASON_UNKNOWN_SUBCOMMAND &&
                      cli_reason(reply) != REASON_NO_PROJECT_COMMAND;
    int code = has_failed ? cli_fail_reply(cli, error, reply, NULL) : EXIT_OK;
    ikv_reply_free(reply);
    return code;
}

int run_export(struct cli *cli, const struct arguments *arguments) {
    const char *path = arguments->n_words > 0 ? arguments->words[0] : NULL;
    const char *prefix = argument_option(arguments, "prefix");
    struct exporting *exporting = mem_zalloc(1, sizeof *exporting);
    exporting->cli = cli;
    cli_runner_init(&exporting->runner, cli, true);
    exporting->runner.context = "cannot read the keys to export";
    exporting->exporter = (struct exporter){
        .runner = &exporting->runner.base, .callbacks = &callbacks, .data = exporting};
    prefix = prefix != NULL ? prefix : "";
    int code = choose_form(cli, arguments, &exporting->exporter.form);
    if (code == EXIT_OK) {
        code = progress_start(&exporting->progress, cli, argument_option(arguments, "progress"),
                              "exported", "keys");
    }
    if (code == EXIT_OK) {
        cli_catch_signals();
        code = open_target(cli, &exporting->target, path);
    }
    code = code == EXIT_OK ? announce(cli) : code;
    if (code == EXIT_OK) {
        exporting->state.total = count_keys(cli, prefix);
        code = export_keys(exporting, prefix);
        progress_end(&exporting->progress, &exporting->state, code != EXIT_OK);
    }
    if (code == EXIT_OK) {
        report(exporting, path);
    }
    close_target(&exporting->target);
    exporter_free(&exporting->exporter);
    cli_runner_free(&exporting->runner);
    mem_free(exporting);
    return code;
}
