/* Measures the process's memory against `max_memory` (node/process/memory_ceiling.h). Between two
 * measurements, it adds what the ledger and the router count. During a shortage, it keeps
 * session_host.blame up to date, and disconnects the clients that hold the most. Event loop only.
 */
#pragma once

#include "node/local/local_node.h"
#include "node/metrics/status.h"
#include "node/router/router.h"
#include "node/telemetry/client_log.h"

struct memory_monitor;

struct memory_monitor *memory_monitor_new(const struct local_node *local,
                                          const struct router *router,
                                          struct session_host *sessions,
                                          const struct client_log *client_log);
void memory_monitor_free(struct memory_monitor *monitor);
const struct memory_ceiling *memory_monitor_ceiling(const struct memory_monitor *monitor);
void memory_monitor_update(struct memory_monitor *monitor, uint64_t now_ms);
/* Collects the node's own kinds of memory from a status that is otherwise complete, and adds the
 * ledger to it. */
void memory_monitor_fill_status(struct memory_monitor *monitor, uint64_t row_bytes,
                                struct status *status);
/* See session_port.memory. Sets `used` only during a shortage. */
enum memory_level memory_monitor_level(struct memory_monitor *monitor, uint64_t *used,
                                       uint64_t *max);
