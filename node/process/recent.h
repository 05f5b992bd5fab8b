/* The newest lines of the log, for people who look at a node and not into its journal. Lines about
 * single clients are left out: not everybody who sees these may see who connects.
 *
 * Threads: any. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

enum { RECENT_LINES = 16, RECENT_SIZE = 240 /* bytes of a line; more is cut */ };

/* `line`: a line of the log, as process/logging.h describes it. */
void recent_note(uint64_t unix_ms, struct slice line);

/* Appends a line for each, oldest first:
 *
 *     event:MILLISECONDS level=info event="leads no more" shard=3 ...
 *
 * with CR LF. */
void recent_write(struct buffer *out);
