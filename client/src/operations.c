/* The key operations of the API. The blocking and asynchronous forms of an operation share the
 * function that builds its command. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/src/call.h"
#include "client/src/errors.h"

enum {
    KEYS_MAX = 32000,
    SET_ARGS_MAX = 8,
    NUMBER_SIZE = 24,
    /* The pattern stays within the server's limit even if every byte is escaped. */
    PREFIX_MAX = 500,
    COUNT_MAX = 10000
};

static struct call blocking(uint32_t timeout_ms) {
    return (struct call){.timeout_ms = timeout_ms};
}

static struct call asynchronous(uint32_t timeout_ms, ikv_callback callback, void *data) {
    return (struct call){
        .timeout_ms = timeout_ms, .is_async = true, .callback = callback, .data = data};
}

/* Extracts the integer result of a blocking call and frees the reply. Any other reply type is a
 * protocol error. */
static int take_integer(struct call *call, int error, int64_t *number) {
    int64_t value = 0;
    if (error == IKV_OK && !value_number(ikv_reply_value(call->reply), &value)) {
        error = call_unexpected_reply(call);
    }
    ikv_reply_free(call->reply);
    if (number != NULL) {
        *number = value;
    }
    return error;
}

static int take_boolean(struct call *call, int error, int *result) {
    int64_t number = 0;
    error = take_integer(call, error, &number);
    if (result != NULL) {
        *result = number != 0;
    }
    return error;
}

/* --- single-key operations -------------------------------------------------------------------- */

static int call_key(ikv_project *project, const char *verb, ikv_bytes key, enum call_kind kind,
                    struct call *call) {
    ikv_bytes args[] = {ikv_text(verb), key};
    int error = call_check_key(key);
    return error != IKV_OK ? call_refuse(call, error) : call_command(project, kind, 2, args, call);
}

int ikv_get(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, ikv_reply **reply) {
    struct call call = blocking(timeout_ms);
    return call_return_reply(&call, call_key(project, "GET", key, CALL_READS, &call), reply);
}

int ikv_get_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, ikv_callback callback,
                  void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_key(project, "GET", key, CALL_READS, &call);
}

int ikv_has(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, int *exists) {
    struct call call = blocking(timeout_ms);
    return take_boolean(&call, call_key(project, "EXISTS", key, CALL_READS, &call), exists);
}

int ikv_has_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, ikv_callback callback,
                  void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_key(project, "EXISTS", key, CALL_READS, &call);
}

int ikv_delete(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, int *existed) {
    struct call call = blocking(timeout_ms);
    return take_boolean(&call, call_key(project, "DEL", key, CALL_WRITES, &call), existed);
}

int ikv_delete_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                     ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_key(project, "DEL", key, CALL_WRITES, &call);
}

int ikv_ttl(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, int64_t *ttl_ms) {
    struct call call = blocking(timeout_ms);
    return take_integer(&call, call_key(project, "PTTL", key, CALL_READS, &call), ttl_ms);
}

int ikv_ttl_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, ikv_callback callback,
                  void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_key(project, "PTTL", key, CALL_READS, &call);
}

int ikv_get_version(ikv_project *project, ikv_bytes key, uint32_t timeout_ms, uint64_t *version,
                    ikv_reply **reply) {
    struct call call = blocking(timeout_ms);
    int error = call_key(project, "GETVER", key, CALL_READS, &call);
    int64_t number = 0;
    if (error == IKV_OK) {
        const ikv_value *value = ikv_reply_value(call.reply);
        bool is_valid = value->type == IKV_NIL || (value->type == IKV_ARRAY && value->size == 2 &&
                                                   value_number(&value->elements[1], &number));
        error = is_valid ? IKV_OK : call_unexpected_reply(&call);
    }
    if (version != NULL) {
        *version = (uint64_t)number;
    }
    return call_return_reply(&call, error, reply);
}

int ikv_get_version_async(ikv_project *project, ikv_bytes key, uint32_t timeout_ms,
                          ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_key(project, "GETVER", key, CALL_READS, &call);
}

