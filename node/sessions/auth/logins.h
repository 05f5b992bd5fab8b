/* Throttles failed logins by their source, which is an IPv4 address or an IPv6 /64 network.
 *
 * An identity consists of the address, the user name and the token ID, if any. Each identity has a
 * budget of failures that refills evenly over a minute. While it is exhausted, the identity's
 * logins are refused without checking their secret. A successful login neither uses nor refills a
 * budget, so a valid token allows no extra guesses.
 *
 * Many tenants share the address of a runtime worker or a proxy, so a login that could succeed
 * never depends on the failures of other identities. Logins to a project without a well-formed
 * token cannot succeed. They also share a budget per address, which is
 * LOGINS_ADDRESS_BUDGET_FACTOR times as large.
 *
 * The budgets are in fixed-size, set-associative caches with seeded hashes, which evict the budget
 * with the fewest failures. Operators choose the secrets of `admin` and `service`, which may be
 * weak. Those two have their own cache, so that invented identities cannot evict their budgets.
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
    LOGINS_ADDRESS_BUDGET_FACTOR = 10
};

/* A login in progress. */
struct login {
    enum login_kind kind;
    uint64_t keys[2];     /* the keys of the identity's and the address's budgets */
    unsigned n_keys;      /* how many of them apply */
    uint64_t secret_hash; /* The caller may set this after beginning the login. */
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
/* Whether a throttled login has the `secret_hash` of its identity's last failure. */
bool logins_is_repeated(struct logins *logins, const struct login *login);
/* `outcome` must not be LOGIN_THROTTLED. */
void logins_end(struct logins *logins, uint64_t now_ms, const struct login *login,
                enum login_outcome outcome);

const struct logins_stats *logins_stats(const struct logins *logins);
