/* The checks that PUBLISH or SPUBLISH passes before it enters the log, for clients and scripts
 * alike. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/sessions/host.h"

/* Fills an empty result with an error, or with the number of the cluster's subscriptions that match
 * the channel. `size_bytes` counts the channel and the message, and a script's earlier ones. */
void publish_admit(struct session_host *host, enum command_kind operation, struct slice project,
                   struct slice channel, uint64_t size_bytes, struct result *result);
