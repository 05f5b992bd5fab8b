#include "client/cli/transfer/import_file.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/json.h"
#include "client/cli/read_file.h"
#include "os/clock.h"

/* A batch may have to wait for a new leader, or carry a value of many MiB. */
enum { BATCH_TIMEOUT_MS = 60000 };

/* --- options ---------------------------------------------------------------------------------- */

static const struct {
    const char *name;
    const char *suffix; /* the file extension that selects this format, or NULL */
    enum entries_form form;
    enum table_form table;
} forms[] = {{"auto", NULL, ENTRIES_AUTO, TABLE_NONE},
             {"object", NULL, ENTRIES_OBJECT, TABLE_NONE},
             {"lines", ".jsonl", ENTRIES_LINES, TABLE_NONE},
             {"lines", ".ndjson", ENTRIES_LINES, TABLE_NONE},
             {"wrangler", NULL, ENTRIES_WRANGLER, TABLE_NONE},
             {"csv", ".csv", ENTRIES_TABLE, TABLE_CSV},
             {"copy", NULL, ENTRIES_TABLE, TABLE_COPY},
             {"sql", ".sql", ENTRIES_TABLE, TABLE_SQL},
             {"mysql", NULL, ENTRIES_TABLE, TABLE_SQL}};

enum { FORMS = sizeof forms / sizeof forms[0] };

static bool has_suffix(const char *path, const char *suffix) {
    size_t size = strlen(path);
    size_t suffix_size = strlen(suffix);
    return size >= suffix_size && strcasecmp(path + size - suffix_size, suffix) == 0;
}

/* Returns the index in `forms`, or FORMS if the name is unknown. */
static size_t find_form(const char *name, const char *path) {
    bool is_auto = name == NULL || strcmp(name, "auto") == 0;
    for (size_t i = 0; i < FORMS; i++) {
        bool is_this =
            is_auto ? path != NULL && forms[i].suffix != NULL && has_suffix(path, forms[i].suffix)
                    : strcmp(name, forms[i].name) == 0;
        if (is_this) {
            return i;
        }
    }
    return is_auto ? 0 : FORMS;
}

int keyv_choose(struct keyv *keyv, const struct cli *cli, const struct arguments *arguments) {
    static const char *const kinds[] = {
        [KEYV_PREFIXES] = "prefixes", [KEYV_PROJECTS] = "projects", [KEYV_KV] = "kv"};
    const char *text = argument_option(arguments, "keyv");
    keyv->project = ikv_project_name(cli->project);
    keyv->is_requested = text != NULL;
    keyv->kind = text == NULL ? KEYV_NONE : KEYV_KV;
    while (keyv->kind != KEYV_NONE && strcmp(text, kinds[keyv->kind]) != 0) {
        keyv->kind--;
    }
    return text == NULL || keyv->kind != KEYV_NONE
               ? EXIT_OK
               : cli_fail(cli, EXIT_USAGE, "--keyv must be prefixes, projects or kv, not '%s'",
                          text);
}

/* --- open and close --------------------------------------------------------------------------- */

static ssize_t read_bytes(void *data, void *buffer, size_t size) {
    const struct import_file *file = data;
    return file_read(file->handle, buffer, size);
}

int import_file_open(struct import_file *file, struct cli *cli, const struct arguments *arguments) {
    const char *path = arguments->n_words > 0 ? arguments->words[0] : NULL;
    const char *format = argument_option(arguments, "format");
    const char *encoding = argument_option(arguments, "encoding");
    const char *table = argument_option(arguments, "table");
    size_t form = find_form(format, path);
    *file = (struct import_file){.cli = cli, .handle = -1};
    file->is_dry = argument_option(arguments, "dry-run") != NULL;
    file->skips_refused = argument_option(arguments, "skip-refused") != NULL;
    file->has_all_projects = argument_option(arguments, "all-projects") != NULL;
    int64_t timeout_ms = cli->connection.timeout_ms;
    file->limits = (struct import_limits){
        .cli = cli,
        .is_optional = file->is_dry,
        .timeout_ms = (uint32_t)(timeout_ms > BATCH_TIMEOUT_MS ? timeout_ms : BATCH_TIMEOUT_MS)};
    file->name = path != NULL && strcmp(path, "-") != 0 ? path : "standard input";
    if (form == FORMS) {
        return cli_fail(
            cli, EXIT_USAGE,
            "--format must be auto, object, lines, csv, copy, sql, mysql or wrangler, not '%s'",
            format);
    }
    if (!text_input_init(&file->text, encoding, read_bytes, file)) {
        return cli_fail(
            cli, EXIT_USAGE,
            "--encoding: '%s' is not a known encoding; run iconv -l to list the encodings",
            encoding);
    }
    entries_init(&file->entries, forms[form].form, text_input_read, &file->text);
    file->entries.table.form = forms[form].table;
    file->entries.table.sql.table = table != NULL ? table : file->entries.table.sql.table;
    sql_writer_name(&file->entries.table.sql.writer, format != NULL ? format : "");
    int code = keyv_choose(&file->keyv, cli, arguments);
    return code == EXIT_OK ? file_open(cli, path, &file->handle, &file->size) : code;
}

