/* What `restore --until` takes for a moment, in Berlin: clocks there were set back on 25 October
 * 2026 at 3:00 and forward on 29 March at 2:00. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "node/offline/until.h"
#include "tests/unit/test.h"

static void assert_moment(const char *text, uint64_t expected_ms) {
    struct error error = {0};
    uint64_t ms = 0;
    if (until_parse(text, &ms, &error) != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
    assert_int_equal(ms, expected_ms);
}

static void assert_refused(const char *text, const char *words) {
    struct error error = {0};
    uint64_t ms;
    assert_int_equal(until_parse(text, &ms, &error), ERROR_INVALID);
    if (strstr(error.message, words) == NULL) {
        fail_msg("'%s' lacks '%s'", error.message, words);
    }
}

TEST(moments) {
    uint64_t noon_ms = UINT64_C(1797771787000); /* 2026-12-20 14:03:07 in Berlin */
    assert_moment("2026-12-20 14:03:07", noon_ms);
    assert_moment("2026-12-20T14:03:07", noon_ms);
    assert_moment("2026-12-20 14:03:07.25", noon_ms + 250);
    assert_moment("2026-12-20 14:03", noon_ms - 7000);
    assert_moment("2026-12-20T13:03:07Z", noon_ms);
    assert_moment("2026-12-20 13:03:07 UTC", noon_ms);
    assert_moment("2026-12-20 18:33:07+05:30", noon_ms);
    assert_moment("2026-12-20 08:03:07 -0500", noon_ms);
    assert_moment("latest", UNTIL_LATEST);
    assert_moment("1797771787", noon_ms);
    assert_moment("@1797771787.25", noon_ms + 250);
    assert_moment("1797771787250", noon_ms + 250);
    assert_moment("2026-07-01 12:00:00", UINT64_C(1782900000000)); /* summer time */
}

/* What PostgreSQL, ISO 8601 and `date` print. */
TEST(forms_of_others) {
    uint64_t noon_ms = UINT64_C(1797771787000);
    static const char *const texts[] = {
        "2026-12-20 14:03:07+01",        "2026-12-20 08:03:07-05",
        "2026-12-20 09:33:07 -03:30",    "2026-12-20T14:03:07+01:00",
        "2026-12-20t13:03:07z",          "20261220T130307Z",
        "20261220T140307+0100",          "Sun Dec 20 14:03:07 2026 CET",
        "Sun Dec 20 14:03:07 CET 2026",  "Sun Dec 20 02:03:07 PM CET 2026",
        "Sun 20 Dec 14:03:07 CET 2026",  "Sun, 20 Dec 2026 14:03:07 +0100",
        "Sun, 20 Dec 2026 13:03:07 GMT", " 2026-12-20  14:03:07 "};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_moment(texts[i], noon_ms);
    }
    assert_moment("2026-12-20 14:03:07.250999+01", noon_ms + 250);
    assert_moment("2026-12-20T14:03:07,250999999+01:00", noon_ms + 250);
    assert_moment("Sun Dec 20 14:03:07.25 2026 CET", noon_ms + 250);
    assert_moment("2026-12-20T14:03+01:00", noon_ms - 7000);
    assert_moment("2026-12-20T14+01:00", noon_ms - 187000);
    assert_moment("Sun Dec 20 12:03:07 AM CET 2026", noon_ms - 14 * 3600 * 1000);
    /* Which of the two it was. */
    assert_moment("2026-10-25 02:30:00 CEST", UINT64_C(1792888200000));
    assert_moment("2026-10-25 02:30:00 CET", UINT64_C(1792891800000));
}

TEST(refusals) {
    static const char *const texts[] = {"",
                                        "yesterday",
                                        "14:03:07",
                                        "2026-12-20",
                                        "2026-12-20 24:03:07",
                                        "2026-13-20 14:03:07",
                                        "20.12.2026 14:03:07",
                                        "2026-12-20 14:03:07 PM",
                                        "1026-12-20 14:03:07",
                                        "12/20/2026 14:03:07 CET",
                                        "2026-12-20 14:03:07+1",
                                        "2026-12-20 14:03:07+01:0",
                                        "2026-12-20 14:03:07+01:00:00",
                                        "2026-12-20 14:03:07+01 CET",
                                        "2026-12-20 14:03.5",
                                        "2026-12-20 14:03:07.",
                                        "2026-12-20 14:03:07 Z Z",
                                        "2026-12-20 14:03:07 local",
                                        "2026-12-20 2026 14:03:07",
                                        "2026-W51-7T14:03:07Z",
                                        "2026-354T14:03:07Z",
                                        "20261220 14:03:07",
                                        "20261220140307",
                                        "179777178",
                                        "1797771787Z",
                                        "Sun Dez 20 14:03:07 CET 2026",
                                        "20 12 2026 14:03:07",
                                        "2026-12-20 0:03:07 PM",
                                        "2026-12-20 PM 02:03:07"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_refused(texts[i], "is not a valid time");
    }
    assert_refused("2026-02-30 14:03:07", "no such day");
    assert_refused("2026-02-30 14:03:07Z", "no such day");
    assert_refused("Mon Dec 20 14:03:07 CET 2026", "weekday does not match");
    assert_refused("2026-12-20 14:03:07 CST", "use an offset");
    assert_refused("2026-12-20 14:03:07 CEST", "use an offset");
    assert_refused("2026-03-29 02:30:00", "does not exist");
    assert_refused("2026-10-25 02:30:00", "is ambiguous");
}

TEST(what_is_told_is_taken) {
    char text[UNTIL_TEXT_SIZE];
    until_format(text, UINT64_C(1797771787250));
    assert_string_equal(text, "2026-12-20 13:03:07.250 UTC");
    assert_moment(text, UINT64_C(1797771787250));
}

static int set_zone(void **state) {
    (void)state;
    tzset();
    return setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
}

int main(void) {
    return tests_run(set_zone, NULL);
}
