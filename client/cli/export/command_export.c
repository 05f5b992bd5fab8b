/* The `export` command: its options, its output file and its messages. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/json.h"
#include "base/mem.h"
#include "base/plural.h"
#include "client/cli/commands.h"
#include "client/cli/export/resp_file.h"
#include "client/cli/export/snapshot.h"
#include "client/cli/keys/walk.h"
#include "client/cli/progress.h"
#include "client/cli/transfer/cli_runner.h"
#include "formats/transfer/export.h"
#include "os/fs.h"

struct target {
    int file;
    char *path;      /* NULL: standard output */
    char *temporary; /* in the same directory as `path`; NULL for a pipe or a device */
};

struct export_job {
    struct cli *cli;
    struct cli_runner runner;
    struct exporter exporter;
    struct resp_file resp;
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
    struct stat existing;
    if (stat(path, &existing) == 0 && (S_ISFIFO(existing.st_mode) || S_ISCHR(existing.st_mode))) {
        /* A rename would replace the pipe or the device itself. */
        target->file = open(path, O_WRONLY | O_NOCTTY | O_CLOEXEC);
    } else {
        target->temporary = mem_alloc(size);
        snprintf(target->temporary, size, "%s.%ld.partial", path, (long)getpid());
        target->file = open(target->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    }
    if (target->file < 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot write %s: %s",
                        target->temporary != NULL ? target->temporary : path, strerror(errno));
    }
    return EXIT_OK;
}

/* Returns the permissions that replace the temporary file's 0600. They are the default ones, but
 * no wider than those of an existing file. */
static mode_t final_file_mode(const char *path) {
    struct stat existing;
    mode_t mask = umask(0);
    umask(mask);
    return 0666 & ~mask & (stat(path, &existing) == 0 ? existing.st_mode : 0666);
}

static int finish_target(struct cli *cli, struct target *target) {
    if (target->temporary == NULL) {
        return EXIT_OK;
    }
    if (fchmod(target->file, final_file_mode(target->path)) != 0 || fs_sync(target->file) != 0 ||
        fs_rename(target->temporary, target->path) != 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot write %s: %s", target->path,
                        strerror(errno));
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

static void update_progress(struct export_job *export_job) {
    export_job->state.count = export_job->exporter.n_keys;
    export_job->state.done = export_job->exporter.n_keys;
    export_job->state.bytes = export_job->exporter.bytes;
    progress_update(&export_job->progress, &export_job->state);
}

static int write_output(void *data, struct slice bytes) {
    struct export_job *export_job = data;
    update_progress(export_job);
    return fs_write(export_job->target.file, bytes) == 0
               ? EXIT_OK
               : cli_fail(export_job->cli, EXIT_LOCAL_ERROR, "cannot write the export: %s",
                          strerror(errno));
}

static int fail_entry(void *data, bool is_reply, struct slice message) {
    const struct export_job *export_job = data;
    return cli_fail(export_job->cli, is_reply ? EXIT_REFUSED : EXIT_LOCAL_ERROR, "%s%.*s",
                    is_reply ? "cannot read a key for the export: " : "", (int)message.size,
                    (const char *)message.data);
}

static int after_batch(void *data) {
    struct export_job *export_job = data;
    update_progress(export_job);
    return cli_interrupted ? cli_fail(export_job->cli, EXIT_INTERRUPTED, "interrupted") : EXIT_OK;
}

static int encode_resp(void *data, const struct entry *entry) {
    struct export_job *export_job = data;
    return resp_file_add(&export_job->resp, entry);
}

static const struct exporter_callbacks callbacks = {write_output, fail_entry, after_batch, NULL};
static const struct exporter_callbacks resp_callbacks = {write_output, fail_entry, after_batch,
                                                         encode_resp};

static int add_key(void *exporter, struct slice key) {
    return exporter_add(exporter, key, 0);
}

static int export_database(struct export_job *export_job, const char *prefix, unsigned database) {
    struct walk walk = {.prefix = slice_of(prefix), .database = database};
    int code = EXIT_OK;
    export_job->runner.base.database = database;
    while (code == EXIT_OK && !walk.is_done) {
        code = walk_next(export_job->cli, &walk, add_key, &export_job->exporter);
    }
    walk_free(&walk);
    return code == EXIT_OK ? exporter_flush(&export_job->exporter) : code;
}

/* The format that each file extension implies. ENTRIES_AUTO marks those that export cannot
 * write. */
static const struct {
    const char *suffix;
    enum entries_format format;
} suffixes[] = {{".jsonl", ENTRIES_LINES}, {".ndjson", ENTRIES_LINES}, {".csv", ENTRIES_TABLE},
                {".tsv", ENTRIES_AUTO},    {".sql", ENTRIES_AUTO},     {".xls", ENTRIES_AUTO},
                {".xlsx", ENTRIES_AUTO},   {".ods", ENTRIES_AUTO},     {".xml", ENTRIES_AUTO},
                {".yaml", ENTRIES_AUTO},   {".yml", ENTRIES_AUTO},     {".gz", ENTRIES_AUTO},
                {".zst", ENTRIES_AUTO},    {".zip", ENTRIES_AUTO}};

static int format_of_path(const struct cli *cli, const char *path, enum entries_format *format) {
    size_t size = strlen(path);
    *format = ENTRIES_OBJECT;
    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        size_t suffix = strlen(suffixes[i].suffix);
        if (size >= suffix && strcasecmp(path + size - suffix, suffixes[i].suffix) == 0) {
            *format = suffixes[i].format;
        }
    }
    return *format != ENTRIES_AUTO
               ? EXIT_OK
               : cli_fail(
                     cli, EXIT_USAGE,
                     "%s: unsupported file extension; use .json, .jsonl or .csv, or pass --format",
                     path);
}

