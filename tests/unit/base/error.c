#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/error.h"
#include "base/mem.h"
#include "base/prng.h"
#include "tests/unit/abort.h"
#include "tests/unit/test.h"

TEST(every_code_has_words) {
    /* Numbers travel between nodes: they must never change. */
    assert_int_equal(ERROR_NONE, 0);
    assert_int_equal(ERROR_UNCERTAIN, 10);
    assert_int_equal(ERROR_SYNTAX, 18);
    assert_int_equal(ERROR_FORGOTTEN, 20);
    for (int code = 0; code <= 20; code++) {
        assert_true(error_is_known(code));
        assert_true(strlen(error_describe((enum error_code)code)) > 0);
        assert_true(strlen(error_prefix((enum error_code)code)) > 0);
    }
    assert_false(error_is_known(21));
    assert_false(error_is_known(-1));
    assert_string_equal(error_describe((enum error_code)99), "unknown error");
    assert_string_equal(error_prefix((enum error_code)99), "ERR");
    assert_string_equal(error_prefix(ERROR_NOSPACE), "NOSPACE");
    assert_string_equal(error_prefix(ERROR_QUOTA), "QUOTA");
}

TEST(set_and_wrap) {
    struct error error = {0};
    assert_int_equal(error_set(&error, ERROR_TOOBIG, "value of %d bytes", 17), ERROR_TOOBIG);
    assert_int_equal(error.code, ERROR_TOOBIG);
    assert_string_equal(error.message, "value of 17 bytes");
    assert_int_equal(error_wrap(&error, "project %s", "p"), ERROR_TOOBIG);
    assert_int_equal(error.code, ERROR_TOOBIG);
    assert_string_equal(error.message, "project p: value of 17 bytes");
    /* The message may be an argument of its own replacement. */
    error_set(&error, ERROR_BUSY, "then: %s", error.message);
    assert_string_equal(error.message, "then: project p: value of 17 bytes");
    assert_int_equal(error_set(NULL, ERROR_BUSY, "nobody reads this"), ERROR_BUSY);
}

TEST(errno_maps_to_codes) {
    struct error error = {0};
    assert_int_equal(error_set_errno(&error, ENOSPC, "write %s", "f"), ERROR_NOSPACE);
    assert_string_equal(error.message, "write f: No space left on device");
    assert_int_equal(error_set_errno(&error, EDQUOT, "write"), ERROR_NOSPACE);
    assert_int_equal(error_set_errno(&error, ENOMEM, "map"), ERROR_NOMEM);
    assert_int_equal(error_set_errno(&error, EACCES, "open"), ERROR_IO);
    assert_int_equal(error.code, ERROR_IO);
    assert_string_equal(error.message, "open: Permission denied");
    assert_int_equal(error_set_errno(NULL, ENOSPC, "write"), ERROR_NOSPACE);
}

TEST(long_messages_are_cut) {
    char text[2 * ERROR_MESSAGE_SIZE];
    memset(text, 'x', sizeof text);
    text[sizeof text - 1] = '\0';
    struct error error;
    memset(&error, 0xFF, sizeof error);
    error_set(&error, ERROR_IO, "%s", text);
    assert_int_equal(strlen(error.message), ERROR_MESSAGE_SIZE - 1);
    error_set_errno(&error, EIO, "%s", text);
    assert_int_equal(strlen(error.message), ERROR_MESSAGE_SIZE - 1);
    error_wrap(&error, "ab");
    assert_int_equal(strlen(error.message), ERROR_MESSAGE_SIZE - 1);
    assert_memory_equal(error.message, "ab: xxx", 7);
    error_wrap(&error, "%s", text);
    assert_int_equal(strlen(error.message), ERROR_MESSAGE_SIZE - 1);
}

static void assert_contains(const char *text, const char *part) {
    if (strstr(text, part) == NULL) {
        fail_msg("expected \"%s\" in:\n%s", part, text);
    }
}

static void assert_lacks(const char *text, const char *part) {
    if (strstr(text, part) != NULL) {
        fail_msg("did not expect \"%s\" in:\n%s", part, text);
    }
}

static void body_failed_assertion(void) {
    for (uint64_t i = 0; i < 40; i++) {
        assert_note("step", i, 1000 + i);
    }
    int two = 2;
    ASSERT(two + two == 5);
}

TEST(failed_assertion_explains_itself) {
    char *output = output_of_abort(body_failed_assertion);
    assert_contains(output, "assertion failed: two + two == 5");
    assert_contains(output, "base/error.c:");
    assert_contains(output, "body_failed_assertion");
    /* The last 32 of 40 notes, oldest first. */
    assert_lacks(output, "step 7 1007\n");
    assert_contains(output, "step 8 1008\n");
    assert_contains(output, "step 39 1039\n");
    assert_true(strstr(output, "step 8 1008\n") < strstr(output, "step 39 1039\n"));
    assert_contains(output, "backtrace:\n");
    /* At least one frame follows. */
    assert_contains(strstr(output, "backtrace:\n"), "[0x");
    mem_free(output);
}

static void body_fatal(void) {
    assert_note("fsync", 3, 5);
    assert_fatal("fsync of %s failed", "segment-1");
}

TEST(fatal_prints_message_and_notes) {
    char *output = output_of_abort(body_fatal);
    assert_contains(output, "fatal: fsync of segment-1 failed\n");
    assert_contains(output, "fsync 3 5\n");
    mem_free(output);
}

static void body_overflow(void) {
    mem_free(mem_zalloc(SIZE_MAX / 2, 3));
}

static void body_reader_behind_buffer(void) {
    struct buffer buffer = {0};
    buffer_put_u8(&buffer, 1);
    buffer_consume(&buffer, 2);
}

static void body_prng_without_bound(void) {
    struct prng prng;
    prng_seed(&prng, 1);
    prng_below(&prng, 0);
}

TEST(broken_promises_abort) {
    static void (*const bodies[])(void) = {body_overflow, body_reader_behind_buffer,
                                           body_prng_without_bound};
    for (size_t i = 0; i < sizeof bodies / sizeof bodies[0]; i++) {
        char *output = output_of_abort(bodies[i]);
        assert_contains(output, "assertion failed: ");
        mem_free(output);
    }
}

TEST(true_assertion_goes_on) {
    int evaluated = 0;
    ASSERT(++evaluated == 1);
    assert_int_equal(evaluated, 1);
}
