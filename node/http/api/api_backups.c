/* GET /backups lists the backups and the periods that can be restored, based on CLUSTER BACKUPS. */
#include "node/http/api/api.h"

enum { FIELD_NAME_SIZE = 32 };

/* The reply consists of maps whose values are texts, numbers and arrays of further maps. */
static void put_members(struct buffer *out, struct slice *reply) {
    for (int64_t n = reply_next(reply).integer / 2; n > 0; n--) {
        char name[FIELD_NAME_SIZE];
        slice_to_text(reply_next(reply).text, name, sizeof name);
        const struct reply value = reply_next(reply);
        if (value.kind == REPLY_ARRAY) {
            json_open(out, name, '[');
            for (int64_t i = 0; i < value.integer; i++) {
                json_open(out, NULL, '{');
                put_members(out, reply);
                json_close(out, '}');
            }
            json_close(out, ']');
        } else if (value.kind == REPLY_INTEGER) {
            bool is_known = value.integer != 0 || strcmp(name, "listed_ms") != 0;
            json_put_optional(out, name, is_known, (uint64_t)value.integer);
        } else {
            json_put_message(out, name, value.text);
        }
    }
}

static bool get_backups(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("CLUSTER"), slice_of("BACKUPS")};
    struct slice reply;
    if (!api_connect(exchange) || !api_call(exchange, 2, argv, &reply)) {
        return false;
    }
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    put_members(out, &reply);
    json_end_line(out);
    return true;
}

static const struct api_field backup_fields[] = {
    API_ALWAYS("name", API_TEXT),
    API_FIELD("state", CHOICE, NULL, .choices = "verified unverified unfinished partial corrupt",
              .is_required = true),
    API_FIELD("begun_ms", NUMBER, "start time, by the clock of the host that took the backup",
              .is_required = true),
    API_ALWAYS("bytes", API_NUMBER),
    {.name = NULL}};
static const struct api_field window_fields[] = {
    API_ALWAYS("from_ms", API_NUMBER), API_ALWAYS("to_ms", API_NUMBER), {.name = NULL}};
static const struct api_field response[] = {
    API_FIELD("listed_ms", NUMBER, "when a backup job last reported the list to this node",
              .is_required = true, .may_be_null = true),
    API_FIELD("total", NUMBER, "number of backups, including those that the list omits",
              .is_required = true),
    API_FIELD("backups", LIST, "the newest first", .members = backup_fields, .is_required = true),
    API_FIELD("windows", LIST, "periods for point-in-time recovery, the newest first",
              .members = window_fields, .is_required = true),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/backups", get_backups, API_MONITOR,
     .help = "Lists the backups and the periods that can be restored", .response = response},
};

const struct api_route_table api_backups = API_ROUTE_TABLE(routes);
