/* The commands that manage access: projects, their tokens, and named credentials. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/json.h"
#include "base/number.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum { WORDS_MAX = 10, NUMBER_SIZE = 24, URL_SIZE = 512 };

struct words {
    ikv_bytes argv[WORDS_MAX];
    size_t argc;
};

static void add(struct words *words, const char *text) {
    words->argv[words->argc++] = ikv_text(text);
}

/* Prints an error and returns NULL if the access level is invalid. */
static const char *access_word(const struct cli *cli, const char *text) {
    if (strcmp(text, "readwrite") == 0) {
        return "READWRITE";
    }
    if (strcmp(text, "readonly") == 0) {
        return "READONLY";
    }
    cli_fail(cli, EXIT_USAGE, "access must be readwrite or readonly, not '%s'", text);
    return NULL;
}

/* Adds the EXPIRES argument if --expires is set. `number` has NUMBER_SIZE bytes. */
static int add_expires(const struct cli *cli, const struct arguments *arguments,
                       struct words *words, char *number) {
    const char *text = argument_option(arguments, "expires");
    int64_t ms;
    if (text == NULL) {
        return EXIT_OK;
    }
    if (!units_parse_duration(text, &ms)) {
        return cli_fail(cli, EXIT_USAGE, "--expires: '%s' is not a duration, such as 12h or 90d",
                        text);
    }
    snprintf(number, NUMBER_SIZE, "%" PRId64, ms);
    add(words, "EXPIRES");
    add(words, number);
    return EXIT_OK;
}

static int read_quota(const struct cli *cli, const char *text, char *number) {
    uint64_t bytes;
    if (!units_parse_size(text, &bytes) || bytes > INT64_MAX) {
        return cli_fail(cli, EXIT_USAGE, "'%s' is not a size, such as 1000000, 512MiB or 2GiB",
                        text);
    }
    snprintf(number, NUMBER_SIZE, "%" PRIu64, bytes);
    return EXIT_OK;
}

/* Leaves `url` empty without --env. It runs first, so that a failure does not lose a new token. */
static int fetch_rest_url(struct cli *cli, const struct arguments *arguments, char url[URL_SIZE]) {
    const ikv_bytes words[] = {ikv_text("CONFIG"), ikv_text("GET"), ikv_text("http-url")};
    ikv_reply *reply = NULL;
    if (argument_option(arguments, "env") == NULL) {
        return EXIT_OK;
    }
    int code = cli_call_node(cli, 3, words, &reply);
    if (code == EXIT_OK && ikv_reply_value(reply)->size == 2) {
        slice_to_text(cli_slice(&ikv_reply_value(reply)->elements[1]), url, URL_SIZE);
    }
    ikv_reply_free(reply);
    return code != EXIT_OK || url[0] != '\0' ? code
                                             : cli_fail(cli, EXIT_USAGE,
                                                        "--env: this node does not support the "
                                                        "Upstash REST protocol; upgrade it first");
}

static void print_rest_settings(struct cli *cli, const char *project, struct slice token,
                                const char *url) {
    struct buffer bearer = {0};
    percent_encode(project, false, &bearer);
    buffer_printf(&bearer, ":%.*s", (int)token.size, (const char *)token.data);
    if (cli->json) {
        json_put_text(&cli->out, "rest_url", url);
        json_put_bytes(&cli->out, "rest_token", buffer_slice(&bearer));
    } else {
        buffer_printf(&cli->out, "UPSTASH_REDIS_REST_URL=%s\nUPSTASH_REDIS_REST_TOKEN=%s\n", url,
                      (const char *)bearer.data);
        buffer_printf(&cli->out, "KV_REST_API_URL=%s\nKV_REST_API_TOKEN=%s\n", url,
                      (const char *)bearer.data);
    }
    buffer_wipe(&bearer);
}

static void print_token(struct cli *cli, const char *project, struct slice token, const char *url) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "project", project);
        json_put_bytes(&cli->out, "token", token);
        if (url[0] != '\0') {
            print_rest_settings(cli, project, token, url);
        }
        cli_json_close(cli);
    } else if (url[0] != '\0') {
        print_rest_settings(cli, project, token, url);
    } else {
        cli_put(cli, token.data, token.size);
        cli_put(cli, "\n", 1);
        cli_note(cli, "This is the only time that the token is shown.");
    }
}

static void print_done(struct cli *cli, const char *project, const char *what, bool done) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "project", project);
        json_put_bool(&cli->out, what, done);
        cli_json_close(cli);
    }
}

