/* Requests that are too large to occur among the generated ones, and that take paths of their own.
 */
#pragma once

#include "base/bytes.h"
#include "base/prng.h"

/* Applies them to the project, and leaves it far above its quota. Needs feature level 6. */
void floods_apply(struct prng *prng, struct slice project);
