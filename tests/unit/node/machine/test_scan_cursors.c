/* Places of scans: found again, shared out among projects, bounded. */
#include <stdio.h>
#include <string.h>

#include "node/machine/scan/scan_cursors.h"
#include "tests/unit/test.h"

enum { LOUD = 1, QUIET = 5 };

static void put(struct scan_cursors *cursors, uint64_t project, uint64_t cursor,
                const char *place) {
    struct scan_owner owner = {.project = project};
    scan_cursors_put(cursors, owner, cursor, slice_of(place), true);
}

static bool finds(struct scan_cursors *cursors, uint64_t project, uint64_t cursor,
                  const char *place) {
    struct scan_owner owner = {.project = project};
    struct buffer found = {0};
    bool is_found = false;
    bool known = scan_cursors_find(cursors, owner, cursor, &found, &is_found);
    assert_true(!known || (is_found && slice_equal(buffer_slice(&found), slice_of(place))));
    buffer_free(&found);
    return known;
}

/* Scans that nobody goes on with take the places of their own project. */
TEST(abandoned_scans) {
    struct scan_cursors cursors = {0};
    char place[64];
    put(&cursors, QUIET, 7, "quiet");
    for (unsigned i = 1; i <= 100000; i++) {
        snprintf(place, sizeof place, "a place of the loud project %u", i);
        put(&cursors, LOUD, i, place);
    }
    assert_true(finds(&cursors, QUIET, 7, "quiet"));
    assert_true(finds(&cursors, LOUD, 100000, place));
    assert_false(finds(&cursors, LOUD, 7, ""));
    scan_cursors_free(&cursors);
}

/* So do those of many projects, the one that scanned longest ago first. */
TEST(many_projects) {
    enum { MANY = 100000 };
    struct scan_cursors cursors = {0};
    unsigned kept = 0;
    for (unsigned i = 1; i <= MANY; i++) {
        put(&cursors, i, i, "place");
        assert_true(finds(&cursors, 1, 1, "place")); /* goes on all the time */
        put(&cursors, 1, 1, "place");
    }
    for (unsigned i = 2; i <= MANY; i++) {
        bool known = finds(&cursors, i, i, "place");
        assert_true(known || kept == 0);
        kept += known;
    }
    assert_in_range(kept, 5000, 50000);
    scan_cursors_free(&cursors);
}
