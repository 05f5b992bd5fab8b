/* The `export` command reads keys in batches. Each key's value and TTL are read atomically. */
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
#include "formats/entries.h"
#include "os/fs.h"

enum { BATCH_KEYS = 200, FLUSH_SIZE = 1024 * 1024 };

/* The server limits a transaction's reply to 60 MiB, which holds a batch of typical values. Values
 * that do not fit are read one at a time. */

struct target {
    int file;
    char *path;      /* NULL: standard output */
    char *temporary; /* in the same directory as `path` */
    struct buffer out;
};

struct exporting {
    struct cli *cli;
    enum entries_form form;
    struct target target;
    struct buffer keys[BATCH_KEYS];
    size_t n_keys;
    struct progress progress;
    struct progress_state state;
    uint64_t n_dropped_expiries;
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

static int flush_target(struct cli *cli, struct target *target) {
    if (fs_write(target->file, buffer_slice(&target->out)) != 0) {
        return cli_fail(cli, EXIT_LOCAL, "cannot write the export: %s", strerror(errno));
    }
    target->out.size = 0;
    return EXIT_OK;
}

/* Returns the default permissions of a new file, which replace the temporary file's 0600. */
static mode_t usual_mode(void) {
    mode_t mask = umask(0);
    umask(mask);
    return 0666 & ~mask;
}

static int finish_target(struct cli *cli, struct target *target) {
    int code = flush_target(cli, target);
    if (code != EXIT_OK || target->path == NULL) {
        return code;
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
    buffer_free(&target->out);
}

/* --- the entries ------------------------------------------------------------------------------ */

static int write_entry(struct exporting *exporting, const struct buffer *key,
                       const ikv_value *value, const ikv_value *ttl) {
    struct cli *cli = exporting->cli;
    struct error error = {0};
    if (value->type == IKV_NIL || (ttl->type == IKV_INTEGER && ttl->integer == 0)) {
        return EXIT_OK; /* The key was deleted or has expired. In a file, a TTL of 0 means none. */
    }
    if (value->type != IKV_STRING || ttl->type != IKV_INTEGER) {
        struct slice text = cli_slice(value->type != IKV_STRING ? value : ttl);
        return cli_fail(cli, EXIT_REFUSED, "cannot read a key for the export: %.*s", (int)text.size,
                        (const char *)text.data);
    }
    struct entry entry = {.key = buffer_slice(key),
                          .value = cli_slice(value),
                          .ttl_ms = ttl->integer > 0 ? ttl->integer : 0};
    bool is_first = exporting->state.count == 0;
    if (entries_write(&exporting->target.out, exporting->form, &entry, is_first, &error) !=
        ERROR_NONE) {
        return cli_fail(cli, EXIT_LOCAL, "%s", error.message);
    }
    exporting->n_dropped_expiries += exporting->form == ENTRIES_OBJECT && entry.ttl_ms > 0;
    exporting->state.count++;
    exporting->state.done++;
    exporting->state.bytes += entry.key.size + entry.value.size;
    progress_tell(&exporting->progress, &exporting->state);
    return exporting->target.out.size < FLUSH_SIZE ? EXIT_OK
                                                   : flush_target(cli, &exporting->target);
}

/* Reads the values and TTLs of `n` keys in one transaction. */
static int read_keys(struct exporting *exporting, const struct buffer *keys, size_t n,
                     ikv_reply **reply) {
    struct cli *cli = exporting->cli;
    ikv_transaction *transaction = ikv_transaction_new(cli->project);
    int error = transaction != NULL ? IKV_OK : IKV_ERR_NOMEM;
    *reply = NULL;
    for (size_t i = 0; i < n && error == IKV_OK; i++) {
        ikv_bytes key = ikv_bytes_of(keys[i].data, keys[i].size);
        ikv_bytes get[] = {ikv_text("GET"), key};
        ikv_bytes pttl[] = {ikv_text("PTTL"), key};
        error = ikv_transaction_add(transaction, 2, get);
        error = error == IKV_OK ? ikv_transaction_add(transaction, 2, pttl) : error;
    }
    if (error == IKV_OK) {
        ikv_transaction_allow_stale(transaction);
        error = ikv_transaction_run(transaction, 0, reply);
    }
    ikv_transaction_free(transaction);
    if (error != IKV_OK) {
        return cli_fail_reply(cli, error, *reply, "cannot read the keys to export");
    }
    const ikv_value *value = ikv_reply_value(*reply);
    return value->type == IKV_ARRAY && value->size == 2 * n
               ? EXIT_OK
               : cli_fail(cli, EXIT_UNREACHABLE,
                          "export failed: the server sent an unexpected reply while reading keys");
}

static int export_one(struct exporting *exporting, const struct buffer *key) {
    ikv_reply *reply;
    int code = read_keys(exporting, key, 1, &reply);
    if (code == EXIT_OK) {
        const ikv_value *elements = ikv_reply_value(reply)->elements;
        code = write_entry(exporting, key, &elements[0], &elements[1]);
    }
    ikv_reply_free(reply);
    return code;
}

static int export_batch(struct exporting *exporting) {
    ikv_reply *reply = NULL;
    size_t n = exporting->n_keys;
    exporting->n_keys = 0;
    if (n == 0) {
        return EXIT_OK;
    }
    int code = read_keys(exporting, exporting->keys, n, &reply);
    for (size_t i = 0; i < n && code == EXIT_OK; i++) {
        const ikv_value *pair = &ikv_reply_value(reply)->elements[2 * i];
        bool found_no_room = pair[0].type == IKV_ERROR || pair[1].type == IKV_ERROR;
        code = found_no_room ? export_one(exporting, &exporting->keys[i])
                             : write_entry(exporting, &exporting->keys[i], &pair[0], &pair[1]);
    }
    ikv_reply_free(reply);
    if (code == EXIT_OK && cli_interrupted) {
        code = cli_fail(exporting->cli, EXIT_INTERRUPTED, "interrupted");
    }
    return code;
}

static int note_key(void *data, struct slice key) {
    if (entries_is_internal_key(key)) {
        return EXIT_OK;
    }
    struct exporting *exporting = data;
    struct buffer *slot = &exporting->keys[exporting->n_keys++];
    buffer_assign(slot, key);
    return exporting->n_keys < BATCH_KEYS ? EXIT_OK : export_batch(exporting);
}

static int export_keys(struct exporting *exporting, const char *prefix) {
    struct walk walk = {.prefix = slice_of(prefix)};
    struct buffer *out = &exporting->target.out;
    int code = EXIT_OK;
    entries_write_header(out, exporting->form);
    while (code == EXIT_OK && !walk.is_done) {
        code = walk_next(exporting->cli, &walk, note_key, exporting);
    }
    walk_free(&walk);
    code = code == EXIT_OK ? export_batch(exporting) : code;
    if (code == EXIT_OK) {
        entries_write_end(out, exporting->form, exporting->state.count);
        code = finish_target(exporting->cli, &exporting->target);
    }
    return code;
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
    if (exporting->n_dropped_expiries > 0) {
        cli_note(cli,
                 "invoke-kv: %llu keys have an expiry, which this format cannot store; --format "
                 "lines keeps it",
                 (unsigned long long)exporting->n_dropped_expiries);
    }
    if (cli->json && exporting->target.path != NULL) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "file", path);
        json_put_unsigned(&cli->out, "exported", exporting->state.count);
        json_put_unsigned(&cli->out, "bytes", exporting->state.bytes);
        json_put_unsigned(&cli->out, "expiries_left_out", exporting->n_dropped_expiries);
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
    prefix = prefix != NULL ? prefix : "";
    int code = choose_form(cli, arguments, &exporting->form);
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
    for (size_t i = 0; i < BATCH_KEYS; i++) {
        buffer_free(&exporting->keys[i]);
    }
    mem_free(exporting);
    return code;
}