int run_project_create(struct cli *cli, const struct arguments *arguments) {
    const char *name = arguments->words[0];
    const char *quota = argument_option(arguments, "quota");
    const char *access = argument_option(arguments, "access");
    char quota_text[NUMBER_SIZE];
    char expires_text[NUMBER_SIZE];
    struct words words = {.argc = 0};
    ikv_reply *reply = NULL;
    int code = EXIT_OK;
    add(&words, "PROJECT");
    add(&words, "CREATE");
    add(&words, name);
    if (quota != NULL) {
        code = read_quota(cli, quota, quota_text);
        add(&words, "QUOTA");
        add(&words, quota_text);
    }
    if (code == EXIT_OK && access == NULL && argument_option(arguments, "expires") != NULL) {
        code = cli_fail(cli, EXIT_USAGE, "--expires requires --access");
    }
    if (code == EXIT_OK && access == NULL && argument_option(arguments, "env") != NULL) {
        code = cli_fail(cli, EXIT_USAGE, "--env requires --access");
    }
    if (code == EXIT_OK && access != NULL) {
        const char *word = access_word(cli, access);
        if (word == NULL) {
            return EXIT_USAGE;
        }
        add(&words, "TOKEN");
        add(&words, word);
        code = add_expires(cli, arguments, &words, expires_text);
    }
    char url[URL_SIZE] = "";
    code = code == EXIT_OK ? fetch_rest_url(cli, arguments, url) : code;
    code = code == EXIT_OK ? cli_call_node(cli, words.argc, words.argv, &reply) : code;
    if (code == EXIT_OK && access != NULL) {
        print_token(cli, name, cli_slice(ikv_reply_value(reply)), url);
    } else if (code == EXIT_OK) {
        print_done(cli, name, "created", true);
    }
    ikv_reply_free(reply);
    return code;
}

/* PARTIAL does not wait for an election, and older nodes reject it. It is therefore sent only after
 * a shard has proved to be unavailable. */
static int request_page(struct cli *cli, const char *cursor, bool is_partial, ikv_reply **reply) {
    ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("LIST"),  ikv_text("CURSOR"),
                         ikv_text(cursor),    ikv_text("COUNT"), ikv_text("1000"),
                         ikv_text("PARTIAL")};
    int error = ikv_node_command(cli->client, NULL, is_partial ? 7 : 6, words, 0, reply);
    if (error == IKV_OK) {
        return EXIT_OK;
    }
    ikv_reply *failure = *reply;
    int code = EXIT_OK;
    *reply = NULL;
    if ((error != IKV_ERR_NO_LEADER && error != IKV_ERR_TIMEOUT) ||
        ikv_node_command(cli->client, NULL, 7, words, 0, reply) != IKV_OK) {
        code = cli_fail_reply(cli, error, failure, NULL);
        ikv_reply_free(*reply);
        *reply = NULL;
    }
    ikv_reply_free(failure);
    return code;
}

static void note_skipped(const ikv_value *shards, struct buffer *skipped) {
    for (size_t i = 0; shards->type == IKV_ARRAY && i < shards->size; i++) {
        int64_t shard;
        if (cli_number(&shards->elements[i], &shard)) {
            buffer_printf(skipped, "%s%" PRId64, skipped->size > 0 ? "," : "", shard);
        }
    }
}

/* Prints one page and advances the cursor. `skipped` is a comma-separated list of shards. */
static int list_page(struct cli *cli, char *cursor, struct buffer *skipped) {
    ikv_reply *reply = NULL;
    int code = request_page(cli, cursor, skipped->size > 0, &reply);
    if (code != EXIT_OK) {
        return code;
    }
    const ikv_value *value = ikv_reply_value(reply);
    if (value->type != IKV_ARRAY || value->size < 2 || value->elements[1].type != IKV_ARRAY) {
        ikv_reply_free(reply);
        return cli_fail(cli, EXIT_UNREACHABLE, "unexpected reply to PROJECT LIST");
    }
    if (value->size > 2) {
        note_skipped(&value->elements[2], skipped);
    }
    snprintf(cursor, 64, "%.*s", (int)(value->elements[0].size < 63 ? value->elements[0].size : 63),
             value->elements[0].data);
    for (size_t i = 0; i < value->elements[1].size; i++) {
        struct slice name = cli_slice(&value->elements[1].elements[i]);
        if (cli->json) {
            json_put_message(&cli->out, NULL, name);
        } else {
            cli_put_readable(cli, name);
            cli_put(cli, "\n", 1);
        }
    }
    ikv_reply_free(reply);
    return EXIT_OK;
}

