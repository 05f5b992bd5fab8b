/* Runs the scripts and transactions of a BATCH frame in order. Each sees the writes of the earlier
 * ones. */
#pragma once

#include "node/sandbox/engine/stage.h"

struct runner {
    struct working_set set;
    struct effects effects;
    struct stage *stage;
    struct source *sources; /* of the batch, in order of their SHA-1 */
    uint32_t n_sources;
    /* A limit has ended the latest run. The mirror keeps its writes, so no other run may follow. */
    bool is_aborted;
};

/* The runner must be zeroed, and must not move afterward. */
void runner_init(struct runner *runner, const struct engine_port *port);
void runner_free(struct runner *runner);

/* Reads the frame from after its time limit up to its runs, and returns their number. */
uint32_t runner_begin_batch(struct runner *runner, struct reader *batch);
void runner_run(struct runner *runner, struct reader *batch, uint32_t position);
/* Returns false if the batch has to end before its next run. */
bool runner_may_continue(const struct runner *runner);
/* Sends the results to the node. Returns true if it has freed much memory. */
bool runner_end_batch(struct runner *runner, uint32_t cpu_us);