/* --- set -------------------------------------------------------------------------------------- */

/* A command's arguments, with buffers for formatted numbers. */
struct args {
    ikv_bytes argv[SET_ARGS_MAX];
    char numbers[2][NUMBER_SIZE];
    size_t argc;
    size_t n_numbers;
};

static void add_arg(struct args *args, ikv_bytes arg) {
    args->argv[args->argc++] = arg;
}

static void add_number(struct args *args, int64_t number) {
    char *text = args->numbers[args->n_numbers++];
    snprintf(text, NUMBER_SIZE, "%" PRId64, number);
    add_arg(args, ikv_text(text));
}

static bool is_one_bit(unsigned flags) {
    return (flags & (flags - 1)) == 0;
}

static int check_set(const ikv_set_options *options) {
    const unsigned conditions =
        IKV_SET_IF_MISSING | IKV_SET_IF_EXISTS | IKV_SET_IF_EQUAL | IKV_SET_IF_VERSION;
    bool keeps = (options->flags & IKV_SET_KEEP_TTL) != 0;
    bool known = (options->flags & ~(conditions | IKV_SET_KEEP_TTL)) == 0;
    if (!known || !is_one_bit(options->flags & conditions) || options->ttl_ms < 0 ||
        (keeps && options->ttl_ms > 0) || options->version > INT64_MAX) {
        return message_set(IKV_ERR_INVALID,
                           "invalid set options: use only known flags and at most one condition, a "
                           "version below 2^63, and either a TTL of 0 or more or IKV_SET_KEEP_TTL");
    }
    return IKV_OK;
}

static void add_condition(struct args *args, const ikv_set_options *options) {
    if ((options->flags & IKV_SET_IF_MISSING) != 0) {
        add_arg(args, ikv_text("NX"));
    } else if ((options->flags & IKV_SET_IF_EXISTS) != 0) {
        add_arg(args, ikv_text("XX"));
    } else if ((options->flags & IKV_SET_IF_EQUAL) != 0) {
        add_arg(args, ikv_text("IFEQ"));
        add_arg(args, options->expected);
    } else if ((options->flags & IKV_SET_IF_VERSION) != 0) {
        add_arg(args, ikv_text("IFVER"));
        add_number(args, (int64_t)options->version);
    }
}

static int call_set(ikv_project *project, ikv_bytes key, ikv_bytes value,
                    const ikv_set_options *options, struct call *call) {
    static const ikv_set_options none = {0};
    struct args args = {.argc = 0};
    options = options != NULL ? options : &none;
    int error = call_check_key(key);
    error = error != IKV_OK ? error : check_set(options);
    if (error != IKV_OK) {
        return call_refuse(call, error);
    }
    add_arg(&args, ikv_text("SET"));
    add_arg(&args, key);
    add_arg(&args, value);
    add_condition(&args, options);
    if (options->ttl_ms > 0) {
        add_arg(&args, ikv_text("PX"));
        add_number(&args, options->ttl_ms);
    } else if ((options->flags & IKV_SET_KEEP_TTL) != 0) {
        add_arg(&args, ikv_text("KEEPTTL"));
    }
    return call_command(project, CALL_WRITES, args.argc, args.argv, call);
}

/* Sets *stored to 1 for an OK reply and to 0 for nil or an error, and frees the reply. */
static int take_stored(struct call *call, int error, int *stored) {
    if (stored != NULL) {
        *stored = error == IKV_OK && ikv_reply_value(call->reply)->type != IKV_NIL;
    }
    ikv_reply_free(call->reply);
    return error;
}

int ikv_set(ikv_project *project, ikv_bytes key, ikv_bytes value, const ikv_set_options *options,
            uint32_t timeout_ms, int *stored) {
    struct call call = blocking(timeout_ms);
    return take_stored(&call, call_set(project, key, value, options, &call), stored);
}

