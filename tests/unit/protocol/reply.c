#include "protocol/reply.h"

#include <math.h>

#include "tests/unit/test.h"

/* Renders the result as another node would receive it. */
static void expect_resp(const struct result *result, int version, const char *expected) {
    struct buffer bytes = {0};
    struct result decoded;
    result_encode(&bytes, result);
    assert_int_equal(result_decode(buffer_slice(&bytes), &decoded, NULL), ERROR_NONE);
    const struct result_view view = result_view_of(&decoded);
    bytes.size = 0;
    render_result(&bytes, &view, version);
    buffer_put_u8(&bytes, 0);
    assert_string_equal((const char *)bytes.data, expected);
    buffer_free(&bytes);
    result_free(&decoded);
}

static void expect_malformed(const struct result *result) {
    struct buffer bytes = {0};
    struct result decoded;
    result_encode(&bytes, result);
    assert_int_equal(result_decode(buffer_slice(&bytes), &decoded, NULL), ERROR_INVALID);
    buffer_free(&bytes);
}

TEST(maps_sets_doubles_and_null_arrays_render_in_both_versions) {
    struct result result = {.kind = RESULT_ELEMENT};
    result_add_map(&result, 2);
    result_add_bulk(&result, slice_of("a"));
    result_add_set(&result, 2);
    result_add_double(&result, 1.5);
    result_add_double(&result, -INFINITY);
    result_add_integer(&result, 7);
    result_add_null_array(&result);
    expect_resp(&result, 2, "*4\r\n$1\r\na\r\n*2\r\n$3\r\n1.5\r\n$4\r\n-inf\r\n:7\r\n*-1\r\n");
    expect_resp(&result, 3, "%2\r\n$1\r\na\r\n~2\r\n,1.5\r\n,-inf\r\n:7\r\n_\r\n");
    while (result.data.size > 0) {
        result.data.size--;
        expect_malformed(&result);
    }
    result_free(&result);
}

TEST(pairs_and_entries_nest_in_one_version_only) {
    struct result result = {0};
    result_begin_element(&result);
    size_t entries = result_open(&result, RESULT_TAG_ENTRIES);
    result_add_entry(&result);
    result_add_integer(&result, 1);
    size_t pairs = result_open(&result, RESULT_TAG_PAIRS);
    result_add_pair(&result);
    result_add_integer(&result, 2);
    result_add_double(&result, 30);
    result_close(&result, pairs, 1);
    result_close(&result, entries, 1);
    expect_resp(&result, 2, "*1\r\n*2\r\n:1\r\n*2\r\n:2\r\n$2\r\n30\r\n");
    expect_resp(&result, 3, "%1\r\n:1\r\n*1\r\n*2\r\n:2\r\n,30\r\n");
    result_free(&result);
}

TEST(both_encodings_of_a_refusal_give_the_same_message) {
    for (unsigned id = 1; refusal_code(id) != ERROR_NONE; id++) {
        for (uint32_t part = 0; part < 2; part++) {
            const struct refusal refusal = {id, part, {UINT64_MAX, 10}, slice_of("p: 1 of 2 $1")};
            struct result result = {0};
            struct buffer text = {0};
            result_set_refusal(&result, &refusal, true);
            const struct result_view view = result_view_of(&result);
            render_result(&text, &view, 2);
            buffer_put_u8(&text, 0);
            result_set_refusal(&result, &refusal, false);
            assert_int_equal(result.integer, id);
            assert_int_equal(result.data.size, 20 + refusal.name.size);
            expect_resp(&result, 2, (const char *)text.data);
            buffer_free(&text);
            result_free(&result);
        }
    }
}

TEST(only_whole_legacy_messages_are_translated) {
    struct result result = {0};
    result_set_error(&result, ERROR_INVALID, "part 3: impossible token");
    expect_resp(&result, 2, "-ERR part 3: invalid token ID or access level\r\n");
    result_set_error(&result, ERROR_INVALID, "an impossible token");
    expect_resp(&result, 2, "-ERR an impossible token\r\n");
    result_free(&result);
}

TEST(a_refusal_must_be_known_and_match_its_code) {
    struct result result = {0};
    result_set_refusal(&result, &(struct refusal){.id = REFUSAL_WRONG_TYPE}, false);
    expect_resp(&result, 3,
                "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n");
    const int64_t wrong[] = {-1, REFUSAL_QUOTA, INT64_MAX};
    for (unsigned i = 0; i < 3; i++) {
        result.integer = wrong[i];
        expect_malformed(&result);
    }
    result_free(&result);
}