int run_project_list(struct cli *cli, const struct arguments *arguments) {
    char cursor[64] = "0";
    struct buffer skipped = {0};
    int code;
    (void)arguments;
    if (cli->json) {
        buffer_put_text(&cli->out, "{\"projects\":[");
    }
    do {
        code = list_page(cli, cursor, &skipped);
    } while (code == EXIT_OK && strcmp(cursor, "0") != 0);
    if (code != EXIT_OK) {
        cli->out.size = 0; /* a partial list would look complete */
    } else if (skipped.size > 0) {
        buffer_put_u8(&skipped, '\0');
        const char *shards = (const char *)skipped.data;
        if (cli->json) {
            buffer_put_text(&cli->out, "],\"unavailable_shards\":[");
            buffer_put_text(&cli->out, shards);
            buffer_put_text(&cli->out, "]}\n");
        }
        code = cli_fail(cli, EXIT_UNREACHABLE,
                        "the list is incomplete, because these shards have no leader: %s", shards);
    } else if (cli->json) {
        buffer_put_text(&cli->out, "]}\n");
    }
    buffer_free(&skipped);
    return code;
}

static void print_info(struct cli *cli, const ikv_value *map) {
    struct slice text = cli_field_text(map, "name");
    uint64_t keys = cli_field_number(map, "keys");
    uint64_t used = cli_field_number(map, "used_bytes");
    uint64_t quota = cli_field_number(map, "quota_bytes");
    double percent = quota > 0 ? 100.0 * (double)used / (double)quota : 0;
    char count[UNITS_TEXT_SIZE];
    char used_text[UNITS_TEXT_SIZE];
    char quota_text[UNITS_TEXT_SIZE];
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "project", text);
        json_put_unsigned(&cli->out, "keys", keys);
        json_put_unsigned(&cli->out, "used_bytes", used);
        json_put_unsigned(&cli->out, "quota_bytes", quota);
        json_put_name(&cli->out, "used_percent");
        json_append_double(&cli->out, percent);
        json_put_unsigned(&cli->out, "shard", cli_field_number(map, "shard"));
        json_put_unsigned(&cli->out, "leader", cli_field_number(map, "leader"));
        if (cli_field(map, "evicted_keys") != NULL) {
            json_put_unsigned(&cli->out, "evictable_bytes",
                              cli_field_number(map, "evictable_bytes"));
            json_put_unsigned(&cli->out, "evicted_keys", cli_field_number(map, "evicted_keys"));
        }
        cli_json_close(cli);
        return;
    }
    cli_print(cli, "project  ");
    cli_put_readable(cli, text);
    cli_print(cli, "\nkeys     %s\n", units_format_count(keys, count));
    cli_print(cli, "used     %s of %s (%.1f %%)\n", units_format_size(used, used_text),
              units_format_size(quota, quota_text), percent);
    if (cli_field(map, "evicted_keys") != NULL) {
        cli_print(cli, "cache    %s; evicted keys: %s\n",
                  units_format_size(cli_field_number(map, "evictable_bytes"), used_text),
                  units_format_count(cli_field_number(map, "evicted_keys"), count));
    }
    cli_print(cli, "shard    %" PRIu64 ", led by node %" PRIu64 "\n",
              cli_field_number(map, "shard"), cli_field_number(map, "leader"));
}

int run_project_info(struct cli *cli, const struct arguments *arguments) {
    struct words words = {.argc = 0};
    ikv_reply *reply = NULL;
    add(&words, "PROJECT");
    add(&words, "INFO");
    if (arguments->n_words > 0) {
        add(&words, arguments->words[0]);
    }
    int code = cli_call(cli, words.argc, words.argv, &reply);
    if (code == EXIT_OK) {
        print_info(cli, ikv_reply_value(reply));
    }
    ikv_reply_free(reply);
    return code;
}

