/* The simulator's judge of tokens: what it must accept, and above all what it must not. */
#include "tests/sim/checks/token.h"
#include "tests/sim/platform/kernel.h"
#include "tests/unit/test.h"

static struct token_clocks clocks;

static struct token token_since(uint64_t asked_ms, uint64_t shown_ms) {
    return (struct token){.asked = asked_ms * SIM_MS,
                          .shown = shown_ms * SIM_MS,
                          .revoke_sent_ns = TOKEN_NEVER,
                          .ended = TOKEN_NEVER};
}

static bool is_right(const struct token *token, bool writes, uint64_t called_ms,
                     uint64_t returned_ms, enum token_answer answer) {
    const struct token_use use = {.writes = writes,
                                  .called = called_ms * SIM_MS,
                                  .returned = returned_ms * SIM_MS,
                                  .answer = answer};
    return token_find_violation(token, &use, &clocks) == NULL;
}

static int setup(void **state) {
    (void)state;
    clocks = (struct token_clocks){.strict_from = UINT64_MAX, .drift = 0.001};
    return 0;
}

TEST_WITH(valid_token_must_be_served, setup, NULL) {
    struct token token = token_since(10, 20);
    assert_true(is_right(&token, true, 30, 40, TOKEN_SERVED));
    assert_false(is_right(&token, true, 30, 40, TOKEN_REFUSED));
    assert_false(is_right(&token, true, 30, 40, TOKEN_NOPERM));
    assert_false(is_right(&token, false, 30, 40, TOKEN_NOPERM));
}

TEST_WITH(token_that_only_reads_never_writes, setup, NULL) {
    struct token token = token_since(10, 20);
    token.reads_only = true;
    assert_true(is_right(&token, false, 30, 40, TOKEN_SERVED));
    assert_true(is_right(&token, true, 30, 40, TOKEN_NOPERM));
    assert_false(is_right(&token, true, 30, 40, TOKEN_SERVED));
    assert_false(is_right(&token, false, 30, 40, TOKEN_NOPERM));
}

/* Between the order and its acknowledgement both answers are right. */
TEST_WITH(ended_token_stops_with_the_acknowledgement, setup, NULL) {
    struct token token = token_since(10, 20);
    token.revoke_sent_ns = 100 * SIM_MS;
    token.ended = 200 * SIM_MS;
    assert_false(is_right(&token, false, 80, 90, TOKEN_REFUSED));
    assert_true(is_right(&token, false, 80, 110, TOKEN_REFUSED));
    assert_true(is_right(&token, false, 150, 160, TOKEN_SERVED));
    assert_true(is_right(&token, false, 190, 300, TOKEN_SERVED));
    assert_false(is_right(&token, false, 201, 300, TOKEN_SERVED));
    assert_true(is_right(&token, false, 201, 300, TOKEN_REFUSED));
}

TEST_WITH(expiring_token_is_not_refused_early, setup, NULL) {
    struct token token = token_since(1000, 1020);
    token.ttl_ms = 1000;
    assert_false(is_right(&token, false, 1900, 1980, TOKEN_REFUSED));
    assert_true(is_right(&token, false, 1900, 2000, TOKEN_REFUSED));
    clocks.early_until = 1001 * SIM_MS; /* wall clocks may have decided */
    assert_true(is_right(&token, false, 1100, 1110, TOKEN_REFUSED));
}

TEST_WITH(expired_token_stops_once_faults_have_ended, setup, NULL) {
    struct token token = token_since(1000, 1020);
    token.ttl_ms = 1000;
    assert_true(is_right(&token, false, 60000, 60010, TOKEN_SERVED));
    clocks.strict_from = 50000 * SIM_MS;
    assert_false(is_right(&token, false, 60000, 60010, TOKEN_SERVED));
    clocks.strict_from = 2000 * SIM_MS;
    assert_true(is_right(&token, false, 3000, 3010, TOKEN_SERVED)); /* clocks may be behind */
}
