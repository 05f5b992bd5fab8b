/* Scans the metadata of keys for the routes that summarize a project. */
#include "node/http/api/keys.h"
#include "os/clock.h"

enum { PAGE_KEYS = 1000, SURVEY_MS = 500 };

/* A cursor consists of this tag, a u8 database and a key. In the first database the key is enough,
 * so that a scan can alternate between nodes of this release and earlier ones. */
static const char database_tag[] = "\xff\xff\xff\xff/db";

bool key_survey_seek(struct exchange *exchange, struct key_survey *survey, struct slice cursor) {
    struct reader in = reader_make(cursor);
    survey->database = api_database(exchange);
    if (slice_has_prefix(cursor, database_tag)) {
        (void)reader_take(&in, sizeof database_tag - 1);
        survey->database = reader_u8(&in);
    }
    if (in.failed || survey->database >= LIMIT_DATABASES ||
        (api_param(exchange, "db")->is_given && survey->database != api_database(exchange))) {
        return api_fail(exchange, 400, "ERR", "after is not a cursor of this scan");
    }
    buffer_assign(&survey->next, in.rest);
    return true;
}

static void tag_cursor(const struct exchange *exchange, struct key_survey *survey) {
    struct buffer key = survey->next;
    if (survey->database != api_database(exchange) ||
        slice_has_prefix(buffer_slice(&key), database_tag)) {
        survey->next = (struct buffer){0};
        buffer_put_text(&survey->next, database_tag);
        buffer_put_u8(&survey->next, (uint8_t)survey->database);
        buffer_append_slice(&survey->next, buffer_slice(&key));
        buffer_free(&key);
    }
}

static bool scan_page(struct exchange *exchange, struct key_survey *survey) {
    struct api_number_text count = {0};
    const struct slice argv[] = {slice_of("BROWSE"), api_param(exchange, "prefix")->text,
                                 slice_of("FROM"),   buffer_slice(&survey->next),
                                 slice_of("COUNT"),  api_number(&count, PAGE_KEYS)};
    struct slice reply;
    if (!api_call(exchange, 6, argv, &reply)) {
        return false;
    }
    (void)reply_next(&reply);
    struct reply cursor = reply_next(&reply);
    survey->is_done = cursor.kind == REPLY_NIL;
    buffer_assign(&survey->next, cursor.text);
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        struct key_read found = key_parse_entry(&reply);
        survey->visit(survey->data, survey->database, &found);
    }
    return true;
}

/* Continues a finished survey in the next database that has keys, if there is one. */
static bool open_next_database(struct exchange *exchange, struct key_survey *survey) {
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("DATABASES")};
    struct slice reply;
    if (!api_call(exchange, 2, argv, &reply)) {
        return false;
    }
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        unsigned database = (unsigned)reply_next(&reply).integer;
        if (database > survey->database) {
            survey->database = database;
            survey->next.size = 0;
            survey->is_done = false;
            return api_select(exchange, database);
        }
    }
    return true;
}

bool key_survey_run(struct exchange *exchange, struct key_survey *survey) {
    uint64_t until_ms = clock_wall_ms() + SURVEY_MS;
    bool ok = api_open_project(exchange) && (survey->database == api_database(exchange) ||
                                             api_select(exchange, survey->database));
    do {
        ok = ok && scan_page(exchange, survey);
        if (ok && survey->is_done && !api_param(exchange, "db")->is_given) {
            ok = open_next_database(exchange, survey);
        }
    } while (ok && !survey->is_done && clock_wall_ms() < until_ms);
    tag_cursor(exchange, survey);
    return ok;
}