int run_project_delete(struct cli *cli, const struct arguments *arguments) {
    const char *name = arguments->words[0];
    ikv_reply *reply = NULL;
    ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("DELETE"), ikv_text(name)};
    int code = cli_confirm(cli, argument_option(arguments, "yes") != NULL,
                           "Delete project %s with all its keys and tokens?", name);
    code = code == EXIT_OK ? cli_call_node(cli, 3, words, &reply) : code;
    if (code == EXIT_OK) {
        bool deleted = ikv_reply_value(reply)->integer > 0;
        print_done(cli, name, "deleted", deleted);
        if (!deleted) {
            cli_note(cli, "invoke-kv: there is no project %s", name);
            code = EXIT_NEGATIVE_RESULT;
        }
    }
    ikv_reply_free(reply);
    return code;
}

int run_project_quota(struct cli *cli, const struct arguments *arguments) {
    char number[NUMBER_SIZE];
    int code = read_quota(cli, arguments->words[1], number);
    if (code == EXIT_OK) {
        ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("SET-QUOTA"),
                             ikv_text(arguments->words[0]), ikv_text(number)};
        code = cli_call_node(cli, 4, words, NULL);
    }
    if (code == EXIT_OK) {
        print_done(cli, arguments->words[0], "changed", true);
    }
    return code;
}

int run_token_add(struct cli *cli, const struct arguments *arguments) {
    const char *name = arguments->words[0];
    const char *access = access_word(cli, arguments->words[1]);
    char expires[NUMBER_SIZE];
    struct words words = {.argc = 0};
    ikv_reply *reply = NULL;
    if (access == NULL) {
        return EXIT_USAGE;
    }
    add(&words, "PROJECT");
    add(&words, "TOKEN");
    add(&words, "ADD");
    add(&words, name);
    add(&words, access);
    int code = add_expires(cli, arguments, &words, expires);
    char url[URL_SIZE] = "";
    code = code == EXIT_OK ? fetch_rest_url(cli, arguments, url) : code;
    code = code == EXIT_OK ? cli_call_node(cli, words.argc, words.argv, &reply) : code;
    if (code == EXIT_OK) {
        print_token(cli, name, cli_slice(ikv_reply_value(reply)), url);
    }
    ikv_reply_free(reply);
    return code;
}

static void print_time(struct cli *cli, uint64_t unix_ms) {
    char text[32] = "never";
    if (unix_ms != 0) {
        clock_format(text, sizeof text, "%Y-%m-%d %H:%M UTC", (time_t)(unix_ms / 1000));
    }
    cli_print(cli, "%-22s", text);
}

static void print_listed_token(struct cli *cli, const ikv_value *map) {
    const ikv_value *id = cli_field(map, "id");
    const ikv_value *access = cli_field(map, "access");
    struct slice id_text = id != NULL ? cli_slice(id) : slice_of("?");
    struct slice access_text = access != NULL ? cli_slice(access) : slice_of("?");
    uint64_t created = cli_field_number(map, "created_ms");
    uint64_t expires = cli_field_number(map, "expires_ms");
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "id", id_text);
        json_put_bytes(&cli->out, "access", access_text);
        json_put_unsigned(&cli->out, "created_ms", created);
        json_put_optional(&cli->out, "expires_ms", expires != 0, expires);
        json_close(&cli->out, '}');
        return;
    }
    cli_put_readable(cli, id_text);
    cli_print(cli, "  %-10.*s  ", (int)access_text.size, (const char *)access_text.data);
    print_time(cli, created);
    print_time(cli, expires);
    cli_put(cli, "\n", 1);
}

int run_token_list(struct cli *cli, const struct arguments *arguments) {
    ikv_reply *reply = NULL;
    ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("TOKEN"), ikv_text("LIST"),
                         ikv_text(arguments->words[0])};
    int code = cli_call_node(cli, 4, words, &reply);
    if (code != EXIT_OK) {
        return code;
    }
    const ikv_value *list = ikv_reply_value(reply);
    if (cli->json) {
        buffer_put_text(&cli->out, "{\"tokens\":[");
    } else if (list->type == IKV_ARRAY && list->size > 0) {
        cli_print(cli, "%-16s  %-10s  %-22s%s\n", "ID", "ACCESS", "CREATED", "EXPIRES");
    }
    for (size_t i = 0; list->type == IKV_ARRAY && i < list->size; i++) {
        print_listed_token(cli, &list->elements[i]);
    }
    if (cli->json) {
        buffer_put_text(&cli->out, "]}\n");
    }
    ikv_reply_free(reply);
    return EXIT_OK;
}

