/* What scripts did, in the state machine; and their messages. */
#include "tests/unit/node/machine/one_machine.h"

#include "base/limits.h"
#include "node/scripts/messages.h"
#include "tests/unit/test.h"

enum { QUOTA = 1000 };

static struct {
    struct buffer watches;
    struct buffer writes;
    uint32_t n_watched;
    uint32_t n_writes;
} script;

static void watch(const char *key, uint64_t version) {
    uint8_t number[sizeof(uint64_t)];
    bytes_put_u64(number, version);
    buffer_put_bytes(&script.watches, slice_of(key));
    buffer_put_bytes(&script.watches, slice_make(number, sizeof number));
    script.n_watched++;
}

static void write_command(struct command command, const char *key, const char *value) {
    const struct slice args[] = {slice_of(key), slice_of(value)};
    struct buffer bytes = {0};
    command.project = slice_of("p");
    command_encode(&bytes, &command, args, *value != '\0' ? 2 : 1);
    buffer_put_bytes(&script.writes, buffer_slice(&bytes));
    buffer_free(&bytes);
    script.n_writes++;
}

static void write_value(const char *key, const char *value) {
    write_command((struct command){.kind = COMMAND_SET}, key, value);
}

/* Puts the script into the batch. */
static void add_script(enum command_kind kind, struct slice first) {
    uint32_t n_args = 2 + 2 * script.n_watched + script.n_writes;
    struct slice *args = mem_zalloc(n_args, sizeof args[0]);
    struct reader watches = reader_make(buffer_slice(&script.watches));
    struct reader writes = reader_make(buffer_slice(&script.writes));
    uint8_t number[sizeof(uint64_t)];
    bytes_put_u64(number, script.n_watched);
    args[0] = first;
    args[1] = slice_make(number, sizeof number);
    for (uint32_t i = 2; i < n_args; i++) {
        args[i] = reader_bytes(i < 2 + 2 * script.n_watched ? &watches : &writes);
    }
    const struct command command = {.kind = kind, .project = slice_of("p")};
    batch_add(&f.batch, &command, args, n_args);
    mem_free(args);
    buffer_free(&script.watches);
    buffer_free(&script.writes);
    script.n_watched = 0;
    script.n_writes = 0;
}

static void done(const char *reply) {
    add_script(COMMAND_SCRIPT, slice_of(reply));
}

static void done_for_replay(uint64_t time_ms, int64_t growth) {
    struct buffer summary = {0};
    buffer_put_u64(&summary, time_ms);
    buffer_put_u64(&summary, (uint64_t)growth);
    result_encode(&summary, &(struct result){.kind = RESULT_NIL});
    add_script(COMMAND_SCRIPT_REPLAY, buffer_slice(&summary));
    buffer_free(&summary);
}

static void expect_reply(size_t i, const char *reply) {
    expect_result(i, RESULT_REPLY);
    assert_true(slice_equal(buffer_slice(&f.results[i].data), slice_of(reply)));
}

static void expect_stored(const char *key, const char *value) {
    const struct slice arg = slice_of(key);
    struct result result = fixture_read(&f, COMMAND_GET, 0, "p", &arg, 1);
    if (value == NULL) {
        assert_int_equal(result.kind, RESULT_NIL);
    } else {
        result_assert_bulk(&result, slice_of(value));
    }
    result_free(&result);
}

static uint64_t last_index(void) {
    return machine_state(f.machine).applied_index;
}

TEST_WITH(a_script_takes_effect_as_a_whole, setup, teardown) {
    at(1000);
    set("p", "a", "1");
    set("p", "gone", "x");
    fixture_apply(&f);
    uint64_t version = last_index();
    at(1001);
    watch("a", version);
    watch("gone", version);
    watch("new", 0);
    write_value("a", "2");
    write_command((struct command){.kind = COMMAND_DELETE}, "gone", "");
    write_command(
        (struct command){.kind = COMMAND_SET, .expiry_mode = COMMAND_EXPIRY_AT, .expiry_ms = 5001},
        "new", "3");
    done(":7\r\n");
    fixture_apply(&f);
    expect_reply(0, ":7\r\n");
    expect_stored("a", "2");
    expect_stored("gone", NULL);
    expect_stored("new", "3");
    assert_int_equal(pttl("new"), 4000);
    assert_int_equal(machine_recount(f.machine, &f.error), ERROR_NONE);
}

TEST_WITH(a_script_is_lost_when_a_key_has_changed, setup, teardown) {
    at(1000);
    set("p", "a", "1");
    fixture_apply(&f);
    at(1001);
    watch("a", last_index() + 5);
    write_value("a", "2");
    done("+OK\r\n");
    watch("b", 1); /* it was there, and is missing */
    done("+OK\r\n");
    fixture_apply(&f);
    expect_result(0, RESULT_SCRIPT_CONFLICT);
    expect_result(1, RESULT_SCRIPT_CONFLICT);
    expect_stored("a", "1");
}

