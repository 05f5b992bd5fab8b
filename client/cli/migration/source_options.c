#include "client/cli/migration/source_options.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/number.h"
#include "client/cli/dump/dump_server.h"
#include "client/cli/redis/redis_info.h"

static const char *advice_for(const struct error *error) {
    if (strstr(error->message, "NOPERM") != NULL) {
        return "; first grant that permission with ACL SETUSER";
    }
    /* Selecting the database is part of the login. */
    if (strstr(error->message, "DB index") != NULL ||
        strstr(error->message, "SELECT is not allowed") != NULL) {
        return "; check the database in the URL or in --source-db";
    }
    return error->code == ERROR_NOAUTH ? "; you can set the password in REDISCLI_AUTH" : "";
}

int source_fail(const struct cli *cli, const char *label, const struct error *error) {
    bool is_login = error->code == ERROR_NOAUTH;
    int code = is_login                       ? EXIT_REFUSED
               : error->code == ERROR_INVALID ? EXIT_USAGE
                                              : EXIT_UNREACHABLE;
    return cli_fail(cli, code, "%s: %s%s", label, error->message, advice_for(error));
}

static int read_database(struct redis_url *url, const struct cli *cli, const char *text,
                         uint64_t last) {
    uint64_t number;
    if (text == NULL) {
        return EXIT_OK;
    }
    if (!number_parse_range(slice_of(text), 0, last, &number)) {
        return cli_fail(cli, EXIT_USAGE, "--source-db must be a number from 0 to %u, not '%s'",
                        (unsigned)last, text);
    }
    if (url->has_db && url->db != number) {
        return cli_fail(cli, EXIT_USAGE, "the URL and --source-db name different databases");
    }
    url->db = (uint32_t)number;
    url->has_db = true;
    return EXIT_OK;
}

static int read_tls_files(struct redis_selection *selection, const struct cli *cli,
                          const struct arguments *arguments) {
    struct redis_url *url = &selection->url;
    url->ca_file = argument_option(arguments, "source-ca-file");
    url->cert_file = argument_option(arguments, "source-cert-file");
    url->key_file = argument_option(arguments, "source-key-file");
    selection->spare_cert_file = cli->settings.values[SETTING_CERT_FILE];
    selection->spare_key_file = cli->settings.values[SETTING_KEY_FILE];
    if (url->key_file != NULL && url->cert_file == NULL) {
        return cli_fail(cli, EXIT_USAGE, "--source-key-file requires --source-cert-file");
    }
    return url->has_tls || (url->ca_file == NULL && url->cert_file == NULL)
               ? EXIT_OK
               : cli_fail(cli, EXIT_USAGE,
                          "--source-ca-file and --source-cert-file require a rediss:// URL");
}

/* The label names a database only if the others are left out. */
static void complete_url(struct redis_url *url, bool has_all_databases) {
    const char *password = getenv("REDISCLI_AUTH");
    char *database = strrchr(url->label, '/');
    ASSERT(database != NULL);
    *database = '\0';
    if (!has_all_databases) {
        snprintf(database, sizeof url->label - strlen(url->label), "/%u", url->db);
    }
    if (password != NULL && url->password[0] == '\0') {
        snprintf(url->password, sizeof url->password, "%s", password);
    }
}

int source_options_read(struct redis_selection *selection, const struct cli *cli,
                        const struct arguments *arguments, const char *url) {
    struct error error = {0};
    if (url != NULL && redis_url_parse(url, &selection->url, &error) != ERROR_NONE) {
        return cli_fail(cli, EXIT_USAGE, "%s", error.message);
    }
    int code = read_database(&selection->url, cli, argument_option(arguments, "source-db"),
                             url != NULL ? REDIS_URL_LAST_DB : DUMP_DATABASES - 1);
    selection->pattern = argument_option(arguments, "match");
    selection->is_single_node = argument_option(arguments, "single-node") != NULL;
    selection->has_all_databases &= !selection->url.has_db;
    if (url != NULL) {
        complete_url(&selection->url, selection->has_all_databases);
    }
    return code == EXIT_OK ? read_tls_files(selection, cli, arguments) : code;
}

/* --- dumps ------------------------------------------------------------------------------------ */

/* Chooses the database with the number of the target, or else the only one. */
static int infer_database(struct redis_url *url, const struct cli *cli, const struct buffer *info) {
    struct buffer list = {0};
    unsigned n_used = 0;
    url->db = cli->database;
    if (redis_info_keys(info, url->db) > 0) {
        return EXIT_OK;
    }
    for (unsigned database = 0; database < DUMP_DATABASES; database++) {
        if (redis_info_keys(info, database) > 0) {
            buffer_printf(&list, "%s%u", n_used++ > 0 ? ", " : "", database);
            url->db = database;
        }
    }
    int code = n_used <= 1
                   ? EXIT_OK
                   : cli_fail(cli, EXIT_USAGE,
                              "%s has no keys in database %u; choose one of its databases with "
                              "--source-db: %.*s",
                              url->label, cli->database, (int)list.size, (const char *)list.data);
    buffer_free(&list);
    return code;
}

int source_choose_dump_database(struct redis_selection *selection, const struct cli *cli) {
    struct redis_url *url = &selection->url;
    struct redis_source source;
    struct error error = {0};
    if (selection->has_all_databases) {
        return EXIT_OK;
    }
    int code = redis_source_open(&source, url, NULL, &error) == ERROR_NONE
                   ? EXIT_OK
                   : source_fail(cli, url->label, &error);
    if (code == EXIT_OK && !url->has_db) {
        struct buffer info = redis_info(&source, "keyspace");
        code = infer_database(url, cli, &info);
        buffer_free(&info);
    }
    redis_source_close(&source);
    size_t size = strlen(url->label);
    snprintf(url->label + size, sizeof url->label - size, " (database %u)", url->db);
    return code;
}
