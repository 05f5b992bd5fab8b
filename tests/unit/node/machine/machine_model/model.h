/* A reference model of the state machine, and the results that it expects. */
#pragma once

#include <inttypes.h>

#include "base/prng.h"
#include "node/machine/catalog/tokens.h"
#include "tests/unit/node/machine/machine_fixture.h"

enum {
    PROJECTS = 4,
    BULK = PROJECTS - 1, /* This project has enough keys for several purge steps. */
    SMALL_KEYS = 60,
    BULK_KEYS = 9000,
    COUNTERS = 3, /* first keys of a project, which are incremented */
    SESSIONS = 6,
    SEQUENCES = 500, /* maximum stored results per session */
    TOKENS = 6       /* Each project uses token IDs from 1 to this. */
};

struct model_row {
    bool exists;
    uint64_t expires_at_ms;
    uint64_t version;
    size_t size;
    uint8_t *value;
};

struct model_project {
    bool exists;
    uint64_t id;
    uint64_t quota;
    uint64_t keys;
    uint64_t used_bytes;
    unsigned n_keys;
    struct model_row *rows;
    struct token tokens[TOKENS + 1]; /* by ID; access is 0 for a missing token */
};

/* An idempotency session. */
struct model_session {
    bool exists;
    uint64_t ttl_ms;
    uint64_t expires_at_ms;
    uint64_t low;
    uint64_t next;     /* the next unused sequence number */
    const char *payer; /* the project that is charged; NULL below feature level 2 */
    struct {
        bool exists;
        uint64_t sequence;
        struct result result;
    } kept[SEQUENCES]; /* by sequence % SEQUENCES */
};

struct model {
    uint64_t index; /* index of the entry being built */
    uint64_t clock_ms;
    unsigned level;
    uint64_t n_projects;
    struct model_project projects[PROJECTS];
    struct model_session sessions[SESSIONS];
};

struct set {
    unsigned project;
    unsigned key;
    uint8_t *value; /* The model takes ownership. */
    size_t size;
    unsigned flags;
    enum command_expiry mode;
    uint64_t expiry_ms;
};

/* Coverage counters. */
struct reached {
    uint64_t purged_rows;
    uint64_t partial_purges;
    uint64_t quota_refusals;
    uint64_t clears;
    uint64_t increments;
    uint64_t conditions_held;
    uint64_t transactions;
    uint64_t transactions_refused;
    uint64_t atomics;
    uint64_t atomics_refused;
    uint64_t retries;
    uint64_t sessions_expired;
    uint64_t project_deletions;
    uint64_t token_uses;
    uint64_t token_refusals;
    uint64_t expired_tokens;
};

extern const char *const project_names[PROJECTS];
extern struct prng prng;
extern struct model model;
extern struct reached reached;
/* The expected results of the operations that are not applied yet, in order. */
extern struct result *expected;
extern size_t n_expected;

static inline uint64_t below(uint64_t bound) {
    return prng_below(&prng, bound);
}

struct slice key_name(unsigned number);
struct slice session_id(unsigned session);

/* Appends an expected result, and takes ownership of it. */
void expect(struct result result);

/* Removes everything that has expired by `now_ms`. */
void model_advance(uint64_t now_ms);

/* Stores the value, taking ownership of it, and returns the result. */
struct result model_set(const struct set *set, uint64_t now_ms, uint64_t default_quota);
void model_drop(struct model_project *project, unsigned key);
void model_empty(struct model_project *project);

/* These discard a session's results below `low`, or the whole session. */
void model_forget_below(struct model_session *session, uint64_t low);
void model_forget_session(struct model_session *session);

uint64_t model_next_expiry(void);
uint64_t model_digest(void);
