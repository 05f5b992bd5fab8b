/* Invariant checks that are too costly for a release, or that a client might be able to trigger.
 *
 * The simulator and the checked server, invoke-kvd-checked, link tests/checked/enable.c, which
 * replaces checks_enabled(). In a release the function returns false, and link-time optimization
 * removes the checks. Both servers therefore come from the same object files.
 *
 * A check must not change what the server stores or replies. */
#pragma once

#include "base/assert.h"

#include <stdbool.h>

/* Like ASSERT(), but a release does not evaluate the condition. */
#define CHECKED_ASSERT(condition)                                                                  \
    (!checks_enabled() || (condition) ? (void)0                                                    \
                                      : assert_failed(#condition, __FILE__, __LINE__, __func__))

bool checks_enabled(void);
