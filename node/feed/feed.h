/*
 * A node's change feed. It delivers the events that the node's replicas apply, in log order, to
 * readers that each follow one project. docs/guarantees.md states its guarantees.
 *
 * A bounded history keeps each project's newest events (node/feed/feed_history.h). A live reader
 * gets events as they arrive. A reader is behind if it asked for past events or could not accept
 * one, and it catches up through feed_reader_catch_up(). When the history evicts events that a
 * reader still needs, the reader gets on_lost. A slow reader therefore uses no additional memory.
 *
 * A reader registers interests in topics, and the feed offers it only the matching events, so
 * unrelated readers cost a write nothing. The reader must still check each event: it is offered all
 * of them while it is behind, and also those that concern the whole project.
 *
 * No I/O. Event loop only.
 */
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

enum { FEED_RUN_BYTES = 256 * 1024 /* roughly how much one feed_reader_catch_up() delivers */ };

enum feed_loss {
    FEED_TOO_SLOW, /* the history evicted events that the reader had not received */
    FEED_GAP       /* the replica installed a snapshot, or one batch exceeded the history */
};

/* A reader's callbacks. They must not open or close readers or change interests, except that
 * on_lost may close its own reader. */
struct feed_listener {
    /* Returns false to decline the event. The reader then falls behind and gets it again later. */
    bool (*on_event)(void *data, const struct machine_event *event);
    /* Everything up to `index` has been delivered. Called after events, not for every index. */
    void (*on_settled)(void *data, uint64_t index);
    /* The reader has lost its undelivered events up to `index`. It is already closed, unless
     * may_skip is set and the loss is FEED_GAP, in which case it continues after `index`. */
    void (*on_lost)(void *data, enum feed_loss loss, uint64_t index);
    /* Optional. Precedes every on_event, and returns false to decline the event. Events that the
     * reader ignores therefore count toward its budget too. */
    bool (*has_budget)(void *data);
};

/* Embedded by its owner; zeroed before it is opened. */
struct feed_reader {
    /* The owner sets these before it opens the reader. */
    const struct feed_listener *listener;
    void *data;
    bool may_skip; /* the reader stays open after FEED_GAP */

    /* Private to the feed. */
    struct feed *feed; /* NULL while closed */
    unsigned shard;
    struct feed_audience *audience;
    struct list_node link;    /* in audience->live or audience->behind */
    uint64_t after;           /* events up to this index are not wanted */
    struct feed_block *block; /* the position of a reader that is behind; NULL if it is live */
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

/* Each shard gets a history of `history_bytes`. 0 disables the feed, so no reader can be opened. */
struct feed *feed_new(unsigned n_shards, size_t history_bytes);
/* `history_bytes` also becomes the limit of the existing shards, which may shrink their
 * histories. */
void feed_add_shard(struct feed *feed, size_t history_bytes);
/* All readers must be closed. */
void feed_free(struct feed *feed);
bool feed_is_on(const struct feed *feed);
/* The size of each shard's history. Splits can reduce it. */
size_t feed_capacity(const struct feed *feed);

/* Continues the feed after the applied `index`, at startup or when events were missed. Does nothing
 * if the feed has already reached that index. */
void feed_restart(struct feed *feed, unsigned shard, uint64_t index);
/* Adds the events that the shard produced while applying entries up to `index`. Events that the
 * feed has already seen are skipped. */
void feed_add_applied_events(struct feed *feed, unsigned shard, const struct machine_events *events,
                             uint64_t index, uint64_t now_ms);

/* Moves the history and readers of a split's projects to the child shard, whose indexes continue
 * the parent's. Call it before the child has events and before the parent's feed passes the
 * split. */
void feed_move_to_child(struct feed *feed, const struct slot_map *slots, unsigned child);

/* For a node without a replica: see feed_history_export(). */
uint64_t feed_export(const struct feed *feed, unsigned shard, uint64_t after, struct buffer *out);
/* Adds another node's export, which contains all events after `since` and up to `index`. */
void feed_import(struct feed *feed, unsigned shard, uint64_t since, struct slice events,
                 uint64_t index, uint64_t now_ms);
bool feed_has_readers(const struct feed *feed, unsigned shard);
/* Drops the history of a shard without readers: its feed is at index 0 again. */
void feed_drop_history(struct feed *feed, unsigned shard);

/* A stale feed has had no recent contact with the shard's leader, so the absence of events means
 * nothing. Its readers stay open; their owners should send the clients to another node. */
void feed_set_stale(struct feed *feed, unsigned shard, bool is_stale);
bool feed_is_stale(const struct feed *feed, unsigned shard);
bool feed_has_stale_readers(const struct feed *feed);

/* Index that the feed of the shard has reached. */
uint64_t feed_index(const struct feed *feed, unsigned shard);
/* Returns the index after which the history has all events of the project. */
uint64_t feed_oldest_index(const struct feed *feed, unsigned shard, struct slice project);
/* Returns the index after which the history has all events of all projects. */
uint64_t feed_oldest_of_all(const struct feed *feed, unsigned shard);
/* Bytes of all histories. */
uint64_t feed_bytes(const struct feed *feed);

/* Opens a reader for the project's future events, and returns the index after which they start. */
uint64_t feed_reader_open(struct feed *feed, struct feed_reader *reader, unsigned shard,
                          struct slice project);
/* Opens a reader for the project's events after `index`, which the shard may not have applied yet.
 * The reader may start out behind. Returns false, and leaves the reader closed, if the history does
 * not reach back that far. */
bool feed_reader_open_from(struct feed *feed, struct feed_reader *reader, unsigned shard,
                           struct slice project, uint64_t index);
/* Removes the reader's interests. Closing a closed reader is harmless. */
void feed_reader_close(struct feed_reader *reader);
bool feed_reader_is_open(const struct feed_reader *reader);
bool feed_reader_is_behind(const struct feed_reader *reader);
/* Delivers up to about FEED_RUN_BYTES of missed events. Does nothing unless the reader is
 * behind. */
void feed_reader_catch_up(struct feed_reader *reader);
struct slice feed_reader_project(const struct feed_reader *reader);

/* Registers an interest in one topic, or in all topics that start with its name. Does nothing if
 * the reader is closed or the interest is already registered. */
void feed_interest_add(struct feed_reader *reader, struct feed_interest *interest,
                       struct feed_topic topic, bool is_prefix);
/* Does nothing if the interest is not registered. */
void feed_interest_remove(struct feed_interest *interest);
