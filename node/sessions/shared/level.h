/* The cluster's feature level, as this node's sessions know it. */
#pragma once

#include "node/sessions/host.h"

#define LEVEL_UNKNOWN "this node does not know the cluster's feature level yet; try again"

/* Whether the cluster uses at least this feature level. A positive result is cached. */
bool session_host_has_level(struct session_host *host, unsigned level);
/* Fails unless the cluster uses the feature level that the command `name` requires. */
enum error_code session_host_require_level(struct session_host *host, unsigned level,
                                           const char *name, struct error *error);
