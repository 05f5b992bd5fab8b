/* Applies log entries and executes reads. */
#include <inttypes.h>
#include <stdatomic.h>

#include "base/checked.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/script_rows.h"
#include "node/machine/exec/dispatch.h"
#include "node/machine/exec/eviction.h"
#include "node/machine/exec/once/once_store.h"
#include "node/machine/exec/prefetch.h"
#include "node/machine/exec/request_check.h"
#include "node/machine/keyspace/expiry.h"
#include "node/machine/keyspace/quota.h"

static const operation_handler handlers[UINT8_MAX + 1] = {
#define WRITE(name, number, traits, flags, args, function, ...) [number] = function,
#define READ(name, number, traits, flags, args, function, ...) [number] = function,
#include "protocol/commands/all.def"
};

static struct operation_context context_of(struct executor *executor, struct error *error) {
    const struct machine_work *work = executor->keyspace->work;
    return (struct operation_context){
        .catalog = executor->catalog,
        .keyspace = executor->keyspace,
        .scans = executor->scans,
        .executor = executor,
        .share_bytes = MEMORY_UNLIMITED,
        .unreserved_bytes = work != NULL ? (int64_t)work->unreserved_bytes : MEMORY_UNLIMITED,
        .handlers = handlers,
        .error = error};
}

/* ---- extra work ---- */

static struct extra_work *find_extra_work(const struct machine_work *work, struct slice database) {
    for (unsigned i = work->n_extra; i-- > 0;) {
        if (slice_equal(work->extra[i].project, project_owner(database))) {
            return &work->extra[i];
        }
    }
    return NULL;
}

static void record_extra_work(struct operation_context *context, const struct command *command,
                              uint64_t units) {
    enum { UNITS_PER_REQUEST = 100 };
    struct slice database = command->project;
    struct machine_work *work = context->keyspace->work;
    struct project *owner = projects_find(&context->catalog->projects, project_owner(database));
    if (work == NULL || owner == NULL || context->budget_bytes == 0) {
        return;
    }
    struct extra_work *extra = find_extra_work(work, database);
    if (extra == NULL) {
        ARRAY_GROW(work->extra, work->n_extra, work->extra_capacity, 4);
        extra = &work->extra[work->n_extra++];
        *extra = (struct extra_work){.project = project_owner(database)};
    }
    extra->has_client_read |= !command_reads_for_script(command);
    extra->lacks_permit |= context->lacks_permit;
    extra->units += units;
    extra->us = extra->units / BUDGET_UNITS_PER_US;
    request_rate_add(&owner->work_rate, (uint32_t)(units / UNITS_PER_REQUEST),
                     catalog_now_ms(context->catalog));
}

static inline void end_request(struct operation_context *context, const struct command *command) {
    uint64_t units = budget_extra_work(&context->keyspace->budget, command->args.size);
    if (units > 0 || context->lacks_permit) {
        record_extra_work(context, command, units);
    }
    keyspace_end_request(context->keyspace);
    struct machine_work *work = context->keyspace->work;
    if (work != NULL && work->has_value_slot) {
        work->return_value_slot(work);
    }
}

/* ---- writes ---- */

/* From level 8 on, the purge of sessions depends on which projects the shard owns and on whether it
 * has split. A child knows neither until it has applied SPLIT, so that entry purges no session. */
static bool purges_sessions(const struct machine_state *state, struct slice entry) {
    return !command_batch_is_split(entry) || state->level < MACHINE_LEVEL_8;
}

static void advance_clock(struct operation_context *context, struct slice entry, uint64_t time_ms) {
    uint64_t clock_ms = context->catalog->state.clock_ms;
    context->now_ms = time_ms > clock_ms ? time_ms : clock_ms;
    credits_renew(&context->executor->credits, clock_ms, context->now_ms);
    uint64_t session_left_ms = purges_sessions(&context->catalog->state, entry)
                                   ? once_purge(context->executor, context->now_ms)
                                   : 0;
    context->code =
        expiry_advance(context->keyspace, context->now_ms, session_left_ms, context->error);
}

