/* Fails a single job of the state machine. Real corruption and full disks nearly always meet the
 * most frequent jobs, so the error paths of the others would hardly run. */
#pragma once

#include "node/worker/jobs.h"
#include "tests/sim/cluster.h"

/* `code` is ERROR_CORRUPT or ERROR_NOSPACE. */
bool job_may_fail_with(enum job_kind kind, enum error_code code);
/* Fails the replica's next job of this kind. This replaces any earlier plan. */
void job_failure_plan(unsigned node, unsigned shard, enum job_kind kind, enum error_code code);
bool job_failure_is_planned(void);
void job_failure_cancel(void);
/* Returns true if the job has failed instead of running. */
bool job_failure_inject(const struct node *node, struct job *job, struct machine *machine);
