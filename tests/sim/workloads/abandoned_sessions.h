/* The model's clients abandon a session whenever they time out or switch projects, and it lasts for
 * ten minutes. Hundreds of them fill a lowered limit on the memory of sessions, which then rightly
 * refuses writes for longer than a run. The end of the faults lifts that limit, but only if it
 * refuses a client that has acknowledged everything, and enough sessions explain that. */
#pragma once

#include "tests/sim/workloads/line.h"

void abandoned_sessions_end_faults(void);
/* Takes the reply to a write whose DONE has acknowledged all earlier results of its session. */
void abandoned_sessions_on_reply(const struct reply_value *reply);
