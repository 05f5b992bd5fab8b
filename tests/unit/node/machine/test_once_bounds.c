/* What exactly-once sessions may take, of a session, a shard and each project. */
#include "node/machine/exec/once/once_table.h"
#include "tests/unit/node/machine/once_fixture.h"
#include "tests/unit/test.h"

TEST_WITH(the_number_of_sessions_is_bounded, setup, teardown) {
    begin();
    for (unsigned i = 0; i < LIMIT_ONCE_SESSIONS_LEVEL_1 + 1; i++) {
        add_open(i, TTL_MS);
    }
    fixture_apply(&f);
    assert_int_equal(f.results[LIMIT_ONCE_SESSIONS_LEVEL_1 - 1].kind, RESULT_BULK);
    expect_error(&f.results[LIMIT_ONCE_SESSIONS_LEVEL_1], ERROR_BUSY);
    fixture_reopen(&f);
    begin();
    add_open(LIMIT_ONCE_SESSIONS_LEVEL_1, TTL_MS);
    add_close(11);
    add_open(LIMIT_ONCE_SESSIONS_LEVEL_1, TTL_MS);
    fixture_apply(&f);
    expect_error(&f.results[0], ERROR_BUSY);
    assert_int_equal(f.results[2].kind, RESULT_BULK);
    fixture_recount(&f);
}

TEST_WITH(the_results_of_a_session_are_bounded, setup, teardown) {
    enum { SIZE = 1024 * 1024 };
    open_session(1, TTL_MS);
    open_session(2, TTL_MS);
    begin();
    for (unsigned i = 0; i < 7; i++) {
        add_swap(1, 1 + i, "k", SIZE, (char)('a' + i));
    }
    fixture_apply(&f);
    /* The first result is nil; with the fourth value kept the bound is reached. */
    expect_bulk(&f.results[4], SIZE, 'd');
    expect_error(&f.results[5], ERROR_BUSY);
    expect_error(&f.results[6], ERROR_BUSY);
    begin();
    add_swap(1, 5, "k", SIZE, 'z'); /* a retry is answered all the same */
    add_swap(2, 1, "k", 1, 'y');    /* and so are other sessions */
    fixture_apply(&f);
    expect_bulk(&f.results[0], SIZE, 'd');
    expect_bulk(&f.results[1], SIZE, 'e');
    fixture_recount(&f);
    fixture_reopen(&f);
    expect_error(incr(1, 8, 0), ERROR_BUSY);
    expect_number(1, 8, 3, 1);
    fixture_recount(&f);
}

/* Results that lie far apart take a chunk each, and count for it. */
TEST_WITH(the_results_of_a_shard_are_bounded, setup, teardown) {
    enum { CHUNKS = LIMIT_ONCE_WINDOW / 128, SESSIONS = LIMIT_ONCE_SHARD_BYTES / 4096 / CHUNKS };
    for (unsigned s = 0; s <= SESSIONS; s++) {
        begin();
        add_open(s, TTL_MS);
        for (uint64_t i = 0; i < CHUNKS; i++) {
            add_incr(&f.batch, s, 1 + i * 128, 0, "n");
        }
        fixture_apply(&f);
        if (s == SESSIONS) {
            expect_error(&f.results[1], ERROR_BUSY);
            expect_error(&f.results[CHUNKS], ERROR_BUSY);
        } else {
            assert_int_equal(f.results[CHUNKS].kind, RESULT_INTEGER);
        }
    }
    begin();
    add_close(3);
    add_incr(&f.batch, SESSIONS, 1, 0, "n");
    fixture_apply(&f);
    assert_int_equal(f.results[1].integer, SESSIONS * CHUNKS + 1);
    fixture_recount(&f);
}

