/*
 * Tracks each project's use of this node: its connections, its request rate (a token bucket that
 * holds one second's worth), and its share of common resources (base/fair_share.h). Nodes count
 * independently. The memory that a project holds is in the node's ledger.
 *
 * A project has an entry of PROJECT_LIMITS_ENTRY_SIZE bytes while it holds a resource or its bucket
 * is not full. A request keeps the entry for 1/rate seconds, so memory depends only on the active
 * projects; 100,000 of them take 3 MiB. A project is identified by a 64-bit hash of its name with a
 * secret seed, so that nobody can choose a name that shares another project's limits.
 *
 * No I/O. Event loop only.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "node/process/memory_ledger.h"

struct project_limits;

/* Amounts of the resources that all projects share on this node. */
struct project_shares {
    uint64_t connections;
    uint64_t ops;      /* operations in flight */
    uint64_t op_bytes; /* the size of those operations */
    uint64_t names;    /* the memory of subscriptions, in bytes */
};

enum { PROJECT_LIMITS_ENTRY_SIZE = 24 };

/* `seed` should be random. The ledger must outlive the result. */
struct project_limits *project_limits_new(uint64_t seed, struct memory_ledger *ledger);
/* Sets the totals to share. Fair shares are not enforced before this call. */
void project_limits_set_totals(struct project_limits *limits, const struct project_shares *all);
void project_limits_free(struct project_limits *limits);

/* Returns the key that identifies a project here and in the ledger. It is above
 * MEMORY_OWNER_ADMINS. Any thread may call this. */
uint64_t project_limits_key(const struct project_limits *limits, struct slice project);

/* Moves a connection from the project `from` (0 for a new connection) to the project `key`. Returns
 * false, and changes nothing, if that project has reached its fair share, or `max` unless that is
 * 0. */
bool project_limits_move_connection(struct project_limits *limits, uint64_t from, uint64_t key,
                                    unsigned max, uint64_t now_us);
/* Removes a connection that project_limits_move_connection() has added. */
void project_limits_disconnect(struct project_limits *limits, uint64_t key);
unsigned project_limits_connections(const struct project_limits *limits, uint64_t key);

/* Takes a token for one request. If the bucket is empty, returns false and sets *wait_us to the
 * time until the next token. `rate` is per second, at most LIMIT_PROJECT_RATE; 0 means unlimited.
 */
bool project_limits_take_request(struct project_limits *limits, uint64_t key, unsigned rate,
                                 uint64_t now_us, uint64_t *wait_us);
/* Takes a request even if the bucket is empty, which makes later requests wait longer. */
void project_limits_force_request(struct project_limits *limits, uint64_t key, unsigned rate,
                                  uint64_t now_us);

/* Returns whether an operation of this size fits both the node's limit and the project's share. */
bool project_limits_may_begin(const struct project_limits *limits, uint64_t key, uint64_t bytes);
/* Counts an operation as in flight until project_limits_end_op(). */
void project_limits_begin_op(struct project_limits *limits, uint64_t key, size_t bytes,
                             uint64_t now_us);
void project_limits_end_op(struct project_limits *limits, uint64_t key, size_t bytes);
/* Returns the number of the project's operations in flight. */
unsigned project_limits_ops(const struct project_limits *limits, uint64_t key);

/* Returns whether the project's subscriptions are within their fair share. */
bool project_limits_may_subscribe(const struct project_limits *limits, uint64_t key);
/* Tracked keys fill whatever they are given, so they get only half of that memory. The rest stays
 * available to subscribers and blocking commands. */
bool project_limits_may_track(const struct project_limits *limits, uint64_t key);
/* Returns the memory of the project's subscriptions and tracked keys. */
uint64_t project_limits_pubsub_bytes(const struct project_limits *limits, uint64_t key);

/* Returns the size of the table in bytes, including unused entries. */
size_t project_limits_memory(const struct project_limits *limits);