static bool has_script_effects(const struct command *command) {
    return command_is_script_effects(command->kind) ||
           (command->kind == COMMAND_ONCE &&
            command_is(command_unwrap_once(command), COMMAND_SCRIPT_REPLAY));
}

/* An entry's rows and results stay in memory until it ends, whichever projects they belong to. */
static bool is_entry_full(const struct operation_context *context) {
    enum { ENTRY_BYTES_MAX = 32 << 20 };
    return context->entry_bytes > (int64_t)THRESHOLD(ENTRY_BYTES_MAX) ||
           context->entry_bytes > context->share_bytes;
}

static void run_in_cache(struct operation *op) {
    struct operation_context *context = op->context;
    uint64_t before_bytes = project_total_bytes(operation_owner(op));
    if (context->request != NULL && !eviction_admits(op)) {
        bool has_level_7 = context->catalog->state.level >= MACHINE_LEVEL_7;
        OP_REFUSE(op, has_level_7 ? REFUSAL_EVICTING : REFUSAL_POSTPONED);
        return;
    }
    context->cached_bytes = before_bytes - project_charged_bytes(operation_owner(op));
    operation_execute(op);
    context->cached_bytes = 0;
    eviction_after_write(context, op->command, before_bytes);
}

static inline void run_in_project(struct operation *op, const struct project *owner) {
    if (owner != NULL && owner->evictor != NULL) {
        run_in_cache(op);
    } else {
        operation_execute(op);
    }
}

/* The write may delete the project, so this looks it up again. */
__attribute__((cold)) static void run_above_quota(struct operation *op) {
    struct catalog *catalog = op->context->catalog;
    uint64_t before_bytes = project_retained_bytes(operation_owner(op));
    run_in_project(op, operation_owner(op));
    struct project *owner = projects_find(&catalog->projects, project_owner(op->command->project));
    if (owner != NULL) {
        quota_lower_base(catalog, owner, before_bytes);
    }
}

static inline void run_write(struct operation_context *context, const struct command *command,
                             struct result *result) {
    struct operation op = operation_make(context, command, result);
    const struct project *owner = operation_owner(&op);
    if (owner != NULL && owner->settings.size > 0 && quota_has_base(owner)) {
        run_above_quota(&op);
    } else {
        run_in_project(&op, owner);
    }
}

/* Runs a write that its gateway can resend, or postpones it and pauses the account. */
static inline void run_or_postpone(struct operation_context *context, struct account_holder holder,
                                   bool is_full, const struct command *command,
                                   struct result *result) {
    struct credits *credits = &context->executor->credits;
    enum credit_admission admission = credits->n == 0 && !is_full
                                          ? ADMIT_ORDINARY
                                          : credits_admit(credits, holder, command, is_full);
    if (admission == ADMIT_LARGE) { /* The permit covers the rest of the entry. */
        context->share_bytes = MEMORY_UNLIMITED;
        operation_acquire_permit(context);
    }
    if (admission == ADMIT_NOTHING) {
        result_set_refusal(result, &(struct refusal){.id = REFUSAL_POSTPONED}, false);
    } else {
        context->request = command;
        run_write(context, command, result);
        context->request = NULL;
    }
    if (operation_was_too_large(context, result)) {
        result_set_refusal(result, &(struct refusal){.id = REFUSAL_LARGE}, false);
    }
    context->lacks_permit = false;
    if (result_is_postponed(result)) {
        credits_pause(credits, holder, command->project);
    } else if (admission == ADMIT_LARGE && result->kind != RESULT_SCRIPT_CONFLICT) {
        credits_end_large(credits, holder, command->project);
    }
}

static void run_with_credit(struct operation_context *context, uint32_t gateway,
                            const struct command *command, struct result *result) {
    struct credits *credits = &context->executor->credits;
    const struct account_holder holder = {ACCOUNT_WRITES, gateway};
    if (command->kind == COMMAND_GRANT_CREDIT) {
        credits_grant(credits, gateway, command);
    } else {
        run_or_postpone(context, holder, is_entry_full(context), command, result);
        credits_charge(credits, holder, command, &context->keyspace->budget, result->data.size);
    }
}

