#include "node/sessions/auth/logins.h"

#include <arpa/inet.h>
#include <assert.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"

enum { SETS = 1024, WAYS = 4, IDENTITY = 0, ADDRESS = 1, NETWORK_SIZE = 64 };
static_assert((SETS & (SETS - 1)) == 0, "a set is chosen by the low bits of a hash");
static_assert(LOGINS_WINDOW_MS / LIMIT_LOGIN_FAILURES / LOGINS_ADDRESS_BUDGET_FACTOR > 0,
              "every failure costs at least a millisecond");

/* A token bucket, stored as the time at which it is full again. Each failure delays that time. */
struct budget {
    uint64_t key;
    uint64_t full_at_ms;
    uint64_t secret_hash; /* of the last failure */
    uint32_t in_flight;   /* admitted logins whose outcome is not known yet */
};

struct logins {
    uint64_t seed;
    uint64_t cost_ms[2]; /* of one failure, by IDENTITY and ADDRESS; 0 disables throttling */
    struct logins_stats stats;
    struct budget tables[2][SETS][WAYS];
};

struct logins *logins_new(unsigned failures, uint64_t seed) {
    ASSERT(failures <= LIMIT_LOGIN_FAILURES);
    struct logins *logins = mem_zalloc(1, sizeof *logins);
    logins->seed = seed;
    if (failures > 0) {
        logins->cost_ms[IDENTITY] = LOGINS_WINDOW_MS / failures;
        logins->cost_ms[ADDRESS] = LOGINS_WINDOW_MS / (failures * LOGINS_ADDRESS_BUDGET_FACTOR);
    }
    return logins;
}

void logins_free(struct logins *logins) {
    mem_free(logins);
}

const struct logins_stats *logins_stats(const struct logins *logins) {
    return &logins->stats;
}

static enum login_kind login_kind_of(struct slice user) {
    if (slice_equal(user, slice_of("service"))) {
        return LOGIN_SERVICE;
    }
    return slice_equal(user, slice_of("admin")) ? LOGIN_ADMIN : LOGIN_PROJECT;
}

/* --- keys ------------------------------------------------------------------------------------- */

/* The host of "HOST:PORT" or "[HOST]:PORT". */
static struct slice host_of(const char *peer) {
    bool is_ipv6 = peer[0] == '[';
    struct slice text = slice_of(peer + is_ipv6);
    return slice_cut(&text, is_ipv6 ? ']' : ':');
}

/* Encodes the address family, followed by the prefix that all addresses of one client share. */
static struct slice network_of(const char *peer, uint8_t network[NETWORK_SIZE]) {
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    struct slice host = host_of(peer);
    char text[NETWORK_SIZE];
    uint8_t address[16];
    slice_to_text(host, text, sizeof text);
    if (inet_pton(AF_INET, text, address) == 1) {
        network[0] = 4;
        memcpy(network + 1, address, 4);
        return slice_make(network, 5);
    }
    if (inet_pton(AF_INET6, text, address) != 1) {
        network[0] = 0;
        size_t size = strlen(text);
        memcpy(network + 1, text, size);
        return slice_make(network, 1 + size);
    }
    if (memcmp(address, mapped, sizeof mapped) == 0) {
        network[0] = 4;
        memcpy(network + 1, address + 12, 4);
        return slice_make(network, 5);
    }
    network[0] = 6;
    memcpy(network + 1, address, 8);
    return slice_make(network, 9);
}

/* The key 0 is reserved for empty slots. */
static uint64_t key_of(uint64_t hash) {
    return hash == 0 ? 1 : hash;
}

/* --- the table -------------------------------------------------------------------------------- */

static uint64_t used_ms(const struct budget *budget, uint64_t now_ms) {
    return budget->full_at_ms > now_ms ? budget->full_at_ms - now_ms : 0;
}

static struct budget *set_of(struct logins *logins, const struct login *login, unsigned which) {
    bool is_reserved = login->kind == LOGIN_ADMIN || login->kind == LOGIN_SERVICE;
    return logins->tables[is_reserved][login->keys[which] & (SETS - 1)];
}

static struct budget *find(struct logins *logins, const struct login *login, unsigned which) {
    struct budget *set = set_of(logins, login, which);
    for (unsigned i = 0; i < WAYS; i++) {
        if (set[i].key == login->keys[which]) {
            return &set[i];
        }
    }
    return NULL;
}

