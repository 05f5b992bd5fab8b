/* An import from a file merges in batches, or replaces all keys atomically. */
#include <inttypes.h>
#include <string.h>

#include "base/json.h"
#include "base/plural.h"
#include "client/cli/commands.h"
#include "client/cli/transfer/import_eviction.h"
#include "client/cli/transfer/import_file.h"

/* The client library limits a transaction's commands, and each key with a TTL needs its own. */
enum { REPLACE_TTL_KEYS_MAX = 9000 };

/* No server accepts a larger request. Only the server knows its actual limit, max_value + 512
 * KiB. */
#define REPLACE_BYTES_MAX (LIMIT_VALUE_SIZE_MAX + MIB)

/* --- replace ---------------------------------------------------------------------------------- */

static int fail_size(const struct import_file *file, const char *what) {
    return cli_fail(file->cli, EXIT_REFUSED,
                    "%s: %s: too large to replace in one transaction; nothing was changed. Finish "
                    "the upgrade to feature level 6, or use "
                    "--strategy merge, and clear the project first if no other keys may remain",
                    file->name, what);
}

static int read_all(struct import_file *file) {
    struct importer *importer = &file->importer;
    int code = EXIT_OK;
    while (code == EXIT_OK && !importer->is_done) {
        code = import_file_step(file);
        bool is_full = importer->queued_bytes > REPLACE_BYTES_MAX ||
                       importer->n_rows > IMPORT_REPLACE_ARGUMENTS;
        if (code == EXIT_OK && (is_full || importer->is_done)) {
            importer_drop_duplicates(importer);
            code = importer->queued_bytes > REPLACE_BYTES_MAX ? fail_size(file, "more than 65 MiB")
                   : importer->n_rows > IMPORT_REPLACE_ARGUMENTS ? fail_size(file, "too many keys")
                                                                 : EXIT_OK;
        }
    }
    return code;
}

/* MSET needs two arguments per key, and a SET with a TTL needs five. */
static int check_key_count(const struct import_file *file) {
    size_t n_expiring = 0;
    for (size_t i = 0; i < file->importer.n_rows; i++) {
        n_expiring += file->importer.rows[i].ttl_ms > 0;
    }
    if (n_expiring > REPLACE_TTL_KEYS_MAX) {
        return fail_size(file, "more than 9,000 keys with an expiry");
    }
    return 2 * file->importer.n_rows + 3 * n_expiring > IMPORT_REPLACE_ARGUMENTS
               ? fail_size(file, "too many keys")
               : EXIT_OK;
}

/* A failed export leaves an empty pipe, which must not delete every key. Only a dry run gets here
 * with refused rows, and it fails because of those. */
static int check_not_empty(const struct import_file *file) {
    char text[TALLY_TEXT_SIZE];
    const char *objection = importer_check_replacement(&file->importer, text);
    if (objection == NULL || file->n_refused > 0) {
        return EXIT_OK;
    }
    return cli_fail(file->cli, EXIT_LOCAL_ERROR,
                    "%s %s. Nothing was changed. To delete every key, pass --allow-empty",
                    file->name, objection);
}

/* A transaction holds max_value + 512 KiB, including a length for each argument. */
static int check_transaction_size(struct import_file *file) {
    size_t size = file->importer.queued_bytes + 2 * sizeof(uint32_t) * file->importer.n_rows;
    bool fits = true;
    int code =
        size > MIB / 2 ? import_limits_check_value(&file->limits, size - MIB / 2, &fits) : EXIT_OK;
    return code != EXIT_OK || fits ? code : fail_size(file, "larger than max_value");
}

/* Within the transaction, FLUSHDB would succeed even if a value after it were refused. */
static int check_values(struct import_file *file) {
    size_t largest = 0;
    bool fits = true;
    for (size_t i = 0; i < file->importer.n_rows; i++) {
        const struct import_row *row = &file->importer.rows[i];
        size_t size =
            row->chunk.type == NULL ? row->value_size : 0; /* The trial checks the rest. */
        largest = size > largest ? size : largest;
    }
    int code = import_limits_check_value(&file->limits, largest, &fits);
    return code != EXIT_OK || fits
               ? code
               : cli_fail(file->cli, EXIT_REFUSED,
                          "%s: a value of %zu bytes exceeds the server's max_value; nothing was "
                          "changed. Use --dry-run to list the lines with oversized values",
                          file->name, largest);
}

