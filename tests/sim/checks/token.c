#include "tests/sim/checks/token.h"

#include <stddef.h>

#include "tests/sim/platform/kernel.h"

/* How much earlier or later than its exact time a token may expire. */
#define EARLY_EXPIRY_SLACK_NS (5 * SIM_MS)
#define LATE_EXPIRY_SLACK_NS (5 * SIM_S)

/* Whether the token may have expired by the time `at`. */
static bool may_be_expired(const struct token *token, uint64_t at,
                           const struct token_clocks *clocks) {
    if (token->ttl_ms == 0) {
        return false;
    }
    uint64_t least = (uint64_t)((double)(token->ttl_ms * SIM_MS) * (1 - clocks->drift));
    return token->asked < clocks->early_until || at + EARLY_EXPIRY_SLACK_NS >= token->asked + least;
}

static bool must_be_expired(const struct token *token, uint64_t at,
                            const struct token_clocks *clocks) {
    if (token->ttl_ms == 0 || at < clocks->strict_from) {
        return false;
    }
    uint64_t most = (uint64_t)((double)(token->ttl_ms * SIM_MS) * (1 + clocks->drift));
    return at > token->shown + most + LATE_EXPIRY_SLACK_NS;
}

const char *token_find_violation(const struct token *token, const struct token_use *use,
                                 const struct token_clocks *clocks) {
    switch (use->answer) {
    case TOKEN_SERVED:
        if (use->called > token->ended) {
            return "a token works that was ended before";
        }
        if (must_be_expired(token, use->called, clocks)) {
            return "a token works although its time is over";
        }
        return use->writes && token->reads_only ? "a token that only reads has written" : NULL;
    case TOKEN_NOPERM:
        return use->writes && token->reads_only ? NULL : "a token lacks a right that it was given";
    case TOKEN_REFUSED:
        return use->returned >= token->revoke_sent_ns ||
                       may_be_expired(token, use->returned, clocks)
                   ? NULL
                   : "a valid token was refused";
    }
    return "an answer that does not exist";
}
