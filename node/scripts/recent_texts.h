/* A node-local cache of the sources of read-only scripts. EVAL_RO writes nothing to the log, but
 * clients expect a later EVALSHA_RO on the same node to find the script. The oldest sources are
 * evicted first, and clients resend them after NOSCRIPT. Event loop only. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

struct recent_texts;

/* `bytes` limits the total size of the cache. */
struct recent_texts *recent_texts_new(size_t bytes);
void recent_texts_free(struct recent_texts *texts);

/* Adds a copy of the source. `project` must differ from that of a deleted project with the same
 * name. `sha` has SCRIPT_SHA_SIZE bytes. */
void recent_texts_add(struct recent_texts *texts, struct slice project, struct slice sha,
                      struct slice text);
/* Returns false on a cache miss. *text is valid until the next recent_texts_add(). */
bool recent_texts_find(const struct recent_texts *texts, struct slice project, struct slice sha,
                       struct slice *text);
