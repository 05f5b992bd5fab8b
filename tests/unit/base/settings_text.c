#include <string.h>

#include "base/settings_text.h"
#include "tests/unit/test.h"

/* The text of one character a byte in UTF-16, each byte of the pair where the order has it. */
static void widen(const char *text, unsigned low, struct buffer *out) {
    for (const char *c = text; *c != '\0'; c++) {
        uint8_t pair[2] = {0};
        pair[low] = (uint8_t)*c;
        buffer_append(out, pair, sizeof pair);
    }
}

static void check_two(struct slice file) {
    struct buffer decoded = {0};
    struct error error;
    assert_int_equal(settings_text_decode(file, &decoded, &error), ERROR_NONE);
    struct settings_text text = {.rest = buffer_slice(&decoded)};
    struct assignment next;
    assert_int_equal(settings_text_next(&text, &next, &error), ERROR_NONE);
    assert_true(slice_equal(next.key, slice_of("a")) && slice_equal(next.value, slice_of("1")));
    assert_int_equal(text.line, 1);
    assert_int_equal(settings_text_next(&text, &next, &error), ERROR_NONE);
    assert_true(slice_equal(next.key, slice_of("b")) && slice_equal(next.value, slice_of("2 3")));
    assert_int_equal(text.line, 4);
    assert_int_equal(settings_text_next(&text, &next, &error), ERROR_NONE);
    assert_int_equal(next.key.size, 0);
    buffer_free(&decoded);
}

TEST(encodings_and_line_ends) {
    check_two(slice_of("a = 1\n\n# c\nb=2 3"));
    check_two(slice_of("\xEF\xBB\xBF"
                       "a = 1\r\n\r\n# c\r\n\tb\t=\t2 3\r\n"));
    check_two(slice_of("a = 1\r\r# c\rb = 2 3\r"));
    check_two(slice_of("a =\xC2\xA0"
                       "1\xC2\xA0\n\n#\n\xC2\xA0"
                       "b = 2 3"));
    for (unsigned low = 0; low < 2; low++) {
        struct buffer wide = {0};
        buffer_append(&wide, low == 0 ? "\xFF\xFE" : "\xFE\xFF", 2);
        widen("a = 1\r\n\r\n# c\r\nb = 2 3\r\n", low, &wide);
        check_two(buffer_slice(&wide));
        check_two(slice_make(wide.data + 2, wide.size - 2));
        buffer_free(&wide);
    }
}

TEST(not_a_text) {
    static const struct slice bad[] = {
        {(const uint8_t *)"a = 1\0", 6}, /* a zero */
        {(const uint8_t *)"\xFF\xFE"
                          "a",
         3},                                      /* half a unit */
        {(const uint8_t *)"\xFF\xFE\x00\xDC", 4}, /* half a pair: the second */
        {(const uint8_t *)"\xFF\xFE\x00\xD8", 4}, /* the first */
        {(const uint8_t *)"\xFF\xFE\x00\x00", 4}, /* UTF-32 */
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct buffer decoded = {0};
        struct error error;
        assert_int_equal(settings_text_decode(bad[i], &decoded, &error), ERROR_SYNTAX);
        assert_string_equal(error.message, "not a text file; save it as UTF-8");
        buffer_free(&decoded);
    }
    struct buffer decoded = {0};
    struct slice clef = {(const uint8_t *)"\xFF\xFE\x34\xD8\x1E\xDD", 6};
    assert_int_equal(settings_text_decode(clef, &decoded, NULL), ERROR_NONE);
    assert_true(slice_equal(buffer_slice(&decoded), slice_of("\xF0\x9D\x84\x9E")));
    buffer_free(&decoded);
}

TEST(values) {
    static const char *const values[][2] = {
        {"k = shop # ours", "shop"},
        {"k = shop\t#ours", "shop"},
        {"k = a#b", "a#b"},
        {"k =#b", "#b"},
        {"k = # none", ""},
        {"k = \"shop\"", "shop"},
        {"k = 'shop'  # ours", "shop"},
        {"k = \"a # b\"", "a # b"},
        {"k = \" a \"", " a "},
        {"k = \"it's\"", "it's"},
        {"k = it's", "it's"},
        {"k = \"\"", ""},
        {"k = a=b", "a=b"},
        {"k = C:\\x", "C:\\x"},
    };
    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        struct settings_text text = {.rest = slice_of(values[i][0])};
        struct assignment next;
        struct error error;
        assert_int_equal(settings_text_next(&text, &next, &error), ERROR_NONE);
        assert_true(slice_equal(next.key, slice_of("k")));
        assert_true(slice_equal(next.value, slice_of(values[i][1])));
    }
    assert_true(settings_text_is_key(slice_of("Token-File"), "token_file"));
    assert_true(settings_text_is_key(slice_of("token_file"), "token-file"));
    assert_false(settings_text_is_key(slice_of("token"), "token-file"));
}

TEST(what_is_ambiguous_is_refused) {
    static const char *const bad[][2] = {
        {"\n\nnonsense", "expected `key = value`"},
        {"\n\n= 1", "expected `key = value`"},
        {"\n\nk = \"shop", "the value has an opening \" but no closing quote"},
        {"\n\nk = 'a' 'b'",
         "unexpected text after the closing quote; if the value contains quotes, "
         "enclose it in the other kind of quote"},
        {"\n\nk = \xE2\x80\x9Cshop\xE2\x80\x9D",
         "the value begins with a typographic quote; use a plain \" or no quotes"},
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct settings_text text = {.rest = slice_of(bad[i][0])};
        struct assignment next;
        struct error error;
        assert_int_equal(settings_text_next(&text, &next, &error), ERROR_SYNTAX);
        assert_string_equal(error.message, bad[i][1]);
        assert_int_equal(text.line, 3);
    }
}

TEST(secrets) {
    static const char *const secrets[][2] = {
        {"abc\n", "abc"},
        {"\xEF\xBB\xBF"
         "abc\r\n",
         "abc"},
        {"a b", ""},
        {"a\nb\n", ""},
        {"", ""},
    };
    for (size_t i = 0; i < sizeof secrets / sizeof secrets[0]; i++) {
        struct buffer decoded = {0};
        struct slice secret = settings_text_secret(slice_of(secrets[i][0]), &decoded);
        assert_true(slice_equal(secret, slice_of(secrets[i][1])));
        buffer_free(&decoded);
    }
}
