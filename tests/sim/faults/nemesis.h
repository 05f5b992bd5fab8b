/* Injects faults during a run. The seed determines their kinds and frequency. */
#pragma once

#include "tests/sim/platform/kernel.h"

struct node;

/* X(symbol, name): the names are for --without and the summary. */
#define FAULT_LIST(X)                                                                              \
    X(FAULT_KILL, "kill")                                                                          \
    X(FAULT_POWER, "power")                                                                        \
    X(FAULT_IO_CRASH, "io-crash")                                                                  \
    X(FAULT_STOP, "stop")                                                                          \
    X(FAULT_ALL, "all-down")                                                                       \
    X(FAULT_PAUSE, "pause")                                                                        \
    X(FAULT_PARTITION, "partition")                                                                \
    X(FAULT_ONE_WAY, "one-way")                                                                    \
    X(FAULT_SLOW, "slow-link")                                                                     \
    X(FAULT_DROP, "drop")                                                                          \
    X(FAULT_CORRUPT, "corrupt")                                                                    \
    X(FAULT_RESET, "reset")                                                                        \
    X(FAULT_STALL, "disk-stall")                                                                   \
    X(FAULT_WRITE_ERROR, "write-error")                                                            \
    X(FAULT_SYNC_ERROR, "sync-error")                                                              \
    X(FAULT_FULL, "disk-full")                                                                     \
    X(FAULT_TRANSFER, "transfer")                                                                  \
    X(FAULT_WALL, "wall-clock")                                                                    \
    X(FAULT_WIPE, "wipe")                                                                          \
    X(FAULT_BIT_FLIP, "bit-flip")                                                                  \
    X(FAULT_LOST_FILE, "lost-file")                                                                \
    X(FAULT_MEMBERS, "members")                                                                    \
    X(FAULT_UPGRADE, "upgrade")                                                                    \
    X(FAULT_PLACES, "places")                                                                      \
    X(FAULT_SPLITS, "splits")                                                                      \
    X(FAULT_THRESHOLDS, "thresholds")                                                              \
    X(FAULT_FILE_SYSTEM, "file-system")                                                            \
    X(FAULT_SHARD_FLIP, "shard-flip")                                                              \
    X(FAULT_DISASTER, "disaster")                                                                  \
    X(FAULT_ROT, "rot")                                                                            \
    X(FAULT_ELECT_RESET, "elect-reset")                                                            \
    X(FAULT_TRIGGERS, "triggers")                                                                  \
    X(FAULT_PRESSURE, "pressure")

enum fault {
#define FAULT_ENUM(symbol, name) symbol,
    FAULT_LIST(FAULT_ENUM)
#undef FAULT_ENUM
        FAULTS
};

/* The nemesis draws from the faults before FAULT_SPLITS. The others have their own schedules. */
#define NEMESIS_FAULTS (((uint64_t)1 << FAULT_SPLITS) - 1)

const char *fault_name(enum fault fault);

/* `kinds` has a bit for each kind that occurs; `mean_ns` is the time between two faults. */
void nemesis_start(uint64_t kinds, uint64_t mean_ns);
/* Called when the node sends a vote or acknowledges entries. Sometimes cuts the power at that
 * moment, to check that they were durable. */
void nemesis_on_vote_or_ack(struct node *node, bool is_vote);
/* Called when the node resets its log to continue after its database, which must be durable by
 * then. Sometimes cuts the power. `at_start` means that startup found the database ahead of the
 * log. */
void nemesis_on_reset(struct node *node, bool at_start);
/* Called when SQLite checkpoints pages, relying on a WAL that a failed sync may have left
 * unwritten. Sometimes cuts the power before the checkpoint ends. */
void nemesis_on_database_write(struct node *node);
/* Called when the node begins to create or open a child shard. A split takes only milliseconds, so
 * this sometimes injects a power loss or another fault on purpose. */
void nemesis_on_split(struct node *node);
/* Stops injecting faults, repairs the existing ones, and starts all nodes. */
void nemesis_heal(void);
/* Stops restarting nodes that exit. */
void nemesis_end(void);
/* Returns a random node. Prefers leaders, where faults do the most harm. */
struct node *nemesis_some_leader(void);
/* Temporarily partitions these nodes from the others. Bit 0 is node 1. */
void nemesis_partition_nodes(uint64_t side);
/* Temporarily sets the mean duration of the node's syncs. */
void nemesis_stall_disk(struct node *node, uint64_t ns);
/* Kills the node, and restarts it after `ns`. */
void nemesis_keep_down(struct node *node, uint64_t ns);
/* Transfers the leadership, and delays messages to the old leader. */
void nemesis_depose(unsigned shard);
/* Whether a node is being replaced, added or removed. */
bool nemesis_is_replacing(void);