static int choose_format(const struct cli *cli, const struct arguments *arguments,
                         struct exporter *exporter) {
    enum entries_format *format = &exporter->format;
    const char *path = arguments->n_words > 0 ? arguments->words[0] : "-";
    const char *text = argument_option(arguments, "format");
    const char *extension = strrchr(path, '.');
    if (text != NULL ? strcmp(text, "resp") == 0
                     : extension != NULL && strcasecmp(extension, ".resp") == 0) {
        exporter->callbacks = &resp_callbacks;
        return EXIT_OK;
    }
    if (text == NULL) {
        return format_of_path(cli, path, format);
    }
    *format = strcmp(text, "lines") == 0 ? ENTRIES_LINES
              : strcmp(text, "csv") == 0 ? ENTRIES_TABLE
                                         : ENTRIES_OBJECT;
    return *format != ENTRIES_OBJECT || strcmp(text, "object") == 0
               ? EXIT_OK
               : cli_fail(cli, EXIT_USAGE, "--format must be object, lines, csv or resp, not '%s'",
                          text);
}

static void report(struct export_job *export_job, const char *path) {
    struct cli *cli = export_job->cli;
    if (export_job->exporter.n_dropped_expiries > 0) {
        cli_note(cli,
                 "invoke-kv: %s %s an expiry, which this format cannot store; --format "
                 "lines keeps it",
                 COUNTED(export_job->exporter.n_dropped_expiries, "key"),
                 plural(export_job->exporter.n_dropped_expiries, "has", "have"));
    }
    if (export_job->exporter.n_torn > 0) {
        cli_note(cli, "invoke-kv: %s changed while being read, and %s marked as torn",
                 COUNTED(export_job->exporter.n_torn, "collection"),
                 plural(export_job->exporter.n_torn, "is", "are"));
    }
    if (cli->json && export_job->target.path != NULL) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "file", path);
        json_put_unsigned(&cli->out, "exported", export_job->state.count);
        json_put_unsigned(&cli->out, "bytes", export_job->state.bytes);
        json_put_unsigned(&cli->out, "expiries_left_out", export_job->exporter.n_dropped_expiries);
        if (export_job->exporter.allows_torn) {
            json_put_unsigned(&cli->out, "torn", export_job->exporter.n_torn);
        }
        cli_json_close(cli);
    }
}