static void run_script_effects(struct operation_context *context, uint32_t gateway,
                               const struct command *command, struct result *result) {
    struct budget *budget = &context->keyspace->budget;
    if (budget_covers_all_types(budget)) {
        const struct account_holder holder = {ACCOUNT_SCRIPTS, gateway};
        const struct budget unused = *budget; /* The leader paces the work of scripts. */
        budget_allow_replay(budget);
        context->script_lost = context->script_lost || is_entry_full(context); /* It runs again. */
        run_or_postpone(context, holder, false, command, result);
        credits_charge(&context->executor->credits, holder, command, &unused, result->data.size);
    } else {
        run_write(context, command, result);
    }
    context->script_lost = !context->script_applied || result_is_postponed(result);
    context->script_applied = false;
}

static void apply_next(struct operation_context *context, struct gateway_request_id request_id,
                       const struct command *command, const struct apply_options *options) {
    if (context->script_lost && project_kind_of(command->project) == PROJECT_OF_SCRIPTS) {
        return; /* the text of a script that was rejected or will be retried */
    }
    if (!command_is_write(command->kind)) {
        context->code = error_set(
            context->error, ERROR_CORRUPT,
            "invalid log entry: command type %u is read-only, but the log may contain only writes",
            (unsigned)command->kind);
        return;
    }
    struct result result = {0};
    keyspace_begin_request(context->keyspace, context->budget_bytes, command->args.size);
    struct request_check check;
    if (checks_enabled()) {
        request_check_begin(&check, context, command);
    }
    if (has_script_effects(command)) {
        run_script_effects(context, request_id.node, command, &result);
    } else if (context->budget_bytes != 0 && request_id.node != 0) {
        run_with_credit(context, request_id.node, command, &result);
    } else {
        run_write(context, command, &result);
    }
    if (checks_enabled()) {
        request_check_end(&check, context, command, &result);
    }
    int64_t held_bytes = context->keyspace->budget.row_bytes + (int64_t)result.data.size;
    context->entry_bytes += held_bytes - (int64_t)command->args.size;
    context->unreserved_bytes -= held_bytes;
    end_request(context, command);
    if (context->code == ERROR_NONE && options->on_result != NULL) {
        options->on_result(options->data, context->index, request_id, &result);
    }
    result_free(&result);
}

/* Lets the node find out which operation has ended the process. */
static inline void publish_operation(struct machine_work *work, uint32_t operation) {
    if (work != NULL) {
        atomic_store_explicit(&work->operation, operation, memory_order_relaxed);
    }
}

