/* A thread that is never long at work, on processors that are busy.
 *
 * Linux gives a thread that asks for short turns its next one sooner, and not more of the processor
 * in all (EEVDF, docs.kernel.org/scheduler/sched-eevdf.html). Without that, a thread that others
 * wait for stands behind turns of three milliseconds of those that compute. */
#pragma once

#include <stdbool.h>

/* For the calling thread, not for those that it starts. False where it is not allowed; kernels
 * before 6.12 ignore it. */
bool short_turns_ask(void);
