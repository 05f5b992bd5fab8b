/* The change feed of a node: what its replicas applied, in log order, to readers that follow one
 * project each, with a bounded history behind it. docs/guarantees.md tells clients what it
 * promises.
 *
 * The newest events of a project are kept (node/feed/feed_history.h). Readers either are at their
 * end and get events as they come, or are behind: those that asked for the past, and those that
 * could not take an event when it came. They go on with feed_reader_run(). What falls out of the
 * history takes the readers that still need it along: on_lost. So nothing grows with a reader's
 * slowness.
 *
 * A reader registers interests in topics, and the feed offers it only the matching events, so
 * unrelated readers cost a write nothing. The reader must still check each event: it is offered all
 * of them while it is behind, and also those that concern the whole project.
 *
 * Pure. Threads: the loop thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/list.h"
#include "node/feed/topics.h"
#include "protocol/slot_map.h"

struct feed;
struct feed_audience;
struct feed_block;

enum { FEED_RUN_BYTES = 256 * 1024 /* of the history that one feed_reader_run() tells, or so */ };

enum feed_loss {
    FEED_TOO_SLOW, /* the reader was behind, and the history has moved on */
    FEED_UNKNOWN   /* this replica does not know what happened: a snapshot took its place, or there
                    * was more at once than the history holds */
};

/* What a reader is told. None of these may open or close readers or change interests, but on_lost
 * may close its own reader. */
struct feed_listener {
    /* Takes an event, or answers false: then the reader is behind, and this event comes again. */
    bool (*on_event)(void *data, const struct machine_event *event);
    /* Everything up to `index` has been delivered. Called after events, not for every index. */
    void (*on_settled)(void *data, uint64_t index);
    /* Events after the last delivered one and up to `index` are lost to this reader. It is closed
     * already, unless it may skip and the loss is FEED_UNKNOWN: then it goes on behind `index`. */
    void (*on_lost)(void *data, enum feed_loss loss, uint64_t index);
};

/* Embedded by its owner; zeroed before it is opened. */
struct feed_reader {
    /* Set by the owner before it is opened. */
    const struct feed_listener *listener;
    void *data;
    bool may_skip; /* at most once is enough */

    /* The feed's. */
    struct feed *feed; /* NULL while closed */
    unsigned shard;
    struct feed_audience *audience;
    struct list_node link;    /* in audience->live or audience->behind */
    uint64_t after;           /* events up to this index are not wanted */
    struct feed_block *block; /* behind: where it is; NULL: at the end */
    struct machine_event_cursor at;
    struct list_node interests;
    struct list_node parked;  /* interests that are out of the index until the reader catches up */
    struct list_node touched; /* in the list of readers that await on_settled */
    uint64_t offered;         /* see feed_audience.offers */
};

/* Embedded by its owner, and zeroed before its first use. */
struct feed_interest {
    struct feed_reader *reader; /* NULL while it is not registered */
    struct list_node link;      /* in reader->interests */
    struct trie *trie;
    struct trie_member member;
};

/* `history_bytes` for each shard, 0: the feed is off and no reader can be opened. */
struct feed *feed_new(unsigned n_shards, size_t history_bytes);
/* One more. All have so many bytes from now on, which may be less than before. */
void feed_add_shard(struct feed *feed, size_t history_bytes);
/* All readers must be closed. */
void feed_free(struct feed *feed);
bool feed_is_on(const struct feed *feed);
/* The size of each shard's history. Splits can reduce it. */
size_t feed_capacity(const struct feed *feed);

/* Events behind `index`, which the shard has applied, will follow. Again when some were missed;
 * does nothing when the feed has reached that index. */
void feed_restart(struct feed *feed, unsigned shard, uint64_t index);
/* The shard has applied everything up to `index`, and `events` is what happened; those that the
 * feed has had already may be among them. */
void feed_applied(struct feed *feed, unsigned shard, const struct machine_events *events,
                  uint64_t index, uint64_t now_ms);

/* History and readers of the projects that a split has moved go to its child, whose indexes go on
 * from the parent's. Before the child has events, and before the parent has passed the split. */
void feed_hand_over(struct feed *feed, const struct slot_map *slots, unsigned child);

/* For a node without a replica: see feed_history_export(). */
uint64_t feed_export(const struct feed *feed, unsigned shard, uint64_t after, struct buffer *out);
/* Takes in what another node has exported: all that happened behind `since` and up to `index`. */
void feed_import(struct feed *feed, unsigned shard, uint64_t since, struct slice events,
                 uint64_t index, uint64_t now_ms);
bool feed_has_readers(const struct feed *feed, unsigned shard);
/* Drops the history of a shard without readers: its feed is at index 0 again. */
void feed_forget(struct feed *feed, unsigned shard);

/* A stale feed has had no recent contact with the shard's leader, so the absence of events means
 * nothing. Its readers stay open; their owners should send the clients to another node. */
void feed_set_stale(struct feed *feed, unsigned shard, bool is_stale);
bool feed_is_stale(const struct feed *feed, unsigned shard);
bool feed_has_stale_readers(const struct feed *feed);

/* Index that the feed of the shard has reached. */
uint64_t feed_index(const struct feed *feed, unsigned shard);
/* The project's events behind this index are in the history. */
uint64_t feed_oldest(const struct feed *feed, unsigned shard, struct slice project);
/* The events of all projects behind this index are. */
uint64_t feed_oldest_of_all(const struct feed *feed, unsigned shard);
/* Bytes of all histories. */
uint64_t feed_bytes(const struct feed *feed);

/* Events of the project that come from now on; returns the index behind which. */
uint64_t feed_reader_open(struct feed *feed, struct feed_reader *reader, unsigned shard,
                          struct slice project);
/* Events of the project behind `index`, which may lie ahead of what the shard has applied. False
 * when the history does not reach back that far: the reader stays closed. It is behind at first. */
bool feed_reader_open_from(struct feed *feed, struct feed_reader *reader, unsigned shard,
                           struct slice project, uint64_t index);
/* Removes the reader's interests. Closing a closed reader is harmless. */
void feed_reader_close(struct feed_reader *reader);
bool feed_reader_is_open(const struct feed_reader *reader);
bool feed_reader_is_behind(const struct feed_reader *reader);
/* Delivers what a reader that is behind has missed, within bounds; does nothing otherwise. */
void feed_reader_run(struct feed_reader *reader);
struct slice feed_reader_project(const struct feed_reader *reader);

/* Registers an interest in one topic, or in all topics that start with its name. Does nothing if
 * the reader is closed or the interest is already registered. */
void feed_interest_add(struct feed_reader *reader, struct feed_interest *interest,
                       struct feed_topic topic, bool is_prefix);
/* Does nothing if the interest is not registered. */
void feed_interest_remove(struct feed_interest *interest);
