#include "client/cli/redis/redis_info.h"

#include <stdio.h>

#include "base/number.h"
#include "client/cli/redis/redis_pager.h"
#include "protocol/commands/table.h"

enum { NAMES_MAX = 200 };

static struct buffer request_text(struct redis_source *source, const char *words) {
    struct buffer text = {0};
    redisReply *reply = NULL;
    if (redis_client_call(&source->data, words, &reply, NULL) == ERROR_NONE) {
        buffer_assign(&text, redis_text(reply));
    }
    freeReplyObject(reply);
    return text;
}

struct buffer redis_info(struct redis_source *source, const char *section) {
    char words[64];
    snprintf(words, sizeof words, "INFO %s", section);
    return request_text(source, words);
}

static struct slice find_value(struct slice pairs, char between, char within, const char *name) {
    while (pairs.size > 0) {
        struct slice value = slice_cut(&pairs, between);
        if (slice_equal(slice_cut(&value, within), slice_of(name))) {
            return slice_cut(&value, '\r');
        }
    }
    return slice_of("");
}

struct slice redis_info_field(const struct buffer *info, const char *name) {
    return find_value(buffer_slice(info), '\n', ':', name);
}

uint64_t redis_info_sum(const struct buffer *info, const char *label) {
    struct slice rest = buffer_slice(info);
    uint64_t sum = 0, number;
    for (const uint8_t *at;
         rest.size > 0 && (at = memmem(rest.data, rest.size, label, strlen(label))) != NULL;) {
        at += strlen(label);
        rest = slice_make(at, rest.size - (size_t)(at - rest.data));
        sum += number_take_digits(&rest, &number) ? number : 0;
    }
    return sum;
}

uint64_t redis_info_keys(const struct buffer *info, unsigned database) {
    char label[32];
    snprintf(label, sizeof label, "db%u:keys=", database);
    return redis_info_sum(info, label);
}

/* No ACL can deny HELLO, so it answers for a server that refuses INFO. */
static bool hello_has(struct redis_source *source, const char *field, const char *value) {
    redisReply *hello = NULL;
    bool has_value = redis_client_call(&source->data, "HELLO 2", &hello, NULL) == ERROR_NONE &&
                     slice_equal(redis_text(pager_field(hello, field)), slice_of(value));
    freeReplyObject(hello);
    return has_value;
}

enum error_code redis_source_read_link(struct redis_source *source, struct redis_link *link,
                                       struct error *error) {
    struct buffer info = redis_info(source, "replication");
    struct slice status = redis_info_field(&info, "master_link_status");
    struct slice role = redis_info_field(&info, "role");
    *link = (struct redis_link){.state = LINK_UNKNOWN};
    if (status.size > 0 && !slice_equal(status, slice_of("up"))) {
        link->state = LINK_DOWN;
    } else if (status.size > 0 && number_parse_range(redis_info_field(&info, "slave_repl_offset"),
                                                     0, INT64_MAX, &link->offset)) {
        link->state = LINK_UP;
    } else if (role.size > 0 ? slice_equal(role, slice_of("master"))
                             : !source->data.is_lost && hello_has(source, "role", "master")) {
        link->state = LINK_NONE;
    }
    buffer_free(&info);
    return source->data.is_lost ? error_set(error, ERROR_IO, "the connection was lost")
                                : ERROR_NONE;
}

/* The field cluster_enabled would also match invoke-kv, where every node serves all keys. */
bool redis_source_is_cluster_node(struct redis_source *source) {
    const struct slice cluster = slice_of("cluster");
    struct buffer info = redis_info(source, "server");
    bool is_node = slice_equal(redis_info_field(&info, "redis_mode"), cluster) ||
                   slice_equal(redis_info_field(&info, "server_mode"), cluster) ||
                   (info.size == 0 && hello_has(source, "mode", "cluster"));
    buffer_free(&info);
    return is_node;
}

uint64_t redis_source_count_flushes(struct redis_source *source) {
    struct buffer info = redis_info(source, "commandstats");
    uint64_t count = redis_info_sum(&info, "cmdstat_flushall:calls=") +
                     redis_info_sum(&info, "cmdstat_flushdb:calls=") +
                     redis_info_sum(&info, "cmdstat_swapdb:calls=");
    buffer_free(&info);
    return count;
}

/* Finds "name" or "container|name" among the commands of this release. */
static const struct verb *find_verb(struct slice name) {
    const struct verb *verb = verb_find(slice_cut(&name, '|'));
    return verb != NULL && name.size > 0 && verb->n_subcommands > 0
               ? verb_find_subcommand(verb, name)
               : verb;
}

/* Replicas, operators and the import itself use these. Applications do not depend on them. */
static bool is_operational(struct slice name) {
    static const char *const names[] = {"replconf",        "psync",         "sync",
                                        "replicaof",       "slaveof",       "save",
                                        "bgsave",          "bgrewriteaof",  "lastsave",
                                        "debug",           "function|list", "config|rewrite",
                                        "config|resetstat"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (slice_equal(name, slice_of(names[i]))) {
            return true;
        }
    }
    return false;
}

void redis_source_missing_commands(struct redis_source *source, struct key_set *names) {
    struct buffer info = redis_info(source, "commandstats");
    for (struct slice rest = buffer_slice(&info); rest.size > 0 && names->count < NAMES_MAX;) {
        struct slice line = slice_cut(&rest, '\n'); /* cmdstat_get:calls=7,usec=12 */
        struct slice name = slice_cut(&line, ':');
        if (slice_equal(slice_cut(&name, '_'), slice_of("cmdstat")) &&
            !slice_has_prefix(line, "calls=0,") && find_verb(name) == NULL &&
            !is_operational(name)) {
            key_set_add(names, name);
        }
    }
    buffer_free(&info);
}

void redis_source_libraries(struct redis_source *source, struct key_set *names) {
    redisReply *reply = NULL;
    (void)redis_client_call(&source->data, "FUNCTION LIST", &reply, NULL);
    for (size_t i = 0; reply != NULL && i < reply->elements && i < NAMES_MAX; i++) {
        key_set_add(names, redis_text(pager_element(reply->element[i], 1)));
    }
    freeReplyObject(reply);
}

static bool may_write(struct slice command) {
    const struct verb *verb = find_verb(command);
    if (verb == NULL) {
        return !is_operational(command) && !slice_equal_nocase(command, "null");
    }
    return (verb->flags & (VERB_WRITE | VERB_SCRIPT)) != 0 || slice_equal_nocase(command, "exec");
}

void redis_source_writers(struct redis_source *source, uint64_t seconds, struct key_set *names) {
    static const char *const shown[] = {"addr", "name", "user", "cmd"};
    struct buffer list = request_text(source, "CLIENT LIST"), text = {0};
    for (struct slice rest = buffer_slice(&list); rest.size > 0 && names->count < NAMES_MAX;) {
        struct slice line = slice_cut(&rest, '\n');
        uint64_t idle_s;
        if (!number_parse_range(find_value(line, ' ', '=', "idle"), 0, seconds, &idle_s) ||
            !may_write(find_value(line, ' ', '=', "cmd"))) {
            continue;
        }
        text.size = 0;
        for (size_t i = 0; i < sizeof shown / sizeof shown[0]; i++) {
            buffer_printf(&text, "%s%s=", i > 0 ? " " : "", shown[i]);
            buffer_append_slice(&text, find_value(line, ' ', '=', shown[i]));
        }
        key_set_add(names, buffer_slice(&text));
    }
    buffer_free(&list);
    buffer_free(&text);
}