int ikv_set_async(ikv_project *project, ikv_bytes key, ikv_bytes value,
                  const ikv_set_options *options, uint32_t timeout_ms, ikv_callback callback,
                  void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_set(project, key, value, options, &call);
}

int ikv_cas(ikv_project *project, ikv_bytes key, uint64_t version, ikv_bytes value, int64_t ttl_ms,
            uint32_t timeout_ms, int *stored) {
    ikv_set_options options = {.flags = IKV_SET_IF_VERSION, .ttl_ms = ttl_ms, .version = version};
    return ikv_set(project, key, value, &options, timeout_ms, stored);
}

int ikv_cas_async(ikv_project *project, ikv_bytes key, uint64_t version, ikv_bytes value,
                  int64_t ttl_ms, uint32_t timeout_ms, ikv_callback callback, void *data) {
    ikv_set_options options = {.flags = IKV_SET_IF_VERSION, .ttl_ms = ttl_ms, .version = version};
    return ikv_set_async(project, key, value, &options, timeout_ms, callback, data);
}

static int call_cas_delete(ikv_project *project, ikv_bytes key, uint64_t version,
                           struct call *call) {
    struct args args = {.argc = 0};
    int error = version > INT64_MAX
                    ? message_set(IKV_ERR_INVALID, "invalid version: it must be below 2^63")
                    : call_check_key(key);
    if (error != IKV_OK) {
        return call_refuse(call, error);
    }
    add_arg(&args, ikv_text("DELEX"));
    add_arg(&args, key);
    add_arg(&args, ikv_text("IFVER"));
    add_number(&args, (int64_t)version);
    return call_command(project, CALL_WRITES, args.argc, args.argv, call);
}

int ikv_cas_delete(ikv_project *project, ikv_bytes key, uint64_t version, uint32_t timeout_ms,
                   int *deleted) {
    struct call call = blocking(timeout_ms);
    return take_boolean(&call, call_cas_delete(project, key, version, &call), deleted);
}

int ikv_cas_delete_async(ikv_project *project, ikv_bytes key, uint64_t version, uint32_t timeout_ms,
                         ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_cas_delete(project, key, version, &call);
}

static int call_increment(ikv_project *project, ikv_bytes key, int64_t by, struct call *call) {
    struct args args = {.argc = 0};
    int error = call_check_key(key);
    if (error != IKV_OK) {
        return call_refuse(call, error);
    }
    add_arg(&args, ikv_text("INCRBY"));
    add_arg(&args, key);
    add_number(&args, by);
    return call_command(project, CALL_WRITES, args.argc, args.argv, call);
}

int ikv_increment(ikv_project *project, ikv_bytes key, int64_t by, uint32_t timeout_ms,
                  int64_t *sum) {
    struct call call = blocking(timeout_ms);
    return take_integer(&call, call_increment(project, key, by, &call), sum);
}

int ikv_increment_async(ikv_project *project, ikv_bytes key, int64_t by, uint32_t timeout_ms,
                        ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_increment(project, key, by, &call);
}

/* --- multi-key operations --------------------------------------------------------------------- */

static int call_clear(ikv_project *project, struct call *call) {
    ikv_bytes args[] = {ikv_text("FLUSHDB")};
    return call_command(project, CALL_WRITES, 1, args, call);
}

int ikv_clear(ikv_project *project, uint32_t timeout_ms) {
    struct call call = blocking(timeout_ms);
    return take_stored(&call, call_clear(project, &call), NULL);
}

int ikv_clear_async(ikv_project *project, uint32_t timeout_ms, ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_clear(project, &call);
}

static int check_many(size_t n, const ikv_bytes *keys) {
    if (n < 1 || n > KEYS_MAX || keys == NULL) {
        return message_set(IKV_ERR_INVALID, "the number of keys must be 1 to 32000");
    }
    for (size_t i = 0; i < n; i++) {
        int error = call_check_key(keys[i]);
        if (error != IKV_OK) {
            return error;
        }
    }
    return IKV_OK;
}

