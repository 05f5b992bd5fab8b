/* Clients of the simulated cluster. They send RESP to any node, and reconnect after a timeout.
 *
 * Model clients share small projects and record histories, which chaos/check verifies. Owner
 * clients have keys that no other client writes, so they know what a read may return at each
 * consistency level: linearizable, session (with tokens carried between nodes), and eventual with
 * and without MAXSTALE. They write some large values, so that logs and databases grow. */
#pragma once

#include "tests/sim/platform/kernel.h"

enum { CLIENTS_MAX = 24, PROJECTS_MAX = 8 };

struct client_options {
    unsigned n_model_clients;
    unsigned n_key_owner_clients;
    unsigned n_projects;
    uint64_t think_ns;              /* mean pause between operations */
    uint64_t reply_timeout_ns;      /* reply timeout, after which a client tries another node */
    unsigned depth;                 /* maximum commands in flight per model client */
    unsigned ops_per_history_check; /* operations on a project before its history is checked */
    uint32_t large_bytes;           /* largest value that an owner writes */
    /* How far an eventual read may exceed MAXSTALE, because a leader may not know that it was
     * deposed (docs/guarantees.md). This excludes messages that a node reads late. */
    uint64_t stale_slack_ns;
    double multi_key;        /* share of projects with operations on several keys */
    double collections;      /* share of projects with collections instead of strings */
    double idempotent_share; /* share of model clients that use idempotent writes (ONCE) */
    double expiry;           /* share of writes with an expiry */
    double drift;            /* maximum clock drift */
    uint64_t kinds;          /* the operations to use, as a bit mask of enum op_kind */
    bool keeps_sessions;     /* reuse a session for the next project of the same initial shard */
};

void clients_start(const struct client_options *options);
/* Starts no further operations. Those in flight complete. */
void clients_stop(void);
bool clients_are_idle(void);
/* Returns a project that the clients are using. */
const char *clients_some_project(void);
/* Checks the remaining operations of all histories. */
void clients_finish(void);
/* From now on, keys must expire on time. */
void clients_expect_expiry(void);
/* Wall clocks may now set the cluster time, so keys written earlier may expire early. */
void clients_allow_early_expiry(void);
/* The tolerances that the two functions above have set. */
struct client_expiry {
    uint64_t strict_from;
    uint64_t early_until;
    double drift;
};
struct client_expiry clients_expiry(void);
/* A shard has a new leader, or is below feature level 4: keys that live now may expire late. All
 * others must be gone a millisecond after their time, whatever the faults. */
void clients_allow_late_expiry(void);
void clients_set_reply_timeout(uint64_t ns);
/* Returns the fewest operations that any client has completed since the last call that reset the
 * counts. */
uint64_t clients_min_progress(bool resets);
uint64_t clients_operations(void);
uint64_t clients_checked(void);
uint64_t clients_unchecked(void);
