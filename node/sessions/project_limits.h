/* What a project's clients may take of this node: connections at a time, requests per second by a
 * token bucket that holds a second's worth, and their share of what all projects have together, see
 * base/fair_share.h. Each node counts for itself.
 *
 * Memory. A project has an entry of PROJECT_LIMITS_ENTRY bytes while it has connections or
 * operations here, or while its bucket is not full. A request keeps an entry for 1/rate of a
 * second, so entries follow what goes on now, not how many projects there are; 100,000 projects at
 * once take 7 MiB. Names are not kept: a project is known by 64 bits of its name, mixed with a
 * secret seed, so that nobody can choose a name that shares another project's limits.
 *
 * Pure. Threads: the loop thread. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"

struct project_limits;

/* What all projects together may have at this node. */
struct project_shares {
    uint64_t connections;
    uint64_t ops;      /* under way ... */
    uint64_t op_bytes; /* ... and their bytes */
    uint64_t names;    /* bytes of what subscriptions keep */
};

enum { PROJECT_LIMITS_ENTRY = 56 };

/* 0 for what is not limited; a rate of at most LIMIT_PROJECT_RATE requests per second. `seed`
 * should be random. */
struct project_limits *project_limits_new(unsigned max_connections, unsigned rate, uint64_t seed);
/* Until then nothing is shared out. */
void project_limits_share(struct project_limits *limits, const struct project_shares *all);
void project_limits_free(struct project_limits *limits);

/* Stands for those who have shown no project yet. */
#define PROJECT_LIMITS_NOBODY UINT64_C(1)
/* Administrators have one share of the memory for replies together. */
#define PROJECT_LIMITS_ADMINS UINT64_C(2)
/* What stands for a project below. Neither 0 nor one of the two keys above. */
uint64_t project_limits_key(const struct project_limits *limits, struct slice project);

/* One more connection works in the project. On success it leaves `from`, 0: it is new. False at the
 * project's limit or share: nothing is counted then. */
bool project_limits_move(struct project_limits *limits, uint64_t from, uint64_t key,
                         uint64_t now_us);
/* One less; only after project_limits_move(). */
void project_limits_leave(struct project_limits *limits, uint64_t key);
unsigned project_limits_connections(const struct project_limits *limits, uint64_t key);

/* Takes a request from the bucket. False when it is empty: *wait_us later there will be one. */
bool project_limits_take(struct project_limits *limits, uint64_t key, uint64_t now_us,
                         uint64_t *wait_us);
/* Takes a request even if the bucket is empty, which makes later requests wait longer. */
void project_limits_borrow(struct project_limits *limits, uint64_t key, uint64_t now_us);

/* Whether the project may begin an operation of so many bytes: there is room for it, and the
 * project's share is not used up. */
bool project_limits_may_begin(const struct project_limits *limits, uint64_t key, uint64_t bytes);
/* An operation of so many bytes is under way, until project_limits_end(). */
void project_limits_begin(struct project_limits *limits, uint64_t key, size_t bytes,
                          uint64_t now_us);
void project_limits_end(struct project_limits *limits, uint64_t key, size_t bytes);
/* What it has under way. */
unsigned project_limits_ops(const struct project_limits *limits, uint64_t key);

/* Half-received commands of the project's clients hold so many bytes more, or less. */
void project_limits_hold(struct project_limits *limits, uint64_t key, int64_t bytes,
                         uint64_t now_us);
uint64_t project_limits_held(const struct project_limits *limits, uint64_t key);

/* Whether the project's connections may subscribe to more, by its share. */
bool project_limits_may_subscribe(const struct project_limits *limits, uint64_t key);
/* Their subscriptions keep so many bytes more, or less. */
void project_limits_subscribe(struct project_limits *limits, uint64_t key, int64_t bytes,
                              uint64_t now_us);
uint64_t project_limits_names(const struct project_limits *limits, uint64_t key);

/* Adds to the bytes of the project's unsent replies, or subtracts from them. */
void project_limits_charge_replies(struct project_limits *limits, uint64_t key, int64_t bytes,
                                   uint64_t now_us);
uint64_t project_limits_replies(const struct project_limits *limits, uint64_t key);

/* Of the table, whether used or not. */
size_t project_limits_memory(const struct project_limits *limits);
