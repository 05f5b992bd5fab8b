/* get, set, type, has, delete, clear, incr, ttl, list. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/json.h"
#include "base/limits.h"
#include "base/mem.h"
#include "client/cli/commands.h"
#include "client/cli/keys/walk.h"
#include "client/cli/read_file.h"
#include "client/cli/units.h"

int key_read(const struct cli *cli, const struct arguments *arguments, const char *word,
             bool may_be_empty, struct buffer *out) {
    if (argument_option(arguments, "key-base64") == NULL) {
        buffer_append(out, word, strlen(word));
    } else if (!base64_decode(slice_of(word), out)) {
        return cli_fail(cli, EXIT_USAGE, "'%s' is not base64", word);
    }
    if (out->size > LIMIT_KEY_SIZE || (out->size == 0 && !may_be_empty)) {
        return cli_fail(cli, EXIT_USAGE, "a key must have 1 to %d bytes, not %zu", LIMIT_KEY_SIZE,
                        out->size);
    }
    return EXIT_OK;
}

ikv_bytes key_bytes(const struct buffer *buffer) {
    return ikv_bytes_of(buffer->data, buffer->size);
}

static int read_first_key(const struct cli *cli, const struct arguments *arguments,
                          struct buffer *key) {
    return key_read(cli, arguments, arguments->words[0], false, key);
}

/* Sends VERB KEY, and returns the exit code that `print` derives from the reply. */
static int query_key(struct cli *cli, const struct arguments *arguments, const char *verb,
                     int (*print)(struct cli *, const struct buffer *, const ikv_reply *)) {
    struct buffer key = {0};
    ikv_reply *reply = NULL;
    int code = read_first_key(cli, arguments, &key);
    ikv_bytes words[] = {ikv_text(verb), key_bytes(&key)};
    code = code == EXIT_OK ? cli_call(cli, 2, words, &reply) : code;
    code = code == EXIT_OK ? print(cli, &key, reply) : code;
    ikv_reply_free(reply);
    buffer_free(&key);
    return code;
}

int key_print_missing(struct cli *cli, const struct buffer *key) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "key", buffer_slice(key));
        json_put_bool(&cli->out, "found", false);
        cli_json_close(cli);
    } else {
        cli_note(cli, "invoke-kv: no such key");
    }
    return EXIT_NEGATIVE_RESULT;
}

static void print_number(struct cli *cli, const char *name, int64_t number) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_integer(&cli->out, name, number);
        cli_json_close(cli);
    } else {
        cli_print(cli, "%" PRId64 "\n", number);
    }
}

/* --- get -------------------------------------------------------------------------------------- */

static void print_value(struct cli *cli, const struct buffer *key, struct slice value) {
    if (!cli->json) {
        cli_put_readable(cli, value);
        if (cli_is_terminal()) {
            cli_put(cli, "\n", 1);
        }
        return;
    }
    json_open(&cli->out, NULL, '{');
    json_put_bytes(&cli->out, "key", buffer_slice(key));
    json_put_bool(&cli->out, "found", true);
    json_put_bytes(&cli->out, "value", value);
    cli_json_close(cli);
}

static int print_get_reply(struct cli *cli, const struct buffer *key, const ikv_reply *reply) {
    const ikv_value *value = ikv_reply_value(reply);
    if (value->type != IKV_NIL) {
        print_value(cli, key, cli_slice(value));
        return EXIT_OK;
    }
    return key_print_missing(cli, key);
}

int run_get(struct cli *cli, const struct arguments *arguments) {
    return query_key(cli, arguments, "GET", print_get_reply);
}

/* --- set -------------------------------------------------------------------------------------- */

enum { SET_ARGUMENTS = 8, NUMBER_SIZE = 24 };

struct set_arguments {
    ikv_bytes argv[SET_ARGUMENTS];
    size_t argc;
    char ttl[NUMBER_SIZE];
};

static void add(struct set_arguments *words, const char *text) {
    words->argv[words->argc++] = ikv_text(text);
}

