/* Group commit across the shards that a node leads.
 *
 * A group commit is a set of writes that are proposed together. It costs every replica one log sync
 * and a few messages, whatever its size. Lightly loaded shards that propose independently therefore
 * spend most of their time on small group commits. Clients tend to write again soon after a reply,
 * so the next group commit waits briefly until most of the writers that were recently active have
 * joined it.
 *
 * This module only decides when to propose. It does no I/O and reads no clock. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
    COMMIT_DELAY_MS = 4, /* No write waits beyond this time after the previous group commit. */
    COMMIT_DELAY_SUSPEND_MS = 100, /* Repeated useless waits suspend the delay. */
    COMMIT_DELAY_FULL_WRITES = 32  /* A group commit of this many writes gains little from more. */
};

struct group_commit {
    unsigned writes;
    unsigned max_shard_writes; /* of one shard */
};

/* Adds the batch of one shard. */
void group_commit_add(struct group_commit *commit, unsigned writes);

/* The zero value is an idle node. */
struct commit_delay {
    unsigned in_flight; /* the writes of the previous group commit, until it is committed */
    unsigned target;    /* the number of writes that the next group commit waits for */
    uint64_t until_ms;
    unsigned held;      /* the number of writes that are being delayed */
    uint64_t joined_ms; /* when a write last joined them, or 0 */
    unsigned penalty;
    uint64_t suspended_until_ms;
};

void commit_delay_on_proposed(struct commit_delay *delay, struct group_commit commit,
                              uint64_t now_ms);

/* Returns whether `waiting` writes should wait for more, until `until_ms` at the latest.
 * `is_committed` refers to the previous group commit. Call this in every loop iteration. */
bool commit_delay_should_wait(struct commit_delay *delay, unsigned waiting, bool is_committed,
                              uint64_t now_ms);
