/* Finds the memory budget of a request that every node can afford.
 *
 * Each replica must apply what a leader logs, and a shard can move to any node. Leaders therefore
 * use the lowest budget among the configured nodes. Nodes announce their budgets in their health
 * reports. The file `budgets` remembers them, because a node that is down applies the entries
 * later. Event loop only. */
#pragma once

#include "node/config/config.h"

/* `config` is borrowed. The result is a single allocation. */
struct budgets *budgets_open(const struct config *config);
uint64_t budgets_lowest_bytes(const struct budgets *budgets);
void budgets_write_report(const struct budgets *budgets, struct buffer *report);
/* Ignores a report without a valid budget, such as that of an earlier release. */
void budgets_on_peer_report(struct budgets *budgets, uint32_t node, struct slice report);
/* Writes the file if a budget has changed. After a failure, the next call tries again. */
void budgets_save(struct budgets *budgets);