void import_file_close(struct import_file *file) {
    entries_free(&file->entries);
    text_input_free(&file->text);
    keyv_free(&file->keyv);
    buffer_free(&file->namespace);
    if (file->handle > STDIN_FILENO) {
        close(file->handle);
    }
}

/* --- reading ---------------------------------------------------------------------------------- */

uint64_t import_file_passed(const struct import_file *file) {
    return text_input_file_bytes(&file->text, entries_passed(&file->entries));
}

static int count_refused(struct import_file *file, int code) {
    if (!file->is_dry && !file->skips_refused) {
        return code;
    }
    if (file->n_refused++ == 0) {
        file->refused_code = code;
    }
    return EXIT_OK;
}

int import_file_refuse(struct import_file *file, int code, uint64_t line, const char *format, ...) {
    char reason[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    return count_refused(
        file, cli_fail(file->cli, code, "%s: line %" PRIu64 ": %s", file->name, line, reason));
}

/* Reports an error of the parser. Returns 0 if reading continues. */
static int report_parse_error(struct import_file *file, const struct error *error) {
    const struct error *cause = &file->text.error;
    enum resume resume = file->entries.window.resume;
    if (cli_interrupted) {
        return cli_fail(file->cli, EXIT_INTERRUPTED, "interrupted");
    }
    bool is_text = error->code == ERROR_IO && cause->code != ERROR_NONE;
    int code = cli_fail(file->cli, EXIT_LOCAL, "%s: %s", file->name,
                        is_text ? cause->message : error->message);
    if (resume == RESUME_NEXT_ENTRY ||
        (resume == RESUME_NEXT_LINE && file->is_dry && !file->skips_refused)) {
        return count_refused(file, code);
    }
    if (file->is_dry && !file->cli->json) {
        cli_note(file->cli,
                 "the check is incomplete, because the file cannot be parsed after this error");
    }
    return code;
}

/* Returns false if the entry's namespace is not a valid project name. */
static bool select_project(struct import_file *file, const struct entry *entry) {
    struct slice name = keyv_namespace(entry);
    ikv_project *project = NULL;
    buffer_assign(&file->namespace, name);
    buffer_put_u8(&file->namespace, '\0');
    file->keyv.project = (const char *)file->namespace.data;
    bool is_valid = strlen(file->keyv.project) == name.size &&
                    ikv_project_open(file->cli->client, file->keyv.project, NULL, IKV_LINEARIZABLE,
                                     0, &project) != IKV_ERR_INVALID;
    ikv_project_close(project);
    return is_valid;
}

static int check_sizes(struct import_file *file, const struct entry *entry, bool *fits) {
    *fits = entry->key.size > 0;
    if (!*fits) {
        return import_file_refuse(file, EXIT_LOCAL, entry->line,
                                  "the key is empty after its namespace is removed");
    }
    if (!file->is_dry && !file->skips_refused) {
        return EXIT_OK; /* the server's own error ends the import */
    }
    int code = import_limits_check_value(&file->limits, entry->value.size, fits);
    return code != EXIT_OK || *fits
               ? code
               : import_file_refuse(file, EXIT_REFUSED, entry->line,
                                    "the value has %zu bytes, which exceeds the server's max_value",
                                    entry->value.size);
}

/* The expiry time in the values of a Keyv table applies even without --keyv. */
static int convert(struct import_file *file, struct entry *entry, bool *is_wanted) {
    enum entries_form form = file->entries.form;
    if (file->keyv.kind == KEYV_NONE && (form == ENTRIES_TABLE || form == ENTRIES_ARRAY)) {
        file->keyv.kind = KEYV_PREFIXES;
    }
    if (file->has_all_projects && !select_project(file, entry)) {
        return import_file_refuse(file, EXIT_LOCAL, entry->line,
                                  "the key has no namespace that is a valid project name (1 to 128 "
                                  "characters, no control characters)");
    }
    int64_t now_ms = (int64_t)clock_wall_ms();
    enum keyv_result result =
        entry_settle(entry, now_ms) ? keyv_convert(&file->keyv, entry, now_ms) : KEYV_EXPIRED;
    file->n_expired += result == KEYV_EXPIRED;
    file->n_foreign += result == KEYV_FOREIGN;
    if (result == KEYV_BAD) {
        return import_file_refuse(file, EXIT_LOCAL, entry->line,
                                  "the value is not Keyv's JSON, or contains a Buffer or a BigInt; "
                                  "--keyv projects stores it unchanged");
    }
    return result == KEYV_TAKEN ? check_sizes(file, entry, is_wanted) : EXIT_OK;
}

int import_file_next(struct import_file *file, struct entry *entry, bool *found) {
    struct error error = {0};
    bool is_wanted = false;
    int code = EXIT_OK;
    do {
        if (entries_next(&file->entries, entry, found, &error) != ERROR_NONE) {
            code = report_parse_error(file, &error);
            *found = true; /* not the end of the file */
        } else if (*found) {
            code = convert(file, entry, &is_wanted);
        }
    } while (code == EXIT_OK && *found && !is_wanted && !cli_interrupted);
    return code == EXIT_OK && *found && !is_wanted
               ? cli_fail(file->cli, EXIT_INTERRUPTED, "interrupted")
               : code;
}

/* Appends the column names as a comma-separated list. */
static void put_columns(const struct key_set *names, struct buffer *out) {
    struct slice name;
    for (size_t at = 0; key_set_next(names, &at, &name);) {
        buffer_put_text(out, out->size > 0 ? ", " : "");
        json_append_string(out, name);
    }
}

static void tell_columns(const struct import_file *file) {
    const struct columns *columns = &file->entries.table.columns;
    struct buffer names = {0};
    put_columns(&columns->others, &names);
    if (names.size > 0) {
        cli_note(file->cli, "%s that were skipped: %.*s",
                 file->entries.form == ENTRIES_TABLE ? "columns" : "fields", (int)names.size,
                 (const char *)names.data);
    }
    if (columns->ttl.size > 0) {
        cli_note(file->cli, "the column '%.*s' was used as the time to live",
                 (int)columns->ttl.size, (const char *)columns->ttl.data);
    }
    buffer_free(&names);
}

void import_file_put(const struct import_file *file, struct cli *cli) {
    struct buffer names = {0};
    put_columns(&file->entries.table.columns.others, &names);
    if (names.size > 0) {
        json_put_name(&cli->out, "left_out_columns");
        buffer_printf(&cli->out, "[%.*s]", (int)names.size, (const char *)names.data);
    }
    buffer_free(&names);
    if (file->n_refused > 0) {
        json_put_unsigned(&cli->out, "refused", file->n_refused);
    }
    if (file->entries.n_converted > 0) {
        json_put_unsigned(&cli->out, "converted", file->entries.n_converted);
    }
}

void import_file_tell(const struct import_file *file) {
    tell_columns(file);
    if (file->entries.n_converted > 0) {
        cli_note(file->cli,
                 "%" PRIu64 " values had types that JSON lacks: dates and bytes became strings, "
                 "maps and sets became arrays, and large integers became numbers",
                 file->entries.n_converted);
    }
    if (file->entries.n_lossy > 0) {
        cli_note(file->cli,
                 "warning: %" PRIu64
                 " values contain U+FFFD, which `wrangler kv bulk get` prints in place of binary "
                 "data; copy binary values with `wrangler kv key get`",
                 file->entries.n_lossy);
    }
    if (file->n_expired > 0) {
        cli_note(file->cli, "%" PRIu64 " keys had expired and were skipped", file->n_expired);
    }
    if (file->n_foreign > 0) {
        cli_note(file->cli,
                 "%" PRIu64 " keys are not in the namespace %s and were skipped; --all-projects "
                 "imports every namespace",
                 file->n_foreign, file->keyv.project);
    }
}
