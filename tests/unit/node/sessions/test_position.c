/* Tokens of sessions as text: what is written is read again, anything else is refused by kind. */
#include <string.h>

#include "base/crc32c.h"
#include "node/sessions/position.h"
#include "tests/unit/test.h"

TEST(what_is_written_is_read) {
    const uint64_t indexes[] = {0, 1, 0x123456789abcdef0, UINT64_MAX};
    for (unsigned i = 0; i < 4; i++) {
        char text[POSITION_SIZE + 1];
        unsigned shard = 0;
        uint64_t index = 0;
        position_write(text, "kv", 0, 63 - i, indexes[i]);
        assert_int_equal(strlen(text), POSITION_SIZE);
        assert_int_equal(position_read(slice_of(text), "kv", 0, &shard, &index, NULL), ERROR_NONE);
        assert_int_equal(shard, 63 - i);
        assert_true(index == indexes[i]);
    }
}

static void expect(const char *text, enum error_code expected) {
    struct error error;
    unsigned shard = 7;
    uint64_t index = 7;
    assert_int_equal(position_read(slice_of(text), "kv", 0, &shard, &index, &error), expected);
    assert_int_equal(shard, 7);
    assert_int_equal(index, 7);
    assert_true(strlen(error.message) > 0);
}

TEST(every_change_is_noticed) {
    char text[POSITION_SIZE + 1];
    position_write(text, "kv", 0, 3, 12345);
    for (size_t i = 0; i < POSITION_SIZE; i++) {
        char kept = text[i];
        text[i] = kept == '0' ? '1' : '0';
        expect(text, ERROR_SYNTAX);
        text[i] = 'g';
        expect(text, ERROR_SYNTAX);
        text[i] = kept;
    }
    text[POSITION_SIZE - 1] = '\0';
    expect(text, ERROR_SYNTAX);
    expect("", ERROR_SYNTAX);
    expect("no token at all", ERROR_SYNTAX);
}

TEST(of_another_cluster) {
    char text[POSITION_SIZE + 1];
    position_write(text, "other", 0, 3, 12345);
    expect(text, ERROR_MISMATCH);
}

TEST(of_a_later_format) {
    uint8_t bytes[POSITION_BYTES] = {2};
    char text[POSITION_SIZE + 1];
    bytes_put_u32(bytes + POSITION_BYTES - 4, crc32c(0, bytes, POSITION_BYTES - 4));
    for (unsigned i = 0; i < POSITION_BYTES; i++) {
        text[2 * i] = "0123456789ABCDEF"[bytes[i] >> 4];
        text[2 * i + 1] = "0123456789ABCDEF"[bytes[i] & 15];
    }
    text[POSITION_SIZE] = '\0';
    expect(text, ERROR_VERSION);
}
