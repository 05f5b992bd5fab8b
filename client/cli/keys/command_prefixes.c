/* The `prefixes` command shows which key prefixes take up a project's space. */
#include <inttypes.h>
#include <stdio.h>

#include "base/json.h"
#include "client/cli/commands.h"
#include "client/cli/keys/walk.h"
#include "client/cli/units.h"
#include "formats/prefix_usage.h"

static bool is_array_of(const ikv_value *value, size_t min_size) {
    return value->type == IKV_ARRAY && value->size >= min_size;
}

/* Returns false unless the value is a reply of BROWSE. `next` is empty after the last page. */
static bool add_page(struct prefix_usage *usage, unsigned database, const ikv_value *page,
                     struct buffer *next) {
    if (!is_array_of(page, 2) || !is_array_of(&page->elements[1], 0)) {
        return false;
    }
    for (size_t i = 0; i < page->elements[1].size; i++) {
        const ikv_value *entry = &page->elements[1].elements[i];
        int64_t size, ttl_ms;
        if (!is_array_of(entry, 3) || !cli_number(&entry->elements[1], &size) ||
            !cli_number(&entry->elements[2], &ttl_ms)) {
            return false;
        }
        prefix_usage_add(usage, database, cli_slice(&entry->elements[0]), (uint64_t)size, ttl_ms);
    }
    buffer_assign(next, cli_slice(&page->elements[0]));
    return true;
}

static int scan_database(struct cli *cli, struct prefix_usage *usage, unsigned database) {
    struct buffer next = {0};
    int code;
    do {
        const ikv_bytes argv[] = {
            ikv_text("BROWSE"), ikv_bytes_of(usage->base.data, usage->base.size),
            ikv_text("COUNT"),  ikv_text("1000"),
            ikv_text("FROM"),   ikv_bytes_of(next.data, next.size)};
        ikv_reply *reply = NULL;
        code = cli_call(cli, next.size > 0 ? 6 : 4, argv, &reply);
        if (code == EXIT_OK && !add_page(usage, database, ikv_reply_value(reply), &next)) {
            code = cli_fail(cli, EXIT_UNREACHABLE, "unexpected reply to BROWSE");
        }
        ikv_reply_free(reply);
    } while (code == EXIT_OK && next.size > 0);
    prefix_usage_close_group(usage);
    buffer_free(&next);
    return code;
}

static int scan(struct cli *cli, struct prefix_usage *usage) {
    if (cli->has_database) {
        return scan_database(cli, usage, cli->database);
    }
    unsigned databases;
    int code = walk_find_databases(cli, &databases);
    for (unsigned i = 0; i < LIMIT_DATABASES && code == EXIT_OK; i++) {
        if ((databases & 1U << i) != 0) {
            code = cli_select(cli, i);
            code = code == EXIT_OK ? scan_database(cli, usage, i) : code;
        }
    }
    return code;
}

/* The share is 0% or 100% only if that is exact. */
static uint64_t percent_without_ttl(const struct prefix_totals *totals) {
    if (totals->keys == 0 || totals->keys_without_ttl == 0) {
        return 0;
    }
    uint64_t percent = 100 * totals->keys_without_ttl / totals->keys;
    return percent > 0 ? percent : 1;
}

/* `database` is the padded cell, which is empty if the table has no such column. */
static void print_row(struct cli *cli, const struct prefix_totals *totals, const char *database,
                      struct slice name) {
    char keys[UNITS_TEXT_SIZE], size[UNITS_TEXT_SIZE];
    cli_print(cli, "%13s %11s %7" PRIu64 "%%%s  ", units_format_count(totals->keys, keys),
              units_format_size(totals->bytes, size), percent_without_ttl(totals), database);
    cli_put_cell(cli, name);
    cli_put(cli, "\n", 1);
}

static void print_table(struct cli *cli, const struct prefix_usage *usage) {
    bool has_column = usage->databases[cli->database].keys < usage->total.keys;
    char cells[LIMIT_DATABASES][16] = {0};
    for (unsigned i = 0; i < LIMIT_DATABASES && has_column; i++) {
        snprintf(cells[i], sizeof cells[i], "%4u", i);
    }
    struct prefix_totals others[LIMIT_DATABASES];
    memcpy(others, usage->databases, sizeof others);
    cli_print(cli, "%13s %11s %8s%s  PREFIX\n", "KEYS", "SIZE", "NO TTL", has_column ? "  DB" : "");
    for (size_t i = 0; i < usage->n_largest; i++) {
        const struct prefix_group *group = &usage->largest[i];
        struct buffer name = prefix_usage_name(usage, group);
        print_row(cli, &group->totals, cells[group->database], buffer_slice(&name));
        buffer_free(&name);
        others[group->database].keys -= group->totals.keys;
        others[group->database].bytes -= group->totals.bytes;
        others[group->database].keys_without_ttl -= group->totals.keys_without_ttl;
    }
    for (unsigned i = 0; i < LIMIT_DATABASES; i++) {
        if (others[i].keys > 0) {
            print_row(cli, &others[i], cells[i], slice_of("(other keys)"));
        }
    }
    print_row(cli, &usage->total, has_column ? "    " : "", slice_of("(total)"));
}

int run_prefixes(struct cli *cli, const struct arguments *arguments) {
    const char *separators = argument_option(arguments, "separators");
    const char *limit_text = argument_option(arguments, "limit");
    int64_t limit = PREFIX_GROUPS_DEFAULT;
    if (limit_text != NULL && !units_parse_number(limit_text, 1, PREFIX_GROUPS_MAX, &limit)) {
        return cli_fail(cli, EXIT_USAGE, "--limit: '%s' is not a number from 1 to %d", limit_text,
                        PREFIX_GROUPS_MAX);
    }
    for (const char *at = separators; at != NULL && *at != '\0'; at++) {
        if ((unsigned char)*at > 0x7f) {
            return cli_fail(cli, EXIT_USAGE, "--separators accepts only ASCII characters");
        }
    }
    struct buffer base = {0};
    int code =
        key_read(cli, arguments, arguments->n_words > 0 ? arguments->words[0] : "", true, &base);
    struct prefix_usage *usage = prefix_usage_new(
        buffer_slice(&base), slice_of(separators != NULL ? separators : ""), (size_t)limit);
    code = code == EXIT_OK ? scan(cli, usage) : code;
    if (code == EXIT_OK && cli->json) {
        json_open(&cli->out, NULL, '{');
        prefix_usage_put_json(usage, &cli->out);
        cli_json_close(cli);
    } else if (code == EXIT_OK) {
        print_table(cli, usage);
    }
    mem_free(usage);
    buffer_free(&base);
    return code;
}
