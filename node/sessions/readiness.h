/* Whether a node is fit to be sent clients, and if not why, in words and as JSON: what /readyz
 * says. Pure. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "node/sessions/status.h"

bool readiness_is_ready(const struct status *status);
/* Appends "ok", or a line for each reason. */
void readiness_write_text(const struct status *status, struct buffer *out);
/* Appends {"ready": ..., "reasons": [...], "shards": [{"shard": 0, "ready": ..., "reason": ...}]}.
 */
void readiness_write_json(const struct status *status, struct buffer *out);
