/* The PROJECT commands. */
#include "tests/unit/node/sessions/access_fixture.h"
#include "tests/unit/test.h"

/* What the state machine gets fits the text that the client gets. */
static void assert_token_command(unsigned op, unsigned first_arg, const char *reply) {
    struct command command = command_of(op);
    char text[TOKEN_TEXT_SIZE + 1];
    assert_memory_equal(reply, "$64\r\n", 5);
    memcpy(text, reply + 5, TOKEN_TEXT_SIZE);
    text[TOKEN_TEXT_SIZE] = '\0';
    assert_string_equal(reply + 5 + TOKEN_TEXT_SIZE, "\r\n");
    uint8_t digest[32], hash[32];
    assert_true(bytes_get_u64(arg_of(&command, first_arg).data) == token_text_id(slice_of(text)));
    SHA256((const uint8_t *)text, TOKEN_TEXT_SIZE, digest);
    token_hash(arg_of(&command, first_arg + 2).data, slice_make(digest, 32), hash);
    assert_true(slice_equal(arg_of(&command, first_arg + 3), slice_make(hash, 32)));
    /* The secret itself goes nowhere. */
    struct slice bytes = buffer_slice(&t.ops[op]->command);
    assert_null(memmem(bytes.data, bytes.size, text + 21, 43));
    assert_null(memmem(bytes.data, bytes.size, digest, 32));
}

TEST_WITH(tokens_are_made_here, setup_open, teardown) {
    struct buffer kept = {0};
    feed("PROJECT CREATE shop QUOTA 5 TOKEN READWRITE EXPIRES 1000\r\n");
    struct command command = command_of(0);
    assert_int_equal(command.flags, COMMAND_FLAG_TOKEN);
    assert_int_equal(command.expiry_mode, COMMAND_EXPIRY_AFTER);
    assert_int_equal(command.expiry_ms, 1000);
    assert_true(bytes_get_u64(arg_of(&command, 2).data) == COMMAND_ACCESS_READWRITE);
    /* A copy, since completing frees the command. */
    buffer_append_slice(&kept, buffer_slice(&t.ops[0]->command));
    complete_ok(0);
    char reply[128];
    const char *said = sent();
    assert_true(strlen(said) < sizeof reply);
    memcpy(reply, said, strlen(said) + 1);
    struct op copy = {.command = kept, .shard = slot_shard(slot_of(slice_of("shop")), SHARDS)};
    t.ops[0] = &copy;
    assert_token_command(0, 1, reply);
    t.ops[0] = NULL;
    buffer_free(&kept);

    extra.random = 9;
    feed("PROJECT TOKEN ADD shop readonly\r\n");
    command = command_of(1);
    assert_int_equal(command.kind, COMMAND_TOKEN_ADD);
    assert_true(bytes_get_u64(arg_of(&command, 1).data) == COMMAND_ACCESS_READONLY);
    assert_int_equal(command.expiry_mode, COMMAND_EXPIRY_NONE);
    complete_error(1, ERROR_NOPROJECT, "none");
    assert_string_equal(sent(), "-NOPROJECT none\r\n");

    extra.random = 0;
    assert_reply("PROJECT TOKEN ADD shop READONLY\r\n", "-ERR no random bytes\r\n");
    assert_int_equal(t.n_ops, 2);
    feed("PROJECT TOKEN REVOKE shop 00000000000000ff\r\n");
    command = command_of(2);
    assert_int_equal(command.kind, COMMAND_TOKEN_REVOKE);
    assert_true(bytes_get_u64(arg_of(&command, 0).data) == 255);
    complete_integer(2, 1);
    assert_string_equal(sent(), ":1\r\n");
}

/* A page of one shard: names "n0", "n1", ... */
static void complete_page(unsigned op, uint64_t next, unsigned first, unsigned count) {
    struct result result = {0};
    result_begin_array(&result, 2);
    result_add_integer(&result, (int64_t)next);
    result_add_array(&result, count);
    for (unsigned i = 0; i < count; i++) {
        char name[16];
        snprintf(name, sizeof name, "n%u", first + i);
        result_add_bulk(&result, slice_of(name));
    }
    complete(op, result);
}