static int add_expiry(const struct cli *cli, const struct arguments *arguments,
                      struct set_arguments *words) {
    const char *ttl = argument_option(arguments, "ttl");
    bool keeps = argument_option(arguments, "keep-ttl") != NULL;
    int64_t ttl_ms = 0;
    if (ttl != NULL && keeps) {
        return cli_fail(cli, EXIT_USAGE, "--ttl and --keep-ttl are mutually exclusive");
    }
    if (keeps) {
        add(words, "KEEPTTL");
    }
    if (ttl == NULL) {
        return EXIT_OK;
    }
    if (!units_parse_duration(ttl, &ttl_ms)) {
        return cli_fail(cli, EXIT_USAGE,
                        "--ttl: '%s' is not a duration, such as 500ms, 90s, 5m or 12h", ttl);
    }
    snprintf(words->ttl, sizeof words->ttl, "%" PRId64, ttl_ms);
    add(words, "PX");
    add(words, words->ttl);
    return EXIT_OK;
}

static int add_condition(const struct cli *cli, const struct arguments *arguments,
                         struct set_arguments *words) {
    bool missing = argument_option(arguments, "if-missing") != NULL;
    bool exists = argument_option(arguments, "if-exists") != NULL;
    const char *version = argument_option(arguments, "if-version");
    int64_t number;
    if (missing + exists + (version != NULL) > 1) {
        return cli_fail(cli, EXIT_USAGE,
                        "--if-missing, --if-exists and --if-version are mutually exclusive");
    }
    if (version != NULL && !units_parse_number(version, 0, INT64_MAX, &number)) {
        return cli_fail(cli, EXIT_USAGE,
                        "--if-version: '%s' is not a version: expected an integer of 0 or more",
                        version);
    }
    if (missing) {
        add(words, "NX");
    } else if (exists) {
        add(words, "XX");
    } else if (version != NULL) {
        add(words, "IFVER");
        add(words, version);
    }
    return EXIT_OK;
}

/* Reads the value from the argument, --file or standard input. */
static int read_value(const struct cli *cli, const struct arguments *arguments,
                      struct buffer *value) {
    const char *file = argument_option(arguments, "file");
    if (arguments->n_words < 2) {
        return file_read_all(cli, file, LIMIT_VALUE_SIZE_MAX, value);
    }
    if (file != NULL) {
        return cli_fail(cli, EXIT_USAGE, "a value and --file are mutually exclusive");
    }
    buffer_append(value, arguments->words[1], strlen(arguments->words[1]));
    return EXIT_OK;
}

static int print_stored(struct cli *cli, const ikv_reply *reply) {
    bool stored = ikv_reply_value(reply)->type != IKV_NIL;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bool(&cli->out, "stored", stored);
        cli_json_close(cli);
    } else if (!stored) {
        cli_note(cli, "invoke-kv: the condition was not met; nothing was stored");
    }
    return stored ? EXIT_OK : EXIT_NEGATIVE_RESULT;
}

int run_set(struct cli *cli, const struct arguments *arguments) {
    struct buffer key = {0};
    struct buffer value = {0};
    struct set_arguments words = {.argc = 3};
    ikv_reply *reply = NULL;
    int code = read_first_key(cli, arguments, &key);
    code = code == EXIT_OK ? add_expiry(cli, arguments, &words) : code;
    code = code == EXIT_OK ? add_condition(cli, arguments, &words) : code;
    code = code == EXIT_OK ? read_value(cli, arguments, &value) : code;
    if (code == EXIT_OK) {
        words.argv[0] = ikv_text("SET");
        words.argv[1] = key_bytes(&key);
        words.argv[2] = key_bytes(&value);
        code = cli_call(cli, words.argc, words.argv, &reply);
    }
    if (code == EXIT_OK) {
        code = print_stored(cli, reply);
    }
    ikv_reply_free(reply);
    buffer_free(&key);
    buffer_free(&value);
    return code;
}

/* --- type, has, delete, clear ----------------------------------------------------------------- */

static int print_type(struct cli *cli, const struct buffer *key, const ikv_reply *reply) {
    struct slice type = cli_slice(ikv_reply_value(reply));
    if (slice_equal(type, slice_of("none"))) {
        return key_print_missing(cli, key);
    }
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "key", buffer_slice(key));
        json_put_bool(&cli->out, "found", true);
        json_put_bytes(&cli->out, "type", type);
        cli_json_close(cli);
    } else {
        cli_print(cli, "%.*s\n", (int)type.size, (const char *)type.data);
    }
    return EXIT_OK;
}

