/* The consumer groups of a stream, their consumers and their pending entries. stream.h describes
 * how they are stored. */
#pragma once

#include "node/machine/types/stream/stream.h"

enum { ENTRIES_READ_UNKNOWN = -1 };

struct consumer_group {
    const struct stream *stream;
    struct slice name;
    struct stream_id last_id; /* the last one delivered */
    int64_t entries_read;
};

/* An entry that was delivered but not acknowledged. The entry itself may have been deleted. */
struct pending_entry {
    struct stream_id id;
    uint64_t delivered_ms;
    int64_t deliveries;
    struct slice consumer; /* valid until the next access to a pending entry */
};

/* Refuses a name that is too long for a group or a consumer. The name of a new group, and every
 * consumer name that is passed to this module, must have passed this check. */
bool stream_check_name(struct operation *op, struct slice name);
/* Removes the group's name from the front of a key in CONSUMERS or PENDING, and returns it. */
struct slice stream_cut_name(struct slice *key);
/* Whether a delivery may exceed the quota, so that a full project can be drained. This is false
 * once the consumers and pending entries are far larger than the entries. */
bool stream_may_exceed_quota(const struct stream *stream);

/* ---- groups ---- */

struct consumer_group consumer_group_decode(const struct stream *stream, struct element element);
/* Initializes `group` even if it does not exist. */
bool consumer_group_find(const struct stream *stream, struct slice name,
                         struct consumer_group *group);
/* Refuses the command with the given NOGROUP error if the group does not exist. */
bool consumer_group_require(const struct stream *stream, struct slice name, enum refusal_id refusal,
                            struct consumer_group *group);
void consumer_group_save(const struct consumer_group *group);
/* Returns the group's part of CONSUMERS, PENDING or OWNED. */
struct span consumer_group_span(const struct consumer_group *group, enum stream_tree tree);
/* Moves the group past a delivered entry. `first_id` is the stream's first entry. */
void consumer_group_advance(struct consumer_group *group, struct stream_id id,
                            struct stream_id first_id);
/* Computes the number of undelivered entries. Returns false where Redis cannot tell. */
bool consumer_group_lag(const struct consumer_group *group, int64_t *lag);

/* ---- consumers ---- */

struct consumer {
    struct slice name;
    uint64_t seen_ms;
};

struct consumer consumer_decode(struct element element);
bool consumer_exists(const struct consumer_group *group, struct slice name);
/* Returns true if the consumer is new. */
bool consumer_save(const struct consumer_group *group, struct consumer consumer);
/* Records that a consumer was seen now, and creates it if necessary. */
void consumer_touch(const struct consumer_group *group, struct slice name);
/* Also removes its pending entries, and returns their number. */
uint64_t consumer_remove(const struct consumer_group *group, struct slice name);

/* ---- pending entries ---- */

/* An iterator over the pending entries of a group or of one consumer, in the order of their IDs. */
struct pending_range {
    const struct consumer_group *group;
    enum stream_tree tree;
    struct span span;
};

struct pending_entry pending_decode(struct element element);
/* `consumer` is NULL for the whole group. Both bounds are inclusive. */
struct pending_range pending_range(const struct consumer_group *group, const struct slice *consumer,
                                   struct stream_id start, struct stream_id end);
bool pending_next(struct pending_range *range, struct pending_entry *pending);
bool pending_find(const struct consumer_group *group, struct stream_id id,
                  struct pending_entry *pending);
/* Adds a pending entry, or replaces one of any consumer. The caller must own the consumer's name.
 */
void pending_put(const struct consumer_group *group, struct pending_entry pending);
bool pending_remove(const struct consumer_group *group, struct stream_id id);

/* An imported time can lie in the future. */
static inline int64_t stream_idle_ms(const struct operation *op, uint64_t since_ms) {
    uint64_t now_ms = keyspace_now_ms(op);
    return now_ms > since_ms ? (int64_t)(now_ms - since_ms) : 0;
}
