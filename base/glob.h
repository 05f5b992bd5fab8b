/* Redis-style glob patterns: *, ?, [abc], [^a-z] and backslash escapes. Matching takes O(pattern
 * size * text size) time at worst, and is never exponential. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

bool glob_match(struct slice pattern, struct slice text, bool ignore_case);
/* A case-sensitive match that adds its cost to *steps: about one for each pattern byte that it
 * reads. */
bool glob_match_counted(struct slice pattern, struct slice text, uint64_t *steps);
/* Like glob_match_counted(), but a long text takes only one step per byte and 64 pattern bytes. The
 * step counts of both decide replicated results, so a change needs a feature level. */
bool glob_match_bounded(struct slice pattern, struct slice text, uint64_t *steps);
/* Returns the bytes before the first special character. Every matching text starts with them. */
struct slice glob_literal_prefix(struct slice pattern);
