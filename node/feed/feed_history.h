/*
 * The newest events of one shard, stored per project under a common memory limit.
 *
 * Events older than FEED_EVICT_FIRST_AGE_MS are evicted first, whatever their project. After that,
 * the largest project loses its oldest events. A flood of writes therefore evicts only the history
 * of its own project, and smaller projects keep theirs.
 *
 * While a project has events or readers, its entry records the last evicted index. For all other
 * projects, that index is kept in a fixed-size table, in two cells selected by hashes of the name.
 * If both cells collide with other projects, the table reports an index that is too high, never one
 * that is too low, so no loss goes unnoticed.
 *
 * Adding and evicting take constant time. No I/O. Event loop only.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/hash_table.h"
#include "base/list.h"
#include "node/machine/keyspace/events.h"

enum {
    FEED_EVICT_FIRST_AGE_MS = 5 * 60 * 1000,
    FEED_BLOCK_BYTES = 64 * 1024, /* a block is closed once it reaches this size */
    FEED_SIZE_CLASSES = 4 * 40    /* size classes: four for each power of two */
};

struct feed_audience;

struct feed_project {
    struct hash_node node;
    struct list_node link;          /* in history->by_size, while it has events */
    struct list_node blocks;        /* oldest first */
    struct feed_audience *audience; /* set by the feed; keeps this entry alive */
    uint64_t dropped; /* events up to this index may be missing, see feed_history_oldest() */
    size_t bytes;     /* memory of the events and this entry; 0 without events */
    size_t name_size;
    uint8_t name[];
};

struct feed_block {
    struct list_node link;   /* in project->blocks */
    struct list_node by_age; /* in history->aged */
    struct feed_project *project;
    uint64_t last_index;  /* the index of the block's last event */
    uint64_t last_ms;     /* when that event arrived */
    uint64_t batch_index; /* the last index of that event's batch; ascending along `by_age` */
    struct buffer bytes;  /* records as in machine/keyspace/events.h, without the project */
};

struct feed_history {
    size_t limit;
    size_t bytes;
    uint64_t begins;                  /* nothing is known up to this index */
    uint64_t dropped;                 /* the highest evicted index of any project */
    uint64_t max_saved_evicted_index; /* the same for projects that have no entry */
    uint64_t batch_index;             /* set by the feed: the last index of the current batch */
    struct list_node by_age;          /* blocks, least recently written first */
    struct list_node by_size[FEED_SIZE_CLASSES]; /* projects by size class */
    unsigned largest;                            /* no project has a higher size class */
    struct hash_table projects;
    uint64_t *evicted_indexes; /* evicted indexes of projects without an entry, in two rows */
    size_t n_evicted_columns;  /* cells per row; a power of two */
};

/* Only the most recently added events can take the history beyond `bytes`. */
void feed_history_init(struct feed_history *history, size_t bytes);
/* Lowers the limit. The caller evicts the excess with feed_history_next_to_evict(). */
void feed_history_lower_limit(struct feed_history *history, size_t bytes);
void feed_history_free(struct feed_history *history);

/* Finds or adds the project's entry. Call feed_history_remove_if_unused() when it may have become
 * unused. */
struct feed_project *feed_history_project(struct feed_history *history, struct slice name);
/* Removes the entry when it has neither events nor an audience. */
void feed_history_remove_if_unused(struct feed_history *history, struct feed_project *project);
/* Returns the index after which the history has all events of the project. */
uint64_t feed_history_oldest(const struct feed_history *history, struct slice name);

/* Adds an event, even beyond the limit. Returns its block, and its position in *at. */
struct feed_block *feed_history_add(struct feed_history *history, struct feed_project *project,
                                    const struct machine_event *event, uint64_t now_ms,
                                    struct machine_event_cursor *at);
/* Returns the next block to evict, or NULL if the history is within its limit. */
struct feed_block *feed_history_next_to_evict(struct feed_history *history, uint64_t now_ms);
/* Drops the oldest block of its project, and the project's entry when nothing else keeps it. */
void feed_history_drop(struct feed_history *history, struct feed_block *block);
/* Drops the project's events, and records that those up to `index` are unknown. */
void feed_history_record_gap(struct feed_history *history, struct feed_project *project,
                             uint64_t index);
/* Drops everything: events up to `index` are unknown. */
void feed_history_restart(struct feed_history *history, uint64_t index);

/* Moves the projects that `should_move` selects to an empty history, with their events and their
 * known gaps up to `index`. Pointers to their entries and blocks stay valid. */
void feed_history_move(struct feed_history *from, struct feed_history *to, uint64_t index,
                       bool (*should_move)(const void *data, struct slice project),
                       const void *data);

/* Appends the events after `after` as records of machine/keyspace/events.h, in order within each
 * project. A MACHINE_EVENT_UNKNOWN replaces a project's evicted events. Returns the index after
 * which the export is complete, which is at least `after`. */
uint64_t feed_history_export(const struct feed_history *history, uint64_t after,
                             struct buffer *out);

/* Returns the project's next block, or NULL after the last one. */
struct feed_block *feed_block_next(const struct feed_block *block);
/* Returns the project's first block with events after `index`, or NULL. */
struct feed_block *feed_block_after(const struct feed_project *project, uint64_t index);
