#include "node/machine/keyspace/quota.h"

#include "node/machine/catalog/evictor.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/codec/reserve.h"
#include "node/machine/keyspace/collection.h"
#include "node/machine/keyspace/expiry.h"
#include "node/machine/keyspace/receipt_rows.h"

enum { ALLOWANCE_MIN = 16 << 20, TEMPORARY_MARGIN_MIN = 32 << 20 };

uint64_t quota_initial(const struct operation *op, struct slice project) {
    bool shares = project_name_has_trait(project, KIND_SHARES_OWNER);
    uint64_t quota = project_kinds[shares ? PROJECT_OF_USER : project_kind_of(project)].quota;
    return quota == KIND_DEFAULT_QUOTA ? op->context->default_quota : quota;
}

/* Eviction is expected to free only what was cached before the request. */
static inline uint64_t charged_bytes(const struct operation *op, const struct project *owner) {
    uint64_t total = project_total_bytes(owner);
    if (owner->evictor == NULL) {
        return total;
    }
    uint64_t cached = total - project_charged_bytes(owner);
    return total - (cached < op->context->cached_bytes ? cached : op->context->cached_bytes);
}

static bool refuse_quota(struct operation *op, uint64_t wanted, uint64_t quota) {
    const struct project_label label = project_label(op->command->project);
    return OP_REFUSE(op, REFUSAL_QUOTA, .name = slice_of(label.text), .numbers = {wanted, quota});
}

/* ---- the base ---- */

static inline uint64_t smaller(uint64_t a, uint64_t b) {
    return a < b ? a : b;
}

bool quota_has_base(const struct project *owner) {
    return settings_value(owner, PROJECT_SETTING_RESERVE_BASE) != SETTING_UNSET;
}

static uint64_t stored_base(const struct project *owner) {
    int64_t base = settings_value(owner, PROJECT_SETTING_RESERVE_BASE);
    return base != SETTING_UNSET ? (uint64_t)base : owner->quota;
}

/* Keys that can be evicted do not count, because eviction deals with a lower quota. */
static uint64_t base_of(const struct project *owner) {
    uint64_t base = smaller(stored_base(owner), project_retained_bytes(owner));
    return base > owner->quota ? base : owner->quota;
}

static void store_base(struct catalog *catalog, struct project *owner, uint64_t base) {
    const struct project_setting *setting = &project_settings[PROJECT_SETTING_RESERVE_BASE];
    if (base > owner->quota || quota_has_base(owner)) {
        struct buffer change = {0};
        setting_add_change(setting, &change, 0,
                           base > owner->quota ? (int64_t)smaller(base, (uint64_t)setting->max)
                                               : SETTING_UNSET);
        (void)settings_change(catalog, owner, buffer_slice(&change));
        buffer_free(&change);
    }
}

/* The new base does not include what the project has taken from its reserves. Otherwise a platform
 * that sets the same quota periodically would let the project grow without limit. */
void quota_change(struct catalog *catalog, struct project *owner, uint64_t quota) {
    uint64_t base = smaller(stored_base(owner), project_retained_bytes(owner));
    catalog_set_quota(catalog, owner, quota);
    if (catalog->state.level >= MACHINE_LEVEL_8 && owner->kind == PROJECT_OF_USER) {
        store_base(catalog, owner, base);
    }
}

/* A write that changed no usage may have been refused, and must then have no effect. The stored
 * base falls in steps, because gateways fetch the settings again after each change. */
void quota_lower_base(struct catalog *catalog, struct project *owner, uint64_t before_bytes) {
    uint64_t after_bytes = project_retained_bytes(owner);
    uint64_t lowest = smaller(before_bytes, after_bytes);
    if (after_bytes != before_bytes &&
        (lowest <= owner->quota || lowest + RESERVE_STEP_BYTES <= stored_base(owner))) {
        store_base(catalog, owner, lowest);
    }
}

/* ---- the allowance ---- */

static inline uint64_t allowance_of(const struct project *owner) {
    return owner->quota / 4 > ALLOWANCE_MIN ? owner->quota / 4 : ALLOWANCE_MIN;
}

/* Eviction paces the writes to a cache instead of refusing them, so its overdraft is set aside. */
static inline uint64_t key_bytes_after(const struct project *owner, uint64_t growth) {
    uint64_t total = project_total_bytes(owner) + growth;
    if (owner->evictor == NULL) {
        return total;
    }
    uint64_t retained = project_retained_bytes(owner) + growth;
    uint64_t evicted_to = total < owner->quota ? total : owner->quota;
    return (retained > evicted_to ? retained : evicted_to) + project_overdraft_bytes(owner);
}

/* Receipts are rows of the companions, so most writes need not look them up. */
static inline bool is_far_from_limit(const struct project *owner, uint64_t growth) {
    uint64_t bytes = key_bytes_after(owner, growth);
    for (const struct project *each = owner; each != NULL; each = project_next_live(each)) {
        bytes += each->pages != NULL ? each->pages->used_bytes : 0;
    }
    return bytes <= owner->quota + allowance_of(owner);
}

static inline bool fits_allowance(const struct operation *op, const struct project *owner,
                                  uint64_t growth) {
    if (op->context->catalog->state.level < MACHINE_LEVEL_7 || is_far_from_limit(owner, growth)) {
        return true;
    }
    return key_bytes_after(owner, growth) + receipt_rows_project_charges(op->context, owner) <=
           base_of(owner) + allowance_of(owner);
}

/* A project can be beyond its allowance because its quota was lowered, or because a crashed process
 * has left receipts. Its queues must still drain, so every gateway may have a few receipts. */