int run_type(struct cli *cli, const struct arguments *arguments) {
    return query_key(cli, arguments, "TYPE", print_type);
}

static int print_exists(struct cli *cli, const struct buffer *key, const ikv_reply *reply) {
    bool exists = ikv_reply_value(reply)->integer > 0;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "key", buffer_slice(key));
        json_put_bool(&cli->out, "exists", exists);
        cli_json_close(cli);
    } else {
        cli_print(cli, "%s\n", exists ? "true" : "false");
    }
    return exists ? EXIT_OK : EXIT_NEGATIVE_RESULT;
}

int run_has(struct cli *cli, const struct arguments *arguments) {
    return query_key(cli, arguments, "EXISTS", print_exists);
}

static int delete_keys(struct cli *cli, size_t n, const struct buffer *keys) {
    ikv_reply *reply = NULL;
    ikv_bytes *argv = mem_alloc((n + 1) * sizeof *argv);
    argv[0] = ikv_text("DEL");
    for (size_t i = 0; i < n; i++) {
        argv[i + 1] = key_bytes(&keys[i]);
    }
    int code = cli_call(cli, n + 1, argv, &reply);
    mem_free(argv);
    if (code != EXIT_OK) {
        return code;
    }
    int64_t deleted = ikv_reply_value(reply)->integer;
    ikv_reply_free(reply);
    print_number(cli, "deleted", deleted);
    return deleted > 0 ? EXIT_OK : EXIT_NEGATIVE_RESULT;
}

int run_delete(struct cli *cli, const struct arguments *arguments) {
    enum { KEYS_MAX = 32000 };
    size_t n = (size_t)arguments->n_words;
    int code = EXIT_OK;
    if (n > KEYS_MAX) {
        return cli_fail(cli, EXIT_USAGE, "at most %d keys are allowed in one command", KEYS_MAX);
    }
    struct buffer *keys = mem_zalloc(n, sizeof *keys);
    for (size_t i = 0; i < n && code == EXIT_OK; i++) {
        code = key_read(cli, arguments, arguments->words[i], false, &keys[i]);
    }
    if (code == EXIT_OK) {
        code = delete_keys(cli, n, keys);
    }
    for (size_t i = 0; i < n; i++) {
        buffer_free(&keys[i]);
    }
    mem_free(keys);
    return code;
}

int run_clear(struct cli *cli, const struct arguments *arguments) {
    ikv_bytes words[] = {ikv_text(cli->has_database ? "FLUSHDB" : "FLUSHALL")};
    int code = cli_confirm(
        cli, argument_option(arguments, "yes") != NULL, "Delete all keys of %sproject %s?",
        cli->has_database ? "this database of " : "", ikv_project_name(cli->project));
    code = code == EXIT_OK ? cli_call(cli, 1, words, NULL) : code;
    if (code == EXIT_OK && cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bool(&cli->out, "cleared", true);
        cli_json_close(cli);
    }
    return code;
}

/* --- incr, ttl -------------------------------------------------------------------------------- */

int run_incr(struct cli *cli, const struct arguments *arguments) {
    const char *by = arguments->n_words > 1 ? arguments->words[1] : "1";
    struct buffer key = {0};
    ikv_reply *reply = NULL;
    int64_t number;
    if (!units_parse_number(by, INT64_MIN, INT64_MAX, &number)) {
        return cli_fail(cli, EXIT_USAGE, "'%s' is not a 64-bit integer", by);
    }
    int code = read_first_key(cli, arguments, &key);
    if (code == EXIT_OK) {
        ikv_bytes words[] = {ikv_text("INCRBY"), key_bytes(&key), ikv_text(by)};
        code = cli_call(cli, 3, words, &reply);
    }
    if (code == EXIT_OK) {
        print_number(cli, "value", ikv_reply_value(reply)->integer);
    }
    ikv_reply_free(reply);
    buffer_free(&key);
    return code;
}