TEST_WITH(scripts_behind_a_lost_one_are_lost, setup, teardown) {
    at(1000);
    watch("a", 0);
    write_value("a", "1");
    done("+first\r\n");
    write_value("a", "2"); /* it saw what the first one did */
    done("+second\r\n");
    watch("b", 9);
    done("+third\r\n");
    write_value("a", "4");
    done("+fourth\r\n");
    fixture_apply(&f);
    expect_reply(0, "+first\r\n");
    expect_reply(1, "+second\r\n");
    expect_result(2, RESULT_SCRIPT_CONFLICT);
    expect_result(3, RESULT_SCRIPT_CONFLICT);
    expect_stored("a", "2");
    at(1001); /* the next entry is not concerned */
    write_value("a", "5");
    done("+fifth\r\n");
    fixture_apply(&f);
    expect_reply(0, "+fifth\r\n");
}

TEST_WITH(a_quota_stops_all_of_a_script, setup, teardown) {
    char large[600];
    memset(large, 'x', sizeof large - 1);
    large[sizeof large - 1] = '\0';
    batch_begin(&f.batch, 1000, QUOTA);
    write_value("a", large);
    done("+OK\r\n");
    write_value("b", "small");
    write_value("c", large);
    done("+OK\r\n");
    fixture_apply(&f);
    expect_reply(0, "+OK\r\n");
    expect_result(1, RESULT_ERROR);
    assert_int_equal(f.results[1].code, ERROR_QUOTA);
    expect_stored("b", NULL);
    /* What it frees counts, in whatever order it is written. */
    batch_begin(&f.batch, 1001, QUOTA);
    write_value("c", large);
    write_command((struct command){.kind = COMMAND_DELETE}, "a", "");
    done("+OK\r\n");
    fixture_apply(&f);
    expect_reply(0, "+OK\r\n");
    expect_stored("a", NULL);
    assert_int_equal(machine_recount(f.machine, &f.error), ERROR_NONE);
}

/* Earlier releases decide the same, so replicas would diverge without this rule. */
TEST_WITH(a_key_that_expired_after_the_script_ran_counts_toward_the_quota, setup, teardown) {
    const struct command expired = {
        .kind = COMMAND_SET, .expiry_mode = COMMAND_EXPIRY_AT, .expiry_ms = 999};
    batch_begin(&f.batch, 1000, 5);
    set("p", "a", "1");
    write_command(expired, "a", "2");
    done("+OK\r\n");
    write_command(expired, "b", "too large");
    done("+OK\r\n");
    fixture_apply(&f);
    expect_reply(1, "+OK\r\n");
    expect_stored("a", NULL);
    assert_int_equal(f.results[2].code, ERROR_QUOTA);
}

TEST_WITH(effects_that_name_a_key_twice_are_refused, setup, teardown) {
    batch_begin(&f.batch, 1000, QUOTA);
    write_value("a", "value");
    done("+OK\r\n");
    write_command((struct command){.kind = COMMAND_DELETE}, "a", "");
    write_command((struct command){.kind = COMMAND_DELETE}, "a", "");
    done("+OK\r\n");
    fixture_apply(&f);
    expect_result(1, RESULT_ERROR);
    assert_int_equal(f.results[1].code, ERROR_INVALID);
    expect_stored("a", "value");
}

static void begin_at_level_5(uint64_t time_ms, uint64_t quota) {
    batch_begin(&f.batch, time_ms, quota);
    batch_add(&f.batch, &(struct command){.kind = COMMAND_RAISE_LEVEL},
              (struct slice[]){SLICE_U64(MACHINE_LEVEL_5)}, 1);
    fixture_apply(&f);
    batch_begin(&f.batch, time_ms, quota);
}

static void write_expiring(const char *key, uint64_t ttl_ms) {
    write_command((struct command){.kind = COMMAND_SET,
                                   .expiry_mode = COMMAND_EXPIRY_AFTER,
                                   .expiry_ms = ttl_ms},
                  key, "1");
}

TEST_WITH(a_replay_runs_at_the_time_of_its_script, setup, teardown) {
    const struct command update = {.kind = COMMAND_SET, .flags = COMMAND_FLAG_KEEPTTL};
    begin_at_level_5(1000, QUOTA);
    write_expiring("long", 500);
    write_expiring("short", 50);
    write_command(update, "short", "2");
    write_expiring("saved", 50);
    write_command((struct command){.kind = COMMAND_PERSIST}, "saved", "");
    done_for_replay(900, 0);
    watch("long", VERSION_PENDING);
    done_for_replay(900, 0);
    watch("short", VERSION_PENDING);
    write_command(update, "short", "3");
    done_for_replay(900, 0);
    fixture_apply(&f);
    expect_result(0, RESULT_NIL);
    expect_result(1, RESULT_NIL);
    expect_result(2, RESULT_SCRIPT_CONFLICT);
    assert_int_equal(pttl("long"), 400);
    expect_stored("saved", "1");
    assert_int_equal(machine_state(f.machine).keys, 2);
}

