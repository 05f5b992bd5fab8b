/* The shards of a node that is to go on alone (`invoke-kvd recover`), for which all that is in its
 * log counts as committed. */
#pragma once

#include "node/config/config.h"
#include "raft/identity.h"
#include "raft/log.h"

struct survivor {
    const struct config *config;
    const struct identity *identity;
    struct log *log;
    struct uv_loop_s *loop; /* of the log */
};

/* Finds all shards, and gives each a log that goes on from its state. Splits that stand in the log
 * are carried out: a child that the node made later would wait for the members that are lost.
 * ERROR_CORRUPT: some shard is not whole here, and no entry was applied. */
enum error_code survivor_gather(const struct survivor *survivor, unsigned *n_shards,
                                struct error *error);
