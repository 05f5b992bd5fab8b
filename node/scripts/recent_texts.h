/* Texts that scripts which may not write came with, so that EVALSHA_RO finds them at the node that
 * EVAL_RO was sent to, as clients expect: what reads leaves nothing in the log. The oldest are
 * forgotten, and clients send them again when they hear NOSCRIPT. Pure. Threads: loop thread. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

struct recent_texts;

/* `bytes` are of all texts together. */
struct recent_texts *recent_texts_new(size_t bytes);
void recent_texts_free(struct recent_texts *texts);

/* Copies them. `sha` has SCRIPT_SHA_SIZE bytes. */
void recent_texts_keep(struct recent_texts *texts, struct slice project, struct slice sha,
                       struct slice text);
/* False when it is not known. The text is valid until another one is kept. */
bool recent_texts_find(const struct recent_texts *texts, struct slice project, struct slice sha,
                       struct slice *text);
