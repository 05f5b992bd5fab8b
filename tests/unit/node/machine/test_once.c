/* Exactly-once sessions in the state machine. */
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/once_fixture.h"
#include "tests/unit/node/machine/shard_files.h"
#include "tests/unit/test.h"

TEST_WITH(a_session_is_opened_and_closed, setup, teardown) {
    begin();
    add_open(7, TTL_MS);
    add_open(7, TTL_MS);
    add_open(8, LIMIT_ONCE_TTL_MIN_MS - 1);
    add_open(8, LIMIT_ONCE_TTL_MAX_MS + UINT64_C(1));
    add_close(8);
    fixture_apply(&f);
    result_assert_bulk(&f.results[0], slice_of("a5a5a5a5a5a5a50700a5a5a5a5a5a5a5"));
    for (unsigned i = 1; i < 4; i++) {
        expect_error(&f.results[i], ERROR_INVALID);
    }
    assert_int_equal(f.results[4].kind, RESULT_INTEGER);
    assert_int_equal(f.results[4].integer, 0);
    fixture_recount(&f);
    expect_number(7, 1, 0, 1);
    begin();
    add_close(7);
    add_close(7);
    fixture_apply(&f);
    assert_int_equal(f.results[0].integer, 1);
    assert_int_equal(f.results[1].integer, 0);
    expect_error(incr(7, 1, 0), ERROR_NOSESSION);
    expect_error(incr(7, 2, 0), ERROR_NOSESSION);
    fixture_expect(&f, "p", "n", "1");
    fixture_recount(&f);
    /* Opened and closed in one transaction: nothing is left of it. */
    begin();
    add_open(9, TTL_MS);
    add_incr(&f.batch, 9, 1, 0, "n");
    add_close(9);
    fixture_apply(&f);
    fixture_recount(&f);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, 0);
}

TEST_WITH(each_write_runs_once, setup, teardown) {
    open_session(1, TTL_MS);
    open_session(2, TTL_MS);
    expect_number(1, 5, 0, 1);
    expect_number(1, 2, 0, 2);
    expect_number(1, 300, 0, 3);
    expect_number(2, 5, 0, 4);
    for (unsigned round = 0; round < 2; round++) {
        expect_number(1, 300, 0, 3);
        expect_number(1, 5, 0, 1);
        expect_number(1, 2, 0, 2);
        expect_number(2, 5, 0, 4);
        fixture_reopen(&f);
    }
    /* The retry shares an entry, or a transaction, with the first attempt. */
    begin();
    add_incr(&f.batch, 1, 6, 0, "n");
    add_incr(&f.batch, 1, 6, 0, "n");
    fixture_apply(&f);
    assert_int_equal(f.results[0].integer, 5);
    assert_int_equal(f.results[1].integer, 5);
    fixture_expect(&f, "p", "n", "5");
    fixture_recount(&f);
}

TEST_WITH(the_window_ends_somewhere, setup, teardown) {
    open_session(1, TTL_MS);
    expect_error(incr(1, 0, 0), ERROR_INVALID);
    expect_error(incr(1, UINT64_C(1) << 63, 0), ERROR_INVALID);
    expect_error(incr(1, 1 + LIMIT_ONCE_WINDOW, 0), ERROR_BUSY);
    expect_number(1, LIMIT_ONCE_WINDOW, 0, 1);
    expect_number(1, 1, 0, 2);
    expect_number(1, 2 + LIMIT_ONCE_WINDOW, 3, 3);
    expect_error(incr(1, 3 + LIMIT_ONCE_WINDOW, 0), ERROR_BUSY);
    expect_number(1, LIMIT_ONCE_WINDOW, 0, 1);
    expect_number(1, INT64_MAX, INT64_MAX, 4);
    expect_number(1, INT64_MAX, 0, 4);
    fixture_reopen(&f);
    expect_number(1, INT64_MAX, 0, 4);
    expect_error(incr(1, LIMIT_ONCE_WINDOW, 0), ERROR_FORGOTTEN);
    fixture_expect(&f, "p", "n", "4");
    fixture_recount(&f);
}

