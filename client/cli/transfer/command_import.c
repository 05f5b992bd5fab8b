/* The `import` command merges in batches, or replaces all keys in one transaction. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/json.h"
#include "base/mem.h"
#include "client/cli/commands.h"
#include "client/cli/progress.h"
#include "client/cli/redis/redis_url.h"
#include "client/cli/transfer/import_merge.h"
#include "client/cli/transfer/import_redis.h"

enum {
    /* The client library limits a transaction's commands, and the server limits its arguments.
     * FLUSHDB and MSET are one command each. MSET needs two arguments per key, and a SET with a TTL
     * needs five. */
    REPLACE_EXPIRING = 9000,
    REPLACE_WORDS = 65000
};

/* No server accepts a larger request. Only the server knows its actual limit, max_value + 512
 * KiB. */
#define REPLACE_BYTES (LIMIT_VALUE_SIZE_MAX + MIB)

struct importing {
    struct cli *cli;
    struct import_file file;
    struct progress progress;
    struct progress_state state;
    struct import_projects projects;
};

static int next_entry(struct importing *importing, struct entry *entry, bool *found) {
    int code = import_file_next(&importing->file, entry, found);
    importing->state.done = import_file_passed(&importing->file);
    return code;
}

/* --- replace ---------------------------------------------------------------------------------- */

struct kept {
    struct buffer key;
    struct buffer value;
    int64_t ttl_ms;
    size_t order;
};

struct replacement {
    struct kept *kept;
    size_t count;
    size_t capacity;
    uint64_t bytes;
    size_t n_expiring;
};

static void replacement_free(struct replacement *all) {
    for (size_t i = 0; i < all->count; i++) {
        buffer_free(&all->kept[i].key);
        buffer_free(&all->kept[i].value);
    }
    mem_free(all->kept);
}

static void keep(struct replacement *all, const struct entry *entry) {
    ARRAY_GROW(all->kept, all->count, all->capacity, 1024);
    struct kept *kept = &all->kept[all->count];
    *kept = (struct kept){.ttl_ms = entry->ttl_ms, .order = all->count};
    buffer_append_slice(&kept->key, entry->key);
    buffer_append_slice(&kept->value, entry->value);
    all->count++;
    all->bytes += entry->key.size + entry->value.size;
}

static int compare_kept(const void *a, const void *b) {
    const struct kept *first = a;
    const struct kept *second = b;
    int order = slice_compare(buffer_slice(&first->key), buffer_slice(&second->key));
    return order != 0 ? order : (first->order > second->order) - (first->order < second->order);
}

/* The last value of a repeated key wins, as in a merge. The total size is then exactly what the
 * project will use. */
static void drop_repeated(struct replacement *all) {
    size_t n = 0;
    if (all->count > 0) {
        qsort(all->kept, all->count, sizeof *all->kept, compare_kept);
    }
    all->bytes = 0;
    all->n_expiring = 0;
    for (size_t i = 0; i < all->count; i++) {
        bool is_last = i + 1 == all->count || !slice_equal(buffer_slice(&all->kept[i].key),
                                                           buffer_slice(&all->kept[i + 1].key));
        if (!is_last) {
            buffer_free(&all->kept[i].key);
            buffer_free(&all->kept[i].value);
            continue;
        }
        all->bytes += all->kept[i].key.size + all->kept[i].value.size;
        all->n_expiring += all->kept[i].ttl_ms > 0;
        all->kept[n++] = all->kept[i];
    }
    all->count = n;
}

static size_t words_of(const struct replacement *all) {
    return 2 * all->count + 3 * all->n_expiring;
}

static int fail_size(const struct importing *importing, const char *what) {
    return cli_fail(importing->cli, EXIT_REFUSED,
                    "%s: %s: too large to replace in one transaction; nothing was changed. Use "
                    "--strategy merge, and clear the project first if no other keys may remain",
                    importing->file.name, what);
}

