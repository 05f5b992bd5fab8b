/* The route /prefixes sums up a project's keys by prefix. Its cursor consists of the open group and
 * the survey's cursor, so each group is listed once, with its totals, on the page where it ends. */
#include "formats/prefix_usage.h"
#include "node/http/api/keys.h"

static void add_key(void *usage, unsigned database, const struct key_read *found) {
    prefix_usage_add(usage, database, found->key, (uint64_t)found->metadata.size,
                     found->metadata.ttl_ms);
}

static void put_page(struct buffer *out, struct prefix_usage *usage,
                     const struct key_survey *survey) {
    struct buffer cursor = {0};
    if (survey->is_done || survey->database != usage->open.database) {
        prefix_usage_close_group(usage);
    }
    if (!survey->is_done) {
        prefix_usage_suspend(usage, &cursor);
        buffer_append_slice(&cursor, buffer_slice(&survey->next));
    }
    json_open(out, NULL, '{');
    prefix_usage_put_json(usage, out);
    api_put_next(out, &(struct reply){.kind = survey->is_done ? REPLY_NIL : REPLY_BULK,
                                      .text = buffer_slice(&cursor)});
    json_end_line(out);
    buffer_free(&cursor);
}

static bool list_prefixes(struct exchange *exchange) {
    struct prefix_usage *usage = prefix_usage_new(api_param(exchange, "prefix")->text,
                                                  api_param(exchange, "separators")->text,
                                                  api_param(exchange, "limit")->number);
    struct key_survey survey = {.visit = add_key, .data = usage};
    struct reader cursor = reader_make(api_param(exchange, "after")->text);
    bool ok = cursor.rest.size == 0 || prefix_usage_resume(usage, &cursor) ||
              api_fail(exchange, 400, "ERR", "after is not a cursor of this route");
    ok = ok && key_survey_seek(exchange, &survey, cursor.rest);
    usage->open.database = survey.database;
    ok = ok && key_survey_run(exchange, &survey);
    if (ok) {
        put_page(api_json(exchange), usage, &survey);
    }
    buffer_free(&survey.next);
    mem_free(usage);
    return ok;
}

static const struct api_field group_fields[] = {
    API_ALWAYS("prefix", API_TEXT),
    API_FIELD("db", NUMBER, "the database; omitted in `total`"),
    API_ALWAYS("keys", API_NUMBER),
    API_FIELD("bytes", NUMBER, "as the quota counts them", .is_required = true),
    API_ALWAYS("keys_without_ttl", API_NUMBER),
    {.name = NULL}};
static const struct api_field response[] = {
    API_FIELD("prefixes", LIST, "the largest prefixes that end on this page, with all their keys",
              .members = group_fields, .is_required = true),
    API_FIELD("total", OBJECT, "all keys that this page examined", .members = group_fields,
              .is_required = true),
    API_FIELD("databases", LIST, "the parts of `total` by database", .members = group_fields,
              .is_required = true),
    API_FIELD("unfinished", OBJECT, "the prefix that the next page continues, with its keys so far",
              .members = group_fields),
    API_OR_NULL("next", API_CURSOR),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/prefixes", list_prefixes, API_READER,
     .help = "Scans a project for up to half a second and lists the largest prefixes found",
     .query = {API_PROJECT,
               API_FIELD("prefix", TEXT, "the prefix to break down", .max = LIMIT_KEY_SIZE),
               API_FIELD("separators", TEXT,
                         "the bytes that can end a prefix; by default " PREFIX_SEPARATORS),
               API_FIELD("after", CURSOR, "`next` from the previous page"),
               API_FIELD("limit", NUMBER, "maximum number of prefixes", .max = PREFIX_GROUPS_MAX,
                         .default_value = PREFIX_GROUPS_DEFAULT),
               KEYS_SURVEYED_DATABASE},
     .response = response}};

const struct api_route_table api_prefixes = API_ROUTE_TABLE(routes);
