/* Decides whether a project may grow. These rules decide results, so all replicas must agree.
 *
 * Keys must fit the quota. From feature level 7 on, the project also has one *allowance* above it,
 * for its receipts, its reserves (codec/reserve.h) and the overdraft of its caches. No write may
 * take their sum beyond it. A pop and a return only move bytes between a key and a receipt, so they
 * cannot raise that sum, and a return is never refused. */
#pragma once

#include "node/machine/keyspace/context.h"

/* Returns the quota that will apply to a project that does not exist yet. */
uint64_t quota_initial(const struct operation *op, struct slice project);
/* Refuses the command unless its project may grow by this much. Purges expired keys as needed. */
bool quota_admit(struct operation *op, uint64_t growth);
/* Does the same for a transaction that may shrink again, and whose project began at `base_bytes`.
 */
bool quota_admit_temporarily(struct operation *op, uint64_t base_bytes, uint64_t growth);
/* Refuses the command unless a key of this size would fit after evicting all others. */
bool quota_fits_empty_cache(struct operation *op, uint64_t usage);
/* Whether a gateway may add a receipt to those that it has in the operation's database. */
bool quota_admits_receipt(const struct operation *op, uint64_t gateway_charges);
/* Whether quota_admit() can decide on up to this much growth without file access. */
bool quota_is_cached(const struct keyspace *keyspace, const struct project *owner, uint64_t growth);