static enum error_code apply_batch(struct executor *executor, const struct machine_entry *entry,
                                   const struct apply_options *options, struct error *error) {
    struct command_batch batch;
    enum error_code code = command_batch_decode(entry->payload, &batch, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct operation_context context = context_of(executor, error);
    context.unreserved_bytes +=
        (int64_t)entry->payload.size; /* An entry may store its arguments. */
    if (batch.share_shift != 0) {
        context.share_bytes = (int64_t)budget_share_bytes(batch.budget_bytes, batch.share_shift);
        context.unreserved_bytes += context.share_bytes; /* for the write that fills the entry */
    }
    context.once_bytes = batch.once_bytes;
    context.index = entry->index;
    context.default_quota = batch.default_quota;
    context.budget_bytes = batch.budget_bytes;
    executor->keyspace->version = entry->index;
    executor->keyspace->n_lookups = 0;
    executor->keyspace->earlier_bytes = lsm_memory(executor->keyspace->lsm).changed_bytes;
    advance_clock(&context, entry->payload, batch.time_ms);
    uint32_t operation = 0;
    while (batch.count > 0 && context.code == ERROR_NONE) {
        struct prefetch next;
        context.code = prefetch_next(executor->keyspace, &batch, true, &next, error);
        for (unsigned i = 0; i < next.n && context.code == ERROR_NONE; i++) {
            publish_operation(executor->keyspace->work, ++operation);
            apply_next(&context, next.request_ids[i], &next.commands[i], options);
        }
        publish_operation(executor->keyspace->work, 0);
        if (options->rows_limit != UINT64_MAX) {
            lsm_shrink_in_request(executor->keyspace->lsm, options->rows_limit);
        }
    }
    rows_finish_edits(executor->keyspace);
    executor->keyspace->version = 0;
    return context.code;
}

static enum error_code apply_entry(struct executor *executor, const struct machine_entry *entry,
                                   const struct apply_options *options, struct error *error) {
    struct machine_state *state = &executor->catalog->state;
    uint64_t clock_before_ms = state->clock_ms;
    ASSERT(entry->index == state->applied_index + 1);
    if (executor->keyspace->work != NULL) {
        atomic_store_explicit(&executor->keyspace->work->index, entry->index, memory_order_relaxed);
    }
    if (entry->term != state->applied_term) {
        credits_begin_term(&executor->credits);
    }
    if (executor->keyspace->events != NULL) {
        executor->keyspace->events->index = entry->index;
    }
    enum error_code code =
        entry->kind == MACHINE_COMMANDS ? apply_batch(executor, entry, options, error) : ERROR_NONE;
    if (code != ERROR_NONE) {
        error_wrap(error, "entry %" PRIu64, entry->index);
        return code;
    }
    if (entry->kind == MACHINE_CONFIG) {
        state->config_index = entry->index;
        buffer_assign(&executor->catalog->config, entry->payload);
    }
    state->applied_index = entry->index;
    state->applied_term = entry->term;
    ASSERT(state->clock_ms >= clock_before_ms);
    if (checks_enabled() && options->check != NULL) {
        once_update_digest(executor);
        options->check(executor);
    }
    return ERROR_NONE;
}

enum error_code executor_update_state(struct executor *executor, struct error *error) {
    once_update_digest(executor);
    return expiry_update_next(executor->keyspace, once_next_expiry(&executor->once), error);
}

uint64_t executor_change_us(const struct executor *executor) {
    struct lsm_memory memory = lsm_memory(executor->keyspace->lsm);
    return memory.n_changed_stored * REPLAY_STORED_US +
           (memory.n_changed - memory.n_changed_stored) * REPLAY_NEW_US;
}

static bool may_overfill(struct machine_work *work, const struct machine_entry *entry) {
    return work != NULL && work->may_overfill != NULL && work->may_overfill(work, entry);
}

enum error_code executor_apply(struct executor *executor, const struct machine_entry *entries,
                               unsigned n, const struct apply_options *options,
                               struct error *error) {
    uint64_t before_us = executor_change_us(executor);
    enum error_code code = ERROR_NONE;
    executor->keyspace->is_applying = true;
    for (unsigned i = 0; i < n && code == ERROR_NONE; i++) {
        const struct lsm_memory memory = lsm_memory(executor->keyspace->lsm);
        if (memory.changed_bytes + memory.frozen_bytes > options->unflushed_limit &&
            !may_overfill(executor->keyspace->work, &entries[i])) {
            break;
        }
        code = apply_entry(executor, &entries[i], options, error);
    }
    code = code == ERROR_NONE ? executor_update_state(executor, error) : code;
    uint64_t after_us = executor_change_us(executor);
    uint64_t change_us = after_us > before_us ? after_us - before_us : 0;
    keyspace_count_work(executor->keyspace, n * REPLAY_ENTRY_US + change_us, 0);
    executor->keyspace->is_applying = false;
    return code;
}

enum error_code executor_execute(struct executor *executor, const struct command *command,
                                 uint64_t version, struct result *result, struct error *error) {
    struct operation_context context = context_of(executor, error);
    context.index = version;
    executor->keyspace->version = version;
    context.now_ms = executor->catalog->state.clock_ms;
    context.ignores_quota = true;
    struct operation op = operation_make(&context, command, result);
    executor->keyspace->is_applying = true;
    operation_call(&op);
    executor->keyspace->is_applying = false;
    return context.code;
}

/* ---- reads ---- */

/* A pipeline of MGET or EXISTS can name millions of keys and return almost nothing, so the limit on
 * results does not bound it. */
static bool fits_step(struct keyspace *keyspace, const struct command *command) {
    enum { SMALL_BYTES = 256, STEP_BYTES = 256 << 10 };
    if (command->args.size <= SMALL_BYTES || !keyspace->walks.may_pause) {
        return true;
    }
    bool fits = keyspace->walks.key_bytes < THRESHOLD(STEP_BYTES);
    keyspace->walks.key_bytes += command->args.size;
    return fits;
}

static bool has_used_step(const struct keyspace *keyspace, const struct command *command) {
    enum { STEP_EXTRA_US = 8192 };
    if (keyspace->work == NULL || !keyspace->walks.may_pause) {
        return false;
    }
    if (keyspace->work->paused_project != 0 &&
        keyspace->work->paused_project == digest_seed(project_owner(command->project))) {
        return true;
    }
    const struct extra_work *extra = find_extra_work(keyspace->work, command->project);
    return extra != NULL && extra->us >= THRESHOLD(STEP_EXTRA_US);
}

static void read_next(struct operation_context *context, const struct command *command,
                      struct result *result) {
    context->keyspace->walks.is_admitted = false;
    keyspace_begin_request(context->keyspace, context->budget_bytes, 0);
    struct request_check check;
    if (checks_enabled()) {
        request_check_begin(&check, context, command);
    }
    if (command_is_write(command->kind)) {
        result_set_error(result, ERROR_INVALID,
                         "internal error: command %u of a read batch is not read-only",
                         (unsigned)command->kind);
    } else if (!has_used_step(context->keyspace, command) &&
               fits_step(context->keyspace, command)) {
        operation_run(context, command, result);
    } else {
        context->code = ERROR_BUSY;
    }
    if (checks_enabled()) {
        request_check_end(&check, context, command, result);
    }
    end_request(context, command);
    if (context->scans->listings.used != 0) {
        listings_end_request(&context->scans->listings, context->code == ERROR_BUSY);
    }
}

enum error_code executor_read(struct executor *executor, const struct command *commands, unsigned n,
                              struct result *results, unsigned *n_done, struct error *error) {
    struct keyspace *keyspace = executor->keyspace;
    struct error reason;
    reason.message[0] = '\0';
    struct operation_context context = context_of(executor, &reason);
    uint64_t bytes = 0;
    unsigned i = 0;
    memset(results, 0, n * sizeof results[0]);
    context.catalog->overdue_ms = 0;
    if (context.catalog->state.level >= MACHINE_LEVEL_6) {
        context.budget_bytes = executor->read_budget_bytes;
    }
    const uint64_t max_bytes = machine_read_bytes(keyspace->work);
    while (i < n && context.code == ERROR_NONE && bytes < max_bytes &&
           context.catalog->overdue_ms == 0) {
        if (i % PREFETCH_COMMANDS == 0) {
            const struct project *projects[PREFETCH_COMMANDS];
            prefetch_rows(keyspace, &commands[i],
                          n - i < PREFETCH_COMMANDS ? n - i : PREFETCH_COMMANDS, true, projects);
        }
        read_next(&context, &commands[i], &results[i]);
        bytes += results[i++].data.size;
    }
    keyspace->walks.has_paused = context.code == ERROR_BUSY && keyspace->walks.may_pause;
    if (context.code == ERROR_NONE || keyspace->walks.has_paused) {
        *n_done = i;
        return ERROR_NONE;
    }
    *n_done = n;
    for (i = 0; i < n; i++) {
        result_set_error(&results[i], context.code, "%s", reason.message);
    }
    return error_set(error, context.code, "%s", reason.message);
}
