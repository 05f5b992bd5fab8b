/* Matching without backtracking has the same results, and a bounded cost. */
#include "base/glob.h"
#include "base/limits.h"
#include "base/prng.h"
#include "tests/unit/test.h"

static void repeat(struct buffer *out, const char *text, uint64_t times) {
    for (uint64_t i = 0; i < times; i++) {
        buffer_put_text(out, text);
    }
}

static void put_random(struct buffer *out, struct prng *prng, const char *alphabet) {
    for (uint64_t n = prng_below(prng, 7); n > 0; n--) {
        buffer_put_u8(out, (uint8_t)alphabet[prng_below(prng, strlen(alphabet))]);
    }
}

/* The common start exhausts the backtracking, and moves the random part across a word boundary. */
TEST(a_bounded_match_agrees_with_backtracking) {
    struct prng prng;
    unsigned n_matches = 0;
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < 1000; i++) {
        struct buffer pattern = {0}, text = {0};
        uint64_t steps = 0;
        buffer_put_text(&pattern, "*");
        repeat(&pattern, "x", 56 + prng_below(&prng, 10));
        buffer_put_text(&pattern, "y");
        put_random(&pattern, &prng, "ab****??[]^-\\");
        repeat(&text, "x", 500);
        buffer_put_text(&text, "y");
        put_random(&text, &prng, "aab*");
        bool matches = glob_match(buffer_slice(&pattern), buffer_slice(&text), false);
        assert_int_equal(glob_match_bounded(buffer_slice(&pattern), buffer_slice(&text), &steps),
                         matches);
        n_matches += matches;
        buffer_free(&pattern);
        buffer_free(&text);
    }
    assert_in_range(n_matches, 50, 950);
}

TEST(a_bounded_match_takes_few_steps_per_byte) {
    struct buffer pattern = {0}, text = {0};
    uint64_t steps = 0;
    buffer_put_text(&pattern, "*");
    repeat(&pattern, "?", LIMIT_PATTERN_SIZE - 2);
    buffer_put_text(&pattern, "y");
    repeat(&text, "x", LIMIT_KEY_SIZE);
    assert_false(glob_match_bounded(buffer_slice(&pattern), buffer_slice(&text), &steps));
    assert_in_range(steps, text.size, 32 * text.size);
    buffer_put_text(&text, "y");
    assert_true(glob_match_bounded(buffer_slice(&pattern), buffer_slice(&text), &steps));
    buffer_free(&pattern);
    buffer_free(&text);
}
