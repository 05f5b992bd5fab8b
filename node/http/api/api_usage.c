/* The routes /project/usage and /project/limits. */
#include "node/http/api/api.h"
#include "node/machine/catalog/settings.h"

/* Converts a RESP2 map to a JSON object. Its arrays must contain maps. */
static void put_map(struct buffer *out, struct slice *reply) {
    json_open(out, NULL, '{');
    for (int64_t fields = reply_next(reply).integer / 2; fields > 0; fields--) {
        char name[40];
        slice_to_text(reply_next(reply).text, name, sizeof name);
        const struct reply value = reply_next(reply);
        if (value.kind == REPLY_ARRAY) {
            json_open(out, name, '[');
            for (int64_t i = 0; i < value.integer; i++) {
                put_map(out, reply);
            }
            json_close(out, ']');
        } else if (value.kind == REPLY_INTEGER) {
            json_put_integer(out, name, value.integer);
        } else if (value.kind == REPLY_NIL) {
            json_put_null(out, name);
        } else {
            json_put_bytes(out, name, value.text);
        }
    }
    json_close(out, '}');
}

struct words {
    unsigned argc;
    struct slice argv[9];
};

static struct words begin_command(const struct exchange *exchange, const char *subcommand) {
    return (struct words){
        3, {slice_of("PROJECT"), slice_of(subcommand), api_param(exchange, "name")->text}};
}

/* `number` is NULL for a parameter that is text. */
static void add_option(struct words *words, const char *option, const struct api_value *value,
                       struct api_number_text *number) {
    if (value->is_given) {
        words->argv[words->argc++] = slice_of(option);
        words->argv[words->argc++] = value->is_null   ? slice_of("DEFAULT")
                                     : number != NULL ? api_number(number, value->number)
                                                      : value->text;
    }
}

static bool respond(struct exchange *exchange, const struct words *words) {
    struct slice reply;
    if (!api_call(exchange, words->argc, words->argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    put_map(out, &reply);
    buffer_put_u8(out, '\n');
    return true;
}

static bool get_usage(struct exchange *exchange) {
    struct words words = begin_command(exchange, "USAGE");
    add_option(&words, "FROM", api_param(exchange, "from"), NULL);
    add_option(&words, "TO", api_param(exchange, "to"), NULL);
    return api_connect(exchange) && respond(exchange, &words);
}

static bool get_limits(struct exchange *exchange) {
    const struct words words = begin_command(exchange, "LIMITS");
    return api_connect(exchange) && respond(exchange, &words);
}

static bool patch_limits(struct exchange *exchange) {
    const struct words read = begin_command(exchange, "LIMITS");
    struct words words = begin_command(exchange, "SET-LIMITS");
    struct api_number_text rate, connections;
    struct slice reply;
    add_option(&words, "RATE", api_param(exchange, "requests_per_second"), &rate);
    add_option(&words, "CONNECTIONS", api_param(exchange, "max_connections"), &connections);
    add_option(&words, "STATE", api_param(exchange, "state"), NULL);
    return api_connect(exchange) && api_call(exchange, words.argc, words.argv, &reply) &&
           respond(exchange, &read);
}

#define STATES "active readonly suspended"
#define OPTIONAL_NAME API_FIELD("name", TEXT, "project name; optional with a project token")
#define LIMIT(name)                                                                                \
    API_FIELD(name, NUMBER, "limit on each node; 0: unlimited; null: the configured default",      \
              .max = SETTING_MAX, .may_be_null = true)

static const struct api_field day_response[] = {API_ALWAYS("date", API_TEXT),
                                                API_ALWAYS("reads", API_NUMBER),
                                                API_ALWAYS("writes", API_NUMBER),
                                                API_ALWAYS("bytes_received", API_NUMBER),
                                                API_ALWAYS("bytes_sent", API_NUMBER),
                                                API_ALWAYS("script_cpu_us", API_NUMBER),
                                                API_ALWAYS("refused", API_NUMBER),
                                                API_ALWAYS("stored_bytes", API_NUMBER),
                                                {.name = NULL}};
static const struct api_field usage_response[] = {
    API_ALWAYS("name", API_TEXT),
    API_FIELD("days", LIST, "oldest first", .members = day_response, .is_required = true),
    {.name = NULL}};
static const struct api_field limits_response[] = {
    API_ALWAYS("name", API_TEXT),
    API_OR_NULL("requests_per_second", API_NUMBER),
    API_OR_NULL("max_connections", API_NUMBER),
    API_FIELD("state", CHOICE, NULL, .choices = STATES, .is_required = true),
    API_ALWAYS("default_requests_per_second", API_NUMBER),
    API_ALWAYS("default_max_connections", API_NUMBER),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/project/usage", get_usage, API_READER, .is_connection_exempt = true,
     .help = "Returns a project's usage for each of the last 62 UTC days",
     .response = usage_response,
     .query = {OPTIONAL_NAME, API_FIELD("from", TEXT, "first day, as YYYY-MM-DD"),
               API_FIELD("to", TEXT, "last day, as YYYY-MM-DD")}},
    {"GET", "/project/limits", get_limits, API_READER, .is_connection_exempt = true,
     .help = "Returns a project's limits and state", .response = limits_response,
     .query = {OPTIONAL_NAME}},
    {"PATCH", "/project/limits", patch_limits, API_PLATFORM,
     .help = "Changes a project's limits or state", .response = limits_response,
     .query = {API_FIELD("name", TEXT, "project name", .is_required = true)},
     .members = {LIMIT("requests_per_second"), LIMIT("max_connections"),
                 API_FIELD("state", CHOICE, "unchanged if omitted", .choices = STATES)}},
};

const struct api_route_table api_usage = API_ROUTE_TABLE(routes);
