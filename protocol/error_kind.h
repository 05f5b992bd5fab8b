/* Decides whether an error is one of our own limits.
 *
 * As in Redis, a failed command normally leaves the earlier writes of its transaction or script in
 * place. Applications do not expect the errors that Redis lacks, so those discard the writes. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum error_kind {
    /* The data commands of Redis fail in the same way. Nothing is rolled back. */
    ERROR_KIND_ORDINARY,
    /* The command cannot run here or now. This rolls back a script that does not handle it. */
    ERROR_KIND_RESTRICTION,
    /* A limit of the gateway that acts as a restriction below feature level 7. */
    ERROR_KIND_LEVEL_7_LIMIT,
    /* This rolls back a transaction, or a script that does not handle the error. */
    ERROR_KIND_LIMIT
};

/* Returns the kind of an error whose writer has not chosen another one. Replicas roll back by this
 * result, so it must not change for an existing code. */
enum error_kind error_kind_of(enum error_code code);

/* Returns the first code whose prefix begins the text of an error, or ERROR_NONE. The HTTP API
 * needs this because it is a RESP client of its own node. */
enum error_code error_code_of_text(struct slice text);

/* Returns the kind that the prefix of a RESP error implies, or ERROR_KIND_ORDINARY for any other
 * reply. A call_step needs this, because it writes its reply after the call has ended. */
enum error_kind error_kind_implied_by(struct slice reply);