int run_token_revoke(struct cli *cli, const struct arguments *arguments) {
    ikv_reply *reply = NULL;
    ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("TOKEN"), ikv_text("REVOKE"),
                         ikv_text(arguments->words[0]), ikv_text(arguments->words[1])};
    int code = cli_call_node(cli, 5, words, &reply);
    if (code == EXIT_OK) {
        bool revoked = ikv_reply_value(reply)->integer > 0;
        print_done(cli, arguments->words[0], "revoked", revoked);
        if (!revoked) {
            cli_note(cli, "invoke-kv: project %s has no such token", arguments->words[0]);
            code = EXIT_NEGATIVE_RESULT;
        }
    }
    ikv_reply_free(reply);
    return code;
}

/* --- named credentials --- */

int run_credential_create(struct cli *cli, const struct arguments *arguments) {
    char expires[NUMBER_SIZE];
    struct words words = {.argc = 0};
    ikv_reply *reply = NULL;
    add(&words, "CREDENTIAL");
    add(&words, "CREATE");
    add(&words, arguments->words[0]);
    add(&words, arguments->words[1]);
    int code = add_expires(cli, arguments, &words, expires);
    code = code == EXIT_OK ? cli_call_node(cli, words.argc, words.argv, &reply) : code;
    if (code != EXIT_OK) {
        return code;
    }
    struct slice secret = cli_slice(ikv_reply_value(reply));
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "name", arguments->words[0]);
        json_put_bytes(&cli->out, "secret", secret);
        cli_json_close(cli);
    } else {
        cli_put(cli, secret.data, secret.size);
        cli_put(cli, "\n", 1);
        cli_note(cli, "This is the only time that the secret is shown.");
    }
    ikv_reply_free(reply);
    return EXIT_OK;
}

static void print_listed_credential(struct cli *cli, const ikv_value *map) {
    struct slice role = cli_field_text(map, "role");
    uint64_t created = cli_field_number(map, "created_ms");
    uint64_t expires = cli_field_number(map, "expires_ms");
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "name", cli_field_text(map, "name"));
        json_put_bytes(&cli->out, "id", cli_field_text(map, "id"));
        json_put_bytes(&cli->out, "role", role);
        json_put_unsigned(&cli->out, "created_ms", created);
        json_put_optional(&cli->out, "expires_ms", expires != 0, expires);
        json_close(&cli->out, '}');
        return;
    }
    cli_put_readable(cli, cli_field_text(map, "id"));
    cli_print(cli, "  %-10.*s", (int)role.size, (const char *)role.data);
    print_time(cli, created);
    print_time(cli, expires);
    cli_put_readable(cli, cli_field_text(map, "name"));
    cli_put(cli, "\n", 1);
}

int run_credential_list(struct cli *cli, const struct arguments *arguments) {
    (void)arguments;
    ikv_reply *reply = NULL;
    ikv_bytes words[] = {ikv_text("CREDENTIAL"), ikv_text("LIST")};
    int code = cli_call_node(cli, 2, words, &reply);
    if (code != EXIT_OK) {
        return code;
    }
    const ikv_value *list = ikv_reply_value(reply);
    size_t count = list->type == IKV_ARRAY ? list->size : 0;
    if (cli->json) {
        buffer_put_text(&cli->out, "{\"credentials\":[");
    } else if (count > 0) {
        cli_print(cli, "%-18s%-10s%-22s%-22s%s\n", "ID", "ROLE", "CREATED", "EXPIRES", "NAME");
    }
    for (size_t i = 0; i < count; i++) {
        print_listed_credential(cli, &list->elements[i]);
    }
    if (cli->json) {
        buffer_put_text(&cli->out, "]}\n");
    }
    ikv_reply_free(reply);
    return EXIT_OK;
}

int run_credential_revoke(struct cli *cli, const struct arguments *arguments) {
    struct words words = {.argc = 0};
    ikv_reply *reply = NULL;
    add(&words, "CREDENTIAL");
    add(&words, "REVOKE");
    add(&words, arguments->words[0]);
    if (arguments->n_words > 1) {
        add(&words, arguments->words[1]);
    }
    int code = cli_call_node(cli, words.argc, words.argv, &reply);
    if (code != EXIT_OK) {
        return code;
    }
    int64_t count = ikv_reply_value(reply)->integer;
    ikv_reply_free(reply);
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "name", arguments->words[0]);
        json_put_integer(&cli->out, "revoked", count);
        cli_json_close(cli);
    }
    if (count == 0) {
        cli_note(cli, "invoke-kv: there is no such credential");
    }
    return count > 0 ? EXIT_OK : EXIT_NEGATIVE_RESULT;
}
