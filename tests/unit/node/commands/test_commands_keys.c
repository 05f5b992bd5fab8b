/* Commands that read and write keys: the operation that each becomes, and what is refused at once.
 */
#include "base/mem.h"
#include "protocol/commands/table.h"
#include "tests/unit/node/sessions/session_fixture.h"
#include "tests/unit/test.h"

static bool no_random;

static enum error_code fake_random(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    if (no_random) {
        return error_set(error, ERROR_IO, "no luck");
    }
    memset(bytes, 0x5A, size);
    return ERROR_NONE;
}

static int setup(void **state) {
    (void)state;
    no_random = false;
    session_fixture_begin(session_fixture_limits(16), (struct session_port){.random = fake_random});
    t.status.level = MACHINE_LEVEL_MAX;
    return 0;
}

TEST_WITH(the_largest_sizes_are_accepted, setup, session_fixture_end) {
    struct buffer big = {0};
    buffer_reserve(&big, 2 * MIB);
    memset(big.data, 'x', 2 * MIB);
    feed("*3\r\n$3\r\nSET\r\n$65536\r\n");
    feed_bytes(t.session, big.data, 65536);
    feed("\r\n$1048576\r\n");
    feed_bytes(t.session, big.data, 1048576);
    feed("\r\n");
    assert_int_equal(t.n_ops, 1);
    /* The parser's copy of the value has gone although the operation has not completed. */
    assert_true(memory_ledger_input(&t.host.memory) < 64 * 1024);
    assert_int_equal(command_of(0).n_args, 2);
    buffer_free(&big);
}

