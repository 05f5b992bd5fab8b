/* Routes for diagnosing performance: /history (node metrics of the last few days), /slowlog,
 * /stats, /hotkeys and /bigkeys. */

#include "base/json.h"
#include "node/http/api/keys.h"

/* Reads the next name of a map with *fields remaining elements. The caller reads the value. */
static bool next_field(struct slice *reply, int64_t *fields, struct slice *name) {
    if (*fields < 2) {
        return false;
    }
    *fields -= 2;
    *name = reply_next(reply).text;
    return true;
}

/* Each metric arrives as comma-separated numbers, which are valid inside a JSON array. */
static void put_node(struct buffer *out, struct slice *reply) {
    struct slice name;
    char member[64];
    json_open(out, NULL, '{');
    for (int64_t left = reply_next(reply).integer; next_field(reply, &left, &name);) {
        struct reply value = reply_next(reply);
        slice_to_text(name, member, sizeof member);
        if (value.kind == REPLY_INTEGER) {
            json_put_integer(out, member, value.integer);
        } else {
            json_open(out, member, '[');
            buffer_append_slice(out, value.text);
            json_close(out, ']');
        }
    }
    json_close(out, '}');
}

static void put_event(struct buffer *out, struct slice *reply) {
    uint64_t shards = 0;
    struct slice name, kind = {0};
    json_open(out, NULL, '{');
    for (int64_t left = reply_next(reply).integer; next_field(reply, &left, &name);) {
        struct reply value = reply_next(reply);
        if (slice_equal(name, slice_of("kind"))) {
            kind = value.text;
            json_put_message(out, "kind", kind);
        } else if (slice_equal(name, slice_of("at_ms"))) {
            json_put_integer(out, "at_ms", value.integer);
        } else if (slice_equal(name, slice_of("node"))) {
            json_put_integer(out, "node", value.integer);
        } else if (slice_equal(name, slice_of("text"))) {
            json_put_message(out, "text", value.text);
        } else if (slice_equal(name, slice_of("value"))) {
            shards = (uint64_t)value.integer;
        }
    }
    json_open(out, "shards", '[');
    for (unsigned i = 0; i < LIMIT_FEW_SHARDS && slice_equal(kind, slice_of("leads")); i++) {
        if ((shards >> i & 1) != 0) {
            json_put_unsigned(out, NULL, i);
        }
    }
    json_close(out, ']');
    json_close(out, '}');
}

static void put_list(struct buffer *out, const char *name, struct slice *reply,
                     void (*put)(struct buffer *out, struct slice *reply)) {
    json_open(out, name, '[');
    for (int64_t n = reply_next(reply).integer; n > 0; n--) {
        put(out, reply);
    }
    json_close(out, ']');
}

static void put_history(struct buffer *out, struct slice reply) {
    struct slice name;
    json_open(out, NULL, '{');
    for (int64_t left = reply_next(&reply).integer; next_field(&reply, &left, &name);) {
        if (slice_equal(name, slice_of("nodes"))) {
            put_list(out, "nodes", &reply, put_node);
        } else if (slice_equal(name, slice_of("marks"))) {
            put_list(out, "marks", &reply, put_event);
        } else if (slice_equal(name, slice_of("from_ms"))) {
            json_put_integer(out, "from_ms", reply_next(&reply).integer);
        } else if (slice_equal(name, slice_of("step_ms"))) {
            json_put_integer(out, "step_ms", reply_next(&reply).integer);
        } else {
            reply_skip(&reply);
        }
    }
    json_end_line(out);
}

static bool get_history(struct exchange *exchange) {
    static const struct {
        const char *parameter, *word;
    } options[] = {{"node", "NODE"}, {"from", "FROM"}, {"to", "TO"}, {"step", "STEP"}};
    enum { OPTIONS = sizeof options / sizeof options[0] };
    struct api_number_text numbers[OPTIONS];
    struct slice argv[2 + 2 * OPTIONS] = {slice_of("CLUSTER"), slice_of("HISTORY")};
    struct slice reply;
    for (unsigned i = 0; i < OPTIONS; i++) {
        argv[2 + 2 * i] = slice_of(options[i].word);
        argv[3 + 2 * i] =
            api_number(&numbers[i], api_param(exchange, options[i].parameter)->number);
    }
    if (!api_connect(exchange) || !api_call(exchange, 2 + 2 * OPTIONS, argv, &reply)) {
        return false;
    }
    put_history(api_json(exchange), reply);
    return true;
}

