/* Hooks into the simulated libuv. */
#pragma once

#include "tests/sim/platform/kernel.h"

/* Runs `run(data)` within the loop of a process, as a signal handler of libuv would. */
void uv_loop_signal(struct process *process, void (*run)(void *data), void *data);

bool uv_is_loop_thread(void);

struct uv_faults {
    uint64_t extra_resident_bytes;
    uint64_t work_delay_ns; /* Work of the thread pool starts up to this much later. */
};

struct uv_faults *uv_faults_of(const struct host *host);

/* Called after each iteration of a loop. */
extern void (*uv_loop_observer)(struct process *process);
