/* Decides whether a node is ready for clients, and renders the reasons for /readyz as text or JSON.
 * All functions are pure. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "node/metrics/status.h"

/* The cluster-wide check, which also requires a leader for every shard. */
bool readiness_is_ready(const struct status *status);
/* The check for load balancers, which tolerates an outage of some shards. */
bool readiness_can_serve(const struct status *status);
/* Appends "ok", or a line for each reason. protocol/health/reason.h describes the tags. */
void readiness_write_text(const struct status *status, bool has_tags, struct buffer *out);
/* Appends an object with "ready", "reasons", "shards" and, if there are reasons, "details". */
void readiness_write_json(const struct status *status, bool is_ready, struct buffer *out);
