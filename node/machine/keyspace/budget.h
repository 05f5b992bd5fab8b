/* The work, memory and reply bytes that one request may use. A request is a command, a transaction
 * or a script.
 *
 * The keyspace and the trees charge the budget whenever they read, allocate or store something, so
 * a handler charges only what it does on its own. Once the budget is spent, the running command and
 * the rest of its request are refused.
 *
 * The charges decide results. They depend only on the replicated state, never on what a replica has
 * cached, and can change only with a feature level. The memory limit comes from the log entry. An
 * entry without one has the rules of level 5, which limit only the work on collections. */
#pragma once

#include "base/limits.h"
#include "base/threshold.h"
#include "node/tree/forest.h"
#include "protocol/refusal.h"

/* The memory of a row in the memtable or of a key in a batch, besides its name and value. */
enum { BUDGET_ROW_BYTES = 192 };

/* The work that a slow processor does in a microsecond. */
enum { BUDGET_UNITS_PER_US = 20 };

struct budget {
    struct forest_budget total;
    uint64_t max_work;
    int64_t row_bytes;       /* the part of total.used_bytes that remains until the next flush */
    int64_t loaded_bytes;    /* the part that remains until the request ends; see strings.c */
    unsigned discount_shift; /* for budget_charge_bytes(); see keyspace_discount_bitmaps() */
};

/* A request may always store its own arguments, which have `request_bytes`. */
static inline struct budget budget_make(uint64_t max_bytes, size_t request_bytes) {
    return (struct budget){
        .max_work = LIMIT_COMMAND_WORK,
        .total = {.work = LIMIT_COMMAND_WORK,
                  .max_bytes = max_bytes != 0 ? (int64_t)(max_bytes + request_bytes) : 0}};
}

/* A request that holds more than its shard's *share* besides its arguments is *large*, and needs
 * the node's memory permit. The shares of all shards add up to about a quarter of one budget. */
static inline unsigned budget_share_shift(unsigned n_shards) {
    unsigned shift = 2;
    while (1U << shift < 4 * n_shards) {
        shift++;
    }
    return shift;
}
static inline uint64_t budget_share_bytes(uint64_t budget_bytes, unsigned share_shift) {
    enum { SHARE_BYTES_MIN = 2 << 20, SHARE_BYTES_MAX = 128 << 20 };
    uint64_t bytes = budget_bytes >> share_shift;
    bytes = bytes > SHARE_BYTES_MIN ? bytes : SHARE_BYTES_MIN;
    return bytes < THRESHOLD(SHARE_BYTES_MAX) ? bytes : THRESHOLD(SHARE_BYTES_MAX);
}

static inline bool budget_covers_all_types(const struct budget *budget) {
    return budget->total.max_bytes != 0;
}

static inline bool budget_is_spent(const struct budget *budget) {
    const struct forest_budget *total = &budget->total;
    return budget_covers_all_types(budget) &&
           (total->work == 0 || total->lacks_memory || total->used_bytes > total->max_bytes);
}

/* Returns the error for a budget that is spent. */
static inline uint8_t budget_refusal(const struct budget *budget) {
    return budget->total.work == 0 || !budget_covers_all_types(budget) ? REFUSAL_WORK
                                                                       : REFUSAL_MEMORY;
}

static inline void budget_charge_work(struct budget *budget, uint64_t units) {
    budget->total.work -= units < budget->total.work ? units : budget->total.work;
}

/* Applies a project's own limit. */
static inline void budget_limit_work(struct budget *budget, uint64_t max_work) {
    if (max_work < budget->max_work && budget->total.max_bytes != INT64_MAX) {
        budget_charge_work(budget, budget->max_work - max_work);
        budget->max_work = max_work;
    }
}

/* Applies a project's own limit if it is above the default. A spent budget stays spent. */
static inline void budget_raise_work(struct budget *budget, uint64_t max_work) {
    if (max_work > LIMIT_COMMAND_WORK && budget->max_work == LIMIT_COMMAND_WORK &&
        budget->total.work > 0) {
        budget->total.work += max_work - budget->max_work;
        budget->max_work = max_work;
    }
}

/* A script was charged when it ran, and a refusal of its replay would apply only some of its
 * writes. The replay may cost somewhat more, because it frees pages and has loaded other values. */
static inline void budget_allow_replay(struct budget *budget) {
    budget->max_work *= 4;
    budget->total.work = budget->max_work;
    budget->total.max_bytes = INT64_MAX;
}

/* Returns the work beyond that of an ordinary request of this size. The router's fair queue already
 * shares requests and bytes, so only this *extra work* needs scheduling. */
static inline uint64_t budget_extra_work(const struct budget *budget, size_t request_bytes) {
    enum { ORDINARY_WORK = 4096, ORDINARY_WORK_PER_BYTE = 2 };
    uint64_t used = budget->max_work - budget->total.work;
    if (used <= THRESHOLD(ORDINARY_WORK)) {
        return 0;
    }
    uint64_t ordinary = THRESHOLD(ORDINARY_WORK) + ORDINARY_WORK_PER_BYTE * request_bytes;
    return used > ordinary ? used - ordinary : 0;
}

/* Charges for copying, hashing or scanning bytes outside the trees. */
static inline void budget_charge_bytes(struct budget *budget, uint64_t size) {
    if (size >= FOREST_BYTES_PER_COST && budget_covers_all_types(budget)) {
        budget_charge_work(budget, size / FOREST_BYTES_PER_COST >> budget->discount_shift);
    }
}

/* Returns whether this much more memory may be allocated. If not, the budget is spent. */
static inline bool budget_has_memory(struct budget *budget, int64_t bytes) {
    struct forest_budget *total = &budget->total;
    if (total->used_bytes + bytes > total->max_bytes && budget_covers_all_types(budget)) {
        total->lacks_memory = true;
    }
    return !total->lacks_memory;
}

/* Charges for the growth of the memtable, which may be negative. */
static inline void budget_charge_rows(struct budget *budget, int64_t bytes) {
    budget->row_bytes += bytes;
    budget->total.used_bytes += bytes;
}

static inline void budget_set_loaded(struct budget *budget, int64_t bytes) {
    budget->total.used_bytes += bytes - budget->loaded_bytes;
    budget->loaded_bytes = bytes;
}

/* Temporary memory is freed with the open batch. */
static inline void budget_charge_temporary(struct budget *budget, uint64_t bytes) {
    budget->total.used_bytes += (int64_t)bytes;
}
static inline int64_t budget_temporary_bytes(const struct budget *budget) {
    return budget->total.used_bytes - budget->row_bytes - budget->loaded_bytes;
}
static inline void budget_refund_temporary(struct budget *budget) {
    budget->total.used_bytes = budget->row_bytes + budget->loaded_bytes;
}

/* Returns how many bytes a command may return. `transaction` has the earlier results, or is NULL.
 */
static inline uint64_t budget_reply_bytes(const struct buffer *transaction) {
    if (transaction == NULL) {
        /* The largest element must fit together with its key. */
        return LIMIT_REPLY_SIZE + 2 * (uint64_t)LIMIT_KEY_SIZE;
    }
    return transaction->size < LIMIT_TRANSACTION_REPLY ? LIMIT_TRANSACTION_REPLY - transaction->size
                                                       : 0;
}
