/* Lets ATOMIC parse queue commands as its parts. */
#pragma once

#include "node/sessions/call.h"

/* Returns whether the word is the name of an option, with a value, of this operation. */
bool queue_is_option(enum command_kind kind, struct slice word);
/* Encodes the operation for the call's arguments. Returns false after an error reply. */
bool queue_encode(struct call *call, enum command_kind kind, struct buffer *out);
