/* How long a data directory has known the newest feature level, through starts and other releases.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "node/cluster/upgrade/timer_file.h"
#include "tests/unit/test.h"

enum { DAY_MS = UPGRADE_DEFAULT_AFTER_MS };

struct fixture {
    char dir[64];
    struct identity identity;
    struct upgrade_timer word;
    struct error error;
};

static int setup(void **state) {
    struct fixture *f = mem_zalloc(1, sizeof *f);
    snprintf(f->dir, sizeof f->dir, "/tmp/ikv-test-level-XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    f->identity.boot = 1;
    *state = f;
    return 0;
}

static int teardown(void **state) {
    struct fixture *f = *state;
    char command[128];
    snprintf(command, sizeof command, "rm -rf %s", f->dir);
    assert_int_equal(system(command), 0);
    mem_free(f);
    return 0;
}

static void load(struct fixture *f, unsigned level) {
    assert_int_equal(upgrade_timer_load(f->dir, &f->identity, level, &f->word, &f->error),
                     ERROR_NONE);
}

static void save(struct fixture *f, unsigned level) {
    assert_int_equal(upgrade_timer_save(f->dir, f->identity.boot, level, &f->word, &f->error),
                     ERROR_NONE);
}

TEST_WITH(a_restart_goes_on_counting, setup, teardown) {
    struct fixture *f = *state;
    load(f, 3);
    assert_int_equal(f->word.known_ms, 0);
    assert_int_equal(f->word.after_ms, DAY_MS);
    f->word.known_ms = 5000;
    save(f, 3);
    f->identity.boot++;
    load(f, 3);
    assert_int_equal(f->word.known_ms, 5000);
}

/* The older release counts its starts, and leaves the file alone. */
TEST_WITH(an_older_release_between_begins_it_again, setup, teardown) {
    struct fixture *f = *state;
    f->word = (struct upgrade_timer){.known_ms = UPGRADE_FOREVER, .after_ms = 7, .setting = 2};
    save(f, 3);
    f->identity.boot += 2;
    load(f, 3);
    assert_int_equal(f->word.known_ms, 0);
    assert_int_equal(f->word.after_ms, 7); /* what was said for the cluster stays */
    assert_int_equal(f->word.setting, 2);
}

TEST_WITH(a_newer_level_is_counted_from_its_upgrade_on, setup, teardown) {
    struct fixture *f = *state;
    f->word = (struct upgrade_timer){.known_ms = UPGRADE_FOREVER, .after_ms = DAY_MS};
    save(f, 3);
    f->identity.boot++;
    load(f, 4);
    assert_int_equal(f->word.known_ms, 0);
}

TEST_WITH(a_damaged_file_is_told, setup, teardown) {
    struct fixture *f = *state;
    char path[80];
    save(f, 3);
    snprintf(path, sizeof path, "%s/level", f->dir);
    FILE *file = fopen(path, "r+");
    assert_non_null(file);
    assert_int_equal(fseek(file, 25, SEEK_SET), 0);
    assert_int_equal(fputc('x', file), 'x');
    assert_int_equal(fclose(file), 0);
    assert_int_equal(upgrade_timer_load(f->dir, &f->identity, 3, &f->word, &f->error),
                     ERROR_CORRUPT);
}

TEST(a_report_tells_it) {
    struct upgrade_timer word = {
        .known_ms = UPGRADE_FOREVER, .after_ms = 1234, .setting = 5, .ordered = 3};
    struct upgrade_timer read = {0};
    struct buffer report = {0};
    buffer_printf(&report, "ready:1\r\n");
    assert_false(upgrade_timer_read(buffer_slice(&report), &read)); /* of an older release */
    upgrade_timer_write(&word, &report);
    buffer_printf(&report, "more:2\r\n");
    assert_true(upgrade_timer_read(buffer_slice(&report), &read));
    assert_int_equal(read.known_ms, word.known_ms);
    assert_int_equal(read.after_ms, 1234);
    assert_int_equal(read.setting, 5);
    assert_int_equal(read.ordered, 3);
    buffer_free(&report);
    assert_false(upgrade_timer_read(slice_of("a\r\nlevel_word:1,,3,4\r\n"), &read));
    assert_false(upgrade_timer_read(slice_of("a\r\nlevel_word:1,2,-3,4\r\n"), &read));
    assert_false(upgrade_timer_read(slice_of("a\r\nlevel_word:"), &read));
}

TEST(the_newest_setting_counts) {
    const struct upgrade_timer day = {.after_ms = DAY_MS, .setting = 1};
    const struct upgrade_timer hour = {.after_ms = 3600000, .setting = 2};
    const struct upgrade_timer never = {.after_ms = UPGRADE_FOREVER, .setting = 2};
    assert_true(upgrade_timer_is_newer(&hour, &day));
    assert_false(upgrade_timer_is_newer(&day, &hour));
    assert_true(upgrade_timer_is_newer(&never, &hour)); /* two operators at once */
    assert_false(upgrade_timer_is_newer(&never, &never));
}