/* `values` is NULL for commands that take only keys. */
static int call_many(ikv_project *project, const char *verb, size_t n, const ikv_bytes *keys,
                     const ikv_bytes *values, enum call_kind kind, struct call *call) {
    int error = check_many(n, keys);
    if (error != IKV_OK) {
        return call_refuse(call, error);
    }
    size_t step = values != NULL ? 2 : 1;
    ikv_bytes *argv = malloc((1 + n * step) * sizeof *argv);
    if (argv == NULL) {
        return call_refuse(call, message_set(IKV_ERR_NOMEM, NULL));
    }
    argv[0] = ikv_text(verb);
    for (size_t i = 0; i < n; i++) {
        argv[1 + i * step] = keys[i];
        if (values != NULL) {
            argv[2 + i * step] = values[i];
        }
    }
    error = call_command(project, kind, 1 + n * step, argv, call);
    free(argv);
    return error;
}

int ikv_get_many(ikv_project *project, size_t n, const ikv_bytes *keys, uint32_t timeout_ms,
                 ikv_reply **reply) {
    struct call call = blocking(timeout_ms);
    return call_return_reply(&call, call_many(project, "MGET", n, keys, NULL, CALL_READS, &call),
                             reply);
}

int ikv_get_many_async(ikv_project *project, size_t n, const ikv_bytes *keys, uint32_t timeout_ms,
                       ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_many(project, "MGET", n, keys, NULL, CALL_READS, &call);
}

static int call_set_many(ikv_project *project, size_t n, const ikv_bytes *keys,
                         const ikv_bytes *values, struct call *call) {
    return values == NULL
               ? call_refuse(call, message_set(IKV_ERR_INVALID, "values must not be NULL"))
               : call_many(project, "MSET", n, keys, values, CALL_WRITES, call);
}

int ikv_set_many(ikv_project *project, size_t n, const ikv_bytes *keys, const ikv_bytes *values,
                 uint32_t timeout_ms) {
    struct call call = blocking(timeout_ms);
    return take_stored(&call, call_set_many(project, n, keys, values, &call), NULL);
}

int ikv_set_many_async(ikv_project *project, size_t n, const ikv_bytes *keys,
                       const ikv_bytes *values, uint32_t timeout_ms, ikv_callback callback,
                       void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_set_many(project, n, keys, values, &call);
}

int ikv_delete_many(ikv_project *project, size_t n, const ikv_bytes *keys, uint32_t timeout_ms,
                    int64_t *deleted) {
    struct call call = blocking(timeout_ms);
    return take_integer(&call, call_many(project, "DEL", n, keys, NULL, CALL_WRITES, &call),
                        deleted);
}

int ikv_delete_many_async(ikv_project *project, size_t n, const ikv_bytes *keys,
                          uint32_t timeout_ms, ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_many(project, "DEL", n, keys, NULL, CALL_WRITES, &call);
}

/* --- listing ---------------------------------------------------------------------------------- */

/* Builds a glob pattern that matches the keys with this prefix, and returns its length. */
static size_t make_pattern(char pattern[2 * PREFIX_MAX + 1], ikv_bytes prefix) {
    const char *at = prefix.data;
    size_t size = 0;
    for (size_t i = 0; i < prefix.size; i++) {
        if (at[i] == '*' || at[i] == '?' || at[i] == '[' || at[i] == ']' || at[i] == '\\') {
            pattern[size++] = '\\';
        }
        pattern[size++] = at[i];
    }
    pattern[size++] = '*';
    return size;
}

