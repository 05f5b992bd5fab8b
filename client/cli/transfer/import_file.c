#include "client/cli/transfer/import_file.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/json.h"
#include "base/number.h"
#include "base/plural.h"
#include "base/search.h"
#include "client/cli/read_file.h"

enum {
    /* A shared table interleaves its projects, and a transaction is limited to one project. The
     * queue then holds this many batches, so that each transaction still carries many keys. */
    QUEUE_BATCHES = 64,
    PROJECTS_MAX = 250000,
    CHECKED_KEYS_MAX = 10 * 1000 * 1000, /* Their hashes take 192 MiB. */
    SEEN_KEYS_BYTES = 32 * 1024 * 1024
};

struct destination {
    struct import_target target; /* must be first */
    char *name;
    bool has_usage;
    bool is_new;
};

/* --- refused rows ----------------------------------------------------------------------------- */

/* Returns 0 if the import continues after a refused row, and otherwise `code`. */
static int count_refused(struct import_file *file, int code) {
    if (!file->importer.is_dry && !file->skips_refused) {
        return code;
    }
    if (file->n_refused++ == 0) {
        file->refused_code = code;
    }
    return EXIT_OK;
}

__attribute__((format(printf, 4, 5))) static int
refuse_row(struct import_file *file, int code, uint64_t line, const char *format, ...) {
    char reason[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    return count_refused(
        file, cli_fail(file->cli, code, "%s: line %" PRIu64 ": %s", file->name, line, reason));
}

/* Reports an error of the parser. Returns 0 if reading continues. */
static int report_parse_error(struct import_file *file, struct slice message) {
    enum resume resume = file->importer.entries.window.resume;
    if (cli_interrupted) {
        return cli_fail(file->cli, EXIT_INTERRUPTED, "interrupted");
    }
    int code = cli_fail(file->cli, EXIT_LOCAL_ERROR, "%s: %.*s", file->name, (int)message.size,
                        (const char *)message.data);
    if (resume == RESUME_NEXT_ENTRY ||
        (resume == RESUME_NEXT_LINE && file->importer.is_dry && !file->skips_refused)) {
        return count_refused(file, code);
    }
    if (file->importer.is_dry && !file->cli->json) {
        cli_note(file->cli,
                 "the check is incomplete, because the file cannot be parsed after this error");
    }
    return code;
}

static int report_refusal(void *data, enum import_refusal cause, uint64_t line,
                          struct slice message) {
    struct import_file *file = data;
    const struct destination *project = file->batch_project;
    if (cause == IMPORT_SYNTAX) {
        return report_parse_error(file, message);
    }
    if (cause == IMPORT_NOT_KEYV) {
        return refuse_row(file, EXIT_LOCAL_ERROR, line,
                          "the value is not Keyv's JSON, or contains a Buffer or a BigInt; "
                          "--keyv projects stores it unchanged");
    }
    if (cause == IMPORT_CONFLICT) {
        return refuse_row(file, EXIT_LOCAL_ERROR, line, "%.*s", (int)message.size,
                          (const char *)message.data);
    }
    if (cause == IMPORT_QUOTA) {
        return refuse_row(file, EXIT_REFUSED, line, "project %s would exceed its quota of %s%s",
                          project->name, COUNTED(project->target.space.quota_bytes, "byte"),
                          project->is_new ? " (default_quota); create it with a larger quota first"
                                          : "");
    }
    if (cause == IMPORT_TRIAL_WRITE_FAILED) {
        return refuse_row(file, EXIT_REFUSED, line, "%.*s; nothing was changed", (int)message.size,
                          (const char *)message.data);
    }
    if (file->importer.is_staged) {
        const char *advice =
            slice_has_prefix(message, "QUOTA") ? ". Raise the quota: invoke-kv project quota" : "";
        return line > 0 ? refuse_row(file, EXIT_REFUSED, line, "%.*s; nothing was changed%s",
                                     (int)message.size, (const char *)message.data, advice)
                        : cli_fail(file->cli, EXIT_REFUSED, "%.*s; nothing was changed%s",
                                   (int)message.size, (const char *)message.data, advice);
    }
    if (file->importer.replaces) {
        return cli_fail(file->cli, EXIT_REFUSED,
                        "the project was cleared, but part of the file was refused because the "
                        "quota or limits changed during the import: %.*s",
                        (int)message.size, (const char *)message.data);
    }
    return refuse_row(file, EXIT_REFUSED, line, "%.*s", (int)message.size,
                      (const char *)message.data);
}

/* --- projects and batches --------------------------------------------------------------------- */

static int select_namespace(void *data, const struct entry *entry, bool *is_valid) {
    struct import_file *file = data;
    if (!file->has_all_projects) {
        return EXIT_OK;
    }
    struct slice name = keyv_namespace(entry);
    ikv_project *project = NULL;
    buffer_assign(&file->namespace, name);
    buffer_put_u8(&file->namespace, '\0');
    file->importer.keyv_converter.project = (const char *)file->namespace.data;
    *is_valid = strlen(file->importer.keyv_converter.project) == name.size &&
                ikv_project_open(file->cli->client, file->importer.keyv_converter.project, NULL,
                                 IKV_LINEARIZABLE, 0, &project) != IKV_ERR_INVALID;
    ikv_project_close(project);
    return *is_valid ? EXIT_OK
                     : refuse_row(file, EXIT_LOCAL_ERROR, entry->line,
                                  "the key has no namespace that is a valid project name (1 to 128 "
                                  "characters, no control characters)");
}

static int check_sizes(struct import_file *file, const struct entry *entry, bool *fits) {
    *fits = entry->key.size > 0;
    if (!*fits) {
        return refuse_row(file, EXIT_LOCAL_ERROR, entry->line,
                          "the key is empty after its namespace is removed");
    }
    if (!file->importer.is_dry && !file->skips_refused) {
        return EXIT_OK; /* the server's own error ends the import */
    }
    int code = import_limits_check_value(&file->limits, entry_largest_value(entry), fits);
    return code != EXIT_OK || *fits
               ? code
               : refuse_row(file, EXIT_REFUSED, entry->line,
                            "the value has %zu bytes, which exceeds the server's max_value",
                            entry_largest_value(entry));
}

/* Adds the project if it is new. Returns NULL if there are too many. */
static struct import_target *find_target(struct import_file *file, const char *name) {
    size_t count = file->n_projects;
    size_t low = 0;
    LOWER_BOUND(low, count, i, strcmp(file->projects[i]->name, name) < 0);
    if (low < count && strcmp(file->projects[low]->name, name) == 0) {
        return &file->projects[low]->target;
    }
    if (count == PROJECTS_MAX) {
        return NULL;
    }
    struct destination *project = mem_alloc(sizeof *project);
    *project = (struct destination){.target = {.id = file->n_projects++, .name_size = strlen(name)},
                                    .name = mem_strdup(name)};
    memmove(file->projects + low + 1, file->projects + low,
            (count - low) * sizeof(struct destination *));
    file->projects[low] = project;
    return &project->target;
}

static int admit_entry(void *data, const struct entry *entry, struct import_target **target) {
    struct import_file *file = data;
    if (file->mode.selects != NULL && !file->mode.selects(file->mode.data, entry)) {
        return EXIT_OK;
    }
    bool fits;
    int code = check_sizes(file, entry, &fits);
    if (code != EXIT_OK || !fits) {
        return code;
    }
    *target = find_target(file, file->importer.keyv_converter.project);
    return *target != NULL ? EXIT_OK
                           : cli_fail(file->cli, EXIT_LOCAL_ERROR,
                                      "%s: line %" PRIu64 ": the file has more than %d namespaces; "
                                      "split it into smaller files and import each",
                                      file->name, entry->line, PROJECTS_MAX);
}

static int read_space(void *data, struct project_space *space) {
    struct import_file *file = data;
    int code = import_limits_get_space(&file->limits, file->runner.project, space);
    file->runner.base.has_failed |= code == EXIT_UNREACHABLE;
    return code;
}

static int read_level(void *data, unsigned *level) {
    const struct import_file *file = data;
    ikv_reply *reply = NULL;
    ikv_bytes argv[] = {ikv_text("INFO"), ikv_text("cluster")};
    int code = cli_call_node(file->cli, 2, argv, &reply);
    *level = code == EXIT_OK ? import_parse_level(cli_slice(ikv_reply_value(reply))) : 0;
    ikv_reply_free(reply);
    return code;
}

static int load_usage(struct import_file *file, struct destination *project) {
    if (!file->importer.is_dry && !file->has_all_projects) {
        int code = read_space(file, &project->target.space);
        project->has_usage = code == EXIT_OK;
        return code;
    }
    struct import_usage usage;
    int code = import_limits_get_usage(&file->limits, file->runner.project, true, &usage);
    project->has_usage = true;
    project->is_new = usage.is_missing;
    project->target.has_keys = usage.space.used_bytes > 0;
    project->target.space = usage.space;
    file->n_new_projects += usage.is_missing;
    return code;
}

static int use_project(struct import_file *file, const struct destination *project) {
    if (file->has_all_projects) {
        ikv_project_close(file->batch_handle);
        int error = ikv_project_open(file->cli->client, project->name, NULL, IKV_LINEARIZABLE, 0,
                                     &file->batch_handle);
        if (error != IKV_OK) {
            return cli_fail_reply(file->cli, error, NULL, project->name);
        }
        file->runner.project = file->batch_handle;
    }
    return EXIT_OK;
}

static int before_batch(void *data, const struct import_row *rows, size_t count) {
    struct import_file *file = data;
    struct destination *project = (struct destination *)rows->target;
    file->batch_project = project;
    snprintf(file->batch_label, sizeof file->batch_label, "%s: %sline %" PRIu64, file->name,
             count > 1 ? "batch starting at " : "", rows->line);
    int code = use_project(file, project);
    return code == EXIT_OK && !project->has_usage ? load_usage(file, project) : code;
}

static int after_batch(void *data) {
    struct import_file *file = data;
    file->state.count = file->importer.n_keys;
    file->state.bytes = file->importer.bytes;
    file->state.done =
        text_input_file_bytes(&file->importer.text, entries_consumed(&file->importer.entries));
    progress_update(&file->progress, &file->state);
    return cli_interrupted ? cli_fail(file->cli, EXIT_INTERRUPTED, "interrupted") : EXIT_OK;
}

/* --- the file --------------------------------------------------------------------------------- */

int keyv_choose(struct keyv_converter *keyv_converter, const struct cli *cli,
                const struct arguments *arguments) {
    static const char *const kinds[] = {
        [KEYV_PREFIXES] = "prefixes", [KEYV_PROJECTS] = "projects", [KEYV_KV] = "kv"};
    const char *text = argument_option(arguments, "keyv");
    keyv_converter->project = ikv_project_name(cli->project);
    keyv_converter->is_requested = text != NULL;
    keyv_converter->kind = text == NULL ? KEYV_NONE : KEYV_KV;
    while (keyv_converter->kind != KEYV_NONE && strcmp(text, kinds[keyv_converter->kind]) != 0) {
        keyv_converter->kind--;
    }
    return text == NULL || keyv_converter->kind != KEYV_NONE
               ? EXIT_OK
               : cli_fail(cli, EXIT_USAGE, "--keyv must be prefixes, projects or kv, not '%s'",
                          text);
}

int import_choose_keys_max(const struct cli *cli, const struct arguments *arguments,
                           uint64_t *keys_max) {
    const char *text = argument_option(arguments, "max-keys");
    return text == NULL || number_parse_range(slice_of(text), 1, INT64_MAX, keys_max)
               ? EXIT_OK
               : cli_fail(cli, EXIT_USAGE, "--max-keys must be a positive number, not '%s'", text);
}

static ssize_t read_bytes(void *data, void *buffer, size_t size) {
    const struct import_file *file = data;
    return file_read(file->handle, buffer, size);
}

static const struct importer_callbacks callbacks = {read_bytes,       admit_entry,  report_refusal,
                                                    select_namespace, before_batch, after_batch,
                                                    read_space,       read_level};

static int open_input(struct import_file *file, const struct arguments *arguments,
                      const char *path) {
    const char *format = argument_option(arguments, "format");
    const char *encoding = argument_option(arguments, "encoding");
    enum import_open result =
        importer_open(&file->importer, path, format, encoding, argument_option(arguments, "table"));
    if (result == IMPORT_UNKNOWN_FORMAT) {
        return cli_fail(
            file->cli, EXIT_USAGE,
            "--format must be auto, object, lines, csv, copy, sql, mysql or wrangler, not '%s'",
            format);
    }
    if (result == IMPORT_UNKNOWN_ENCODING) {
        return cli_fail(
            file->cli, EXIT_USAGE,
            "--encoding: '%s' is not a known encoding; run iconv -l to list the encodings",
            encoding);
    }
    int code = keyv_choose(&file->importer.keyv_converter, file->cli, arguments);
    if (code == EXIT_OK) {
        code = import_choose_keys_max(file->cli, arguments, &file->importer.origins.keys_max);
    }
    return code == EXIT_OK ? file_open(file->cli, path, &file->handle, &file->state.total) : code;
}

int import_file_open(struct import_file *file, struct cli *cli, const struct arguments *arguments,
                     const struct import_mode *mode) {
    const char *path = arguments->n_words > 0 ? arguments->words[0] : NULL;
    bool is_dry = mode->is_dry, replaces = mode->replaces;
    *file = (struct import_file){.mode = *mode, .cli = cli, .handle = -1};
    file->name = path != NULL && strcmp(path, "-") != 0 ? path : "standard input";
    file->skips_refused = argument_option(arguments, "skip-refused") != NULL;
    file->has_all_projects = argument_option(arguments, "all-projects") != NULL;
    file->projects = mem_zalloc(PROJECTS_MAX, sizeof(struct destination *));
    cli_runner_init(&file->runner, cli, false);
    file->runner.project = cli->project;
    file->runner.context = replaces ? file->name : file->batch_label;
    file->runner.returns_too_big = replaces;
    file->limits = (struct import_limits){
        .cli = cli, .is_optional = is_dry, .timeout_ms = file->runner.timeout_ms};
    size_t n_batches = file->has_all_projects ? QUEUE_BATCHES : 1;
    file->importer = (struct importer){.runner = &file->runner.base,
                                       .callbacks = &callbacks,
                                       .data = file,
                                       .is_dry = is_dry,
                                       .replaces = replaces,
                                       .consent = mode->consent,
                                       .has_one_database = cli->has_database,
                                       .database = cli->database,
                                       .queue_rows_max = n_batches * IMPORT_BATCH_ROWS,
                                       .queue_bytes_max = n_batches * IMPORT_BATCH_BYTES,
                                       .transaction_bytes_max = IMPORT_TRANSACTION_BYTES,
                                       .seen_bytes_max = SEEN_KEYS_BYTES,
                                       .origins.keys_max = CHECKED_KEYS_MAX};
    int code = progress_start(&file->progress, cli, argument_option(arguments, "progress"),
                              is_dry ? "checked" : "imported", "key");
    path = mode->unpacked_path != NULL ? mode->unpacked_path : path;
    return code == EXIT_OK ? open_input(file, arguments, path) : code;
}

void import_file_close(struct import_file *file) {
    importer_free(&file->importer);
    cli_runner_free(&file->runner);
    ikv_project_close(file->batch_handle);
    for (size_t i = 0; i < file->n_projects; i++) {
        mem_free(file->projects[i]->name);
        mem_free(file->projects[i]);
    }
    mem_free(file->projects);
    buffer_free(&file->namespace);
    if (file->handle > STDIN_FILENO) {
        close(file->handle);
    }
}

int import_file_step(struct import_file *file) {
    uint64_t n_admitted = file->importer.n_admitted;
    int code = importer_step(&file->importer);
    bool was_skipped = !file->importer.is_done && file->importer.n_admitted == n_admitted;
    return code == EXIT_OK && was_skipped && cli_interrupted
               ? cli_fail(file->cli, EXIT_INTERRUPTED, "interrupted")
               : code;
}

/* --- evictions -------------------------------------------------------------------------------- */

/* A replacement has at most one project. */
int import_file_ignore_past_evictions(struct import_file *file) {
    return file->n_projects > 0 && !file->importer.is_dry ? load_usage(file, file->projects[0])
                                                          : EXIT_OK;
}

int import_file_count_evictions(struct import_file *file) {
    int code = EXIT_OK;
    bool is_unknown = false;
    for (size_t i = 0; i < file->n_projects; i++) {
        const struct destination *project = file->projects[i];
        struct project_space after = importer_predict_space(&file->importer, &project->target);
        if (project->has_usage && !project->is_new && !file->importer.is_dry) {
            if (code == EXIT_OK && !file->runner.base.has_failed) {
                code = use_project(file, project);
                code = code == EXIT_OK ? read_space(file, &after) : code;
            }
            if (code != EXIT_OK || file->runner.base.has_failed) {
                is_unknown |= project->target.space.evicting_databases != 0;
                continue;
            }
        }
        import_evictions_add(&file->evictions, &project->target.space, &after,
                             project->target.written_databases);
    }
    if (is_unknown) {
        cli_note(file->cli, "warning: " IMPORT_EVICTIONS_UNKNOWN);
    }
    return code;
}

/* --- the summary ------------------------------------------------------------------------------ */

/* Appends the column names as a comma-separated list. */
static void put_names(const struct key_set *names, struct buffer *out) {
    struct slice name;
    for (size_t at = 0; key_set_next(names, &at, &name);) {
        buffer_put_text(out, out->size > 0 ? ", " : "");
        json_append_string(out, name);
    }
}

static void print_column_notes(const struct import_file *file) {
    const struct columns *columns = &file->importer.entries.table.columns;
    struct buffer names = {0};
    put_names(&columns->others, &names);
    if (names.size > 0) {
        cli_note(file->cli, "%s that were skipped: %.*s",
                 file->importer.entries.format == ENTRIES_TABLE ? "columns" : "fields",
                 (int)names.size, (const char *)names.data);
    }
    if (columns->ttl.size > 0) {
        cli_note(file->cli, "the column '%.*s' was used as the time to live",
                 (int)columns->ttl.size, (const char *)columns->ttl.data);
    }
    buffer_free(&names);
}

void import_file_put(const struct import_file *file, struct cli *cli) {
    const struct import_tally tally = importer_tally(&file->importer);
    struct buffer names = {0};
    import_tally_put(&tally, &cli->out);
    importer_put_doubts(&file->importer, &cli->out);
    put_names(&file->importer.entries.table.columns.others, &names);
    if (names.size > 0) {
        json_put_name(&cli->out, "left_out_columns");
        buffer_printf(&cli->out, "[%.*s]", (int)names.size, (const char *)names.data);
    }
    buffer_free(&names);
    if (file->importer.entries.n_torn > 0) {
        json_put_unsigned(&cli->out, "torn", file->importer.entries.n_torn);
    }
    if (file->n_refused > 0) {
        json_put_unsigned(&cli->out, "refused", file->n_refused);
    }
    if (file->importer.entries.n_non_json_values > 0) {
        json_put_unsigned(&cli->out, "converted", file->importer.entries.n_non_json_values);
    }
}

static void print_doubts(const struct import_file *file) {
    const struct origins *origins = &file->importer.origins;
    const char *marker = importer_missing_marker(&file->importer);
    const struct key_set *tables = importer_skipped_tables(&file->importer);
    if (tables != NULL) {
        struct buffer names = {0};
        put_names(tables, &names);
        cli_note(file->cli,
                 "warning: the table %s has no rows, but rows of other tables were skipped, "
                 "including %.*s; select one with --table, or use pg_dump "
                 "--load-via-partition-root if they are its partitions",
                 file->importer.entries.table.sql.table, (int)names.size, (const char *)names.data);
        buffer_free(&names);
    }
    if (marker != NULL) {
        cli_note(file->cli, "warning: %s ends without \"%s\", so it may be truncated", file->name,
                 marker);
    }
    if (file->importer.rival_line != 0) {
        cli_note(file->cli,
                 "warning: line %" PRIu64 " repeats an earlier key, but differs in a skipped "
                 "column, so it may be a conflict; only the last value of each key is kept",
                 file->importer.rival_line);
    }
    if (origins->may_miss_conflicts) {
        cli_note(file->cli,
                 "warning: not all keys were checked for conflicts, so two keys may have the same "
                 "name in the project; %s",
                 origins->n_keys >= origins->keys_max
                     ? "raise --max-keys to check them all"
                     : "put a Deno KV key on the first line of the file to check them all");
    }
}

void import_file_print_notes(const struct import_file *file) {
    print_column_notes(file);
    print_doubts(file);
    if (file->importer.entries.n_non_json_values > 0) {
        cli_note(file->cli,
                 "%s had types that JSON lacks: dates and bytes became strings, "
                 "maps and sets became arrays, and large integers became numbers",
                 COUNTED(file->importer.entries.n_non_json_values, "value"));
    }
    if (file->importer.entries.n_lossy > 0) {
        cli_note(file->cli,
                 "warning: %s %s U+FFFD, which `wrangler kv bulk get` prints in place of binary "
                 "data; copy binary values with `wrangler kv key get`",
                 COUNTED(file->importer.entries.n_lossy, "value"),
                 plural(file->importer.entries.n_lossy, "contains", "contain"));
    }
    if (file->importer.entries.n_torn > 0) {
        cli_note(file->cli, "warning: %s changed during the export, and may be inconsistent",
                 COUNTED(file->importer.entries.n_torn, "collection"));
    }
    if (file->importer.n_expired > 0) {
        cli_note(file->cli, "%s had expired and %s skipped",
                 COUNTED(file->importer.n_expired, "key"),
                 plural(file->importer.n_expired, "was", "were"));
    }
    if (file->importer.entries.n_absent > 0) {
        cli_note(file->cli, "%s had no value, because of an expiry or a deletion before the export",
                 COUNTED(file->importer.entries.n_absent, "key"));
    }
    if (file->importer.n_other_namespace > 0) {
        cli_note(file->cli,
                 "%s outside the namespace %s %s skipped; --all-projects "
                 "imports every namespace",
                 COUNTED(file->importer.n_other_namespace, "key"),
                 file->importer.keyv_converter.project,
                 plural(file->importer.n_other_namespace, "was", "were"));
    }
}
