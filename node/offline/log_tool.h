/* Blocking access to the Raft log of a stopped node. */
#pragma once

#include <uv.h>

#include "node/config/config.h"
#include "node/machine/machine.h"
#include "raft/identity.h"

struct log_tool {
    uv_loop_t loop;
    struct log *log;
};

enum error_code log_tool_open(struct log_tool *tool, const struct config *config,
                              const struct identity *identity, struct error *error);
/* Waits until all changes to the log are durable. */
void log_tool_sync(struct log_tool *tool);
void log_tool_close(struct log_tool *tool);

typedef enum error_code (*log_tool_visit_fn)(void *data, const struct machine_entry *entry,
                                             struct error *error);
/* Visits a shard's entries from `first` to `last`, which the log must hold, until an error occurs.
 */
enum error_code log_tool_walk(struct log_tool *tool, unsigned shard, uint64_t first, uint64_t last,
                              log_tool_visit_fn visit, void *data, struct error *error);
