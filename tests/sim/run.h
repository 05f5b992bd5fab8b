/* One run of the simulator: a seed's cluster, its clients, its faults, and the checks at the end.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Overrides from the command line. A field that is 0 leaves the choice to the seed. */
struct run_limits {
    unsigned nodes;
    unsigned clients;
    unsigned shards;
    bool is_placed;       /* every seed has `replicas` */
    bool has_splits;      /* every seed has splits */
    bool has_rot;         /* every seed has corrupt shard files */
    bool has_pauses;      /* every seed has paused nodes */
    bool has_pressure;    /* every seed has shortages, heavy clients and the lowest size limits */
    bool has_triggers;    /* every seed has the faults of triggers.h */
    bool loses_quorums;   /* a different kind of run: see quorum_loss.h */
    bool resets_replicas; /* another kind of run: see reset_run.h */
    bool checks_liveness; /* and a third: see liveness_run.h */
    uint64_t seconds;     /* simulated duration of the faults */
    uint64_t faults_off;  /* bit mask of enum fault */
};

struct run_result {
    uint64_t simulated_ns;
    uint64_t events;
    uint64_t operations;
    uint64_t checked;
    uint64_t unchecked;
    uint64_t invariants;
    uint64_t digest;
};

/* Returns only if the run passes, because sim_fail() ends the process. */
struct run_result run_seed(uint64_t seed, const struct run_limits *limits);
