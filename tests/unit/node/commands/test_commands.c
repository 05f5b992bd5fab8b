/* Glob patterns, strict integers and the chunked output. */
#include <stdio.h>

#include "base/glob.h"
#include "base/mem.h"
#include "base/number.h"
#include "node/sessions/replies/output.h"
#include "tests/unit/test.h"

TEST(integers) {
    int64_t number;
    const struct {
        const char *text;
        int64_t value;
    } good[] = {{"0", 0},
                {"7", 7},
                {"-1", -1},
                {"9223372036854775807", INT64_MAX},
                {"-9223372036854775808", INT64_MIN}};
    for (unsigned i = 0; i < sizeof good / sizeof good[0]; i++) {
        assert_true(number_parse_integer(slice_of(good[i].text), &number));
        assert_int_equal(number, good[i].value);
    }
    const char *bad[] = {"",
                         "-",
                         "+1",
                         "01",
                         "-0",
                         " 1",
                         "1 ",
                         "1x",
                         "0x1",
                         "1.0",
                         "--1",
                         "9223372036854775808",
                         "-9223372036854775809",
                         "111111111111111111111"};
    for (unsigned i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(number_parse_integer(slice_of(bad[i]), &number));
    }
}

static bool matches(const char *pattern, const char *text) {
    return glob_match(slice_of(pattern), slice_of(text), false);
}

TEST(globs) {
    assert_true(matches("*", ""));
    assert_true(matches("", ""));
    assert_false(matches("", "a"));
    assert_true(matches("s*e", "save"));
    assert_false(matches("s*e", "saved"));
    assert_true(matches("**a**", "bab"));
    assert_true(matches("a?c", "abc"));
    assert_false(matches("a?c", "ac"));
    assert_true(matches("[a-c]x", "bx"));
    assert_true(matches("[c-a]x", "bx"));
    assert_false(matches("[^a-c]x", "bx"));
    assert_true(matches("[\\]]", "]"));
    assert_true(matches("\\*", "*"));
    assert_false(matches("\\*", "a"));
    assert_true(matches("[abc", "c"));
    /* Ranges end with whatever follows the '-', as in Redis. */
    assert_true(matches("[a-]", "`"));
    assert_false(matches("[a-]", "-"));
    assert_true(matches("[a-]b]", "b"));
    assert_true(matches("[\\a-c]", "-"));
    assert_false(matches("[\\a-c]", "b"));
    assert_true(matches("a\\", "a\\"));
    assert_false(matches("ABC", "abc"));
    assert_true(glob_match(slice_of("A[B-C]*"), slice_of("abXX"), true));
    /* Many stars against a text that almost matches: must not take exponential time. */
    char text[2001];
    memset(text, 'a', 2000);
    text[2000] = '\0';
    assert_false(matches("*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*b", text));
}

static size_t drain(struct output *output, char *text, size_t step) {
    size_t total = 0;
    struct slice slices[3];
    unsigned n;
    while ((n = output_peek(output, slices, 3)) > 0) {
        size_t taken = 0;
        for (unsigned i = 0; i < n && taken < step; i++) {
            size_t size = slices[i].size < step - taken ? slices[i].size : step - taken;
            memcpy(text + total, slices[i].data, size);
            total += size;
            taken += size;
        }
        output_consume(output, taken);
    }
    return total;
}

TEST(output_keeps_order) {
    static char expected[400000], got[400000];
    for (size_t step = 1; step < 100000; step = step * 7 + 1) {
        struct output output = {0}, other = {0};
        size_t size = 0;
        for (unsigned i = 0; i < 60; i++) {
            struct buffer piece = {0};
            size_t piece_size = (i * 7919) % (i % 10 == 9 ? 30000 : 900);
            for (size_t j = 0; j < piece_size; j++) {
                buffer_put_u8(&piece, (uint8_t)('a' + (i + j) % 26));
            }
            assert_true(size + piece_size <= sizeof expected);
            if (piece_size > 0) {
                memcpy(expected + size, piece.data, piece_size);
            }
            size += piece_size;
            output_move(i < 30 ? &output : &other, &piece);
            assert_null(piece.data);
        }
        output_append(&output, &other);
        assert_int_equal(output_size(&other), 0);
        assert_int_equal(output_size(&output), size);
        assert_int_equal(drain(&output, got, step), size);
        assert_memory_equal(expected, got, size);
        assert_int_equal(output_size(&output), 0);
        output_free(&output);
    }
}

TEST(large_buffers_are_not_copied) {
    struct output output = {0};
    struct buffer big = {0};
    buffer_reserve(&big, 100000);
    big.size = 100000;
    memset(big.data, 'x', big.size);
    const uint8_t *memory = big.data;
    output_move(&output, &big);
    struct slice slice;
    assert_int_equal(output_peek(&output, &slice, 1), 1);
    assert_ptr_equal(slice.data, memory);
    /* What follows does not make that chunk move. */
    buffer_append(output_tail(&output), "tail", 4);
    assert_int_equal(output_peek(&output, &slice, 1), 1);
    assert_ptr_equal(slice.data, memory);
    output_free(&output);
}

TEST(waiting_output_keeps_little_spare_capacity) {
    static const uint8_t reply[170];
    struct output output = {0};
    const struct buffer *first = output_tail(&output);
    size_t size = 0;
    for (; size < OUTPUT_CHUNK_SIZE + 40 * sizeof reply; size += sizeof reply) {
        buffer_append(output_tail(&output), reply, sizeof reply);
    }
    output_trim(&output);
    assert_int_equal(output_size(&output), size);
    assert_int_equal(first->capacity + output_tail(&output)->capacity, size);
    output_free(&output);
}

TEST(floats) {
    long double number;
    assert_true(number_parse_float(slice_of("-1.5e3"), &number) && number == -1500);
    assert_true(number_parse_float(slice_of("0x10"), &number) && number == 16);
    assert_true(number_parse_float(slice_of("inf"), &number));
    const char *bad[] = {"", " 1", "1 ", "x", "nan", "1e99999", "1e-99999", "1.5.5", "--1"};
    for (unsigned i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(number_parse_float(slice_of(bad[i]), &number));
    }
    assert_false(number_parse_float(slice_make("1\0", 2), &number));
    static char longest[5 * 1024];
    memset(longest, '0', sizeof longest);
    assert_false(number_parse_float(slice_make(longest, sizeof longest), &number));
    assert_true(number_parse_float(slice_make(longest, sizeof longest - 1), &number));
}