static int read_all(struct importing *importing, struct replacement *all) {
    struct entry entry;
    bool found = true;
    int code = EXIT_OK;
    while (code == EXIT_OK && found) {
        code = next_entry(importing, &entry, &found);
        if (code == EXIT_OK && found) {
            keep(all, &entry);
        }
        if (code == EXIT_OK && all->bytes > REPLACE_BYTES) {
            drop_repeated(all);
            code = all->bytes > REPLACE_BYTES ? fail_size(importing, "more than 65 MiB") : code;
        }
        if (code == EXIT_OK && all->count > REPLACE_WORDS) {
            drop_repeated(all);
            code = all->count > REPLACE_WORDS ? fail_size(importing, "too many keys") : code;
        }
    }
    drop_repeated(all);
    if (code == EXIT_OK && all->n_expiring > REPLACE_EXPIRING) {
        code = fail_size(importing, "more than 9,000 keys with an expiry");
    }
    if (code == EXIT_OK && words_of(all) > REPLACE_WORDS) {
        code = fail_size(importing, "too many keys");
    }
    return code;
}

/* A failed export leaves an empty pipe, which must not delete every key. The export of an empty
 * project differs, because it is marked as complete. */
static int check_whole(const struct importing *importing, const struct replacement *all) {
    if (all->count > 0 || importing->file.n_refused > 0 || importing->file.entries.is_whole) {
        return EXIT_OK;
    }
    return cli_fail(importing->cli, EXIT_LOCAL,
                    "%s is empty: did the export fail? Nothing was changed. To delete every key: "
                    "invoke-kv clear",
                    importing->file.name);
}

/* A transaction holds max_value + 512 KiB, including a length for each argument. */
static int check_transaction_size(struct importing *importing, const struct replacement *all) {
    size_t size = all->bytes + 2 * sizeof(uint32_t) * all->count;
    bool fits = true;
    int code = size > MIB / 2
                   ? import_limits_check_value(&importing->file.limits, size - MIB / 2, &fits)
                   : EXIT_OK;
    return code != EXIT_OK || fits ? code : fail_size(importing, "larger than max_value");
}

/* Within the transaction, FLUSHDB would succeed even if a value after it were refused. */
static int check_values(struct importing *importing, const struct replacement *all) {
    size_t largest = 0;
    bool fits = true;
    for (size_t i = 0; i < all->count; i++) {
        largest = all->kept[i].value.size > largest ? all->kept[i].value.size : largest;
    }
    int code = import_limits_check_value(&importing->file.limits, largest, &fits);
    return code != EXIT_OK || fits
               ? code
               : cli_fail(importing->cli, EXIT_REFUSED,
                          "%s: a value of %zu bytes exceeds the server's max_value; nothing was "
                          "changed. Use --dry-run to list the lines with oversized values",
                          importing->file.name, largest);
}

/* The same holds for the quota. Without authentication a write would create the project with the
 * default quota, which only the server knows, so the project is created first. */
static int check_quota(struct importing *importing, const struct replacement *all) {
    struct cli *cli = importing->cli;
    struct import_usage usage;
    int code = import_limits_get_usage(&importing->file.limits, cli->project,
                                       cli->connection.user == NULL, &usage);
    uint64_t quota = usage.quota_bytes;
    importing->projects.n_new = usage.is_missing;
    if (code != EXIT_OK) {
        return code;
    }
    if (all->bytes > quota) {
        return cli_fail(cli, EXIT_REFUSED,
                        "%s has %" PRIu64
                        " bytes of keys and values, but the quota of project %s is %" PRIu64
                        "; nothing was changed. %s",
                        importing->file.name, all->bytes, ikv_project_name(cli->project), quota,
                        usage.is_missing && importing->file.is_dry
                            ? "Create it with a larger quota: invoke-kv project create"
                            : "Raise the quota: invoke-kv project quota");
    }
    return EXIT_OK;
}

static int add_mset(ikv_transaction *transaction, const struct replacement *all) {
    size_t n = all->count - all->n_expiring;
    size_t argc = 1;
    if (n == 0) {
        return IKV_OK;
    }
    ikv_bytes *argv = mem_alloc((2 * n + 1) * sizeof *argv);
    argv[0] = ikv_text("MSET");
    for (size_t i = 0; i < all->count; i++) {
        const struct kept *kept = &all->kept[i];
        if (kept->ttl_ms == 0) {
            argv[argc++] = ikv_bytes_of(kept->key.data, kept->key.size);
            argv[argc++] = ikv_bytes_of(kept->value.data, kept->value.size);
        }
    }
    int error = ikv_transaction_add(transaction, argc, argv);
    mem_free(argv);
    return error;
}

