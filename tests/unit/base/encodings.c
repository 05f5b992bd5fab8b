#include "base/json.h"
#include "base/number.h"
#include "tests/unit/test.h"

TEST(slice_cut_consumes_the_last_field) {
    struct slice rest = slice_of("a,,b");
    struct slice field = slice_of("unchanged");
    assert_true(slice_equal(slice_cut(&rest, ','), slice_of("a")));
    assert_int_equal(slice_cut(&rest, ',').size, 0);
    assert_false(slice_try_cut(&rest, ',', &field));
    assert_true(slice_equal(field, slice_of("unchanged")));
    assert_true(slice_equal(slice_cut(&rest, ','), slice_of("b")));
    assert_int_equal(rest.size, 0);
    assert_int_equal(slice_cut(&(struct slice){0}, ',').size, 0);
}

TEST(hex_round_trip_and_malformed_digits) {
    uint8_t bytes[2];
    char text[5];
    uint64_t number;
    assert_true(hex_decode(slice_of("0aFf"), bytes, 2));
    hex_encode(bytes, 2, text);
    assert_string_equal(text, "0aff");
    assert_false(hex_decode(slice_of("0af"), bytes, 2));
    assert_false(hex_decode(slice_of("0aff0"), bytes, 2));
    assert_false(hex_decode(slice_of("0afg"), bytes, 2));
    assert_true(number_parse_hex(slice_of("0aff"), &number));
    assert_int_equal(number, 0xaff);
    assert_false(number_parse_hex(slice_of("0aFf"), &number));
}

TEST(percent_decode_rejects_bad_escapes_and_overflow) {
    static const char *const bad[] = {"%", "%4", "%4g", "%00", "abcd"};
    char text[4];
    assert_true(percent_decode(slice_of("%25+%41"), text, sizeof text));
    assert_string_equal(text, "%+A");
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(percent_decode(slice_of(bad[i]), text, sizeof text));
    }
}

TEST(number_range_is_inclusive) {
    uint64_t number = 0;
    assert_true(number_parse_range(slice_of("5"), 5, 5, &number));
    assert_false(number_parse_range(slice_of("4"), 5, 5, &number));
    assert_false(number_parse_range(slice_of("6"), 5, 5, &number));
    assert_false(number_parse_range(slice_of("-1"), 0, UINT64_MAX, &number));
    assert_int_equal(number, 5);
}

TEST(json_iteration_ends_with_the_array) {
    struct slice element;
    struct json_cursor cursor = json_cursor_make(slice_of("[ ]"), true);
    assert_false(json_next_element(&cursor, &element));
    cursor = json_cursor_make(slice_of(" [ 1 , [2] ]"), true);
    assert_true(json_next_element(&cursor, &element));
    assert_true(json_next_element(&cursor, &element));
    assert_true(slice_equal(element, slice_of("[2]")));
    assert_false(json_next_element(&cursor, &element));
}
