/* Finds and copies changes to consumer groups, which Redis does not report. */
#pragma once

#include "client/cli/migration/migration.h"

/* With `copies_times`, it also copies groups that differ at most in their idle times. */
int groups_copy(struct migration *migration, bool copies_times);
