/* Each copy of a shard keeps the pages of live collections, and eventually frees all others. */
#include "node/machine/persist/instance.h"
#include "tests/unit/node/machine/list_fixture.h"

enum { ELEMENTS = 1000, NOW_MS = 5000, LATER_MS = 9000 };

#define DATABASE_3 "\4\3p"

static void make(struct fixture *f) {
    fixture_make(f);
    batch_begin(&f->batch, 1, FIXTURE_QUOTA);
    fixture_add_levels(&f->batch);
    fixture_apply(f);
}

static void purge_step(struct fixture *f, uint64_t now_ms) {
    f->batch.size = 0;
    assert_int_equal(machine_plan_purge(f->machine, now_ms, true, &f->batch, NULL), ERROR_NONE);
    if (f->batch.size > 0) {
        fixture_apply_only(f);
    }
}

/* Leaves a live list, a half-freed one and an expired one that is not purged. Returns the size of
 * the live list's pages. */
static uint64_t make_source(struct fixture *f, const char *project, uint64_t now_ms) {
    const struct slice deleted = slice_of("deleted"), expired = slice_of("expired");
    const struct command expire = {.kind = COMMAND_EXPIRE,
                                   .expiry_mode = COMMAND_EXPIRY_AT,
                                   .expiry_ms = now_ms,
                                   .project = slice_of(project)};
    make(f);
    batch_begin(&f->batch, 10, FIXTURE_QUOTA);
    batch_push(&f->batch, project, "live", ELEMENTS);
    fixture_apply(f);
    uint64_t live_bytes = machine_state(f->machine).page_bytes;
    batch_begin(&f->batch, 10, FIXTURE_QUOTA);
    batch_push(&f->batch, project, "deleted", ELEMENTS);
    batch_push(&f->batch, project, "expired", ELEMENTS);
    batch_delete(&f->batch, project, &deleted, 1);
    batch_add(&f->batch, &expire, &expired, 1);
    fixture_apply(f);
    purge_step(f, 20);
    batch_begin(&f->batch, now_ms, FIXTURE_QUOTA);
    fixture_apply(f);
    assert_in_range(machine_state(f->machine).page_bytes, 2 * live_bytes + 1, 3 * live_bytes - 1);
    assert_int_equal(machine_state(f->machine).keys, 2);
    return live_bytes;
}

static void expect_only_live_pages(struct fixture *f, uint64_t live_bytes) {
    fixture_recount(f);
    assert_int_equal(fixture_number(f, COMMAND_LLEN, 0, DATABASE_3, "expired"), 0);
    for (unsigned step = 1; machine_state(f->machine).next_expiry_ms != 0; step++) {
        assert_true(step < 100);
        purge_step(f, LATER_MS + step);
    }
    assert_int_equal(machine_state(f->machine).page_bytes, live_bytes);
    assert_int_equal(fixture_number(f, COMMAND_LLEN, 0, DATABASE_3, "live"), ELEMENTS);
    /* The recount would notice if this list reused an ID. */
    batch_begin(&f->batch, 2 * LATER_MS, FIXTURE_QUOTA);
    batch_push(&f->batch, DATABASE_3, "new", ELEMENTS);
    fixture_apply(f);
    fixture_merge_all(f);
    fixture_recount(f);
}

TEST(resharding_neither_orphans_pages_nor_revives_a_collection) {
    struct fixture later, earlier, merged;
    uint64_t live_bytes =
        make_source(&later, DATABASE_3, LATER_MS) + make_source(&earlier, "q", NOW_MS);
    fixture_make(&merged);
    assert_int_equal(machine_copy_projects(merged.machine, later.machine, 0, 1, NULL), ERROR_NONE);
    assert_int_equal(machine_copy_projects(merged.machine, earlier.machine, 0, 1, NULL),
                     ERROR_NONE);
    fixture_crash(&merged);
    expect_only_live_pages(&merged, live_bytes);
    fixture_destroy(&later);
    fixture_destroy(&earlier);
    fixture_destroy(&merged);
}

TEST(the_purge_continues_in_a_restored_single_file) {
    struct fixture f;
    uint64_t live_bytes = make_source(&f, DATABASE_3, NOW_MS);
    assert_int_equal(machine_close_to_file(f.machine, NULL), ERROR_NONE);
    fixture_open(&f);
    assert_int_equal(machine_rebase(f.machine, UINT64_C(1) << 40, NULL), ERROR_NONE);
    expect_only_live_pages(&f, live_bytes);
    fixture_destroy(&f);
}

TEST(the_predicted_file_growth_includes_copied_pages) {
    struct fixture f;
    const struct slice keys[] = {slice_of("live"), slice_of("copy")};
    uint64_t live_bytes = make_source(&f, "p", NOW_MS);
    assert_int_equal(machine_state(f.machine).unflushed_bytes, 0);
    batch_begin(&f.batch, NOW_MS, FIXTURE_QUOTA);
    batch_add(&f.batch, &(struct command){.kind = COMMAND_COPY, .project = slice_of("p")}, keys, 2);
    fixture_apply_only(&f);
    assert_in_range(machine_state(f.machine).unflushed_bytes, live_bytes, 2 * live_bytes);
    fixture_destroy(&f);
}
