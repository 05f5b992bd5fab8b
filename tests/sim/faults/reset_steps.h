/* The ways in which reset_run.h makes a running process reset or repair a replica. */
#pragma once

#include "tests/sim/faults/resets.h"

struct reset_step {
    const char *name;
    void (*run)(void);
    enum reset_kind kind; /* the reset that the step must cause, or RESET_KINDS if that varies */
};

enum { RESET_STEPS = 14 };
extern const struct reset_step reset_steps[RESET_STEPS];

/* Applies the step to the current leader of a random shard, which may hand over first. */
void reset_step_run(const struct reset_step *step);
