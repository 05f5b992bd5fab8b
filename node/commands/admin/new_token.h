/* Generates project tokens and the secrets of named credentials. */
#pragma once

#include "node/sessions/call.h"

/* Parses [EXPIRES milliseconds] from argv[at] to the end. Returns false after an error reply. */
bool call_parse_token_expiry(struct call *call, unsigned at, struct command *command);

/* Appends the four arguments of a new token to `args`, and submits the command. If it succeeds, the
 * reply is the token's text. `access` is an enum command_access or credential_role. */
void call_submit_token(struct call *call, const struct command *command, struct slice *args,
                       unsigned n_args, unsigned access);