/* --- /slowlog --------------------------------------------------------------------------------- */

static void put_argument(struct buffer *out, struct slice *reply) {
    struct slice word = reply_next(reply).text;
    json_put_readable(out, NULL, word);
}

static void put_operation(struct buffer *out, struct slice *reply) {
    struct slice name;
    char member[64];
    json_open(out, NULL, '{');
    for (int64_t left = reply_next(reply).integer; next_field(reply, &left, &name);) {
        slice_to_text(name, member, sizeof member);
        if (slice_equal(name, slice_of("words"))) {
            put_list(out, "words", reply, put_argument);
            continue;
        }
        struct reply value = reply_next(reply);
        if (slice_equal(name, slice_of("failed"))) {
            json_put_bool(out, "failed", value.integer != 0);
        } else if (value.kind == REPLY_INTEGER) {
            json_put_integer(out, member, value.integer);
        } else {
            json_put_bytes(out, member, value.text);
        }
    }
    json_close(out, '}');
}

/* A caller with access to all projects may omit the project. */
static bool get_slowlog(struct exchange *exchange) {
    struct api_number_text count;
    bool is_named = api_param(exchange, "project")->text.size > 0;
    if (!(is_named ? api_open_project(exchange) : api_connect(exchange))) {
        return false;
    }
    bool covers_all_projects = !is_named && exchange->pass.who.role != ROLE_TOKEN;
    const struct slice argv[] = {slice_of(covers_all_projects ? "CLUSTER" : "PROJECT"),
                                 slice_of("SLOWLOG"),
                                 api_number(&count, api_param(exchange, "limit")->number)};
    struct slice reply;
    if (!api_call(exchange, 3, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    put_list(out, "operations", &reply, put_operation);
    json_end_line(out);
    return true;
}

static bool reset_slowlog(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("SLOWLOG"), slice_of("RESET")};
    struct slice reply;
    return api_open_project(exchange) && api_call(exchange, 2, argv, &reply);
}

static bool get_script(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("SCRIPT"), slice_of("SHOW"),
                                 api_param(exchange, "sha")->text};
    struct slice reply;
    if (!api_open_project(exchange) || !api_call(exchange, 3, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_put_bytes(out, "source", reply_next(&reply).text);
    json_end_line(out);
    return true;
}

/* --- /stats ----------------------------------------------------------------------------------- */

/* Converts a map whose values are numbers, names or lists of such maps. */
static void put_statistics(struct buffer *out, struct slice *reply) {
    struct slice name;
    char member[64];
    json_open(out, NULL, '{');
    for (int64_t left = reply_next(reply).integer; next_field(reply, &left, &name);) {
        slice_to_text(name, member, sizeof member);
        if (slice_has_prefix(*reply, "*")) {
            put_list(out, member, reply, put_statistics);
        } else if (slice_has_prefix(*reply, ":")) {
            json_put_integer(out, member, reply_next(reply).integer);
        } else {
            json_put_message(out, member, reply_next(reply).text);
        }
    }
    json_close(out, '}');
}

static bool get_statistics(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("STATS")};
    struct slice reply;
    if (!api_open_project(exchange) || !api_call(exchange, 2, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    put_statistics(out, &reply);
    buffer_put_u8(out, '\n');
    return true;
}

/* --- /hotkeys --------------------------------------------------------------------------------- */

static void put_decimal(struct buffer *out, const char *name, struct slice text) {
    json_put_name(out, name);
    buffer_append_slice(out, text);
}

static void put_hot_key(struct buffer *out, struct slice *reply) {
    struct slice name;
    struct slice key = {0};
    json_open(out, NULL, '{');
    for (int64_t left = reply_next(reply).integer; next_field(reply, &left, &name);) {
        struct reply value = reply_next(reply);
        if (slice_equal(name, slice_of("key"))) {
            key = value.text;
            json_put_bytes(out, "key", key);
        } else if (slice_equal(name, slice_of("key_bytes"))) {
            json_put_bool(out, "is_cut", (size_t)value.integer > key.size);
        } else if (slice_equal(name, slice_of("db"))) {
            json_put_integer(out, "db", value.integer);
        } else {
            put_decimal(out, "requests_per_second", value.text);
        }
    }
    json_close(out, '}');
}

static bool get_hot_keys(struct exchange *exchange) {
    struct api_number_text count;
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("HOTKEYS"),
                                 api_number(&count, api_param(exchange, "limit")->number)};
    struct slice reply, name;
    if (!api_open_project(exchange) || !api_call(exchange, 3, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    for (int64_t left = reply_next(&reply).integer; next_field(&reply, &left, &name);) {
        if (slice_equal(name, slice_of("keys"))) {
            put_list(out, "keys", &reply, put_hot_key);
        } else {
            put_decimal(out, "requests_per_second", reply_next(&reply).text);
        }
    }
    json_end_line(out);
    return true;
}

/* --- /bigkeys --------------------------------------------------------------------------------- */

enum { BIG_MAX = 100 };

struct big_key {
    unsigned database;
    struct buffer key;
    struct key_metadata metadata;
};

struct big_keys {
    size_t n, max;
    uint64_t seen;
    struct big_key keys[BIG_MAX]; /* sorted by descending size */
    struct key_survey survey;
};

/* Keeps the key, with a copy of its name, only if it is among the largest so far. */
static void rank_key(void *data, unsigned database, const struct key_read *found) {
    struct big_keys *big = data;
    big->seen++;
    size_t at = big->n;
    while (at > 0 && big->keys[at - 1].metadata.size < found->metadata.size) {
        at--;
    }
    if (at == big->max) {
        return;
    }
    if (big->n == big->max) {
        buffer_free(&big->keys[--big->n].key);
    }
    memmove(&big->keys[at + 1], &big->keys[at], (big->n - at) * sizeof big->keys[0]);
    big->keys[at] = (struct big_key){.database = database, .metadata = found->metadata};
    buffer_append_slice(&big->keys[at].key, found->key);
    big->n++;
}

static void put_big_keys(struct buffer *out, const struct big_keys *big) {
    struct reply next = {.kind = big->survey.is_done ? REPLY_NIL : REPLY_BULK,
                         .text = buffer_slice(&big->survey.next)};
    json_open(out, NULL, '{');
    json_open(out, "keys", '[');
    for (size_t i = 0; i < big->n; i++) {
        const struct big_key *key = &big->keys[i];
        key_put(out, buffer_slice(&key->key), NULL, &key->metadata);
        json_put_unsigned(out, "db", key->database);
        json_close(out, '}');
    }
    json_close(out, ']');
    json_put_unsigned(out, "seen", big->seen);
    api_put_next(out, &next);
    json_end_line(out);
}

static bool get_big_keys(struct exchange *exchange) {
    struct big_keys *big = mem_zalloc(1, sizeof *big);
    uint64_t limit = api_param(exchange, "limit")->number;
    big->max = limit > 0 ? limit : 1;
    big->survey = (struct key_survey){.visit = rank_key, .data = big};
    bool ok = key_survey_seek(exchange, &big->survey, api_param(exchange, "after")->text) &&
              key_survey_run(exchange, &big->survey);
    if (ok) {
        put_big_keys(api_json(exchange), big);
    }
    for (size_t i = 0; i < big->n; i++) {
        buffer_free(&big->keys[i].key);
    }
    buffer_free(&big->survey.next);
    mem_free(big);
    return ok;
}

/* --- routes ----------------------------------------------------------------------------------- */

static const struct api_field node_fields[] = {API_ALWAYS("id", API_NUMBER),
#define KEPT(number, name, fold, value, help) API_FIELD(name, POINTS, help, .is_required = true),
#include "node/history/kept.def"
                                               {.name = NULL}};
static const struct api_field event_fields[] = {
    API_ALWAYS("at_ms", API_NUMBER),
    API_ALWAYS("node", API_NUMBER),
    API_FIELD("kind", CHOICE, NULL,
              .choices = "started down up leads disk_full disk_has_room backup_failed "
                         "archive_failed level quarantined rebuilt",
              .is_required = true),
    API_FIELD("text", TEXT,
              "details of the event, such as the release that the node started with, or why a "
              "backup failed",
              .is_required = true),
    API_FIELD(
        "shards", NUMBERS,
        "for a `leads` event: the shards that the node began to lead; above 64 shards, `text` has "
        "their count",
        .is_required = true),
    {.name = NULL}};
static const struct api_field response[] = {
    API_FIELD("from_ms", NUMBER, "time of the first data point", .is_required = true),
    API_FIELD("step_ms", NUMBER, "interval between data points", .is_required = true),
    API_FIELD("nodes", LIST, NULL, .members = node_fields, .is_required = true),
    API_FIELD("marks", LIST, NULL, .members = event_fields, .is_required = true),
    {.name = NULL}};

static const struct api_field operation_fields[] = {
    API_FIELD("id", NUMBER, "ID in the node's slow log", .is_required = true),
    API_ALWAYS("at_ms", API_NUMBER),
    API_FIELD("node", NUMBER, "the node that the client was connected to", .is_required = true),
    API_ALWAYS("project", API_TEXT),
    API_ALWAYS("db", API_NUMBER),
    API_FIELD("script", TEXT, "the SHA-1 for /script; empty unless it called exactly one script",
              .is_required = true),
    API_ALWAYS("duration_us", API_NUMBER),
    API_FIELD("script_cpu_ms", NUMBER, "CPU time of its own scripts; 0 if too short to measure",
              .is_required = true),
    API_FIELD("wait", TEXT, "what it mainly waited for; empty if that is unknown",
              .is_required = true),
    API_FIELD("failed", FLAG, "whether the reply was an error", .is_required = true),
    API_FIELD("client", TEXT, "the client's address", .is_required = true),
    API_FIELD("name", TEXT, "the name that the client set", .is_required = true),
    API_FIELD("words", LIST, "the command, truncated if long", .is_required = true),
    {.name = NULL}};
static const struct api_field slowlog_response[] = {
    API_FIELD("operations", LIST, "sorted from newest to oldest", .members = operation_fields,
              .is_required = true),
    {.name = NULL}};
static const struct api_field script_response[] = {API_ALWAYS("source", API_TEXT), {.name = NULL}};
static const struct api_field command_fields[] = {
    API_ALWAYS("name", API_TEXT),     API_ALWAYS("calls", API_NUMBER),
    API_ALWAYS("failed", API_NUMBER), API_ALWAYS("total_us", API_NUMBER),
    API_ALWAYS("p50_us", API_NUMBER), API_ALWAYS("p99_us", API_NUMBER),
    API_ALWAYS("max_us", API_NUMBER), {.name = NULL}};
static const struct api_field error_fields[] = {
    API_ALWAYS("code", API_TEXT), API_ALWAYS("count", API_NUMBER), {.name = NULL}};
static const struct api_field statistics_response[] = {
    API_FIELD("nodes", NUMBER, "number of nodes that answered", .is_required = true),
    API_FIELD("since_ms", NUMBER, "when the oldest counters began; 0 if there are none",
              .is_required = true),
    API_ALWAYS("calls", API_NUMBER),
    API_ALWAYS("failed", API_NUMBER),
    API_ALWAYS("hits", API_NUMBER),
    API_ALWAYS("misses", API_NUMBER),
    API_ALWAYS("bytes_received", API_NUMBER),
    API_ALWAYS("bytes_sent", API_NUMBER),
    API_ALWAYS("connections_received", API_NUMBER),
    API_ALWAYS("connections", API_NUMBER),
    API_ALWAYS("blocked", API_NUMBER),
    API_FIELD("commands", LIST, "sorted by total time, highest first", .members = command_fields,
              .is_required = true),
    API_FIELD("errors", LIST, NULL, .members = error_fields, .is_required = true),
    {.name = NULL}};
static const struct api_field hot_key_fields[] = {
    API_ALWAYS("key", API_TEXT),
    API_ALWAYS("db", API_NUMBER),
    API_FIELD("is_cut", FLAG, "whether the key was truncated", .is_required = true),
    API_ALWAYS("requests_per_second", API_DECIMAL),
    {.name = NULL}};
static const struct api_field hot_keys_response[] = {
    API_FIELD("requests_per_second", DECIMAL, "total request rate of all keys in the project",
              .is_required = true),
    API_FIELD("keys", LIST, "sorted by activity, highest first", .members = hot_key_fields,
              .is_required = true),
    {.name = NULL}};
static const struct api_field big_key_fields[] = {API_ALWAYS("key", API_TEXT),
                                                  API_ALWAYS("db", API_NUMBER),
                                                  API_ALWAYS("size", API_NUMBER),
                                                  API_OR_NULL("ttl_ms", API_NUMBER),
                                                  API_ALWAYS("version", API_NUMBER),
                                                  KEYS_TYPE,
                                                  {.name = NULL}};
static const struct api_field big_keys_response[] = {
    API_FIELD("keys", LIST, "sorted by size, largest first", .members = big_key_fields,
              .is_required = true),
    API_FIELD("seen", NUMBER, "number of keys examined", .is_required = true),
    API_OR_NULL("next", API_CURSOR),
    {.name = NULL}};

static const struct api_route routes[] = {
    {.method = "GET",
     .path = "/history",
     .handle = get_history,
     .role = API_MONITOR,
     .help = "Returns metrics and events of the last few days",
     .query = {API_FIELD("node", NUMBER, "node ID, or 0 for all nodes", .max = UINT32_MAX),
               API_FIELD("from", NUMBER,
                         "start of the range as Unix time in ms; 0 means an hour before `to`",
                         .max = INT64_MAX),
               API_FIELD("to", NUMBER, "end of the range as Unix time in ms; 0 means now",
                         .max = INT64_MAX),
               API_FIELD("step", NUMBER, "minimum interval between points, in ms",
                         .max = INT64_MAX)},
     .response = response},
    {.method = "GET",
     .path = "/slowlog",
     .handle = get_slowlog,
     .role = API_READER,
     .help = "Lists recent slow operations of one or all projects",
     .query = {API_PROJECT, API_FIELD("limit", NUMBER, "maximum number of operations", .max = 1000,
                                      .default_value = 50)},
     .response = slowlog_response},
    {.method = "DELETE",
     .path = "/slowlog",
     .handle = reset_slowlog,
     .role = API_WRITER,
     .help = "Clears a project's slow log",
     .query = {API_PROJECT},
     .status = 204},
    {.method = "GET",
     .path = "/script",
     .handle = get_script,
     .role = API_READER,
     .help = "Returns the source of a cached script",
     .query = {API_PROJECT, API_FIELD("sha", TEXT, "the script's SHA-1", .is_required = true)},
     .response = script_response},
    {.method = "GET",
     .path = "/stats",
     .handle = get_statistics,
     .role = API_READER,
     .help = "Returns a project's command counts, errors and latency on all nodes",
     .query = {API_PROJECT},
     .response = statistics_response},
    {.method = "GET",
     .path = "/hotkeys",
     .handle = get_hot_keys,
     .role = API_READER,
     .help = "Lists a project's most requested keys, sampled over the last minute",
     .query = {API_PROJECT, API_FIELD("limit", NUMBER, "maximum number of keys", .max = 32,
                                      .default_value = 20)},
     .response = hot_keys_response},
    {.method = "GET",
     .path = "/bigkeys",
     .handle = get_big_keys,
     .role = API_READER,
     .help = "Scans a project for up to half a second and lists the largest keys found",
     .query = {API_PROJECT, API_FIELD("prefix", TEXT, "key prefix", .max = LIMIT_KEY_SIZE),
               API_FIELD("after", CURSOR, "`next` from the previous page"),
               API_FIELD("limit", NUMBER, "maximum number of keys", .max = BIG_MAX,
                         .default_value = 20),
               KEYS_SURVEYED_DATABASE},
     .response = big_keys_response}};
const struct api_route_table api_history = API_ROUTE_TABLE(routes);