TEST_WITH(a_replay_checks_the_quota_once, setup, teardown) {
    begin_at_level_5(1000, 5);
    write_value("a", "far above the quota");
    write_value("b", "1");
    write_command((struct command){.kind = COMMAND_DELETE}, "a", "");
    done_for_replay(1000, 2);
    write_value("c", "1");
    write_value("d", "1");
    done_for_replay(1000, 4);
    done_for_replay(1000, 0);
    fixture_apply(&f);
    expect_result(0, RESULT_NIL);
    assert_int_equal(f.results[1].code, ERROR_QUOTA);
    expect_result(2, RESULT_SCRIPT_CONFLICT);
    expect_stored("b", "1");
    expect_stored("c", NULL);
}

TEST_WITH(a_replay_with_an_invalid_result_has_no_effect, setup, teardown) {
    begin_at_level_5(1000, QUOTA);
    write_value("a", "1");
    add_script(COMMAND_SCRIPT_REPLAY, slice_of("This is longer than two numbers."));
    fixture_apply(&f);
    assert_int_equal(f.results[0].code, ERROR_INVALID);
    expect_stored("a", NULL);
}

static void keep_text(const char *text) {
    batch_set(&f.batch, "\x01p", slice_of("sha"), slice_of(text), 0, COMMAND_EXPIRY_NONE, 0);
}

static int64_t texts(void) {
    return fixture_number(&f, COMMAND_EXISTS, 0, "\x01p", "sha");
}

TEST_WITH(a_text_stays_when_its_script_took_effect, setup, teardown) {
    at(1000);
    watch("a", 3);
    done("+OK\r\n");
    keep_text("return 1");
    fixture_apply(&f);
    assert_int_equal(texts(), 0);
    at(1001);
    done("+OK\r\n");
    keep_text("return 1");
    fixture_apply(&f);
    assert_int_equal(texts(), 1);
    assert_int_equal(fixture_number(&f, COMMAND_EXISTS, 0, "p", "sha"), 0);
    /* It goes with the project. */
    at(1002);
    struct command command = {.kind = COMMAND_PROJECT_DELETE, .project = slice_of("p")};
    batch_add(&f.batch, &command, NULL, 0);
    fixture_apply(&f);
    assert_int_equal(texts(), 0);
}

TEST_WITH(texts_have_a_bound_of_their_own, setup, teardown) {
    struct buffer text = {0};
    buffer_reserve(&text, LIMIT_SCRIPT_TEXTS + 1);
    memset(text.data, 'x', LIMIT_SCRIPT_TEXTS);
    text.data[LIMIT_SCRIPT_TEXTS] = '\0';
    at(1000);
    keep_text((const char *)text.data);
    fixture_apply(&f);
    expect_result(0, RESULT_ERROR);
    assert_int_equal(f.results[0].code, ERROR_QUOTA);
    buffer_free(&text);
}

TEST(calls_travel) {
    const struct slice keys[] = {slice_of("a"), slice_of("")};
    const struct slice args[] = {slice_of("x")};
    const char sha[] = "0123456789012345678901234567890123456789";
    struct buffer bytes = {0};
    struct buffer copy = {0};
    struct script_call call;
    script_call_encode(&bytes, SCRIPT_CALL_HAS_SOURCE, slice_of(sha), slice_of("return 1"), keys, 2,
                       args, 1);
    assert_true(script_call_decode(buffer_slice(&bytes), &call));
    assert_int_equal(call.n_keys, 2);
    assert_int_equal(call.n_args, 1);
    assert_true(slice_equal(call.text, slice_of("return 1")));
    script_call_reencode(&copy, &call);
    assert_true(script_call_decode(buffer_slice(&copy), &call));
    assert_true(slice_equal(buffer_slice(&copy), buffer_slice(&bytes)));
    assert_true(slice_equal(call.sha, slice_of(sha)));
    /* Cut short anywhere, or with something behind it, it is none. */
    for (size_t size = 0; size < bytes.size; size++) {
        assert_false(script_call_decode(slice_make(bytes.data, size), &call));
    }
    buffer_put_u8(&bytes, 0);
    assert_false(script_call_decode(buffer_slice(&bytes), &call));
    buffer_free(&bytes);
    buffer_free(&copy);
}
