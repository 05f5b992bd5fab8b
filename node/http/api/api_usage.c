/* The routes /project/usage, /project/limits and /project/settings. */
#include <ctype.h>

#include "node/http/api/api.h"
#include "protocol/project_settings.h"

/* Converts a RESP2 map to a JSON object. Its arrays must contain maps. */
static void put_map(struct buffer *out, struct slice *reply) {
    json_open(out, NULL, '{');
    for (int64_t fields = reply_next(reply).integer / 2; fields > 0; fields--) {
        char name[API_NAME_SHOWN];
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
    struct slice argv[3 + 2 * PROJECT_SETTING_COUNT];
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
    struct api_number_text numbers[PROJECT_SETTING_COUNT];
    struct slice reply;
    char keywords[PROJECT_SETTING_COUNT][API_NAME_SHOWN] = {{0}};
    PROJECT_SETTINGS_EACH (setting) {
        /* The audit log shows the keywords as they are sent. */
        char *keyword = keywords[setting->id];
        for (size_t i = 0; i < API_NAME_SHOWN - 1 && setting->option[i] != '\0'; i++) {
            keyword[i] = (char)toupper((unsigned char)setting->option[i]);
        }
        add_option(&words, keyword, api_param(exchange, setting->name),
                   setting->choices == NULL ? &numbers[setting->id] : NULL);
    }
    return api_connect(exchange) && api_call(exchange, words.argc, words.argv, &reply) &&
           respond(exchange, &read);
}

static bool get_settings(struct exchange *exchange) {
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_open(out, "settings", '[');
    PROJECT_SETTINGS_EACH (setting) {
        json_open(out, NULL, '{');
        json_put_text(out, "name", setting->name);
        json_put_text(out, "label", setting->label);
        json_put_text(out, "help", setting->help);
        if (setting->choices != NULL) {
            json_put_text(out, "type", setting->is_by_database ? "choice_by_database" : "choice");
            json_put_text(out, "choices", setting->choices);
        } else {
            json_put_text(out, "type",
                          (setting->flags & SETTING_NODE_LIMIT) != 0 ? "limit" : "number");
        }
        json_close(out, '}');
    }
    json_close(out, ']');
    json_close(out, '}');
    buffer_put_u8(out, '\n');
    return true;
}

#define OPTIONAL_NAME API_FIELD("name", TEXT, "project name; optional with a project token")
#define TYPE_NUMBER(...) .type = API_NUMBER
#define TYPE_CHOICE(words) .type = API_CHOICE, .choices = (words)
#define TYPE_CHOICE_BY_DATABASE(words) .type = API_TEXT
#define RANGE_NUMBER(min_, max_) .min = (min_), .max = (max_)
#define RANGE_CHOICE(words)
#define RANGE_CHOICE_BY_DATABASE(words)
#define IS_NULLABLE(flags) ((SETTING_NOT_NULL & (flags)) == 0)

static const struct api_field setting_response[] = {
    API_ALWAYS("name", API_TEXT),
    API_ALWAYS("label", API_TEXT),
    API_ALWAYS("help", API_TEXT),
    API_FIELD("type", CHOICE, "a limit is a number for which 0 means unlimited",
              .choices = "number limit choice choice_by_database", .is_required = true),
    API_FIELD("choices", TEXT, "separated by spaces"),
    {.name = NULL}};
static const struct api_field settings_response[] = {
    API_FIELD("settings", LIST, NULL, .members = setting_response, .is_required = true),
    {.name = NULL}};
static const struct api_field day_response[] = {API_ALWAYS("date", API_TEXT),
                                                API_ALWAYS("reads", API_NUMBER),
                                                API_ALWAYS("writes", API_NUMBER),
                                                API_ALWAYS("bytes_received", API_NUMBER),
                                                API_ALWAYS("bytes_sent", API_NUMBER),
                                                API_ALWAYS("script_cpu_us", API_NUMBER),
                                                API_ALWAYS("refused", API_NUMBER),
                                                API_ALWAYS("stored_bytes", API_NUMBER),
                                                API_ALWAYS("extra_work", API_NUMBER),
                                                API_ALWAYS("evicted_keys", API_NUMBER),
                                                {.name = NULL}};
static const struct api_field usage_response[] = {
    API_ALWAYS("name", API_TEXT),
    API_FIELD("days", LIST, "oldest first", .members = day_response, .is_required = true),
    {.name = NULL}};
static const struct api_field limits_response[] = {API_ALWAYS("name", API_TEXT),
#define PROJECT_SETTING(id, level, name_, option, values, default_, flags, ...)                    \
    {.name = (name_), .is_required = true, .may_be_null = IS_NULLABLE(flags), TYPE_##values},      \
        {.name = "default_" name_, .is_required = IS_NULLABLE(flags), TYPE_##values},
#include "protocol/project_settings.def"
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
     .members =
         {
#define PROJECT_SETTING(id, level, name_, option, values, default_, flags, label, help_)           \
    {.name = (name_),                                                                              \
     .help = (help_),                                                                              \
     .may_be_null = IS_NULLABLE(flags),                                                            \
     TYPE_##values,                                                                                \
     RANGE_##values},
#include "protocol/project_settings.def"
         }},
    {"GET", "/project/settings", get_settings, API_ANYBODY,
     .help = "Describes the settings that /project/limits accepts", .response = settings_response},
};

const struct api_route_table api_usage = API_ROUTE_TABLE(routes);