/* What each command submits: kind, flags and arguments; a number stands as its value. */
TEST_WITH(commands_become_operations, setup, session_fixture_end) {
    enum { LIMIT = 1048576 }; /* max_value of this host */
    const struct {
        const char *input;
        enum command_kind kind;
        uint8_t flags;
        uint32_t n_args;
        int64_t number; /* the argument that `number_at` names */
        uint32_t number_at;
    } cases[] = {
        {"INCR a\r\n", COMMAND_INCREMENT, 0, 3, 1, 1},
        {"DECR a\r\n", COMMAND_INCREMENT, 0, 3, -1, 1},
        {"INCRBY a -7\r\n", COMMAND_INCREMENT, 0, 3, -7, 1},
        {"DECRBY a 7\r\n", COMMAND_INCREMENT, 0, 3, -7, 1},
        {"DECRBY a 7\r\n", COMMAND_INCREMENT, 0, 3, LIMIT, 2},
        {"INCRBYFLOAT a 1.5\r\n", COMMAND_INCREMENT_FLOAT, 0, 3, LIMIT, 2},
        {"APPEND a b\r\n", COMMAND_APPEND, 0, 3, LIMIT, 2},
        {"SETRANGE a 5 b\r\n", COMMAND_SETRANGE, 0, 4, 5, 1},
        {"SETRANGE a 5 b\r\n", COMMAND_SETRANGE, 0, 4, LIMIT, 3},
        {"GETRANGE a 0 -1\r\n", COMMAND_GETRANGE, 0, 3, -1, 2},
        {"SUBSTR a -2 3\r\n", COMMAND_GETRANGE, 0, 3, -2, 1},
        {"GETSET a b\r\n", COMMAND_SET, COMMAND_FLAG_GET, 2, 0, 0},
        {"SETNX a b\r\n", COMMAND_SET, COMMAND_FLAG_NX | COMMAND_FLAG_COUNT, 2, 0, 0},
        {"GETDEL a\r\n", COMMAND_GETDEL, 0, 1, 0, 0},
        {"GETEX a\r\n", COMMAND_GET, 0, 1, 0, 0},
        {"GETEX a PERSIST\r\n", COMMAND_GETEX, COMMAND_FLAG_PERSIST, 1, 0, 0},
        {"MSET a 1 b 2\r\n", COMMAND_SET_MANY, 0, 4, 0, 0},
        {"MSETNX a 1\r\n", COMMAND_SET_MANY, COMMAND_FLAG_NX, 2, 0, 0},
        {"MGET a b a\r\n", COMMAND_GET_MANY, 0, 3, 0, 0},
        {"STRLEN a\r\n", COMMAND_STRLEN, 0, 1, 0, 0},
        {"PERSIST a\r\n", COMMAND_PERSIST, 0, 1, 0, 0},
        {"RENAME a b\r\n", COMMAND_RENAME, 0, 2, 0, 0},
        {"RENAMENX a b\r\n", COMMAND_RENAME, COMMAND_FLAG_NX, 2, 0, 0},
        {"COPY a b\r\n", COMMAND_COPY, 0, 2, 0, 0},
        {"COPY a b DB 0 replace\r\n", COMMAND_COPY, COMMAND_FLAG_REPLACE, 2, 0, 0},
        {"TOUCH a b\r\n", COMMAND_TOUCH, 0, 2, 0, 0},
        {"FLUSHALL sync\r\n", COMMAND_CLEAR_ALL, 0, 0, 0, 0},
        {"TYPE a\r\n", COMMAND_TYPE, 0, 1, 0, 0},
        {"EXPIRETIME a\r\n", COMMAND_EXPIRETIME, COMMAND_FLAG_ROUND_S, 1, 0, 0},
        {"PEXPIRETIME a\r\n", COMMAND_EXPIRETIME, 0, 1, 0, 0},
        {"RANDOMKEY\r\n", COMMAND_RANDOM_KEY, 0, 1, 0, 0},
        {"KEYS *\r\n", COMMAND_KEYS, 0, 1, 0, 0},
        {"SCAN 0\r\n", COMMAND_SCAN, 0, 3, 10, 1},
        {"SCAN 77 COUNT 5 MATCH x* TYPE string\r\n", COMMAND_SCAN_TYPE, 0, 4, 77, 0},
        {"SCAN 77 COUNT 5 MATCH x*\r\n", COMMAND_SCAN, 0, 3, 5, 1},
        {"BROWSE a\r\n", COMMAND_BROWSE, 0, 5, 100, 4},
        {"BROWSE a COUNT 5 FROM b DELIMITER :\r\n", COMMAND_BROWSE, 0, 5, 5, 4},
        {"OBJECT ENCODING a\r\n", COMMAND_INSPECT, 0, 2, COMMAND_ASPECT_ENCODING, 1},
        {"OBJECT FREQ a\r\n", COMMAND_INSPECT, 0, 2, COMMAND_ASPECT_FREQ, 1},
        {"OBJECT IDLETIME a\r\n", COMMAND_INSPECT, 0, 2, COMMAND_ASPECT_IDLETIME, 1},
        {"OBJECT REFCOUNT a\r\n", COMMAND_INSPECT, 0, 2, COMMAND_ASPECT_REFCOUNT, 1},
        {"MEMORY USAGE a SAMPLES 5\r\n", COMMAND_INSPECT, 0, 2, COMMAND_ASPECT_MEMORY, 1},
        {"GETVER a\r\n", COMMAND_GET_VERSION, 0, 1, 0, 0},
        {"DELEX a\r\n", COMMAND_DELETE, 0, 1, 0, 0},
        {"DELEX a IFEQ b\r\n", COMMAND_DELETE_MATCHING, COMMAND_FLAG_IFEQ, 2, 0, 0},
        {"DELEX a IFVER 9\r\n", COMMAND_DELETE_MATCHING, COMMAND_FLAG_IFVER, 2, 9, 1},
        {"SET a b IFEQ c GET\r\n", COMMAND_SET, COMMAND_FLAG_IFEQ | COMMAND_FLAG_GET, 3, 0, 0},
        {"SET a b IFVER 0\r\n", COMMAND_SET, COMMAND_FLAG_IFVER, 3, 0, 2},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        feed(cases[i].input);
        struct command command = command_of(i);
        assert_int_equal(command.kind, cases[i].kind);
        assert_int_equal(command.flags, cases[i].flags);
        assert_int_equal(command.n_args, cases[i].n_args);
        assert_int_equal(t.ops[i]->is_write, command_is_write(command.kind));
        struct reader reader = reader_make(command.args);
        for (uint32_t j = 0; j < command.n_args; j++) {
            struct slice arg = command_next_arg(&reader);
            if (j == cases[i].number_at && (cases[i].number != 0 || j > 0)) {
                assert_int_equal(arg.size, 8);
                assert_true((int64_t)bytes_get_u64(arg.data) == cases[i].number);
            }
        }
        complete_ok(i);
        assert_string_equal(sent_by(t.session), "+OK\r\n");
    }
}

