#include "client/cli/redis/redis_source.h"

#include <stdio.h>

#include "base/glob.h"
#include "base/number.h"
#include "os/clock.h"

static enum error_code refuse(const char *command, const redisReply *reply, struct error *error) {
    return reply->type == REDIS_REPLY_ERROR
               ? error_set(error, ERROR_IO, "%s: %s", command, reply->str)
               : error_set(error, ERROR_IO, "%s: unexpected reply for a Redis server", command);
}

/* --- open and close --------------------------------------------------------------------------- */

enum error_code redis_source_open(struct redis_source *source, const struct redis_url *url,
                                  const char *pattern, struct error *error) {
    *source = (struct redis_source){.pattern = slice_of(pattern != NULL ? pattern : "")};
    buffer_append(&source->cursor, "0", 1);
    return redis_client_open(&source->data, url, error);
}

void redis_source_close(struct redis_source *source) {
    redis_client_close(&source->data);
    redis_client_close(&source->feed);
    buffer_free(&source->cursor);
    key_set_free(&source->changed);
}

enum error_code redis_source_count(struct redis_source *source, uint64_t *count,
                                   struct error *error) {
    redisReply *reply;
    enum error_code code = redis_client_call(&source->data, "DBSIZE", &reply, error);
    if (code == ERROR_NONE) {
        *count = reply->integer > 0 ? (uint64_t)reply->integer : 0;
        freeReplyObject(reply);
    }
    return code;
}

enum error_code redis_source_select(struct redis_source *source, unsigned database,
                                    struct error *error) {
    if (database == source->database) {
        return ERROR_NONE;
    }
    char words[32];
    redisReply *reply = NULL;
    snprintf(words, sizeof words, "SELECT %u", database);
    enum error_code code = redis_client_call(&source->data, words, &reply, error);
    source->database = code == ERROR_NONE ? database : source->database;
    freeReplyObject(reply);
    return code;
}

static void add_database(struct redis_databases *databases, uint64_t number, uint64_t n_keys) {
    if (number >= LIMIT_DATABASES) {
        databases->n_keys_in_unsupported_dbs += n_keys;
    } else if (number > 0 && n_keys > 0) {
        databases->used |= 1U << number;
        databases->n_keys += n_keys;
    }
}

/* For a server that does not permit INFO. The first database that it refuses ends the search. */
static enum error_code probe_databases(struct redis_source *source,
                                       struct redis_databases *databases, struct error *error) {
    enum { PROBED_MAX = 1024 };
    enum error_code code = ERROR_NONE;
    for (unsigned number = 1; number <= PROBED_MAX && code == ERROR_NONE; number++) {
        uint64_t n_keys = 0;
        code = redis_source_select(source, number, error);
        code = code == ERROR_NONE ? redis_source_count(source, &n_keys, error) : code;
        add_database(databases, number, n_keys);
    }
    databases->is_unknown =
        code == ERROR_NONE || slice_has_prefix(slice_of(error->message), "NOPERM");
    return code == ERROR_GENERIC ? ERROR_NONE : code;
}

enum error_code redis_source_databases(struct redis_source *source,
                                       struct redis_databases *databases, struct error *error) {
    redisReply *reply;
    *databases = (struct redis_databases){0};
    enum error_code code = redis_client_call(&source->data, "INFO keyspace", &reply, error);
    if (code != ERROR_NONE) {
        return code == ERROR_GENERIC ? probe_databases(source, databases, error) : code;
    }
    for (struct slice rest = redis_text(reply); rest.size > 0;) {
        struct slice line = slice_cut(&rest, '\n'); /* db3:keys=7,expires=0 */
        struct slice name = slice_cut(&line, '=');
        uint64_t number, n_keys;
        if (slice_equal(slice_cut(&name, 'b'), slice_of("d")) &&
            number_take_digits(&name, &number) && number_take_digits(&line, &n_keys)) {
            add_database(databases, number, n_keys);
        }
    }
    freeReplyObject(reply);
    return ERROR_NONE;
}