/* The same holds for the quota. Without authentication a write would create the project with the
 * default quota, which only the server knows, so the project is created first. */
static int check_quota(struct import_file *file) {
    struct cli *cli = file->cli;
    struct import_usage usage;
    int code =
        import_limits_get_usage(&file->limits, cli->project, cli->connection.user == NULL, &usage);
    uint64_t quota = usage.space.quota_bytes;
    file->n_new_projects = usage.is_missing;
    if (code != EXIT_OK) {
        return code;
    }
    uint64_t bytes;
    if (!importer_replacement_fits(&file->importer, usage.space.used_bytes, quota, &bytes)) {
        return cli_fail(cli, EXIT_REFUSED,
                        "%s has %" PRIu64
                        " bytes of keys and values, but the quota of project %s is %" PRIu64
                        "; nothing was changed. %s",
                        file->name, bytes, ikv_project_name(cli->project), quota,
                        usage.is_missing && file->importer.is_dry
                            ? "Create it with a larger quota: invoke-kv project create"
                            : "Raise the quota: invoke-kv project quota");
    }
    return EXIT_OK;
}

static int confirm(const struct import_file *file, uint64_t n_keys) {
    if (importer_tally(&file->importer).source != SOURCE_COMPLETE) {
        cli_note(file->cli,
                 "warning: %s has no end marker, so it may be truncated; check that %s %s what "
                 "you expect",
                 file->name, COUNTED(n_keys, "key"), plural(n_keys, "is", "are"));
    }
    return cli_confirm(file->cli, file->mode.is_confirmed || file->mode.is_dry,
                       "Replace all keys of %sproject %s with the %s in the file?",
                       file->cli->has_database ? "this database of " : "",
                       ikv_project_name(file->cli->project), COUNTED(n_keys, "key"));
}

static const char *size_refusal(const struct import_file *file) {
    return file->runner.reply != NULL ? ikv_reply_message(file->runner.reply) : "too large";
}

static int replace_in_one_transaction(struct import_file *file) {
    bool is_dry = file->mode.is_dry;
    int code = read_all(file);
    code = code == EXIT_OK ? check_key_count(file) : code;
    code = code == EXIT_OK ? check_not_empty(file) : code;
    code = code == EXIT_OK ? importer_try_replacement(&file->importer) : code;
    code = code == EXIT_OK ? check_quota(file) : code;
    if (code == EXIT_OK) {
        code = is_dry ? check_transaction_size(file) : check_values(file);
    }
    code = code == EXIT_OK ? confirm(file, importer_queued_keys(&file->importer)) : code;
    code = code == EXIT_OK ? importer_replace(&file->importer) : code;
    return code == CLI_RUNNER_TOO_BIG ? fail_size(file, size_refusal(file)) : code;
}

static void warn_about_overdraft(struct import_file *file) {
    const struct cli *cli = file->cli;
    struct project_space usage;
    if (import_limits_get_space(&file->limits, cli->project, &usage) == EXIT_OK &&
        usage.used_bytes - usage.evictable_bytes > usage.quota_bytes) {
        cli_note(cli,
                 "warning: project %s has %" PRIu64
                 " bytes, and cannot grow until you raise its quota of %" PRIu64
                 ": invoke-kv project quota",
                 ikv_project_name(cli->project), usage.used_bytes, usage.quota_bytes);
    }
}

static int replace_with_stage(struct import_file *file) {
    struct importer *importer = &file->importer;
    int code = EXIT_OK;
    while (code == EXIT_OK && !importer->is_done) {
        code = import_file_step(file);
    }
    code = code == EXIT_OK ? check_not_empty(file) : code;
    code = code == EXIT_OK && importer->is_dry ? check_quota(file) : code;
    code = code == EXIT_OK ? confirm(file, importer->n_keys) : code;
    if (code == EXIT_OK && file->mode.restores_policies) {
        code =
            import_eviction_set_policies(file->cli, slice_of(importer->entries.eviction_policies));
    }
    code = code == EXIT_OK ? import_file_ignore_past_evictions(file) : code;
    code = code == EXIT_OK ? importer_commit(importer) : code;
    if (code == CLI_RUNNER_TOO_BIG) {
        code = cli_fail(file->cli, EXIT_REFUSED, "%s: %s; nothing was changed", file->batch_label,
                        size_refusal(file));
    } else if (code == EXIT_OK && !importer->is_dry) {
        warn_about_overdraft(file);
    }
    stage_abort(&importer->stage);
    return code;
}

