/* Many runs, each in a process of its own: swarms, shrinking, lists of seeds. */
#pragma once

#include <stddef.h>

#include "tests/sim/run.h"

struct swarm_options {
    double minutes;
    unsigned jobs;    /* 0: one per core */
    uint64_t n_seeds; /* 0 runs until the time limit */
    uint64_t first_seed;
    bool no_shrink;
    struct run_limits limits;
};

/* Returns 0 on success, 1 after shrinking and reporting a failure, and 2 if a required coverage
 * event never occurred. */
int swarm_run(const struct swarm_options *options);
/* Shrinks a failing run and prints the command that replays the result. */
int swarm_shrink(uint64_t seed, const struct run_limits *limits);
/* Runs the program once for each line of arguments in the file. */
int swarm_run_list(const char *program, const char *path);
/* Formats the arguments that reproduce this run. */
void swarm_format_command(char *text, size_t size, uint64_t seed, const struct run_limits *limits);

/* main.c: one run in this process. */
int main_run_one(uint64_t seed, const struct run_limits *wanted, bool is_quiet);
