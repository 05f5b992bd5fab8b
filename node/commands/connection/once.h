/* The parts of ONCE that do not run another command. */
#pragma once

#include "base/limits.h"
#include "node/sessions/call.h"

void once_submit_open(struct call *call);
void once_submit_close(struct call *call);
/* ONCE ORDERED, which tells a client whether it may use AFTER. */
void once_confirm_order(struct call *call);

/* The memory that once_prefix.order refers to. */
struct once_order {
    uint8_t bytes[(1 + LIMIT_ONCE_PREDECESSORS) * sizeof(uint64_t)];
};

/* Sets *first to the position of the wrapped command. Returns false after an error reply, or if the
 * command waits for the feature level. */
bool once_parse_prefix(struct call *call, struct once_prefix *prefix, struct once_order *order,
                       unsigned *first);