TEST_WITH(done_forgets, setup, teardown) {
    open_session(1, TTL_MS);
    begin();
    for (uint64_t i = 1; i <= 1000; i++) {
        add_incr(&f.batch, 1, i, 0, "n");
    }
    fixture_apply(&f);
    expect_error(incr(1, 400, 401), ERROR_INVALID);
    expect_number(1, 400, 400, 400); /* a retry may say DONE as well */
    expect_error(incr(1, 399, 0), ERROR_FORGOTTEN);
    expect_error(incr(1, 1, 0), ERROR_FORGOTTEN);
    expect_number(1, 400, 2, 400); /* it never goes back */
    expect_error(incr(1, 399, 2), ERROR_FORGOTTEN);
    fixture_reopen(&f);
    fixture_recount(&f);
    expect_error(incr(1, 399, 0), ERROR_FORGOTTEN);
    expect_number(1, 1000, 0, 1000);
    assert_int_equal(machine_state(f.machine).sessions, 1);
    assert_int_equal(machine_state(f.machine).session_bytes, 5 * 4096); /* 384 to 1000 */
    /* All of it in the transaction that made it. */
    begin();
    add_incr(&f.batch, 1, 2000, 0, "n");
    add_incr(&f.batch, 1, 2001, 2001, "n");
    fixture_apply(&f);
    assert_int_equal(f.results[1].integer, 1002);
    fixture_reopen(&f);
    fixture_recount(&f);
    expect_error(incr(1, 2000, 0), ERROR_FORGOTTEN);
    fixture_expect(&f, "p", "n", "1002");
}

/* A row may hold forgotten results until it is written for another reason. */
TEST_WITH(forgotten_results_do_not_come_back, setup, teardown) {
    open_session(1, TTL_MS);
    begin();
    for (uint64_t i = 1; i <= 5; i++) {
        add_swap(1, i, "k", 2000, 'a');
    }
    add_incr(&f.batch, 1, 6, 0, "n");
    fixture_apply(&f);
    expect_number(1, 500, 4, 2);
    uint64_t digest = machine_state(f.machine).digest;
    for (unsigned round = 0; round < 2; round++) {
        fixture_recount(&f);
        expect_error(incr(1, 3, 0), ERROR_FORGOTTEN);
        expect_number(1, 6, 0, 1);
        begin();
        add_swap(1, 5, "k", 1, 'z');
        fixture_apply(&f);
        expect_bulk(&f.results[0], 2000, 'a');
        fixture_reopen(&f);
        assert_true(machine_state(f.machine).digest == digest);
    }
    expect_number(1, 7, 0, 3); /* now it is written */
    fixture_reopen(&f);
    fixture_recount(&f);
    expect_number(1, 501, 501, 4);
    fixture_reopen(&f);
    fixture_recount(&f);
}

TEST_WITH(results_of_every_size_are_kept, setup, teardown) {
    static const size_t sizes[] = {0, 1, 2, 3, 200, 242, 243, 1024, 5000, 100000};
    enum { SIZES = sizeof(sizes) / sizeof(sizes[0]) };
    open_session(1, TTL_MS);
    begin();
    add_swap(1, 1, "k", 0, 'a');
    for (unsigned i = 0; i < SIZES; i++) {
        add_swap(1, 2 + i, "k", sizes[i], (char)('a' + i));
    }
    fixture_apply(&f);
    for (unsigned round = 0; round < 3; round++) {
        begin();
        for (unsigned i = 0; i < SIZES; i++) {
            add_swap(1, 2 + i, "k", 3, 'z');
        }
        fixture_apply(&f);
        expect_bulk(&f.results[0], 0, 'a');
        for (unsigned i = 1; i < SIZES; i++) {
            expect_bulk(&f.results[i], sizes[i - 1], (char)('a' + i - 1));
        }
        fixture_recount(&f);
        if (round == 0) {
            fixture_reopen(&f);
        }
    }
    expect_number(1, 2 + SIZES, 2 + SIZES, 1); /* forgets them, the large ones too */
    fixture_recount(&f);
    add_close(1);
    fixture_apply(&f);
    fixture_recount(&f);
}