static int add_all(ikv_transaction *transaction, const struct replacement *all) {
    ikv_bytes flush[] = {ikv_text("FLUSHDB")};
    int error = ikv_transaction_add(transaction, 1, flush);
    error = error == IKV_OK ? add_mset(transaction, all) : error;
    for (size_t i = 0; i < all->count && error == IKV_OK; i++) {
        const struct kept *kept = &all->kept[i];
        if (kept->ttl_ms > 0) {
            const struct entry entry = {.key = buffer_slice(&kept->key),
                                        .value = buffer_slice(&kept->value),
                                        .ttl_ms = kept->ttl_ms};
            error = write_entry(transaction, &entry);
        }
    }
    return error;
}

static int check_replaced(const struct importing *importing, const ikv_value *value) {
    for (size_t i = 0; value->type == IKV_ARRAY && i < value->size; i++) {
        if (value->elements[i].type == IKV_ERROR) {
            struct slice text = cli_slice(&value->elements[i]);
            return cli_fail(importing->cli, EXIT_REFUSED,
                            "the project was cleared, but part of the file was refused because the "
                            "quota or limits changed during the import: %.*s",
                            (int)text.size, (const char *)text.data);
        }
    }
    return value->type == IKV_ARRAY
               ? EXIT_OK
               : cli_fail(importing->cli, EXIT_UNREACHABLE, "unexpected reply to a transaction");
}

static int run_replacement(struct importing *importing, const struct replacement *all) {
    ikv_reply *reply = NULL;
    ikv_transaction *transaction = ikv_transaction_new(importing->cli->project);
    int error = transaction != NULL ? add_all(transaction, all) : IKV_ERR_NOMEM;
    if (error == IKV_OK) {
        error = ikv_transaction_run(transaction, importing->file.limits.timeout_ms, &reply);
    }
    int code = EXIT_OK;
    if (error == IKV_ERR_TOO_BIG) {
        code = fail_size(importing, reply != NULL ? ikv_reply_message(reply) : "too large");
    } else if (error != IKV_OK) {
        code = cli_fail_reply(importing->cli, error, reply, importing->file.name);
    } else {
        code = check_replaced(importing, ikv_reply_value(reply));
    }
    ikv_reply_free(reply);
    ikv_transaction_free(transaction);
    return code;
}

static int replace(struct importing *importing, bool is_dry, bool is_sure) {
    struct replacement all = {.kept = NULL};
    int code = read_all(importing, &all);
    code = code == EXIT_OK ? check_whole(importing, &all) : code;
    code = code == EXIT_OK ? check_quota(importing, &all) : code;
    if (code == EXIT_OK) {
        code = is_dry ? check_transaction_size(importing, &all) : check_values(importing, &all);
    }
    if (code == EXIT_OK && !is_dry) {
        code = cli_confirm(importing->cli, is_sure,
                           "Replace all keys of project %s with the %zu keys in the file?",
                           ikv_project_name(importing->cli->project), all.count);
    }
    if (code == EXIT_OK && !is_dry) {
        code = run_replacement(importing, &all);
    }
    if (code == EXIT_OK) {
        importing->state.count = all.count;
        importing->state.bytes = all.bytes;
    }
    replacement_free(&all);
    return code;
}

/* --- the command ------------------------------------------------------------------------------ */

static int choose_strategy(const struct cli *cli, const struct arguments *arguments,
                           bool *replaces) {
    const char *text = argument_option(arguments, "strategy");
    *replaces = text != NULL && strcmp(text, "replace") == 0;
    if (text != NULL && !*replaces && strcmp(text, "merge") != 0) {
        return cli_fail(cli, EXIT_USAGE, "--strategy must be merge or replace, not '%s'", text);
    }
    return EXIT_OK;
}

static void report(struct importing *importing, bool replaces, bool is_dry) {
    struct cli *cli = importing->cli;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, is_dry ? "checked" : "imported", importing->state.count);
        json_put_unsigned(&cli->out, "bytes", importing->state.bytes);
        json_put_text(&cli->out, "strategy", replaces ? "replace" : "merge");
        if (importing->file.has_all_projects) {
            json_put_unsigned(&cli->out, "projects", importing->projects.count);
            json_put_unsigned(&cli->out, "new_projects", importing->projects.n_new);
        }
        import_file_put(&importing->file, cli);
        cli_json_close(cli);
    }
}

