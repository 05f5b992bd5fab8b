#include "client/cli/migration/findings.h"

#include <inttypes.h>

#include "base/json.h"
#include "client/cli/migration/source_options.h"
#include "client/cli/redis/redis_info.h"
#include "client/cli/units.h"

static void report_count(struct cli *cli, uint64_t count, const char *member, const char *label) {
    if (count > 0) {
        cli_note(cli, "warning: %s: %" PRIu64, label, count);
    }
    if (count > 0 && cli->json && member != NULL) {
        json_put_unsigned(&cli->out, member, count);
    }
}

static void report_usage(struct migration *migration, const struct buffer *info) {
    struct cli *cli = migration->cli;
    struct key_set commands = {0};
    struct slice policy = redis_info_field(info, "maxmemory_policy");
    if (policy.size == 0) {
        cli_note(cli, "warning: the source does not report its eviction policy");
    } else if (slice_equal(policy, slice_of("noeviction"))) {
        cli_note(cli, "eviction policy of the source: noeviction");
    } else {
        cli_note(
            cli,
            "eviction policy of the source: %.*s; it is not copied, so set it for the database DB "
            "that holds the cache: invoke-kv project limits %s --maxmemory-policy DB=%.*s",
            (int)policy.size, (const char *)policy.data, ikv_project_name(cli->project),
            (int)policy.size, (const char *)policy.data);
    }
    if (cli->json) {
        json_put_message(&cli->out, "eviction_policy", policy);
    }
    report_count(cli, redis_info_sum(info, "number_of_cached_scripts:"), "cached_scripts",
                 "cached scripts that clients must load again after NOSCRIPT");
    REDIS_NODES_EACH(node, &migration->nodes) {
        redis_source_missing_commands(&node->source, &commands);
    }
    names_report(cli, &commands, "missing_commands",
                 "warning: commands that the source has run, but invoke-kv lacks");
    key_set_free(&commands);
}

void findings_report_skipped(const struct migration *migration) {
    const struct cli *cli = migration->cli;
    skipped_keys_print(&migration->skipped_keys, cli);
    if (migration->has_unknown_databases) {
        cli_note(cli, "warning: " SOURCE_MAY_HIDE_DATABASES);
    }
    if (migration->n_in_other_databases > 0) {
        cli_note(cli,
                 "skipped: keys in databases that the project lacks (%" PRIu64
                 "); to copy such a database, name it with --source-db",
                 migration->n_in_other_databases);
    }
}

void findings_report(struct migration *migration, bool in_json) {
    struct cli *cli = migration->cli;
    struct buffer info = {0};
    struct key_set libraries = {0};
    REDIS_NODES_EACH(node, &migration->nodes) {
        struct buffer part = redis_info(&node->source, "default");
        buffer_append_slice(&info, buffer_slice(&part));
        buffer_free(&part);
        redis_source_libraries(&node->source, &libraries);
    }
    if (info.size == 0) {
        cli_note(cli,
                 "warning: the source refuses INFO, so field TTLs and commands are not checked");
    }
    /* Redis and Valkey have different names for this count. */
    report_count(cli,
                 redis_info_sum(&info, ",subexpiry=") +
                     redis_info_sum(&info, ",keys_with_volatile_items="),
                 in_json ? "hashes_with_field_ttls" : NULL,
                 "hashes with field TTLs, whose fields never expire in invoke-kv");
    names_report(cli, &libraries, in_json ? "function_libraries" : NULL,
                 "warning: function libraries are not copied");
    if (migration->hyperloglogs.count > 0 && migration_target_refuses(migration, "PFCOUNT")) {
        names_report(
            cli, &migration->hyperloglogs, in_json ? "hyperloglogs" : NULL,
            "warning: HyperLogLogs are unusable until the cluster has feature level 6, including");
    }
    if (migration->mode.is_dry) {
        report_usage(migration, &info);
    }
    findings_report_skipped(migration);
    key_set_free(&libraries);
    buffer_free(&info);
}

/* Each evictable key must fit beside the old keys that stay, and beside the new ones. */
static bool fits_with_eviction(const struct migration *migration,
                               const struct project_space *space) {
    uint64_t retained = 0, largest = 0;
    for (unsigned i = 0; i < LIMIT_DATABASES; i++) {
        for (unsigned has_ttl = 0; has_ttl <= 1; has_ttl++) {
            const struct key_sizes *size = &migration->sizes[i][has_ttl];
            unsigned evicting =
                space->evicting_databases & ~(has_ttl ? 0 : space->volatile_databases);
            if ((evicting >> i & 1) == 0) {
                retained += size->bytes;
            } else if (size->largest_key_bytes > largest) {
                largest = size->largest_key_bytes;
            }
        }
    }
    return largest <= project_space_cache_bytes(space) && retained + largest <= space->quota_bytes;
}

int findings_check_quota(struct migration *migration) {
    struct cli *cli = migration->cli;
    const struct import_mode *mode = &migration->mode;
    char size[UNITS_TEXT_SIZE], used[UNITS_TEXT_SIZE], quota[UNITS_TEXT_SIZE];
    struct import_usage usage;
    uint64_t bytes = migration->state.bytes;
    int code = import_limits_get_usage(&migration->limits, cli->project, false, &usage);
    if (code != EXIT_OK || usage.space.quota_bytes == UINT64_MAX) {
        return code;
    }
    cli_note(cli, "the keys need about %s; project %s uses %s of its quota of %s",
             units_format_size(bytes, size), ikv_project_name(cli->project),
             units_format_size(usage.space.used_bytes, used),
             units_format_size(usage.space.quota_bytes, quota));
    if (cli->json) {
        json_put_unsigned(&cli->out, "used_bytes", usage.space.used_bytes);
        json_put_unsigned(&cli->out, "quota_bytes", usage.space.quota_bytes);
    }
    unsigned written = migration_written_databases(migration);
    bool evicts = (usage.space.evicting_databases & written) != 0;
    bool fits = evicts && !mode->replaces
                    ? fits_with_eviction(migration, &usage.space)
                    : bytes <= usage.space.quota_bytes || bytes <= usage.space.used_bytes;
    if (!fits && mode->overdraft == OVERDRAFT_NEVER) {
        return cli_fail(cli, EXIT_REFUSED,
                        "the keys do not fit; raise the quota: invoke-kv project quota");
    }
    if (evicts && bytes > usage.space.quota_bytes) {
        struct project_space after = usage.space;
        after.used_bytes = after.evictable_bytes = bytes;
        import_evictions_add(&migration->evictions, &usage.space, &after, written);
        return EXIT_OK;
    }
    if (!(mode->replaces && migration->selection.has_all_databases) &&
        bytes + usage.space.used_bytes > usage.space.quota_bytes) {
        cli_note(cli, "warning: the keys fit only if they overwrite enough of the project's keys%s",
                 usage.space.evicting_databases != 0 ? "; otherwise keys will be evicted" : "");
    }
    return EXIT_OK;
}
