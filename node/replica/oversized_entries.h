/* Bounds the memory of the oversized entries that the replicas of a node apply together.
 *
 * An entry is oversized if it exceeds its shard's share of the bytes in flight. It occupies memory
 * while it is read and applied, and its rows do so until they are flushed. A leader has limited its
 * own entries when it admitted them, but a node that follows or replays many shards could be given
 * one in every shard at once.
 *
 * Replicas therefore claim such entries. The claims form a line, and a claim is granted when those
 * before it total less than the limit. A replica that waits asks again at every tick.
 *
 * Claims are not released. One counts while its replica keeps asking, and after its grant while the
 * replica's state shows that it is in use, but for at most a minute. No reset of a replica can
 * therefore leave one behind. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct oversized_entries {
    uint64_t max_bytes;
    struct list_node line; /* struct oversized_claim */
};

struct oversized_claim {
    struct list_node link;
    uint64_t index;
    uint64_t bytes;
    uint64_t queued_ms;
    uint64_t asked_ms; /* the time of the latest request */
    bool is_granted;
};
