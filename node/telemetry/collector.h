/* Owns the node's status (node/metrics/status.h), and fills in its shards, nodes and projects. The
 * collector only reads the other modules. Event loop only; the state machine workers scan the
 * projects in bounded steps. */
#pragma once

#include "node/cluster/split/splitter.h"
#include "node/feed/feed.h"

struct collector;

struct collector *collector_new(const struct local_node *local, struct shards *shards,
                                struct registry *registry, const struct locator *locator,
                                const struct changes *changes, const struct splitter *splitter,
                                const struct router *router, const struct feed *feed,
                                const struct snapshot_streams *streams);
void collector_free(struct collector *collector);
/* The status as of the latest refresh. */
struct status *collector_status(struct collector *collector);
struct status *collector_refresh(struct collector *collector);
/* Adds the results of finished project scans to the status, and starts the scans that are due. */
void collector_scan_projects(struct collector *collector, uint64_t now_ms);
/* Records why a peer refused this node, and logs the reason if it is new. */
void collector_on_refused(struct collector *collector, uint64_t node, const char *reason);
/* Finds the largest holders of memory, including the idempotency sessions of the latest scans. */
void collector_rank_memory(struct collector *collector, const struct memory_ledger *ledger);
