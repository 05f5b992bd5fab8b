/* Checks that the loaded libraft is the one that the driver was tested with. */
#pragma once

#include "base/error.h"

/* Call this once, before the first group is created. After a failure the process must exit, because
 * the check cannot know which of its allocations the library owns, and so frees none. */
enum error_code libraft_check(struct error *error);