static struct budget *find_or_make(struct logins *logins, const struct login *login,
                                   unsigned which) {
    struct budget *found = find(logins, login, which);
    if (found != NULL) {
        return found;
    }
    struct budget *set = set_of(logins, login, which);
    struct budget *least = &set[0];
    for (unsigned i = 1; i < WAYS; i++) {
        if (set[i].full_at_ms < least->full_at_ms) {
            least = &set[i];
        }
    }
    *least = (struct budget){.key = login->keys[which]};
    return least;
}

/* Returns the time until the budget allows another failure, assuming that all logins in flight
 * fail. A full budget admits every login, because a starting service opens many connections at
 * once. */
static uint64_t wait_ms(struct logins *logins, const struct login *login, unsigned which,
                        uint64_t now_ms) {
    const struct budget *budget = find(logins, login, which);
    uint64_t used = budget != NULL ? used_ms(budget, now_ms) : 0;
    if (used == 0) {
        return 0;
    }
    uint64_t cost_ms = logins->cost_ms[which];
    uint64_t needed = used + cost_ms * (budget->in_flight + UINT64_C(1));
    return needed > LOGINS_WINDOW_MS ? needed - LOGINS_WINDOW_MS : 0;
}

static uint64_t begin(struct logins *logins, uint64_t now_ms, const char *peer, struct slice user,
                      uint64_t token, struct login *login) {
    uint8_t bytes[NETWORK_SIZE];
    struct slice network = network_of(peer, bytes);
    uint64_t address = digest_bytes(logins->seed, network);
    login->keys[ADDRESS] = key_of(address);
    login->keys[IDENTITY] = key_of(digest_bytes(digest_mix(address ^ digest_mix(token)), user));
    login->n_keys = login->kind == LOGIN_PROJECT && token == 0 ? 2 : 1;
    login->secret_hash = 0;
    if (logins->cost_ms[IDENTITY] == 0) {
        return 0;
    }
    uint64_t longest_ms = 0;
    for (unsigned i = 0; i < login->n_keys; i++) {
        uint64_t each_ms = wait_ms(logins, login, i, now_ms);
        longest_ms = each_ms > longest_ms ? each_ms : longest_ms;
    }
    if (longest_ms > 0) {
        logins->stats.counts[login->kind][LOGIN_THROTTLED]++;
        return longest_ms;
    }
    for (unsigned i = 0; i < login->n_keys; i++) {
        struct budget *budget = find(logins, login, i);
        if (budget != NULL) {
            budget->in_flight++;
        }
    }
    return 0;
}

uint64_t logins_begin(struct logins *logins, uint64_t now_ms, const char *peer, struct slice user,
                      uint64_t token, struct login *login) {
    login->kind = login_kind_of(user);
    return begin(logins, now_ms, peer, user, token, login);
}

uint64_t logins_begin_named(struct logins *logins, uint64_t now_ms, const char *peer,
                            struct slice user, uint64_t id, struct login *login) {
    login->kind = LOGIN_NAMED;
    return begin(logins, now_ms, peer, user, id, login);
}

static void charge(struct logins *logins, const struct login *login, unsigned which,
                   uint64_t now_ms) {
    struct budget *budget = find_or_make(logins, login, which);
    budget->secret_hash = login->secret_hash;
    uint64_t used = used_ms(budget, now_ms) + logins->cost_ms[which];
    uint64_t max = LOGINS_WINDOW_MS + LOGINS_WAIT_MAX_MS - logins->cost_ms[which];
    budget->full_at_ms = now_ms + (used < max ? used : max);
}

bool logins_is_repeated(struct logins *logins, const struct login *login) {
    const struct budget *budget = find(logins, login, IDENTITY);
    return budget != NULL && budget->secret_hash == login->secret_hash;
}

void logins_end(struct logins *logins, uint64_t now_ms, const struct login *login,
                enum login_outcome outcome) {
    ASSERT(outcome != LOGIN_THROTTLED);
    if (outcome != LOGIN_UNKNOWN) {
        logins->stats.counts[login->kind][outcome]++;
    }
    for (unsigned i = 0; i < login->n_keys && logins->cost_ms[i] > 0; i++) {
        struct budget *budget = find(logins, login, i);
        /* The budget may have been created, or evicted and recreated, since the login began. */
        if (budget != NULL && budget->in_flight > 0) {
            budget->in_flight--;
        }
        if (outcome == LOGIN_WRONG) {
            charge(logins, login, i, now_ms);
        }
    }
}
