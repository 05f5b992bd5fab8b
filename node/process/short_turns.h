/* Requests short scheduler time slices to reduce a thread's latency on busy CPUs.
 *
 * Linux schedules such a thread sooner without giving it more CPU time in total (EEVDF,
 * docs.kernel.org/scheduler/sched-eevdf.html). Otherwise it waits for the 3 ms slices of CPU-bound
 * threads. */
#pragma once

#include <stdbool.h>

/* Applies to the calling thread and is not inherited. Returns false if the request is denied.
 * Kernels before 6.12 ignore it. */
bool request_short_time_slices(void);
