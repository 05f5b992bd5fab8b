/* The shards of a node that is to go on alone (`invoke-kvd recover`), for which all that is in its
 * log counts as committed. */
#pragma once

#include "node/cluster/join/restore_base.h"
#include "node/config/config.h"
#include "node/offline/log_tool.h"
#include "raft/identity.h"

struct survivor {
    const struct config *config;
    const struct identity *identity;
    struct log_tool *tool;
};

/* Finds all shards, and gives each a log that goes on from its state. Splits that stand in the log
 * are carried out: a child that the node made later would wait for the members that are lost.
 * ERROR_CORRUPT: some shard is not whole here, and no entry was applied. Raises `floor` to cover
 * every shard. */
enum error_code survivor_gather(const struct survivor *survivor, struct restore_floor *floor,
                                struct error *error);

/* After survivor_gather(): applies the rest of each shard's log, gives the shard the Raft
 * configuration `members`, and moves it to the index `base`. */
enum error_code survivor_take_over(const struct survivor *survivor, struct slice members,
                                   uint64_t base, struct error *error);