TEST_WITH(sessions_expire_by_cluster_time, setup, teardown) {
    open_session(1, TTL_MS);
    expect_number(1, 1, 0, 1);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, START_MS + TTL_MS);
    now_ms = START_MS + TTL_MS / 2;
    expect_number(1, 1, 0, 1); /* half is left: not renewed */
    assert_int_equal(machine_state(f.machine).next_expiry_ms, START_MS + TTL_MS);
    now_ms++;
    expect_number(1, 1, 0, 1);
    uint64_t expires_at_ms = now_ms + TTL_MS;
    assert_int_equal(machine_state(f.machine).next_expiry_ms, expires_at_ms);
    fixture_reopen(&f);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, expires_at_ms);
    now_ms = expires_at_ms - 1;
    tick(now_ms);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, expires_at_ms);
    now_ms = expires_at_ms;
    expect_error(incr(1, 1, 0), ERROR_NOSESSION);
    expect_error(incr(1, 2, 0), ERROR_NOSESSION);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, 0);
    assert_int_equal(machine_state(f.machine).clock_ms, expires_at_ms);
    fixture_expect(&f, "p", "n", "1");
    fixture_recount(&f);
    /* A key that expires earlier is what the leader has to wake up for. */
    open_session(2, TTL_MS);
    begin();
    batch_set(&f.batch, "p", slice_of("k"), slice_of("v"), 0, COMMAND_EXPIRY_AFTER, 50);
    fixture_apply(&f);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, now_ms + 50);
    uint64_t session_ends_ms = now_ms + TTL_MS;
    tick(now_ms + 60);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, session_ends_ms);
    /* Time has an end; sessions stay within it. */
    tick(INT64_MAX - TTL_MS);
    open_session(3, TTL_MS);
    now_ms += TTL_MS - 1;
    expect_number(3, 1, 0, 2);
    begin();
    add_open(4, TTL_MS);
    fixture_apply(&f);
    expect_error(&f.results[0], ERROR_INVALID);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, INT64_MAX);
    fixture_reopen(&f);
    expect_number(3, 1, 0, 2);
}

/* Many expire at once: in steps, between which the clock stands still before the first of the rest.
 */
TEST_WITH(expiry_goes_in_steps, setup, teardown) {
    enum { SESSIONS = 5000 };
    begin();
    for (unsigned i = 0; i < SESSIONS; i++) {
        add_open(i, TTL_MS + i);
        add_incr(&f.batch, i, 1, 0, "n");
    }
    fixture_apply(&f);
    uint64_t late_ms = START_MS + 10 * TTL_MS;
    tick(late_ms);
    /* Each counts for its own row and that of a chunk. */
    uint64_t first_left_ms = START_MS + TTL_MS + MACHINE_PURGE_STEP / 2;
    assert_int_equal(machine_state(f.machine).clock_ms, first_left_ms - 1);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, first_left_ms);
    fixture_reopen(&f);
    fixture_recount(&f);
    begin(); /* the next step comes first, then the commands */
    add_incr(&f.batch, MACHINE_PURGE_STEP / 2, 1, 0, "n");
    add_incr(&f.batch, SESSIONS - 1, 1, 0, "n");
    fixture_apply(&f);
    expect_error(&f.results[0], ERROR_NOSESSION);
    assert_int_equal(f.results[1].integer, SESSIONS);
    assert_int_equal(machine_state(f.machine).clock_ms, START_MS + TTL_MS + MACHINE_PURGE_STEP - 1);
    tick(late_ms);
    assert_int_equal(machine_state(f.machine).clock_ms, late_ms);
    /* The one that was used in between lives on. */
    assert_int_equal(machine_state(f.machine).next_expiry_ms, late_ms + TTL_MS + SESSIONS - 1);
    expect_number(SESSIONS - 1, 1, 0, SESSIONS);
    fixture_recount(&f);
}

