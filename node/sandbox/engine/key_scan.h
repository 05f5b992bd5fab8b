/* Runs SCAN, KEYS and DBSIZE for a script. The node reads the shard, and the result is then
 * corrected for the keys that the batch has created or deleted. */
#pragma once

#include "node/sandbox/engine/working_set.h"

void key_scan_run(struct working_set *set, const struct command *command, struct result *result);
