/* Decides whether a project may grow. These rules decide results, so all replicas must agree.
 *
 * Keys must fit the quota. From feature level 7 on, the project also has one *allowance* above it,
 * for its receipts, its reserves (codec/reserve.h) and the overdraft of its caches. No write may
 * take their sum beyond it. A pop and a return only move bytes between a key and a receipt, so they
 * cannot raise that sum, and a return is never refused.
 *
 * If the quota is lowered below the usage, the reserves would be out of reach. From feature level 8
 * on, they and the allowance then start at the project's *base* instead. The base is the lowest
 * usage since that change, and at most the former quota. It never rises, so the project can drain
 * but cannot fill up again. */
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

/* Changes the quota, and gives the project a base if its usage exceeds the new quota. */
void quota_change(struct catalog *catalog, struct project *owner, uint64_t quota);
bool quota_has_base(const struct project *owner);
/* Call this after a write to a project that has a base, with the project_retained_bytes() from
 * before the write. */
void quota_lower_base(struct catalog *catalog, struct project *owner, uint64_t before_bytes);