/* A busy session writes its rows once per flush. */
TEST_WITH(a_flush_writes_a_row_once, setup, teardown) {
    open_session(1, TTL_MS);
    int before = sqlite3_total_changes(f.machine->tables.database.handle);
    for (unsigned part = 0; part < 4; part++) {
        begin();
        for (uint64_t i = 256 * part + 1; i <= 256 * part + 256; i++) {
            add_incr(&f.batch, 1, i, i > 256 ? i - 256 : 0, "n");
        }
        fixture_apply_only(&f);
    }
    assert_int_equal(f.results[255].integer, 1024);
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
    /* 256 results are left, in three rows; and the tables around them. */
    int written = sqlite3_total_changes(f.machine->tables.database.handle) - before;
    assert_in_range(written, 3, 12);
    fixture_recount(&f);
}

/* ---- results above 256 bytes, which are rows ---- */

static void keep_large(void) {
    open_session(1, TTL_MS);
    begin();
    add_incr(&f.batch, 1, 1, 0, "n");
    add_swap(1, 2, "k", 2000, 'a');
    add_swap(1, 3, "k", 70000, 'b');
    add_swap(1, 4, "k", 10, 'c');
    fixture_apply_only(&f);
}

static void expect_large(void) {
    begin();
    add_swap(1, 3, "k", 1, 'z');
    add_swap(1, 4, "k", 1, 'z');
    fixture_apply(&f);
    expect_bulk(&f.results[0], 2000, 'a');
    expect_bulk(&f.results[1], 70000, 'b');
    fixture_recount(&f);
}

TEST_WITH(a_snapshot_remembers, setup, teardown) {
    char staged[2 * FIXTURE_PATH_SIZE];
    snprintf(staged, sizeof staged, "%s/staged", f.directory);
    keep_large();
    assert_int_equal(machine_export(f.machine, staged, &f.error), ERROR_NONE);
    expect_number(1, 5, 5, 2); /* not part of it */
    struct machine_options options = f.options;
    options.path = staged;
    struct machine_state verified;
    assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_NONE);
    machine_close(f.machine);
    assert_int_equal(machine_replace(&f.options, staged, &f.error), ERROR_NONE);
    fixture_open(&f);
    expect_number(1, 1, 0, 1);
    expect_large();
    expect_number(1, 5, 0, 2);
    fixture_recount(&f);
}

/* They are there while a flush writes them, after it, in files of the old form, and after
 * compactions have taken them out of these. */
TEST_WITH(large_results_stay_wherever_they_are, setup, teardown) {
    keep_large();
    machine_begin_flush(f.machine);
    begin();
    add_swap(1, 5, "k", 3000, 'd');
    fixture_apply_only(&f);
    expect_bulk(&f.results[0], 10, 'c');
    assert_int_equal(machine_write_flush(f.machine, &f.error), ERROR_NONE);
    begin();
    add_swap(1, 3, "k", 1, 'z');
    fixture_apply_only(&f);
    expect_bulk(&f.results[0], 2000, 'a');
    assert_int_equal(machine_end_flush(f.machine, true, &f.error), ERROR_NONE);
    expect_large();
    fixture_reopen(&f);
    expect_large();
    make_old_form(&f);
    fixture_open(&f);
    expect_large();
    begin();
    add_swap(1, 6, "k", 1, 'e'); /* takes no number that an old one has */
    fixture_apply(&f);
    expect_bulk(&f.results[0], 3000, 'd');
    fixture_merge_all(&f);
    fixture_reopen(&f);
    expect_large();
    begin();
    add_swap(1, 6, "k", 1, 'z');
    fixture_apply(&f);
    expect_bulk(&f.results[0], 3000, 'd');
    expect_number(1, 7, 7, 2); /* forgets them */
    fixture_recount(&f);
}