bool quota_admits_receipt(const struct operation *op, uint64_t gateway_charges) {
    enum { GATEWAY_MIN = 64 << 10, GATEWAY_MAX_AT_LEVEL_6 = 256 << 20 };
    const struct project *owner = op->project->owner;
    if (op->context->catalog->state.level < MACHINE_LEVEL_7) {
        return gateway_charges < ALLOWANCE_MIN ||
               (gateway_charges < GATEWAY_MAX_AT_LEVEL_6 && gateway_charges < owner->quota);
    }
    return gateway_charges < GATEWAY_MIN || fits_allowance(op, owner, 0) ||
           receipt_rows_project_charges(op->context, owner) < allowance_of(owner);
}

/* A write that exceeds the quota searches the files for expired keys. */
__attribute__((noinline)) static bool
all_usage_is_cached(const struct keyspace *keyspace, const struct project *owner, uint64_t growth) {
    return project_charged_bytes(owner) + growth <= owner->quota &&
           (is_far_from_limit(owner, growth) || receipt_rows_charges_are_cached(keyspace, owner));
}

/* Every write asks, and most projects have one database without a policy. */
bool quota_is_cached(const struct keyspace *keyspace, const struct project *owner,
                     uint64_t growth) {
    uint64_t page_bytes = owner->pages != NULL ? owner->pages->used_bytes : 0;
    return (owner->evictor == NULL && project_next_live(owner) == NULL &&
            owner->used_bytes + page_bytes + growth <= owner->quota) ||
           all_usage_is_cached(keyspace, owner, growth);
}

static bool is_write_of_worker(const struct operation *op, const struct project *owner) {
    if (op->context->catalog->state.level < MACHINE_LEVEL_7 ||
        settings_value(owner, PROJECT_SETTING_REDELIVER) == 0 ||
        (op->project != NULL && project_has_policy(op->project))) {
        return false;
    }
    enum worker_write kind = reserve_worker_write(op->command);
    return (kind == WORKER_REGISTERS && fits_allowance(op, owner, allowance_of(owner) / 2)) ||
           (kind == WORKER_RECORDS_JOB && receipt_rows_project_charges(op->context, owner) > 0);
}

/* ---- writes ---- */

bool quota_admit(struct operation *op, uint64_t growth) {
    struct operation_context *context = op->context;
    const struct project *project = operation_owner(op);
    uint64_t used = project != NULL ? charged_bytes(op, project) : 0;
    uint64_t quota = project != NULL ? project->quota : quota_initial(op, op->command->project);
    bool fits = used + growth <= quota || context->ignores_quota;
    if (!fits && context->catalog->state.level >= MACHINE_LEVEL_5) {
        fits = used + growth <= project_kinds[project_kind_of(op->command->project)].level_5_quota;
    }
    if (!fits && project != NULL) {
        context->code = expiry_reclaim(context->keyspace, project, growth, &fits, context->error);
        used = charged_bytes(op, project);
        fits = fits || used + growth <= quota;
    }
    if (project != NULL && !context->ignores_quota) {
        if (used + growth <= quota && !fits_allowance(op, project, growth)) {
            return refuse_quota(op,
                                key_bytes_after(project, growth) +
                                    receipt_rows_project_charges(context, project) -
                                    allowance_of(project),
                                quota);
        }
        fits = fits || (is_write_of_worker(op, project) && fits_allowance(op, project, growth));
    }
    return (fits || refuse_quota(op, used + growth, quota)) && context->code == ERROR_NONE;
}

/* The margin lets a transaction build a full replacement of its data before it deletes the old. */
bool quota_admit_temporarily(struct operation *op, uint64_t base_bytes, uint64_t growth) {
    const struct project *owner = operation_owner(op);
    uint64_t quota = owner != NULL ? owner->quota : quota_initial(op, op->command->project);
    uint64_t wanted = (owner != NULL ? project_total_bytes(owner) : 0) + growth;
    uint64_t margin = quota > TEMPORARY_MARGIN_MIN ? quota : TEMPORARY_MARGIN_MIN;
    return wanted <= (base_bytes > quota ? base_bytes : quota) + margin ||
           refuse_quota(op, wanted, quota);
}

bool keyspace_has_allowance_left(const struct operation *op) {
    return op->project == NULL || op->context->ignores_quota ||
           fits_allowance(op, op->project->owner, 0);
}

bool keyspace_has_quota_left(const struct operation *op, uint64_t bytes) {
    return keyspace_has_reserve(op, bytes, 0);
}

/* An exhausted project has usually used its overdraft, and its queues must still drain. */
static bool fits_above_overdraft(const struct operation *op, uint64_t bytes, uint64_t reserve) {
    const struct project *owner = op->project->owner;
    uint64_t limit = base_of(owner) + reserve;
    return project_retained_bytes(owner) + bytes <= limit &&
           (!project_has_policy(op->project) ||
            project_total_bytes(owner) + bytes <= limit + 2 * project_overdraft_bytes(owner));
}

bool keyspace_has_reserve(const struct operation *op, uint64_t bytes, uint64_t reserve) {
    const struct project *project = operation_owner(op);
    return project != NULL &&
           (charged_bytes(op, project) + bytes <= project->quota + reserve ||
            (reserve > 0 && op->project != NULL && fits_above_overdraft(op, bytes, reserve))) &&
           fits_allowance(op, project, bytes);
}

bool quota_fits_empty_cache(struct operation *op, uint64_t usage) {
    const struct project *owner = op->project->owner;
    uint64_t wanted = project_retained_bytes(owner) + usage;
    return wanted <= owner->quota || refuse_quota(op, wanted, owner->quota);
}
