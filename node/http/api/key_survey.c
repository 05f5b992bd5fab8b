/* Scans the metadata of keys for the routes that summarize a project. */
#include "node/http/api/keys.h"
#include "os/clock.h"

enum { PAGE_KEYS = 1000, SURVEY_MS = 500 };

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
        survey->visit(survey->data, &found);
    }
    return true;
}

bool key_survey_run(struct exchange *exchange, struct key_survey *survey, struct slice from) {
    uint64_t until_ms = clock_wall_ms() + SURVEY_MS;
    buffer_assign(&survey->next, from);
    bool ok = api_open_project(exchange);
    do {
        ok = ok && scan_page(exchange, survey);
    } while (ok && !survey->is_done && clock_wall_ms() < until_ms);
    return ok;
}
