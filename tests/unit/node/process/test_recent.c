#include "node/process/recent.h"

#include <stdio.h>

#include "tests/unit/test.h"

static void note(const char *level, const char *event, unsigned number) {
    char line[128];
    snprintf(line, sizeof line, "time=0 level=%s event=\"%s\" n=%u\n", level, event, number);
    recent_log_add(1, slice_of(line));
}

static unsigned count(const char *text) {
    struct buffer out = {0};
    unsigned n = 0;
    recent_log_write(&out);
    for (struct slice rest = buffer_slice(&out); rest.size > 0;) {
        n += slice_contains(slice_cut(&rest, '\n'), text);
    }
    buffer_free(&out);
    return n;
}

TEST(frequent_and_routine_events_do_not_evict_important_ones) {
    note("error", "corrupt replica quarantined", 0);
    note("info", "corrupt replica rebuilt", 0);
    note("info", "link up", 0);
    note("info", "link up", 0);
    assert_int_equal(count("link up"), 1);
    for (unsigned i = 0; i < 100; i++) {
        note("warn", "slow step", i);
        note("warn", "peer link", i);
    }
    assert_int_equal(count("link up"), 1);
    assert_int_equal(count("n=99"), 2);
    for (unsigned i = 0; i < 100; i++) {
        char event[32];
        snprintf(event, sizeof event, "routine %u", i);
        note("info", event, 0);
    }
    assert_int_equal(count("slow step"), 0);
    assert_int_equal(count("corrupt replica"), 2);
    assert_int_equal(count("event:"), 2 * RECENT_LINES);
}
