/* Generates the operations that nodes submit on their own, or for older releases, from the argument
 * letters of the operation table. */
#pragma once

#include "base/bytes.h"
#include "base/prng.h"

/* Runs a random read, or proposes a random write. */
void internal_submit(struct prng *prng, struct slice project);
