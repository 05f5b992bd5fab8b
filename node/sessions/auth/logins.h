/* Throttles failed logins by their source, which is an IPv4 address or an IPv6 /64 network.
 *
 * An identity consists of the address, the user name and the token ID, if any. Each identity has a
 * budget of failures that refills evenly over a minute. Each address also has a budget for all of
 * its identities, which is LOGINS_ADDRESS_BUDGET_FACTOR times as large. While either budget is
 * exhausted, logins are refused without checking their secret.
 *
 * A client that guesses secrets therefore does not lock out other addresses, nor other projects or
 * tokens at its own address. If it exhausts the budget of the address, identities that have
 * recently succeeded can still log in within their own budgets. A successful login neither uses nor
 * refills a budget, so a valid token allows no extra guesses.
 *
 * The budgets are in a fixed-size, set-associative cache with seeded hashes. It evicts the budget
 * with the fewest failures, preferring identities without a recent success.
 *
 * This module does no I/O. Event loop only. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "node/metrics/client_stats.h"

struct logins;

enum {
    LOGINS_WINDOW_MS = 60000,
    LOGINS_WAIT_MAX_MS = 600000, /* the longest lockout, however many logins fail at once */
    LOGINS_KNOWN_MS = 3600000, /* how long a success exempts an identity from the address budget */
    LOGINS_ADDRESS_BUDGET_FACTOR = 10
};

/* A login in progress. */
struct login {
    enum login_kind kind;
    uint64_t keys[2]; /* the keys of the identity's and the address's budgets */
};

/* `failures` is an identity's budget per minute, at most LIMIT_LOGIN_FAILURES. With 0, logins are
 * only counted. `seed` must be secret. */
struct logins *logins_new(unsigned failures, uint64_t seed);
void logins_free(struct logins *logins); /* accepts NULL */

/* Begins a login from the address `peer`. `token` is the ID of the presented token, or 0. If the
 * result is 0, the caller must call logins_end(). Otherwise the login has been counted as
 * throttled, and the result is the retry delay in milliseconds. */
uint64_t logins_begin(struct logins *logins, uint64_t now_ms, const char *peer, struct slice user,
                      uint64_t token, struct login *login);
/* Like logins_begin(), for a named credential. */
uint64_t logins_begin_named(struct logins *logins, uint64_t now_ms, const char *peer,
                            struct slice user, uint64_t id, struct login *login);
/* `outcome` must not be LOGIN_THROTTLED. */
void logins_end(struct logins *logins, uint64_t now_ms, const struct login *login,
                enum login_outcome outcome);

const struct logins_stats *logins_stats(const struct logins *logins);