static int print_ttl(struct cli *cli, const struct buffer *key, const ikv_reply *reply) {
    enum { TTL_NO_EXPIRY = -1, TTL_KEY_MISSING = -2 };
    int64_t ttl_ms = ikv_reply_value(reply)->integer;
    if (ttl_ms == TTL_KEY_MISSING) {
        return key_print_missing(cli, key);
    }
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "key", buffer_slice(key));
        json_put_bool(&cli->out, "found", true);
        json_put_optional(&cli->out, "ttl_ms", ttl_ms != TTL_NO_EXPIRY, (uint64_t)ttl_ms);
        cli_json_close(cli);
    } else if (ttl_ms == TTL_NO_EXPIRY) {
        cli_print(cli, "never\n");
    } else {
        cli_print(cli, "%" PRId64 "\n", ttl_ms);
    }
    return EXIT_OK;
}

int run_ttl(struct cli *cli, const struct arguments *arguments) {
    return query_key(cli, arguments, "PTTL", print_ttl);
}

struct listing {
    struct cli *cli;
    int64_t left;
    bool with_nul;
    struct slice type; /* of the next key; empty without --types */
};

/* Not an error: ends the walk. */
enum { STOP = -1 };

static int print_key(void *data, struct slice key) {
    struct listing *listing = data;
    struct cli *cli = listing->cli;
    if (listing->left == 0 || cli->out_failed) {
        return STOP;
    }
    listing->left--;
    if (listing->type.size > 0 && !cli->json) {
        cli_print(cli, "%.*s\t", (int)listing->type.size, (const char *)listing->type.data);
    }
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "key", key);
        if (listing->type.size > 0) {
            json_put_bytes(&cli->out, "type", listing->type);
        }
        cli_json_close(cli);
    } else if (listing->with_nul) {
        cli_put(cli, key.data, key.size);
        cli_put(cli, "", 1);
    } else {
        cli_put_readable(cli, key);
        cli_put(cli, "\n", 1);
    }
    return EXIT_OK;
}

/* Like walk_next(), but with BROWSE, which also returns the type of each collection. */
static int print_typed_page(struct listing *listing, struct walk *walk) {
    enum { TYPE_FIELD = 5 };
    const ikv_bytes argv[] = {
        ikv_text("BROWSE"), ikv_bytes_of(walk->prefix.data, walk->prefix.size),
        ikv_text("FROM"),   key_bytes(&walk->last),
        ikv_text("COUNT"),  ikv_text("1000")};
    ikv_reply *reply = NULL;
    int code = cli_call(listing->cli, 6, argv, &reply);
    if (code != EXIT_OK) {
        return code;
    }
    const ikv_value *page = ikv_reply_value(reply);
    if (page->type != IKV_ARRAY || page->size != 2 || page->elements[1].type != IKV_ARRAY) {
        ikv_reply_free(reply);
        return cli_fail(listing->cli, EXIT_UNREACHABLE, "unexpected reply to BROWSE");
    }
    walk->is_done = page->elements[0].type == IKV_NIL;
    buffer_assign(&walk->last, cli_slice(&page->elements[0]));
    for (size_t i = 0; i < page->elements[1].size && code == EXIT_OK; i++) {
        const ikv_value *entry = &page->elements[1].elements[i];
        if (entry->type == IKV_ARRAY && entry->size > 0) {
            listing->type = entry->size > TYPE_FIELD ? cli_slice(&entry->elements[TYPE_FIELD])
                                                     : slice_of("string");
            code = print_key(listing, cli_slice(&entry->elements[0]));
        }
    }
    ikv_reply_free(reply);
    return code;
}

int run_list(struct cli *cli, const struct arguments *arguments) {
    const char *limit = argument_option(arguments, "limit");
    struct listing listing = {
        .cli = cli, .left = INT64_MAX, .with_nul = argument_option(arguments, "null") != NULL};
    struct buffer prefix = {0};
    int code = EXIT_OK;
    if (limit != NULL && !units_parse_number(limit, 1, INT64_MAX, &listing.left)) {
        return cli_fail(cli, EXIT_USAGE, "--limit: '%s' is not a positive number", limit);
    }
    if (arguments->n_words > 0) {
        code = key_read(cli, arguments, arguments->words[0], true, &prefix);
    }
    struct walk walk = {.prefix = buffer_slice(&prefix)};
    while (code == EXIT_OK && !walk.is_done && listing.left > 0) {
        code = argument_option(arguments, "types") != NULL
                   ? print_typed_page(&listing, &walk)
                   : walk_next(cli, &walk, print_key, &listing);
    }
    walk_free(&walk);
    buffer_free(&prefix);
    return code == STOP ? EXIT_OK : code;
}