static void assert_list_op(unsigned op, unsigned shard, uint64_t after, uint64_t count) {
    assert_int_equal(t.n_ops, op + 1);
    struct command command = command_of(op);
    assert_int_equal(command.kind, COMMAND_PROJECT_LIST);
    assert_int_equal(t.ops[op]->shard, shard);
    assert_true(bytes_get_u64(arg_of(&command, 0).data) == after);
    assert_true(bytes_get_u64(arg_of(&command, 1).data) == count);
}

TEST_WITH(the_list_walks_from_shard_to_shard, setup_open, teardown) {
    feed("PROJECT LIST COUNT 5\r\nPING\r\n");
    assert_list_op(0, 0, 0, 5);
    complete_page(0, 0, 0, 2);
    resume();
    assert_list_op(1, 1, 0, 3);
    complete_page(1, 0, 0, 0);
    resume();
    assert_list_op(2, 2, 0, 3);
    assert_string_equal(sent(), "");
    complete_page(2, 17, 2, 3);
    char expected[256];
    uint64_t cursor = ((uint64_t)2 << 48) + 17;
    snprintf(expected, sizeof expected,
             "*2\r\n$15\r\n%llu\r\n*5\r\n$2\r\nn0\r\n$2\r\nn1\r\n$2\r\nn2\r\n$2\r\nn3\r\n$2\r\nn4"
             "\r\n+PONG\r\n",
             (unsigned long long)cursor);
    assert_string_equal(sent(), expected);
    char line[64];
    snprintf(line, sizeof line, "PROJECT LIST CURSOR %llu COUNT 1\r\n", (unsigned long long)cursor);
    feed(line);
    assert_list_op(3, 2, 17, 1);
    complete_page(3, 0, 5, 1);
    snprintf(expected, sizeof expected, "*2\r\n$15\r\n%llu\r\n*1\r\n$2\r\nn5\r\n",
             (unsigned long long)((uint64_t)3 << 48));
    assert_string_equal(sent(), expected);
    /* The last shard ends the walk. */
    snprintf(line, sizeof line, "PROJECT LIST CURSOR %llu\r\n",
             (unsigned long long)((uint64_t)(SHARDS - 1) << 48));
    feed(line);
    assert_list_op(4, SHARDS - 1, 0, 100);
    complete_page(4, 0, 0, 0);
    assert_string_equal(sent(), "*2\r\n$1\r\n0\r\n*0\r\n");
}

TEST_WITH(a_partial_list_names_a_shard_that_loses_its_leader, setup_open, teardown) {
    feed("PROJECT LIST PARTIAL\r\n");
    complete_error(0, ERROR_NOLEADER, "no leader");
    for (unsigned i = 1; i < SHARDS; i++) {
        resume();
        complete_page(i, 0, 0, i == 1);
    }
    assert_string_equal(sent(), "*3\r\n$1\r\n0\r\n*1\r\n$2\r\nn0\r\n*1\r\n:0\r\n");
}

TEST_WITH(a_list_may_fail_or_be_left, setup_open, teardown) {
    feed("PROJECT LIST\r\n");
    complete_page(0, 0, 0, 1);
    resume();
    complete_error(1, ERROR_NOLEADER, "nobody leads");
    assert_string_equal(sent(), "-NOLEADER nobody leads\r\n");
    /* A session that takes no more commands still ends what it began. */
    feed("PROJECT LIST\r\n");
    complete_page(2, 0, 0, 1);
    session_drain(t.session);
    for (unsigned i = 3; i < 2 + SHARDS; i++) {
        resume();
        complete_page(i, 0, 0, 0);
    }
    assert_string_equal(sent(), "*2\r\n$1\r\n0\r\n*1\r\n$2\r\nn0\r\n");
    assert_true(session_is_finished(t.session));
}

TEST_WITH(a_connection_may_go_between_two_shards, setup_open, teardown) {
    feed("PROJECT LIST\r\n");
    complete_page(0, 0, 0, 1);
    assert_true(session_needs_resume(t.session));
    /* teardown() frees the session, which waits with the next operation */
}

TEST_WITH(writes_wait_for_reads, setup_open, teardown) {
    feed("GET k\r\nPROJECT DELETE default\r\n");
    assert_int_equal(t.n_ops, 1);
    complete(0, (struct result){.kind = RESULT_NIL});
    resume();
    assert_int_equal(t.n_ops, 2);
    feed("PROJECT INFO default\r\n");
    assert_int_equal(t.n_ops, 3);
    assert_true(t.ops[2]->after_writes);
}