/* --- keys ------------------------------------------------------------------------------------- */

static bool is_scan(const redisReply *reply) {
    return reply->type == REDIS_REPLY_ARRAY && reply->elements == 2 &&
           reply->element[0]->type == REDIS_REPLY_STRING &&
           reply->element[1]->type == REDIS_REPLY_ARRAY;
}

bool redis_source_matches(const struct redis_source *source, struct slice key) {
    return source->pattern.size == 0 || glob_match(source->pattern, key, false);
}

/* The server does not apply the pattern, because it would not count the other keys. */
enum error_code redis_source_scan(struct redis_source *source, struct key_set *keys, bool *is_last,
                                  struct error *error) {
    struct slice words[] = {slice_of("SCAN"), buffer_slice(&source->cursor), slice_of("COUNT"),
                            slice_of("1000")};
    redisReply *reply;
    redis_client_add(&source->data, 4, words);
    enum error_code code = redis_client_reply(&source->data, &reply, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (!is_scan(reply)) {
        code = refuse("SCAN", reply, error);
        freeReplyObject(reply);
        return code;
    }
    buffer_assign(&source->cursor, redis_text(reply->element[0]));
    *is_last = slice_equal(buffer_slice(&source->cursor), slice_of("0"));
    for (size_t i = 0; i < reply->element[1]->elements; i++) {
        struct slice key = redis_text(reply->element[1]->element[i]);
        if (redis_source_matches(source, key)) {
            key_set_add(keys, key);
        } else {
            source->n_unmatched++;
        }
    }
    freeReplyObject(reply);
    return ERROR_NONE;
}

size_t redis_items_take(struct redis_item *items, const struct key_set *keys, size_t *at) {
    size_t count = 0;
    for (struct slice key; count < SOURCE_BATCH_KEYS && key_set_next(keys, at, &key);) {
        items[count++] = (struct redis_item){.entry.key = key};
    }
    return count;
}

/* --- values ----------------------------------------------------------------------------------- */

static void queue_command(struct redis_source *source, const char *command, struct slice key) {
    struct slice words[] = {slice_of(command), key};
    redis_client_add(&source->data, 2, words);
}

static bool has_prefix(const redisReply *reply, const char *prefix) {
    return reply->type == REDIS_REPLY_ERROR && strncmp(reply->str, prefix, strlen(prefix)) == 0;
}

static enum redis_kind kind_named(struct slice name) {
    static const char *const names[] = {
        [REDIS_STRING] = "string", [REDIS_MISSING] = "none", [REDIS_HASH] = "hash",
        [REDIS_LIST] = "list",     [REDIS_SET] = "set",      [REDIS_ZSET] = "zset",
        [REDIS_STREAM] = "stream"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (slice_equal(name, slice_of(names[i]))) {
            return (enum redis_kind)i;
        }
    }
    return REDIS_OTHER;
}

static enum error_code parse_size(struct redis_item *item, const redisReply *reply,
                                  struct error *error) {
    if (has_prefix(reply, "WRONGTYPE")) {
        item->kind = REDIS_OTHER;
        return ERROR_NONE;
    }
    if (reply->type != REDIS_REPLY_INTEGER || reply->integer < 0) {
        return refuse("STRLEN", reply, error);
    }
    item->size = (size_t)reply->integer;
    item->kind = item->size > LIMIT_VALUE_SIZE_MAX ? REDIS_BAD_VALUE : REDIS_STRING;
    return ERROR_NONE;
}

static enum error_code parse_kind(struct redis_item *item, const redisReply *reply,
                                  struct error *error) {
    if (reply->type != REDIS_REPLY_STATUS) {
        return refuse("TYPE", reply, error);
    }
    item->kind = kind_named(redis_text(reply));
    item->entry.chunk.type = element_type_find(redis_text(reply));
    /* The key was not a string a moment ago. Change tracking will report it again. */
    item->kind = item->kind == REDIS_STRING ? REDIS_MISSING : item->kind;
    return ERROR_NONE;
}

/* Sends a command for all items of one kind, then takes the answers. */
static enum error_code query_items(struct redis_source *source, const char *command,
                                   enum redis_kind kind, struct redis_item *items, size_t count,
                                   enum error_code (*parse)(struct redis_item *, const redisReply *,
                                                            struct error *),
                                   struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < count; i++) {
        if (items[i].kind == kind) {
            queue_command(source, command, items[i].entry.key);
        }
    }
    for (size_t i = 0; i < count && code == ERROR_NONE; i++) {
        redisReply *reply;
        if (items[i].kind != kind) {
            continue;
        }
        code = redis_client_reply(&source->data, &reply, error);
        if (code == ERROR_NONE) {
            code = parse(&items[i], reply, error);
            freeReplyObject(reply);
        }
    }
    return code;
}

