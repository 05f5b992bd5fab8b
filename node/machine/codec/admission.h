/* The check that everything passes on its way to a shard. Replicas halt at an entry that they
 * cannot decode, so the check runs their decoder instead of repeating its rules. */
#pragma once

#include "node/machine/codec/command.h"

/* Decodes an operation from a local client or another node, and checks that it fits in an entry. */
enum error_code admission_check_operation(struct slice bytes, bool is_write,
                                          struct command *command, struct error *error);
/* Checks that replicas at this feature level can decode an operation with so many words. */
enum error_code admission_check_length(const struct command *command, unsigned level,
                                       struct error *error);
/* Checks each write of an entry that the leader has built itself. */
enum error_code admission_check_batch(struct slice bytes, unsigned level, struct error *error);