/* What was forgotten while its flush was written does not come back with that. */
TEST_WITH(large_results_are_forgotten_during_a_flush, setup, teardown) {
    keep_large();
    machine_begin_flush(f.machine);
    begin();
    add_incr(&f.batch, 1, 5, 5, "n");
    fixture_apply_only(&f);
    assert_int_equal(machine_write_flush(f.machine, &f.error), ERROR_NONE);
    assert_int_equal(machine_end_flush(f.machine, true, &f.error), ERROR_NONE);
    fixture_recount(&f);
    fixture_reopen(&f);
    fixture_recount(&f);
    fixture_merge_all(&f);
    fixture_recount(&f);
    expect_error(incr(1, 3, 0), ERROR_FORGOTTEN);
}

TEST_WITH(damage_is_noticed, setup, teardown) {
    static const char *const damages[] = {
        "UPDATE once_sessions SET low = 2",
        "UPDATE once_sessions SET low = 0",
        "UPDATE once_sessions SET ttl = ttl + 1",
        "UPDATE once_sessions SET expires_at = expires_at + 1",
        "UPDATE once_sessions SET id = x'00'",
        "UPDATE once_sessions SET number = number + 1",
        "INSERT INTO once_sessions (id, ttl, expires_at, low) "
        "SELECT id, ttl, expires_at, low FROM once_sessions",
        "DELETE FROM once_sessions",
        "DELETE FROM once_results",
        "UPDATE once_results SET chunk = chunk + 1",
        "UPDATE once_results SET results = x''",
        "UPDATE once_results SET results = substr(results, 1, length(results) - 1)",
        "UPDATE once_results SET results = results || substr(results, 1, 27)",
        "UPDATE once_results SET results = x'7f' || substr(results, 2)",
        "UPDATE once_results SET results = substr(results, 1, 13) || x'01' || substr(results, 15)",
        "INSERT INTO once_results (session, chunk, results) "
        "SELECT session, chunk, results FROM once_results",
    };
    open_session(1, TTL_MS);
    begin();
    add_incr(&f.batch, 1, 1, 0, "n");
    add_swap(1, 2, "k", 2000, 'a');
    add_swap(1, 3, "k", 2000, 'b');
    fixture_apply(&f);
    machine_close(f.machine);
    f.machine = NULL;
    for (size_t i = 0; i < sizeof(damages) / sizeof(damages[0]); i++) {
        run_sql(f.path, "CREATE TABLE s AS SELECT * FROM once_sessions;"
                        "CREATE TABLE r AS SELECT * FROM once_results");
        run_sql(f.path, damages[i]);
        enum error_code code = machine_open(&f.machine, &f.options, &f.error);
        if (code != ERROR_CORRUPT) {
            fail_msg("%s: %d", damages[i], (int)code);
        }
        run_sql(f.path, "DELETE FROM once_sessions; DELETE FROM once_results;"
                        "INSERT INTO once_sessions SELECT * FROM s; DROP TABLE s;"
                        "INSERT INTO once_results SELECT * FROM r; DROP TABLE r");
    }
    /* Large results are looked at when they are asked for. */
    assert_int_not_equal(run_sql_on_files(&f, "shard-rows-", DAMAGE_ROWS), 0);
    fixture_open(&f);
    assert_int_equal(machine_recount(f.machine, &f.error), ERROR_CORRUPT);
    begin();
    add_swap(1, 3, "k", 1, 'z');
    assert_int_equal(fixture_try_apply(&f), ERROR_CORRUPT);
}

TEST_WITH(stored_errors_are_numbers_from_level_5, setup, teardown) {
    open_session(1, TTL_MS);
    begin();
    add_swap(1, 1, "n", 1, 'x');
    add_incr(&f.batch, 1, 2, 0, "n");
    fixture_add_levels(&f.batch);
    add_incr(&f.batch, 1, 3, 0, "n");
    add_swap(1, 4, "n", 1, '1');
    fixture_apply(&f);
    fixture_reopen(&f);
    const struct result *result = incr(1, 2, 0);
    assert_int_equal(result->integer, 0);
    assert_true(slice_contains(buffer_slice(&result->data), "not an integer"));
    result = incr(1, 3, 0);
    expect_error(result, ERROR_INVALID);
    assert_int_equal(result->integer, REFUSAL_NOT_INTEGER);
    assert_false(slice_contains(buffer_slice(&result->data), "integer"));
}