/* How many of `n` sessions from `first` on the project is given. */
static unsigned open_many(const char *project, uint64_t token, unsigned first, unsigned n) {
    unsigned opened = 0;
    begin();
    for (unsigned i = 0; i < n; i++) {
        add_open_by(project, token, first + i, TTL_MS);
    }
    fixture_apply(&f);
    for (unsigned i = 0; i < n; i++) {
        bool is_open = f.results[i].kind == RESULT_BULK;
        opened += is_open;
        if (!is_open) {
            expect_error(&f.results[i], ERROR_BUSY);
        }
    }
    return opened;
}

TEST_WITH(projects_share_the_sessions, setup, teardown) {
    enum { GREEDY = 30, SHARE = 25033, NEIGHBOUR = 65000 };
    raise_level();
    assert_int_equal(open_many("greedy", COMMAND_TOKEN_OPEN, 0, 32768), SHARE);
    assert_int_equal(open_many("neighbour", COMMAND_TOKEN_OPEN, NEIGHBOUR, 10), 10);
    fixture_reopen(&f);
    assert_int_equal(open_many("greedy", COMMAND_TOKEN_OPEN, 32768, 1), 0);
    /* An owner of many projects leaves room as well. */
    unsigned next = SHARE;
    for (unsigned i = 0; i < GREEDY; i++) {
        char name[16];
        snprintf(name, sizeof name, "greedy-%u", i);
        next += open_many(name, COMMAND_TOKEN_OPEN, next, 16000 / (i + 1));
    }
    assert_int_equal(open_many("neighbour", COMMAND_TOKEN_OPEN, NEIGHBOUR + 10, 10), 10);
    assert_int_equal(open_many("new", COMMAND_TOKEN_OPEN, NEIGHBOUR + 20, 20), 20);
    /* Those of services count for none of the projects that they write in. */
    begin();
    batch_set(&f.batch, "greedy", slice_of("k"), slice_of("v"), 0, COMMAND_EXPIRY_NONE, 0);
    fixture_apply(&f);
    assert_int_equal(open_many("greedy", COMMAND_TOKEN_SERVICE, NEIGHBOUR + 40, 20), 20);
    fixture_recount(&f);
    tick(now_ms + TTL_MS);
    while (machine_state(f.machine).sessions > 0) {
        tick(now_ms + 1);
    }
    assert_int_equal(open_many("greedy", COMMAND_TOKEN_OPEN, 0, 32768), SHARE);
    fixture_recount(&f);
}

/* Writes results that take a chunk each into sessions of the project until one is refused. */
static unsigned fill_memory(const char *project, unsigned session) {
    enum { CHUNKS = 500 };
    for (unsigned kept = 0;; session++) {
        begin();
        add_open_by(project, COMMAND_TOKEN_OPEN, session, TTL_MS);
        for (uint64_t i = 0; i < CHUNKS; i++) {
            add_incr_by(project, &f.batch, session, 1 + i * 128, 0, "n");
        }
        fixture_apply(&f);
        for (unsigned i = 1; i <= CHUNKS; i++, kept++) {
            if (f.results[i].kind == RESULT_ERROR) {
                expect_error(&f.results[i], ERROR_BUSY);
                return kept;
            }
        }
    }
}

TEST_WITH(projects_share_the_memory_for_results, setup, teardown) {
    raise_level();
    unsigned first = fill_memory("greedy", 0);
    assert_in_range(first, 25000, 25100); /* 38 % of 65,536 */
    assert_in_range(fill_memory("another", 1000), 8000, 15400);
    open_session(2000, TTL_MS);
    expect_number(2000, 1, 0, 1);
    expect_number(2000, 1000, 0, 2);
    fixture_reopen(&f);
    begin();
    add_incr_by("greedy", &f.batch, 0, 2, 0, "n");
    add_incr_by("greedy", &f.batch, 0, 1, 0, "n");
    for (unsigned i = 1; i <= 40; i++) {
        add_close(i);
    }
    add_incr_by("greedy", &f.batch, 0, 2, 0, "n");
    fixture_apply(&f);
    expect_error(&f.results[0], ERROR_BUSY);
    assert_int_equal(f.results[1].integer, 1); /* a retry is answered all the same */
    assert_int_equal(f.results[42].integer, first + 1);
    fixture_recount(&f);
}