static void report_projects(const struct importing *importing) {
    const struct import_file *file = &importing->file;
    const struct import_projects *projects = &importing->projects;
    if (file->has_all_projects) {
        cli_note(file->cli, "projects: %" PRIu64 ", of which %" PRIu64 " %s created",
                 projects->count, projects->n_new, file->is_dry ? "would be" : "were");
    }
    if (file->is_dry && projects->n_new > 0) {
        cli_note(file->cli, "%s",
                 file->has_all_projects
                     ? "the quotas of new projects were not checked"
                     : "the project does not exist yet, so its quota was not checked");
    }
}

static int report_refused(const struct import_file *file) {
    if (file->n_refused == 0) {
        return EXIT_OK;
    }
    return cli_fail(
        file->cli, file->skips_refused ? EXIT_NO : file->refused_code, "rows that %s: %" PRIu64,
        file->is_dry ? "would be refused" : "were refused and skipped", file->n_refused);
}

static int import(struct importing *importing, const struct arguments *arguments, bool replaces) {
    bool is_dry = argument_option(arguments, "dry-run") != NULL;
    bool is_sure = argument_option(arguments, "yes") != NULL;
    int code = replaces ? replace(importing, is_dry, is_sure)
                        : import_merge(&importing->file, &importing->progress, &importing->state,
                                       &importing->projects);
    if (code == EXIT_OK) {
        importing->state.done = importing->state.total;
    }
    progress_end(&importing->progress, &importing->state, code != EXIT_OK);
    if (code == EXIT_OK) {
        import_file_tell(&importing->file);
        report_projects(importing);
        report(importing, replaces, is_dry);
        code = report_refused(&importing->file);
    }
    return code;
}

/* Rejects options for the other kind of source instead of silently ignoring them. */
static int check_options(const struct cli *cli, const struct arguments *arguments, bool is_server) {
    static const struct {
        const char *name;
        bool for_server;
    } options[] = {{"match", true},        {"until-caught-up", true}, {"format", false},
                   {"encoding", false},    {"table", false},          {"all-projects", false},
                   {"skip-refused", false}};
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
                               bool replaces) {
    bool has_all_projects = argument_option(arguments, "all-projects") != NULL;
    const char *keyv = argument_option(arguments, "keyv");
    if (replaces && (has_all_projects || argument_option(arguments, "skip-refused") != NULL)) {
        return cli_fail(cli, EXIT_USAGE,
                        "--all-projects and --skip-refused cannot be used with --strategy replace");
    }
    if (has_all_projects && (keyv == NULL || strcmp(keyv, "prefixes") == 0)) {
        return cli_fail(cli, EXIT_USAGE, "--all-projects requires --keyv kv or --keyv projects");
    }
    if (has_all_projects && cli->connection.token != NULL) {
        return cli_fail(
            cli, EXIT_USAGE,
            "--all-projects cannot use a project token; use --user service or --user admin");
    }
    return EXIT_OK;
}

int run_import(struct cli *cli, const struct arguments *arguments) {
    const char *path = arguments->n_words > 0 ? arguments->words[0] : "";
    bool replaces = false;
    struct importing importing = {.cli = cli};
    int code = check_options(cli, arguments, redis_url_is(path));
    code = code == EXIT_OK ? choose_strategy(cli, arguments, &replaces) : code;
    code = code == EXIT_OK ? check_merge_options(cli, arguments, replaces) : code;
    if (code == EXIT_OK && redis_url_is(path)) {
        return import_redis(cli, arguments, path, replaces);
    }
    if (code == EXIT_OK) {
        code = progress_start(
            &importing.progress, cli, argument_option(arguments, "progress"),
            argument_option(arguments, "dry-run") != NULL ? "checked" : "imported", "keys");
    }
    if (code != EXIT_OK) {
        return code;
    }
    cli_catch_signals();
    code = import_file_open(&importing.file, cli, arguments);
    importing.state.total = importing.file.size;
    code = code == EXIT_OK ? import(&importing, arguments, replaces) : code;
    import_file_close(&importing.file);
    return code;
}
