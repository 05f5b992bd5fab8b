/* Turns a surviving node's shards into those of a single-node cluster (`invoke-kvd recover`). The
 * node's whole log counts as committed. */
#pragma once

#include "node/cluster/join/restore_base.h"
#include "node/config/config.h"
#include "node/offline/apply_entry.h"
#include "node/offline/log_tool.h"
#include "raft/identity.h"

struct survivor {
    const struct config *config;
    const struct identity *identity;
    struct log_tool *tool;
    bool allows_corrupt;                 /* A corrupt shard is accepted if it can be opened. */
    const struct discard_list *discards; /* see offline_apply_entry() */
};

/* Finds and verifies all shards, and gives each a log that continues its state. A corrupt shard is
 * replaced with its staged copy if the log continues that copy. Splits in the log are carried out,
 * because a child that the node created later would wait for the lost members. Raises `floor` to
 * cover every shard. After ERROR_CORRUPT, no entry has been applied. */
enum error_code survivor_prepare_shards(const struct survivor *survivor,
                                        struct restore_floor *floor, struct error *error);

/* After survivor_prepare_shards(): applies the rest of each shard's log, gives the shard the Raft
 * configuration `members`, and moves it to the index `base`. */
enum error_code survivor_become_sole_voter(const struct survivor *survivor, struct slice members,
                                           uint64_t base, struct error *error);
