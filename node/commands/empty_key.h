/* The empty key cannot be stored, so Redis commands that read or delete it answer as for a missing
 * key. The gateway substitutes a reserved name that no client can write. The log, scripts and
 * older leaders therefore never see an empty key. */
#pragma once

#include "node/sessions/verb.h"

enum { EMPTY_KEY_SUBSTITUTE_SIZE = 47 };

/* Runs the handler, with the substitute for each empty key that the command cannot create. */
void empty_key_run(struct call *call, void (*handler)(struct call *call));
/* Returns whether a client has sent the reserved name itself. */
bool empty_key_is_reserved(struct slice key);