/* Estimates the number of keys for the progress bar. Returns 0 with a prefix or on failure. */
static uint64_t count_keys(struct cli *cli, const char *prefix) {
    enum { TIMEOUT_MS = 500 }; /* This request needs a leader, and an eventual export does not. */
    ikv_usage usage;
    bool known = *prefix == '\0' && !cli->has_database &&
                 ikv_get_usage(cli->project, TIMEOUT_MS, &usage) == IKV_OK;
    return known ? usage.keys : 0;
}

static int audit_export(struct cli *cli) {
    ikv_reply *reply = NULL;
    int code = cli_call_if_known(cli, "BEGIN-EXPORT", &reply);
    ikv_reply_free(reply);
    return code;
}

static int export_live_keys(struct export_job *export_job, const char *prefix) {
    struct cli *cli = export_job->cli;
    unsigned databases = 0;
    int code = audit_export(cli);
    export_job->state.total = code == EXIT_OK ? count_keys(cli, prefix) : 0;
    code = code == EXIT_OK ? export_database(export_job, prefix, 0) : code;
    code = code == EXIT_OK && !cli->has_database ? walk_find_databases(cli, &databases) : code;
    for (unsigned database = 1; database < LIMIT_DATABASES && code == EXIT_OK; database++) {
        code = (databases >> database & 1) != 0 ? export_database(export_job, prefix, database)
                                                : EXIT_OK;
    }
    return code;
}

static int export_keys(struct export_job *export_job, const struct arguments *arguments) {
    const char *prefix = argument_option(arguments, "prefix");
    exporter_begin(&export_job->exporter);
    int code = argument_option(arguments, "consistent") != NULL
                   ? snapshot_export(export_job->cli, arguments, &export_job->exporter)
                   : export_live_keys(export_job, prefix != NULL ? prefix : "");
    code = code == EXIT_OK ? exporter_finish(&export_job->exporter) : code;
    return code == EXIT_OK ? finish_target(export_job->cli, &export_job->target) : code;
}

int run_export(struct cli *cli, const struct arguments *arguments) {
    const char *path = arguments->n_words > 0 ? arguments->words[0] : NULL;
    struct export_job *export_job = mem_zalloc(1, sizeof *export_job);
    export_job->cli = cli;
    cli_runner_init(&export_job->runner, cli, true);
    export_job->runner.context = "cannot read the keys to export";
    export_job->exporter =
        (struct exporter){.runner = &export_job->runner.base,
                          .callbacks = &callbacks,
                          .data = export_job,
                          .allows_torn = argument_option(arguments, "allow-torn") != NULL};
    export_job->resp = (struct resp_file){.cli = cli, .exporter = &export_job->exporter};
    int code = choose_format(cli, arguments, &export_job->exporter);
    if (code == EXIT_OK) {
        code = progress_start(&export_job->progress, cli, argument_option(arguments, "progress"),
                              "exported", "key");
    }
    if (code == EXIT_OK) {
        cli_catch_signals();
        code = open_target(cli, &export_job->target, path);
    }
    if (code == EXIT_OK) {
        code = export_keys(export_job, arguments);
        progress_end(&export_job->progress, &export_job->state, code != EXIT_OK);
    }
    if (code == EXIT_OK) {
        report(export_job, path);
    }
    close_target(&export_job->target);
    resp_file_free(&export_job->resp);
    exporter_free(&export_job->exporter);
    cli_runner_free(&export_job->runner);
    mem_free(export_job);
    return code;
}
