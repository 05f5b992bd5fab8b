/* Gives some generated requests a small budget of work or memory, so that they are refused at an
 * arbitrary charge. The choice depends only on the request and its position in the log, so every
 * replica and every replay makes the same one. */
#include "node/lsm/row/digest.h"
#include "node/machine/codec/script_rows.h"
#include "node/machine/exec/executor.h"
#include "node/machine/exec/request_check.h"
#include "tests/generator/generator.h"

void __real_request_check_begin(struct request_check *check, struct operation_context *context,
                                const struct command *command);
void __wrap_request_check_begin(struct request_check *check, struct operation_context *context,
                                const struct command *command);

/* As with a project's own limit on work, the cluster's housekeeping is exempt. */
static bool may_refuse(const struct command *command) {
    return slice_has_prefix(project_owner(command->project), GENERATED_PROJECT_PREFIX) &&
           !command_reads_for_script(command) &&
           (command->kind == COMMAND_ONCE ||
            !command_has_trait(command->kind,
                               TRAIT_UNCOUNTED | TRAIT_ADMINISTERS | TRAIT_MAINTAINS));
}

static bool cut_budget(const struct operation_context *context, const struct command *command) {
    struct budget *budget = &context->keyspace->budget;
    struct prng prng;
    prng_seed(&prng, digest_bytes(context->catalog->state.applied_index, command->args));
    if (!budget_covers_all_types(budget) ||
        prng_below(&prng, command_has_trait(command->kind, TRAIT_NESTS) ? 2 : 4) != 0) {
        return false;
    }
    /* Most requests are cheap, so only a quarter of the budgets can reach a late charge. */
    uint64_t n_sizes = prng_below(&prng, 4) == 0 ? 16 : 6;
    uint64_t units = 1 + prng_below(&prng, UINT64_C(32) << prng_below(&prng, n_sizes));
    if (prng_below(&prng, 3) == 0) {
        int64_t bytes = (int64_t)units * 24;
        budget->total.max_bytes = bytes < budget->total.max_bytes ? bytes : budget->total.max_bytes;
    } else {
        budget_limit_work(budget, units);
    }
    return true;
}

void __wrap_request_check_begin(struct request_check *check, struct operation_context *context,
                                const struct command *command) {
    struct check_sampling *sampling = &context->executor->sampling;
    bool checks_all = sampling->checks_all_requests;
    if (may_refuse(command) && cut_budget(context, command)) {
        sampling->checks_all_requests = true;
    }
    __real_request_check_begin(check, context, command);
    sampling->checks_all_requests = checks_all;
}