TEST_WITH(expiry_commands, setup, session_fixture_end) {
    const struct {
        const char *input;
        enum command_kind kind;
        uint8_t flags;
        enum command_expiry mode;
        uint64_t expiry_ms;
    } cases[] = {
        {"EXPIRE a 10\r\n", COMMAND_EXPIRE, 0, COMMAND_EXPIRY_AFTER, 10000},
        {"EXPIRE a -10 gt xx\r\n", COMMAND_EXPIRE, COMMAND_FLAG_GT | COMMAND_FLAG_XX,
         COMMAND_EXPIRY_AFTER, 0},
        {"PEXPIRE a 10 NX\r\n", COMMAND_EXPIRE, COMMAND_FLAG_NX, COMMAND_EXPIRY_AFTER, 10},
        {"EXPIREAT a 10 LT\r\n", COMMAND_EXPIRE, COMMAND_FLAG_LT, COMMAND_EXPIRY_AT, 10000},
        {"PEXPIREAT a 0\r\n", COMMAND_EXPIRE, 0, COMMAND_EXPIRY_AT, 0},
        {"GETEX a EX 3\r\n", COMMAND_GETEX, 0, COMMAND_EXPIRY_AFTER, 3000},
        {"GETEX a PXAT 3\r\n", COMMAND_GETEX, 0, COMMAND_EXPIRY_AT, 3},
        {"SET a v EX 10 NX\r\n", COMMAND_SET, COMMAND_FLAG_NX, COMMAND_EXPIRY_AFTER, 10000},
        {"SET a v PXAT 1\r\n", COMMAND_SET, 0, COMMAND_EXPIRY_AT, 1},
        {"SETEX a 3 v\r\n", COMMAND_SET, 0, COMMAND_EXPIRY_AFTER, 3000},
        {"PSETEX a 3 v\r\n", COMMAND_SET, 0, COMMAND_EXPIRY_AFTER, 3},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        feed(cases[i].input);
        struct command command = command_of(i);
        assert_int_equal(command.kind, cases[i].kind);
        assert_int_equal(command.flags, cases[i].flags);
        assert_int_equal(command.expiry_mode, cases[i].mode);
        assert_true(command.expiry_ms == cases[i].expiry_ms);
        complete_integer(i, 1);
        assert_string_equal(sent_by(t.session), ":1\r\n");
    }
}

/* ---- exactly-once writes ---- */

#define SESSION "000102030405060708090a0b0C0D0E0F"

/* The command that submitted op i, a COMMAND_ONCE, holds; checks what stands before it. */
static struct command nested_of(unsigned i, uint64_t sequence, uint64_t low) {
    struct command command = command_of(i);
    assert_int_equal(command.kind, COMMAND_ONCE);
    assert_true(t.ops[i]->is_write);
    struct reader reader = reader_make(command.args);
    struct slice id = command_next_arg(&reader);
    assert_int_equal(id.size, COMMAND_SESSION_SIZE);
    for (unsigned byte = 0; byte < COMMAND_SESSION_SIZE; byte++) {
        assert_int_equal(id.data[byte], byte);
    }
    assert_int_equal(bytes_get_u64(command_next_arg(&reader).data), sequence);
    assert_int_equal(bytes_get_u64(command_next_arg(&reader).data), low);
    struct command nested;
    struct error error;
    assert_int_equal(command_decode_nested(&command, command_next_arg(&reader), &nested, &error),
                     ERROR_NONE);
    return nested;
}

TEST_WITH(once_opens_and_closes, setup, session_fixture_end) {
    feed("ONCE OPEN\r\nonce open ttl 1000\r\nONCE CLOSE " SESSION "\r\n");
    struct command command = command_of(0);
    assert_int_equal(command.kind, COMMAND_ONCE_OPEN);
    struct reader reader = reader_make(command.args);
    assert_true(
        slice_equal(command_next_arg(&reader), slice_of("ZZZZZZZZZZZZZZZZ"))); /* fake_random() */
    assert_int_equal(bytes_get_u64(command_next_arg(&reader).data), LIMIT_ONCE_TTL_DEFAULT_MS);
    command = command_of(1);
    reader = reader_make(command.args);
    (void)command_next_arg(&reader);
    assert_int_equal(bytes_get_u64(command_next_arg(&reader).data), 1000);
    assert_int_equal(command_of(2).kind, COMMAND_ONCE_CLOSE);
    complete_bulk(0, 32, 'a');
    complete_bulk(1, 32, 'b');
    complete_integer(2, 1);
    assert_string_equal(sent_by(t.session), "$32\r\naaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\n"
                                            "$32\r\nbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb\r\n"
                                            ":1\r\n");
    no_random = true;
    assert_reply("ONCE OPEN\r\n", "-ERR no luck\r\n");
    assert_int_equal(t.n_ops, 3);
}

