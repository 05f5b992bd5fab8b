/* CLUSTER PLAN: where the shards are, which moves are in progress, and which will follow. Any node
 * can answer, because all nodes receive the announcements that the root's leader uses. Event loop
 * only. */
#pragma once

#include "node/backup/archive.h"

void plan_write(const struct cluster_view *view, const struct archive *archive, struct buffer *out,
                int version);
