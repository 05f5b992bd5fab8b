/* The parts of ONCE that do not run another command. */
#pragma once

#include "node/sessions/call.h"

void once_submit_open(struct call *call);
void once_submit_close(struct call *call);
/* Sets *first to the position of the wrapped command. Returns false after an error reply. */
bool once_parse_prefix(struct call *call, struct once_prefix *prefix, unsigned *first);
