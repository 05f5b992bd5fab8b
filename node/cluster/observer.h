/* Captures the cluster view from the node's live state, and changes nothing. A capture takes time
 * in proportion to the number of replicas, so it does not belong on the request path. Event loop
 * only. */
#pragma once

#include "node/backup/archive.h"
#include "node/cluster/fitness/fitness.h"
#include "node/cluster/state/changes.h"
#include "node/cluster/state/fences.h"

struct observer;

struct observer *observer_new(const struct local_node *local, struct shards *shards,
                              struct registry *registry, const struct locator *locator,
                              const struct changes *changes, const struct archive *archive,
                              const struct disk_monitor *disk, const struct fitness *fitness,
                              const struct fences *fences);
void observer_free(struct observer *observer);
/* The view is valid until the next capture or the return to the event loop. A configuration change
 * invalidates the member addresses of its shard. */
const struct cluster_view *observer_capture(struct observer *observer);
