/* The in-memory index of the log. For each group, it maps an entry's index to its term, kind, disk
 * location and, for recent entries, payload. It also counts the live data in each segment. It does
 * no I/O.
 *
 * An entry is pending from log_index_append() until log_index_mark_durable() supplies its location,
 * and its payload stays cached during that time. Entries take 32 bytes each and are stored in
 * chunks, so that appending and truncating are cheap. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/payload.h"
#include "raft/log/log.h"

struct log_index;

struct log_location {
    uint32_t segment; /* segment number, starting at 1 */
    uint32_t unit;    /* offset of the record in units of 8 bytes */
};

static inline uint64_t log_location_offset(struct log_location location) {
    return (uint64_t)location.unit * 8;
}

struct log_index_entry {
    uint64_t term;
    struct payload *payload;      /* NULL when not cached */
    struct log_location location; /* holds the append's ticket while pending */
    uint32_t size;                /* payload size */
    uint16_t fingerprint;         /* see raft/log/fingerprint.h */
    uint8_t kind;                 /* enum log_entry_kind, or 0 until recovery finds the entry */
    bool pending;
};

struct log_index *log_index_new(unsigned n_groups, uint64_t cache_size);
/* See log_options.max_ahead_size. */
void log_index_limit_ahead(struct log_index *index, uint64_t size);
/* Raises the number of groups to at least `n_groups`. */
void log_index_add_groups(struct log_index *index, unsigned n_groups);
unsigned log_index_groups(const struct log_index *index);
void log_index_free(struct log_index *index);

struct log_group_state log_index_state(const struct log_index *index, unsigned group);
/* NULL when `i` is not retained. Valid until the index is changed. */
const struct log_index_entry *log_index_get(const struct log_index *index, unsigned group,
                                            uint64_t i);

void log_index_set_vote(struct log_index *index, unsigned group, uint64_t term, uint64_t voted_for);
/* See log_append(). `ticket` identifies this append in log_index_mark_durable() and must be unique.
 */
void log_index_append(struct log_index *index, unsigned group, uint64_t first,
                      const struct log_entry *entries, unsigned n, uint64_t ticket);
/* Records that the entry is durable at `location`. Does nothing if the entry has since been
 * replaced or discarded. */
void log_index_mark_durable(struct log_index *index, unsigned group, uint64_t i, uint64_t ticket,
                            struct log_location location);
/* Records that the entry was copied to `to`. Does nothing if it is no longer at `from`. */
void log_index_relocated(struct log_index *index, unsigned group, uint64_t i,
                         struct log_location from, struct log_location to);
void log_index_reset(struct log_index *index, unsigned group, uint64_t i, uint64_t term);
/* Discards the entries up to and including `i`, which must exist. Returns the term of entry `i`. */
uint64_t log_index_truncate_prefix(struct log_index *index, unsigned group, uint64_t i);
/* See log_keep_cached_from(). */
void log_index_keep_cached_from(struct log_index *index, unsigned group, uint64_t i);
/* Evicts payloads, oldest first, until the cache fits its limit. Configurations are never evicted.
 * Entries declared by log_keep_cached_from() are evicted only if the excess is above
 * LOG_AHEAD_SIZE. */
void log_index_evict(struct log_index *index);
/* Returns the total record size of the group's durable entries. */
uint64_t log_index_group_bytes(const struct log_index *index, unsigned group);
uint64_t log_index_cache_bytes(const struct log_index *index);
/* Returns the capacity of the eviction queue, which stays proportional to the number of cached
 * entries. */
uint64_t log_index_queue_capacity(const struct log_index *index);

/* Segments: consecutive numbers, added at the end and removed at the front. */
void log_index_segment_add(struct log_index *index, uint32_t number);
/* The oldest segment must not hold live entries. */
void log_index_segment_remove(struct log_index *index);
uint32_t log_index_segment_oldest(const struct log_index *index);
uint32_t log_index_segment_newest(const struct log_index *index);
/* Return the oldest segment's live entry count for one group or all groups, and its live bytes. */
uint64_t log_index_oldest_live(const struct log_index *index, unsigned group);
uint64_t log_index_oldest_live_total(const struct log_index *index);
uint64_t log_index_oldest_live_bytes(const struct log_index *index);

/* During recovery, log_index_restore() creates entries whose locations are not known yet. It
 * returns false if the state has more entries than this. */
#define LOG_INDEX_RESTORE_MAX ((uint64_t)1 << 28)
/* An upper limit that no real log reaches. It rules out overflow in index arithmetic. */
#define LOG_INDEX_MAX ((uint64_t)1 << 62)
bool log_index_restore(struct log_index *index, unsigned group,
                       const struct log_group_state *state);
/* Replays an append of one durable entry. False when it would leave a gap or is out of range. */
bool log_index_replay_append(struct log_index *index, unsigned group, uint64_t i, uint64_t term,
                             enum log_entry_kind kind, struct slice payload,
                             struct log_location location);
/* Replays a relocation. False when the entry is not there or has another term. */
bool log_index_replay_relocation(struct log_index *index, unsigned group, uint64_t i, uint64_t term,
                                 enum log_entry_kind kind, struct slice payload,
                                 struct log_location location);
/* Replays a cut. False when it lies outside the log. */
bool log_index_replay_truncation(struct log_index *index, unsigned group, uint64_t i,
                                 uint64_t term);
/* Caches the payload of a configuration entry (LOG_ENTRY_CHANGE) that was just replayed. Like an
 * appended configuration, it stays in memory as long as the entry is retained. */
void log_index_pin_configuration(struct log_index *index, unsigned group, uint64_t i,
                                 struct slice bytes);
/* Returns the index of the group's first entry that recovery has not found, or 0. */
uint64_t log_index_first_missing(const struct log_index *index, unsigned group);