/* They are on disk, as keys are, and take nothing from other projects. */
TEST_WITH(large_results_are_bounded_for_each_project, setup, teardown) {
    enum { SIZE = 60 * 1024 * 1024, KEPT = 5 };
    static_assert(SIZE * (KEPT - UINT64_C(1)) < LIMIT_ONCE_PROJECT_BYTES &&
                      SIZE * (uint64_t)KEPT > LIMIT_ONCE_PROJECT_BYTES,
                  "the last one passes the bound");
    raise_level();
    char *value = mem_alloc(SIZE);
    memset(value, 'a', SIZE);
    begin();
    batch_set(&f.batch, "greedy", slice_of("k"), slice_make(value, SIZE), 0, COMMAND_EXPIRY_NONE,
              0);
    fixture_apply(&f);
    mem_free(value);
    for (unsigned i = 0; i <= KEPT; i++) {
        struct slice key = slice_of("k");
        struct command nested = {
            .kind = COMMAND_GETEX, .flags = COMMAND_FLAG_PERSIST, .project = slice_of("greedy")};
        begin();
        add_open_by("greedy", COMMAND_TOKEN_OPEN, i, TTL_MS);
        add_once(&f.batch, i, 1, 0, &nested, &key, 1);
        fixture_apply(&f);
        if (i < KEPT) {
            assert_int_equal(f.results[1].data.size, SIZE);
        } else {
            expect_error(&f.results[1], ERROR_BUSY);
        }
    }
    open_session(1000, TTL_MS);
    expect_number(1000, 1, 0, 1);
}

/* What was opened before the rule takes nothing from those who come under it. */
TEST_WITH(older_sessions_find_a_payer, setup, teardown) {
    assert_int_equal(open_many("greedy", COMMAND_TOKEN_OPEN, 0, LIMIT_ONCE_SESSIONS_LEVEL_1),
                     LIMIT_ONCE_SESSIONS_LEVEL_1);
    assert_int_equal(open_many("p", COMMAND_TOKEN_OPEN, 20000, 1), 0);
    expect_number(7, 1, 0, 1);
    raise_level();
    assert_int_equal(open_many("p", COMMAND_TOKEN_OPEN, 20000, 100), 100);
    expect_number(7, 1, 0, 1); /* a retry changes nothing */
    uint64_t digest = machine_state(f.machine).digest;
    expect_number(7, 1, 0, 1);
    assert_true(machine_state(f.machine).digest == digest);
    expect_number(7, 2, 0, 2);
    assert_int_equal(open_many("greedy", COMMAND_TOKEN_OPEN, 30000, 30000), 24977);
    begin();
    add_incr_by("greedy", &f.batch, 8, 1, 0, "n"); /* it has its share without this one */
    add_incr(&f.batch, 8, 1, 0, "n");
    add_incr_by("greedy", &f.batch, 8, 2, 0, "n");
    fixture_apply(&f);
    expect_error(&f.results[0], ERROR_BUSY);
    assert_int_equal(f.results[1].integer, 3);
    assert_int_equal(f.results[2].integer, 1);
    fixture_recount(&f);
    fixture_reopen(&f);
    fixture_recount(&f);
}

/* --- the memory of the node --- */

enum { SHARD_BYTES = 4 << 20 };

static void raise_to(unsigned level) {
    begin();
    fixture_add_levels_to(&f.batch, level);
    fixture_apply(&f);
}

/* Applies the batch as an entry that allows SHARD_BYTES for sessions. */
static void apply_on_small_node(void) {
    command_batch_set_budget(f.batch.data, 4 * COMMAND_BUDGET_UNIT);
    command_batch_set_once_bytes(f.batch.data, SHARD_BYTES);
    fixture_apply(&f);
}

