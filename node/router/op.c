#include "node/router/op.h"

#define TO(state) (1U << OP_##state)

enum {
    /* The operation is passed to the leader, where a script lock may park it. */
    ON_DISPATCH = TO(PARKED) | TO(BATCHED) | TO(PROPOSED) | TO(FORWARDED) | TO(READING),
    /* A result has arrived. For a parked operation, it is that of an earlier attempt. */
    ON_RESULT = TO(POSTPONED) | TO(MOVING) | TO(FINISHED)
};

/* op.h has a drawing of this table. */
static const unsigned legal_moves[] = {
    [OP_NEW] = ON_DISPATCH | TO(QUEUED) | TO(POSTPONED) | TO(MOVING) | TO(FINISHED),
    [OP_QUEUED] = ON_DISPATCH | TO(POSTPONED) | TO(FINISHED),
    [OP_PARKED] = ON_DISPATCH | ON_RESULT,
    [OP_BATCHED] = TO(PARKED) | TO(PROPOSED),
    [OP_PROPOSED] = ON_RESULT | TO(PARKED),
    [OP_FORWARDED] = ON_RESULT | TO(PARKED) | TO(READING) | TO(ANSWERED),
    [OP_READING] = ON_RESULT | TO(PARKED) | TO(FORWARDED),
    [OP_ANSWERED] = TO(READING) | TO(MOVING) | TO(FINISHED),
    [OP_POSTPONED] = TO(QUEUED) | TO(POSTPONED) | TO(MOVING) | TO(FINISHED),
    [OP_MOVING] = TO(NEW) | TO(MOVING) | TO(FINISHED),
    [OP_FINISHED] = 0,
};

static unsigned excluded_states(const struct op *op) {
    if (op->is_write) {
        return TO(READING) | TO(ANSWERED);
    }
    return TO(BATCHED) | TO(PROPOSED) |
           (op_is_replica_read(op) ? TO(QUEUED) | TO(PARKED) | TO(POSTPONED) : TO(ANSWERED));
}

bool op_may_enter(const struct op *op, enum op_state state) {
    bool is_legal = (legal_moves[op->routing.state] & ~excluded_states(op) & (1U << state)) != 0;
    if (!is_legal) {
        assert_note("illegal move of an operation: from, to", op->routing.state, state);
    }
    return is_legal;
}

void op_reset(struct op *op) {
    op->is_withdrawn = false;
    op->seen_index = 0;
    op->index = 0;
    op->script_cpu_ms = 0;
}
