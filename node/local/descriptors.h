/* Matches the process's file descriptor limit to the configuration.
 *
 * A node that has no descriptor for a new log segment must exit, so clients must never get the last
 * ones. Either the limit is raised to fit max_connections, or max_connections is lowered. */
#pragma once

#include <stdint.h>

#include "node/config/config.h"

/* Returns the number of descriptors needed for everything except client connections. */
uint64_t descriptors_reserved_count(const struct config *config);

/* Raises the soft limit to the hard limit, and the hard limit too if necessary and permitted. If
 * the limit is still too low, an explicit max_connections causes ERROR_INVALID with advice, while
 * the default is lowered to fit and logged. */
enum error_code descriptors_ensure_limit(struct config *config, struct error *error);

/* The limit of the file cache on a node with this many replicas: what descriptors_ensure_limit()
 * has not set aside for anything else. */
unsigned descriptors_for_file_cache(unsigned n_replicas);

/* Raises the limit as far as allowed, for tools that may open all shards. */
void descriptors_raise(void);
