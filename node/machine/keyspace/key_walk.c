#include "node/machine/keyspace/key_walk.h"

#include "base/threshold.h"
#include "node/machine/keyspace/charges.h"

/* The unit of work is one key. */
enum { PIPELINE_STEP_WORK = 8192, SEEK_WORK = 128, PAGE_TOMBSTONES = 65536 };

static struct internal_key end_of(const struct project *project, struct slice end) {
    struct internal_key row_key = internal_key_of(project, end);
    row_key.epoch += end.size == 0;
    return row_key;
}

void key_prefix_end(struct slice prefix, struct buffer *end) {
    buffer_assign(end, prefix);
    while (end->size > 0 && end->data[end->size - 1] == UINT8_MAX) {
        end->size--;
    }
    if (end->size > 0) {
        end->data[end->size - 1]++;
    }
}

void key_walk_allow_pauses(struct keyspace *keyspace, bool is_allowed) {
    keyspace->walks =
        (struct walk_step){.may_pause = is_allowed, .work_limit = THRESHOLD(PIPELINE_STEP_WORK)};
    lsm_allow_pauses(keyspace->lsm, is_allowed);
}

bool key_walk_pause(struct operation *op) {
    op->context->code = error_set(op->context->error, ERROR_BUSY,
                                  "the key scan was paused to let other requests run");
    return false;
}

/* Each command limits its own keys, but a step can have a thousand commands. Once the step has done
 * enough, only the first command of each project may still begin. */
bool key_walk_admit(struct operation *op, unsigned work) {
    struct walk_step *step = &op->context->keyspace->walks;
    uint64_t bit = UINT64_C(1) << op->project->id % 64;
    if (op->context->code != ERROR_NONE) {
        return false;
    }
    if (step->may_pause && !step->is_admitted && (step->projects & bit) != 0 &&
        step->work >= step->work_limit) {
        return key_walk_pause(op);
    }
    if (!step->is_admitted) {
        step->work_before = step->work;
        step->skipped_before = lsm_tombstones_skipped(op->context->keyspace->lsm);
    }
    step->is_admitted = true;
    step->projects |= bit;
    step->work += work;
    return true;
}

struct key_walk key_walk_begin(struct operation *op, struct slice from, struct slice end) {
    struct keyspace *keyspace = op->context->keyspace;
    keyspace->walks.work += SEEK_WORK;
    return (struct key_walk){.op = op,
                             .iterator = lsm_iterator_range(keyspace->lsm,
                                                            internal_key_of(op->project, from),
                                                            end_of(op->project, end))};
}

bool key_walk_next(struct key_walk *walk) {
    struct operation_context *context = walk->op->context;
    struct keyspace *keyspace = context->keyspace;
    struct internal_key row_key;
    struct row row;
    bool found = false;
    keyspace_count_work(keyspace, REPLAY_LOOKUP_US, 0);
    uint64_t skipped = lsm_tombstones_skipped(keyspace->lsm);
    if (!key_walk_admit(walk->op, 1)) {
        return false;
    }
    context->code = lsm_iterator_next(walk->iterator, &found, &row_key, &row, context->error);
    keyspace->walks.work += lsm_tombstones_skipped(keyspace->lsm) - skipped;
    if (found) {
        walk->type = row.type;
        walk->key = row_key.key;
        walk->expires_at_ms = row.expires_at_ms;
    }
    return found && context->code == ERROR_NONE;
}

bool key_walk_should_stop(const struct operation *op) {
    const struct keyspace *keyspace = op->context->keyspace;
    const struct walk_step *step = &keyspace->walks;
    return step->may_pause &&
           lsm_tombstones_skipped(keyspace->lsm) - step->skipped_before >= PAGE_TOMBSTONES;
}

void key_walk_end(struct key_walk *walk) {
    lsm_iterator_end(walk->iterator);
}

uint64_t key_walk_last(struct operation *op, struct slice from, struct slice end,
                       struct buffer *out) {
    struct operation_context *context = op->context;
    struct internal_key row_key;
    struct row row;
    bool found = false;
    struct lsm_iterator *iterator = lsm_iterator_range(
        context->keyspace->lsm, end_of(op->project, end), internal_key_of(op->project, from));
    if (key_walk_admit(op, SEEK_WORK)) {
        context->code = lsm_iterator_previous(iterator, &found, &row_key, &row, context->error);
    }
    buffer_assign(out, found ? row_key.key : (struct slice){0});
    uint64_t seek_bytes = keyspace_charges(op)->seek_bytes;
    budget_charge_bytes(&context->keyspace->budget, seek_bytes + from.size + out->size);
    lsm_iterator_end(iterator);
    return found ? row.expires_at_ms : 0;
}
