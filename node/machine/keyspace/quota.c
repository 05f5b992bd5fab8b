#include "node/machine/keyspace/quota.h"

#include "node/machine/catalog/evictor.h"
#include "node/machine/keyspace/expiry.h"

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
    return (fits || refuse_quota(op, used + growth, quota)) && context->code == ERROR_NONE;
}

bool keyspace_has_quota_left(const struct operation *op, uint64_t bytes) {
    return keyspace_has_reserve(op, bytes, 0);
}

/* An exhausted project has usually used its overdraft, and its queues must still drain. */
static bool fits_above_overdraft(const struct operation *op, uint64_t bytes, uint64_t reserve) {
    const struct project *owner = op->project->owner;
    uint64_t limit = owner->quota + reserve;
    return project_retained_bytes(owner) + bytes <= limit &&
           (!project_has_policy(op->project) ||
            project_total_bytes(owner) + bytes <= limit + 2 * project_overdraft_bytes(owner));
}

bool keyspace_has_reserve(const struct operation *op, uint64_t bytes, uint64_t reserve) {
    const struct project *project = operation_owner(op);
    return project != NULL &&
           (charged_bytes(op, project) + bytes <= project->quota + reserve ||
            (reserve > 0 && op->project != NULL && fits_above_overdraft(op, bytes, reserve)));
}

bool quota_fits_empty_cache(struct operation *op, uint64_t usage) {
    const struct project *owner = op->project->owner;
    uint64_t wanted = project_retained_bytes(owner) + usage;
    return wanted <= owner->quota || refuse_quota(op, wanted, owner->quota);
}