/* Tries to store 1,000 results from number 2 on, and returns how many were refused. */
static unsigned fill_session(const char *project, unsigned session) {
    enum { RESULTS = 1000 };
    unsigned refused = 0;
    begin();
    add_open_by(project, COMMAND_TOKEN_OPEN, session, LIMIT_ONCE_TTL_MAX_MS);
    for (uint64_t i = 0; i < RESULTS; i++) {
        add_incr_by(project, &f.batch, session, 2 + 64 * i, 0, "n");
    }
    apply_on_small_node();
    for (unsigned i = 1; i <= RESULTS; i++) {
        refused += f.results[i].kind == RESULT_ERROR;
    }
    return refused;
}

TEST_WITH(sessions_share_the_memory_that_the_entry_allows, setup, teardown) {
    raise_to(MACHINE_LEVEL_8);
    unsigned last = 0;
    while (fill_session("greedy", last) == 0) {
        last++;
    }
    uint64_t bytes = machine_state(f.machine).session_memory_bytes;
    assert_in_range(bytes, SHARD_BYTES / 100 * 38, SHARD_BYTES / 100 * 39);
    assert_int_equal(fill_session("neighbor", 1000), 0);
    fixture_recount(&f);
    fixture_reopen(&f);
    begin();
    add_open_by("greedy", COMMAND_TOKEN_OPEN, 2000, TTL_MS);
    add_incr_by("greedy", &f.batch, 0, 3, 0, "n");
    add_incr_by("greedy", &f.batch, 0, 1, 0, "n"); /* DONE cannot pass it */
    add_incr_by("greedy", &f.batch, 1, 65000, 65000, "n");
    add_incr_by("greedy", &f.batch, 2, 65000, 65000, "n");
    apply_on_small_node();
    assert_int_not_equal(f.results[0].kind, RESULT_ERROR);
    expect_error(&f.results[1], ERROR_BUSY);
    assert_int_equal(f.results[2].kind, RESULT_INTEGER);
    assert_int_equal(f.results[4].kind, RESULT_INTEGER);
    fixture_recount(&f);
}

TEST_WITH(a_payer_at_its_limit_can_use_a_bounded_number_of_new_sessions, setup, teardown) {
    raise_to(MACHINE_LEVEL_8);
    unsigned first = 0;
    while (fill_session("greedy", first++) == 0) {
    }
    unsigned session = first;
    do {
        begin();
        add_open_by("greedy", COMMAND_TOKEN_OPEN, session, TTL_MS);
        add_incr_by("greedy", &f.batch, session, 1, 0, "n");
        add_incr_by("greedy", &f.batch, session++, 2, 0, "n");
        apply_on_small_node();
        assert_int_equal(f.results[2].kind, RESULT_ERROR);
    } while (f.results[1].kind == RESULT_INTEGER);
    assert_true(session - first > 1000);
    assert_true(machine_state(f.machine).session_memory_bytes < SHARD_BYTES / 3 * 2);
    assert_int_equal(fill_session("neighbor", session), 0);
    fixture_recount(&f);
}

/* Opens sessions, and tries to store the largest results that stay in memory under each of the
 * sequence numbers, until a session is refused or takes none. */
static void fill_with(const char *project, const uint64_t *sequences, unsigned *session) {
    enum { SESSIONS = 16 };
    static const uint8_t value[ONCE_SMALL_MAX - 16];
    const struct slice args[] = {slice_of("k"), slice_make(value, sizeof value)};
    const struct command swap = {
        .kind = COMMAND_SET, .flags = COMMAND_FLAG_GET, .project = slice_of(project)};
    size_t last;
    do {
        begin();
        for (unsigned i = 0; i < SESSIONS; i++, ++*session) {
            add_open_by(project, COMMAND_TOKEN_OPEN, *session, LIMIT_ONCE_TTL_MAX_MS);
            for (last = 0; sequences[last] != 0; last++) {
                add_once(&f.batch, *session, sequences[last], 0, &swap, args, 2);
            }
        }
        apply_on_small_node();
    } while (f.results[f.n_results - (last > 0 ? last : 1)].kind != RESULT_ERROR);
}

