#include "tests/sim/faults/job_failures.h"

static struct planned_failure {
    unsigned node; /* 0 if there is none */
    unsigned shard;
    enum job_kind kind;
    enum error_code code;
} planned;

bool job_may_fail_with(enum job_kind kind, enum error_code code) {
    switch (kind) {
    case JOB_APPLY:
    case JOB_READ:
    case JOB_PLAN_PURGE:
        return code == ERROR_CORRUPT;
    case JOB_VERIFY:
    case JOB_MAKE_CHILD:
        return code == ERROR_NOSPACE;
    case JOB_BEGIN_FLUSH:
    case JOB_WRITE_FLUSH:
    case JOB_COMPACT:
    case JOB_SAVE_MANIFEST:
    case JOB_PIN_SNAPSHOT:
        return true;
    default:
        return false;
    }
}

void job_failure_plan(unsigned node, unsigned shard, enum job_kind kind, enum error_code code) {
    planned = (struct planned_failure){node, shard, kind, code};
}

bool job_failure_is_planned(void) {
    return planned.node != 0;
}

void job_failure_cancel(void) {
    planned.node = 0;
}

bool job_failure_inject(const struct node *node, struct job *job, struct machine *machine) {
    if (node == NULL || node->id != planned.node || job->shard != planned.shard ||
        job->kind != planned.kind) {
        return false;
    }
    job_failure_cancel();
    sim_log("n%u shard %u fails while %s", node->id, job->shard, job_activity(job->kind));
    cover("failed jobs");
    job->code = error_set(&job->error, planned.code, "injected");
    job->has_halted = planned.code == ERROR_CORRUPT;
    if (!job->has_halted && !job_is_concurrent(job->kind)) {
        job->state = machine_state(machine);
        job->room = machine_disk_usage(machine);
    }
    return true;
}
