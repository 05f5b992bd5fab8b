/* A runner that stages its writes, so that they replace the project's keys all at once or not at
 * all. It needs the STAGE command of feature level 6. The first transaction starts the replacement.
 */
#pragma once

#include "formats/transfer/runner.h"

/* STAGE ABORT or OVERDRAW with this ID tests the feature level and the caller's rights. It changes
 * nothing, because stage_init() chooses odd numbers. */
#define STAGE_PROBE_ID "9223372036854775806"

struct stage {
    struct runner base;
    struct runner *inner;
    char id[24];
    bool overdraws; /* the keys may exceed the quota, which needs the right to set quotas */
    bool has_begun;
    size_t n_own;                 /* the STAGE commands at the start of the current transaction */
    struct runner_result refusal; /* of one of them; it becomes the result of every command */
};

void stage_init(struct stage *stage, struct runner *inner);
/* Sets *refusal to the server's error, in which case nothing has changed, or to an empty slice. */
int stage_commit(struct stage *stage, bool has_one_database, struct slice *refusal);
/* Discards an uncommitted replacement. If that is impossible, the server does it later. */
void stage_abort(struct stage *stage);
