/* Random histories for the properties that relate several requests. Their projects get no injected
 * refusals, so each outcome is predictable. */
#pragma once

#include "base/prng.h"

/* Runs each history on a shard of its own. No other shard may be open. */
void properties_check(struct prng *prng);