TEST_WITH(once_holds_any_write, setup, session_fixture_end) {
    feed("ONCE " SESSION " 1 SET k v PX 500\r\n"
         "once " SESSION " 9223372036854775807 done 7 incrby k 5\r\n"
         "ONCE " SESSION " 3 DONE 3 DEL a b c\r\n"
         "ONCE " SESSION " 4 FLUSHDB\r\n");
    struct command nested = nested_of(0, 1, 0);
    assert_int_equal(nested.kind, COMMAND_SET);
    assert_int_equal(nested.expiry_ms, 500);
    struct reader reader = reader_make(nested.args);
    assert_true(slice_equal(command_next_arg(&reader), slice_of("k")));
    assert_true(slice_equal(command_next_arg(&reader), slice_of("v")));
    assert_int_equal(nested_of(1, INT64_MAX, 7).kind, COMMAND_INCREMENT);
    nested = nested_of(2, 3, 3);
    assert_int_equal(nested.kind, COMMAND_DELETE);
    assert_int_equal(nested.n_args, 3);
    assert_int_equal(nested_of(3, 4, 0).kind, COMMAND_CLEAR);
    complete_ok(0);
    complete_integer(1, 12);
    complete_error(2, ERROR_FORGOTTEN, "gone");
    complete_error(3, ERROR_NOSESSION, "who");
    assert_string_equal(sent_by(t.session), "+OK\r\n:12\r\n-FORGOTTEN gone\r\n-NOSESSION who\r\n");
    assert_int_equal(t.n_ops, 4);
    /* The project is that of the connection, inside and outside. */
    feed("AUTH blue x\r\nONCE " SESSION " 9 INCR n\r\n");
    assert_true(slice_equal(command_of(4).project, slice_of("blue")));
    assert_true(slice_equal(nested_of(4, 9, 0).project, slice_of("blue")));
    complete_integer(4, 1);
}

TEST_WITH(large_write_lies_in_its_payload, setup, session_fixture_end) {
    enum { SIZE = PAYLOAD_LARGE };
    char *value = mem_zalloc(1, SIZE + 1);
    char *text = mem_alloc(3 * SIZE);
    memset(value, 'v', SIZE);
    snprintf(text, 3 * SIZE,
             "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n"
             "*6\r\n$4\r\nONCE\r\n$32\r\n" SESSION "\r\n$1\r\n1\r\n"
             "$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\nSET k v\r\n",
             SIZE, value, SIZE, value);
    feed(text);
    for (unsigned i = 0; i < 2; i++) {
        struct command command = i == 0 ? command_of(0) : nested_of(1, 1, 0);
        assert_int_equal(arg_of(&command, 1).size, SIZE);
        assert_memory_equal(arg_of(&command, 1).data, value, SIZE);
        assert_true(payload_is_same_memory(t.ops[i]->holder, buffer_slice(&t.ops[i]->command)));
    }
    assert_null(t.ops[2]->holder);
    complete_ok(0);
    complete_ok(1);
    complete_ok(2);
    assert_string_equal(sent(), "+OK\r\n+OK\r\n+OK\r\n");
    mem_free(text);
    mem_free(value);
}

/* In no turn does a large value have to be copied. */
TEST_WITH(large_value_stays_where_it_was_read, setup, session_fixture_end) {
    enum { SIZE = 4 * PAYLOAD_LARGE };
    static const char *const heads[] = {"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n",
                                        "*6\r\n$4\r\nONCE\r\n$32\r\n" SESSION "\r\n$1\r\n1\r\n"
                                        "$3\r\nSET\r\n$1\r\nk\r\n"};
    for (unsigned i = 0; i < 2; i++) {
        char size_line[32];
        uint8_t *data;
        size_t space;
        snprintf(size_line, sizeof size_line, "$%d\r\n", SIZE);
        feed(heads[i]);
        feed(size_line);
        session_input_space(t.session, &data, &space);
        assert_int_equal(space, SIZE);
        memset(data, 'v', SIZE);
        session_input_filled(t.session, SIZE);
        feed("\r\n");
        struct command command = i == 0 ? command_of(0) : nested_of(1, 1, 0);
        assert_int_equal(arg_of(&command, 1).size, SIZE);
        assert_ptr_equal(arg_of(&command, 1).data, data);
        assert_true(payload_is_same_memory(t.ops[i]->holder, buffer_slice(&t.ops[i]->command)));
        complete_ok(i);
    }
    assert_string_equal(sent(), "+OK\r\n+OK\r\n");
}