/* Some writes are admitted at the limit, so that no client is stuck. Payers that arrive one after
 * another and use all of these exceptions must not multiply the shard's memory. */
TEST_WITH(no_way_of_filling_a_shard_takes_much_more_than_its_limit, setup, teardown) {
    static const uint64_t ways[][9] = {{2, 3, 4, 5, 6, 7, 8, 9}, {200, 1}, {1}, {0}};
    unsigned session = 0;
    raise_to(MACHINE_LEVEL_8);
    for (char project[] = "a"; project[0] <= 'z'; project[0]++) {
        for (size_t i = 0; i < sizeof ways / sizeof ways[0]; i++) {
            fill_with(project, ways[i], &session);
        }
    }
    assert_in_range(machine_state(f.machine).session_memory_bytes, SHARD_BYTES / 2,
                    SHARD_BYTES / 2 * 3);
    fixture_recount(&f);
}

TEST_WITH(a_shard_that_was_filled_at_level_7_admits_other_projects, setup, teardown) {
    raise_to(MACHINE_LEVEL_7);
    for (unsigned i = 0; i < 45; i++) {
        assert_int_equal(fill_session("greedy", i), 0);
    }
    assert_true(machine_state(f.machine).session_memory_bytes > SHARD_BYTES);
    raise_to(MACHINE_LEVEL_8);
    assert_int_equal(fill_session("neighbor", 1000), 0);
    assert_int_equal(fill_session("greedy", 45), 999); /* An empty session takes one result. */
}

TEST_WITH(sessions_without_a_payer_take_no_memory_from_the_shares, setup, teardown) {
    assert_int_equal(open_many("old", COMMAND_TOKEN_OPEN, 100, LIMIT_ONCE_SESSIONS_LEVEL_1),
                     LIMIT_ONCE_SESSIONS_LEVEL_1);
    raise_to(MACHINE_LEVEL_8);
    for (unsigned i = 0; i < 15; i++) {
        assert_int_equal(fill_session("p", i), 0);
    }
}

static void delete_greedy_project(unsigned level) {
    raise_to(level);
    assert_int_equal(fill_session("greedy", 1), 0);
    assert_int_equal(fill_session("greedy", 2), 0);
    assert_int_equal(fill_session("neighbor", 3), 0);
    begin();
    batch_add(&f.batch,
              &(struct command){.kind = COMMAND_PROJECT_DELETE, .project = slice_of("greedy")},
              NULL, 0);
    add_incr_by("neighbor", &f.batch, 2, 1, 0, "n"); /* A client shares this session. */
    apply_on_small_node();
    fixture_reopen(&f);
    tick(now_ms + 10000);
    fixture_recount(&f);
}

TEST_WITH(deleting_a_project_ends_the_sessions_that_nobody_else_uses, setup, teardown) {
    delete_greedy_project(MACHINE_LEVEL_8);
    assert_int_equal(machine_state(f.machine).sessions, 2);
    expect_error(incr(1, 1, 0), ERROR_NOSESSION);
}

TEST_WITH(a_retry_in_a_default_session_survives_the_deletion_of_its_payer, setup, teardown) {
    raise_to(MACHINE_LEVEL_8);
    begin();
    add_open_by("gone", COMMAND_TOKEN_OPEN, 1, LIMIT_ONCE_TTL_DEFAULT_MS);
    add_incr(&f.batch, 1, 1, 0, "n");
    batch_add(&f.batch,
              &(struct command){.kind = COMMAND_PROJECT_DELETE, .project = slice_of("gone")}, NULL,
              0);
    fixture_apply(&f);
    tick(now_ms + LIMIT_ONCE_TTL_DEFAULT_MS / 2);
    expect_number(1, 1, 0, 1);
}

TEST_WITH(level_7_keeps_the_sessions_of_a_deleted_project, setup, teardown) {
    delete_greedy_project(MACHINE_LEVEL_7);
    assert_int_equal(machine_state(f.machine).sessions, 3);
}
