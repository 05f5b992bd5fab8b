#pragma once

#include "node/sessions/call.h"

/* Ends the transaction with an EXECABORT reply. `reason` continues "discarded because of". */
void call_abort_transaction(struct call *call, const char *reason);
