/* POST /atomic checks and writes several keys as one atomic operation. */
#include <stdio.h>

#include "base/mem.h"
#include "node/http/api/keys.h"

/* The arguments of ATOMIC, each with a u32 length prefix. */
struct atomic_arguments {
    struct buffer bytes;
    unsigned n;
    unsigned n_checks; /* the checks precede the writes */
};

static void add_argument(struct atomic_arguments *arguments, struct slice argument) {
    buffer_put_bytes(&arguments->bytes, argument);
    arguments->n++;
}

static void add_number(struct atomic_arguments *arguments, int64_t number) {
    char text[24];
    int size = snprintf(text, sizeof text, "%lld", (long long)number);
    add_argument(arguments, slice_make(text, (size_t)size));
}

static bool add_check(struct exchange *exchange, const struct api_list *list,
                      struct atomic_arguments *arguments) {
    const struct api_value *version = api_list_value(list, "version");
    const struct api_value *value = api_list_value(list, "value");
    if (version->is_given == value->is_given) {
        return api_fail(exchange, 400, "ERR", "a check requires either a version or a value");
    }
    add_argument(arguments, slice_of(version->is_given ? "CHECK" : "EQUAL"));
    add_argument(arguments, api_list_value(list, "key")->text);
    if (version->is_given) {
        add_number(arguments, (int64_t)version->number);
    } else {
        add_argument(arguments, value->text);
    }
    arguments->n_checks++;
    return true;
}

/* --- writes ----------------------------------------------------------------------------------- */

/* The order must match WRITE_TYPES. */
enum write_type { WRITE_SET, WRITE_SUM, WRITE_DELETE, WRITE_EXPIRE };
#define WRITE_TYPES "set sum delete expire"

/* Requires the members that the type needs, and refuses those that would have no effect. */
static bool check_write(struct exchange *exchange, const struct api_list *list,
                        enum write_type type) {
    static const struct {
        const char *name;
        unsigned required_by; /* bits of enum write_type */
        unsigned accepted_by;
    } members[] = {{"value", 1 << WRITE_SET, 1 << WRITE_SET},
                   {"number", 1 << WRITE_SUM, 1 << WRITE_SUM},
                   {"ttl_ms", 1 << WRITE_EXPIRE, 1 << WRITE_SET | 1 << WRITE_EXPIRE}};
    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++) {
        bool is_given = api_list_value(list, members[i].name)->is_given;
        if (!is_given && (members[i].required_by >> type & 1) != 0) {
            return api_fail(exchange, 400, "ERR", "%s is missing", members[i].name);
        }
        if (is_given && (members[i].accepted_by >> type & 1) == 0) {
            return api_fail(exchange, 400, "ERR", "this type of write does not accept %s",
                            members[i].name);
        }
    }
    return true;
}

static void add_expiry(struct atomic_arguments *arguments, const struct api_value *ttl) {
    if (ttl->is_given && !ttl->is_null) {
        add_argument(arguments, slice_of("PX"));
        add_number(arguments, (int64_t)ttl->number);
    } else if (!ttl->is_given) {
        add_argument(arguments, slice_of("KEEPTTL"));
    }
}

static bool add_write(struct exchange *exchange, const struct api_list *list,
                      struct atomic_arguments *arguments) {
    enum write_type type = (enum write_type)api_list_value(list, "type")->number;
    const struct api_value *ttl = api_list_value(list, "ttl_ms");
    if (!check_write(exchange, list, type)) {
        return false;
    }
    add_argument(arguments, slice_of(type == WRITE_SET      ? "SET"
                                     : type == WRITE_SUM    ? "SUM"
                                     : type == WRITE_DELETE ? "DEL"
                                     : ttl->is_null         ? "PERSIST"
                                                            : "EXPIRE"));
    add_argument(arguments, api_list_value(list, "key")->text);
    if (type == WRITE_SUM) {
        add_number(arguments, (int64_t)api_list_value(list, "number")->number);
    } else if (type == WRITE_SET) {
        add_argument(arguments, api_list_value(list, "value")->text);
    }
    if (type == WRITE_SET || type == WRITE_EXPIRE) {
        add_expiry(arguments, ttl);
    }
    return true;
}

/* --- the request ------------------------------------------------------------------------------ */

typedef bool (*add_element)(struct exchange *exchange, const struct api_list *list,
                            struct atomic_arguments *arguments);

static bool add_list(struct exchange *exchange, const char *name, add_element add_one,
                     struct atomic_arguments *arguments) {
    struct api_list list;
    bool ok = true;
    api_list_begin(&list, exchange, name);
    while (ok && api_list_next(&list)) {
        ok = add_one(exchange, &list, arguments);
    }
    api_list_end(&list);
    return ok && !list.is_invalid;
}