static int replace(struct import_file *file) {
    enum staging staging;
    int code = import_limits_get_staging(&file->limits, file->mode.overdraft, &staging);
    if (code != EXIT_OK) {
        return code;
    }
    if (staging == STAGING_UNAVAILABLE && !file->limits.is_unavailable) {
        return replace_in_one_transaction(file);
    }
    importer_use_stage(&file->importer, staging == STAGING_OVERDRAWS);
    return replace_with_stage(file);
}

/* --- merge ------------------------------------------------------------------------------------ */

static int merge(struct import_file *file) {
    int code = EXIT_OK;
    while (code == EXIT_OK && !file->importer.is_done) {
        code = import_file_step(file);
    }
    int cleaned = loader_clean_up(&file->importer.loader);
    code = code == EXIT_OK ? cleaned : code;
    if (code != EXIT_OK && !file->importer.is_dry) {
        cli_note(file->cli,
                 "invoke-kv: %s %s imported. Fix the cause and run the import "
                 "again; --dry-run lists the rows that would be refused",
                 COUNTED(file->importer.n_keys, "key"),
                 plural(file->importer.n_keys, "was", "were"));
    }
    return code;
}

static void report(struct import_file *file, bool replaces, bool is_dry) {
    struct cli *cli = file->cli;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, is_dry ? "checked" : "imported", file->state.count);
        json_put_unsigned(&cli->out, "bytes", file->state.bytes);
        json_put_text(&cli->out, "strategy", replaces ? "replace" : "merge");
        if (file->has_all_projects) {
            json_put_unsigned(&cli->out, "projects", file->n_projects);
            json_put_unsigned(&cli->out, "new_projects", file->n_new_projects);
        }
        import_file_put(file, cli);
        import_evictions_put(&file->evictions, &cli->out);
        cli_json_close(cli);
    }
}

static void report_projects(const struct import_file *file) {
    if (file->has_all_projects) {
        cli_note(file->cli, "projects: %" PRIu64 ", of which %" PRIu64 " %s created",
                 file->n_projects, file->n_new_projects,
                 file->importer.is_dry ? "would be" : "were");
    }
    if (file->importer.is_dry && file->n_new_projects > 0) {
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
    return cli_fail(file->cli, file->skips_refused ? EXIT_NEGATIVE_RESULT : file->refused_code,
                    "rows that %s: %" PRIu64,
                    file->importer.is_dry ? "would be refused" : "were refused and skipped",
                    file->n_refused);
}

static int import(struct import_file *file) {
    int code = file->mode.replaces ? replace(file) : merge(file);
    file->state.count = file->importer.n_keys;
    file->state.bytes = file->importer.bytes;
    file->state.done = file->state.total;
    progress_end(&file->progress, &file->state, code != EXIT_OK);
    /* Even a merge that completes no key can evict. A replacement evicts only after its commit. */
    if (!file->mode.replaces || code == EXIT_OK || code == EXIT_OUTCOME_UNKNOWN) {
        int counted = import_file_count_evictions(file);
        code = code == EXIT_OK ? counted : code;
    }
    if (code == EXIT_OK) {
        import_file_print_notes(file);
        report_projects(file);
        report(file, file->mode.replaces, file->mode.is_dry);
        code = report_refused(file);
    }
    int evicted = import_eviction_report(file->cli, &file->evictions, file->mode.is_dry);
    return code == EXIT_OK ? evicted : code;
}

int import_file_run(struct cli *cli, const struct arguments *arguments,
                    const struct import_mode *mode) {
    struct import_file file;
    cli_catch_signals();
    int code = import_file_open(&file, cli, arguments, mode);
    code = code == EXIT_OK ? import(&file) : code;
    import_file_close(&file);
    return code;
}