static int call_list(ikv_project *project, ikv_bytes prefix, uint64_t cursor, uint32_t count,
                     struct call *call) {
    char pattern[2 * PREFIX_MAX + 1];
    struct args args = {.argc = 0};
    if (count < 1 || count > COUNT_MAX || cursor > INT64_MAX ||
        (prefix.data == NULL && prefix.size > 0)) {
        return call_refuse(call,
                           message_set(IKV_ERR_INVALID,
                                       "cannot list keys: count must be 1 to 10000, cursor must "
                                       "be below 2^63, and a non-empty prefix must not be NULL"));
    }
    if (prefix.size > PREFIX_MAX) {
        return call_refuse(call,
                           message_set(IKV_ERR_TOO_BIG, "the list prefix has more than 500 bytes"));
    }
    add_arg(&args, ikv_text("SCAN"));
    add_number(&args, (int64_t)cursor);
    add_arg(&args, ikv_text("MATCH"));
    add_arg(&args, ikv_bytes_of(pattern, make_pattern(pattern, prefix)));
    add_arg(&args, ikv_text("COUNT"));
    add_number(&args, count);
    return call_command(project, CALL_READS, args.argc, args.argv, call);
}

int ikv_list(ikv_project *project, ikv_bytes prefix, uint64_t cursor, uint32_t count,
             uint32_t timeout_ms, uint64_t *next, ikv_reply **reply) {
    struct call call = blocking(timeout_ms);
    int64_t number = 0;
    int error = call_list(project, prefix, cursor, count, &call);
    if (error == IKV_OK) {
        ikv_value *value = &call.reply->value;
        if (value->type == IKV_ARRAY && value->size == 2 &&
            value_number(&value->elements[0], &number) && number >= 0 &&
            value->elements[1].type == IKV_ARRAY) {
            *value = value->elements[1];
        } else {
            error = call_unexpected_reply(&call);
        }
    }
    if (next != NULL) {
        *next = (uint64_t)number;
    }
    return call_return_reply(&call, error, reply);
}

int ikv_list_async(ikv_project *project, ikv_bytes prefix, uint64_t cursor, uint32_t count,
                   uint32_t timeout_ms, ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_list(project, prefix, cursor, count, &call);
}

/* --- usage ------------------------------------------------------------------------------------ */

static int call_usage(ikv_project *project, struct call *call) {
    ikv_bytes args[] = {ikv_text("PROJECT"), ikv_text("INFO")};
    return call_command(project, CALL_READS, 2, args, call);
}

static uint64_t field_number(const ikv_value *map, const char *name, bool *found) {
    const ikv_value *value = value_field(map, name);
    int64_t number = 0;
    if (value == NULL || !value_number(value, &number) || number < 0) {
        *found = false;
        return 0;
    }
    return (uint64_t)number;
}

int ikv_get_usage(ikv_project *project, uint32_t timeout_ms, ikv_usage *usage) {
    struct call call = blocking(timeout_ms);
    ikv_usage filled = {0};
    int error = call_usage(project, &call);
    if (error == IKV_OK) {
        const ikv_value *map = ikv_reply_value(call.reply);
        bool found = true;
        filled.keys = field_number(map, "keys", &found);
        filled.used_bytes = field_number(map, "used_bytes", &found);
        filled.quota_bytes = field_number(map, "quota_bytes", &found);
        filled.shard = (uint32_t)field_number(map, "shard", &found);
        filled.leader = (uint32_t)field_number(map, "leader", &found);
        error = found ? IKV_OK : call_unexpected_reply(&call);
    }
    if (usage != NULL) {
        *usage = error == IKV_OK ? filled : (ikv_usage){0};
    }
    ikv_reply_free(call.reply);
    return error;
}

int ikv_get_usage_async(ikv_project *project, uint32_t timeout_ms, ikv_callback callback,
                        void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_usage(project, &call);
}

/* --- arbitrary commands ----------------------------------------------------------------------- */

static int refuse_verb(void) {
    return message_set(IKV_ERR_INVALID, "the command is not allowed because it changes the state "
                                        "of a connection that other requests share");
}

static int check_command(size_t argc, const ikv_bytes *argv) {
    int error = call_check_arguments(argc, argv);
    return error == IKV_OK && call_would_block(argc, argv)
               ? message_set(IKV_ERR_INVALID,
                             "the command is not allowed because it would block a connection that "
                             "other requests share; watch the key and use the non-blocking form")
               : error;
}