/* Numbers checks and writes separately. After two checks, "QUOTA part 3: ..." becomes "QUOTA write
 * 1: ...". */
static bool refuse(struct exchange *exchange, struct slice error, unsigned n_checks) {
    static const char name[] = " part ";
    const uint8_t *space = memchr(error.data, ' ', error.size);
    size_t code_size = space != NULL ? (size_t)(space - error.data) : error.size;
    size_t at = code_size + sizeof name - 1;
    if (space == NULL || at >= error.size || memcmp(space, name, sizeof name - 1) != 0) {
        return api_fail_reply(exchange, error);
    }
    struct buffer text = {0};
    unsigned part = 0;
    for (; at < error.size && error.data[at] >= '0' && error.data[at] <= '9'; at++) {
        part = part * 10 + (unsigned)(error.data[at] - '0');
    }
    bool is_check = part <= n_checks;
    buffer_append(&text, error.data, code_size);
    buffer_printf(&text, " %s %u", is_check ? "check" : "write", is_check ? part : part - n_checks);
    buffer_append(&text, error.data + at, error.size - at);
    (void)api_fail_reply(exchange, buffer_slice(&text));
    buffer_free(&text);
    return false;
}

static bool respond_with_versions(struct exchange *exchange, struct slice reply) {
    struct reply first = reply_next(&reply);
    if (first.kind != REPLY_ARRAY) {
        return api_fail(exchange, 409, "CHANGED",
                        "check %lld failed: read its key again; nothing was written",
                        (long long)first.integer);
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_open(out, "versions", '[');
    for (int64_t i = 0; i < first.integer; i++) {
        json_put_integer(out, NULL, reply_next(&reply).integer);
    }
    json_close(out, ']');
    json_end_line(out);
    return true;
}

static bool run_atomic(struct exchange *exchange, const struct atomic_arguments *arguments) {
    struct slice *argv = mem_zalloc(arguments->n, sizeof *argv);
    struct reader rest = reader_make(buffer_slice(&arguments->bytes));
    struct slice reply;
    for (unsigned i = 0; i < arguments->n; i++) {
        argv[i] = reader_bytes(&rest);
    }
    link_send(&exchange->link, arguments->n, argv);
    mem_free(argv);
    if (!api_await_reply(exchange, &reply)) {
        return api_fail_link(exchange);
    }
    if (reply.data[0] == '-') {
        return refuse(exchange, reply_next(&reply).text, arguments->n_checks);
    }
    return respond_with_versions(exchange, reply);
}

static bool write_atomic(struct exchange *exchange) {
    struct atomic_arguments arguments = {.n = 0};
    add_argument(&arguments, slice_of("ATOMIC"));
    bool ok = add_list(exchange, "checks", add_check, &arguments) &&
              add_list(exchange, "writes", add_write, &arguments) && api_open_project(exchange) &&
              run_atomic(exchange, &arguments);
    buffer_free(&arguments.bytes);
    return ok;
}

/* --- routes ----------------------------------------------------------------------------------- */

static const struct api_field check[] = {
    API_FIELD("key", TEXT, "the key", .is_required = true),
    API_FIELD("version", NUMBER, "expected version; 0: the key must not exist", .max = INT64_MAX),
    API_FIELD("value", TEXT, "expected value, instead of a version"),
    {.name = NULL}};
static const struct api_field write_entry[] = {
    API_FIELD("key", TEXT, "the key", .is_required = true),
    API_FIELD("type", CHOICE, "the kind of write", .choices = WRITE_TYPES),
    API_FIELD("value", TEXT, "for set: the new value"),
    API_FIELD("number", NUMBER, "for sum: the increment, which may be negative",
              .may_be_negative = true),
    KEYS_TTL(
        "for set and expire: time to live; null: no expiry; omitted: set keeps the current expiry",
        .min = 1, .may_be_null = true),
    {.name = NULL}};
static const struct api_field atomic_response[] = {
    API_FIELD("versions", NUMBERS,
              "the key's new version for each write; 0: the key no longer exists",
              .is_required = true),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"POST", "/atomic", write_atomic, API_WRITER,
     .help = "Checks and writes several keys atomically", .response = atomic_response,
     .query = {API_PROJECT, API_DATABASE}, .is_data_path = true,
     .members = {API_FIELD("checks", LIST, "conditions that must all be met", .members = check,
                           .max = LIMIT_ATOMIC_PARTS),
                 API_FIELD("writes", LIST, "writes to apply if the checks pass",
                           .members = write_entry, .is_required = true, .min = 1,
                           .max = LIMIT_ATOMIC_PARTS)},
     .body_max = KEYS_BODY_MAX},
};

const struct api_route_table api_atomic = API_ROUTE_TABLE(routes);