enum error_code redis_source_measure(struct redis_source *source, struct redis_item *items,
                                     size_t count, struct error *error) {
    for (size_t i = 0; i < count; i++) {
        size_t size = items[i].entry.key.size;
        items[i].kind = size == 0 || size > LIMIT_KEY_SIZE ? REDIS_BAD_KEY : REDIS_STRING;
    }
    enum error_code code =
        query_items(source, "STRLEN", REDIS_STRING, items, count, parse_size, error);
    return code == ERROR_NONE
               ? query_items(source, "TYPE", REDIS_OTHER, items, count, parse_kind, error)
               : code;
}

static enum error_code receive_value(struct redis_source *source, struct redis_item *item,
                                     struct error *error) {
    redisReply *left = NULL;
    enum error_code code = redis_client_reply(&source->data, &item->reply, error);
    code = code == ERROR_NONE ? redis_client_reply(&source->data, &left, error) : code;
    if (code != ERROR_NONE) {
        return code;
    }
    int64_t ttl_ms = left->integer;
    bool has_ttl = left->type == REDIS_REPLY_INTEGER;
    freeReplyObject(left);
    /* The key was deleted, or changed its type, after it was measured. */
    bool is_gone = item->reply->type == REDIS_REPLY_NIL || has_prefix(item->reply, "WRONGTYPE");
    if (is_gone || (has_ttl && (ttl_ms == -2 || ttl_ms == 0))) {
        item->kind = REDIS_MISSING;
        return ERROR_NONE;
    }
    if (item->reply->type != REDIS_REPLY_STRING || !has_ttl) {
        return refuse("GET", item->reply, error);
    }
    item->entry.value = redis_text(item->reply);
    item->entry.ttl_ms = ttl_ms > 0 ? ttl_ms : 0;
    item->read_ms = clock_monotonic_ms();
    item->kind = item->reply->len > LIMIT_VALUE_SIZE_MAX ? REDIS_BAD_VALUE : REDIS_STRING;
    return ERROR_NONE;
}

enum error_code redis_source_read(struct redis_source *source, struct redis_item *items,
                                  size_t count, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < count; i++) {
        if (items[i].kind == REDIS_STRING) {
            queue_command(source, "GET", items[i].entry.key);
            queue_command(source, "PTTL", items[i].entry.key);
        }
    }
    for (size_t i = 0; i < count && code == ERROR_NONE; i++) {
        if (items[i].kind == REDIS_STRING) {
            code = receive_value(source, &items[i], error);
        }
    }
    return code;
}

int64_t redis_item_ttl_ms(const struct redis_item *item) {
    int64_t left_ms = item->entry.ttl_ms - (int64_t)(clock_monotonic_ms() - item->read_ms);
    return item->entry.ttl_ms == 0 ? 0 : left_ms > 0 ? left_ms : 1;
}

void redis_items_free(struct redis_item *items, size_t count) {
    for (size_t i = 0; i < count; i++) {
        freeReplyObject(items[i].reply);
        items[i].reply = NULL;
        buffer_free(&items[i].elements);
    }
}