static int call_any(ikv_project *project, size_t argc, const ikv_bytes *argv, struct call *call) {
    if (project == NULL) {
        return call_refuse(call, message_set(IKV_ERR_INVALID, "the project handle is NULL"));
    }
    int error = check_command(argc, argv);
    if (error != IKV_OK) {
        return call_refuse(call, error);
    }
    enum call_kind kind = call_kind_of(argc, argv);
    return kind == CALL_REFUSED ? call_refuse(call, refuse_verb())
                                : call_command(project, kind, argc, argv, call);
}

int ikv_command(ikv_project *project, size_t argc, const ikv_bytes *argv, uint32_t timeout_ms,
                ikv_reply **reply) {
    struct call call = blocking(timeout_ms);
    return call_return_reply(&call, call_any(project, argc, argv, &call), reply);
}

int ikv_command_async(ikv_project *project, size_t argc, const ikv_bytes *argv, uint32_t timeout_ms,
                      ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_any(project, argc, argv, &call);
}

/* --- nodes and the cluster -------------------------------------------------------------------- */

static int call_node(ikv_client *client, const char *node, size_t argc, const ikv_bytes *argv,
                     struct call *call) {
    int error = client == NULL ? message_set(IKV_ERR_INVALID, "the client handle is NULL")
                               : check_command(argc, argv);
    if (error == IKV_OK && node != NULL && (*node == '\0' || strlen(node) >= CLIENT_ADDRESS_SIZE)) {
        error = message_set(IKV_ERR_INVALID, "a node's address must be HOST:PORT");
    }
    enum call_kind kind = error == IKV_OK ? call_kind_of(argc, argv) : CALL_REFUSED;
    if (kind == CALL_REFUSED) {
        return call_refuse(call, error != IKV_OK ? error : refuse_verb());
    }
    if (client_is_forked(client)) {
        return call_refuse(call, message_set(IKV_ERR_FORKED, NULL));
    }
    struct request *request = request_new(NULL, argc, argv);
    if (request != NULL) {
        request->control = true;
        request->named_project = call_named_project(argc, argv);
        request->refuses_tokens = !call_may_use_any_token(argc, argv);
        request->retry_safe = kind == CALL_READS || kind == CALL_QUERIES_NODE;
        if (node != NULL) {
            snprintf(request->node_name, sizeof request->node_name, "%s", node);
        }
    }
    return call_request(client, request, call);
}

int ikv_node_command(ikv_client *client, const char *node, size_t argc, const ikv_bytes *argv,
                     uint32_t timeout_ms, ikv_reply **reply) {
    struct call call = blocking(timeout_ms);
    return call_return_reply(&call, call_node(client, node, argc, argv, &call), reply);
}

int ikv_node_command_async(ikv_client *client, const char *node, size_t argc, const ikv_bytes *argv,
                           uint32_t timeout_ms, ikv_callback callback, void *data) {
    struct call call = asynchronous(timeout_ms, callback, data);
    return call_node(client, node, argc, argv, &call);
}

int ikv_ping(ikv_client *client, uint32_t timeout_ms, ikv_reply **reply) {
    ikv_bytes args[] = {ikv_text("PING")};
    return ikv_node_command(client, NULL, 1, args, timeout_ms, reply);
}

int ikv_topology(ikv_client *client, uint32_t timeout_ms, ikv_reply **reply) {
    ikv_bytes args[] = {ikv_text("TOPOLOGY")};
    struct call call = blocking(timeout_ms);
    if (client == NULL) {
        return call_return_reply(
            &call, call_refuse(&call, message_set(IKV_ERR_INVALID, "the client handle is NULL")),
            reply);
    }
    if (client_is_forked(client)) {
        return call_return_reply(&call, call_refuse(&call, message_set(IKV_ERR_FORKED, NULL)),
                                 reply);
    }
    struct request *request = request_new(NULL, 1, args);
    if (request != NULL) {
        request->wants_topology = true;
        request->retry_safe = true;
    }
    return call_return_reply(&call, call_request(client, request, &call), reply);
}
