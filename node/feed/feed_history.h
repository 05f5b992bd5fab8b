/* The newest events of one shard, each project's for themselves, within a bound for all together.
 *
 * Who needs the room: what is older than FEED_KEPT_MS goes first, whosesoever it is. After that the
 * project that holds most loses its oldest events. So a flood of one project pushes out its own
 * past, and a project that holds less than the others keeps what it has.
 *
 * A project has an entry while it has events or readers here, and that knows what was dropped. What
 * is known of the others has a fixed size: the last index that was dropped, in two places which
 * hashes of the name select. Where projects meet in both, a later index than the true one may be
 * told, never an earlier one: no loss is silent.
 *
 * Every step takes constant time. Pure. Threads: the loop thread. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/list.h"
#include "node/machine/keyspace/events.h"

enum {
    FEED_KEPT_MS = 5 * 60 * 1000,
    FEED_BLOCK_BYTES = 64 * 1024, /* events gather in blocks of up to this size, or one larger */
    FEED_SIZES = 4 * 40           /* four for each power of two */
};

struct feed_audience;

struct feed_project {
    struct feed_project *next_in_bucket;
    struct list_node link;          /* in history->by_size, while it has events */
    struct list_node blocks;        /* oldest first */
    struct feed_audience *audience; /* the owner's; the entry stays until it is NULL */
    uint64_t hash;
    uint64_t dropped; /* events up to this index may be missing, see feed_history_oldest() */
    size_t bytes;     /* of its events and itself, 0 without events */
    size_t name_size;
    uint8_t name[];
};

struct feed_block {
    struct list_node link; /* in project->blocks */
    struct list_node aged; /* in history->aged */
    struct feed_project *project;
    uint64_t last_index; /* of its last event ... */
    uint64_t last_ms;    /* ... and when that came, ... */
    uint64_t taken;      /* ... with others up to this index: it never falls along `aged` */
    struct buffer bytes; /* records as in machine/keyspace/events.h, without the project */
};

struct feed_history {
    size_t limit;
    size_t bytes;
    uint64_t begins;                      /* nothing is known up to this index */
    uint64_t dropped;                     /* the last index of all that was dropped */
    uint64_t forgotten_until;             /* ... of projects that have no entry */
    uint64_t taking;                      /* the owner's: events up to this index are being added */
    struct list_node aged;                /* blocks, the one that got its last event first first */
    struct list_node by_size[FEED_SIZES]; /* projects */
    unsigned largest;                     /* no project is larger than this */
    struct feed_project **buckets;
    size_t n_buckets; /* a power of two */
    size_t n_projects;
    uint64_t *forgotten; /* two times n_forgotten */
    size_t n_forgotten;  /* a power of two */
};

/* All memory stays within `bytes`, but for what came last. */
void feed_history_init(struct feed_history *history, size_t bytes);
/* Lowers that bound: feed_history_excess() tells of what is beyond. */
void feed_history_bound(struct feed_history *history, size_t bytes);
void feed_history_free(struct feed_history *history);

/* Adds an entry if there is none; feed_history_settle() must follow once it may be without use. */
struct feed_project *feed_history_project(struct feed_history *history, struct slice name);
/* Removes the entry when it has neither events nor an audience. */
void feed_history_settle(struct feed_history *history, struct feed_project *project);
/* Events of the project behind this index are here. */
uint64_t feed_history_oldest(const struct feed_history *history, struct slice name);

/* Adds an event, whatever the bound, and tells where it stands. */
struct feed_block *feed_history_add(struct feed_history *history, struct feed_project *project,
                                    const struct machine_event *event, uint64_t now_ms,
                                    struct machine_event_cursor *at);
/* What has to be dropped to keep within the bound, NULL when nothing has. */
struct feed_block *feed_history_excess(struct feed_history *history, uint64_t now_ms);
/* Drops the oldest block of its project, and the project's entry when nothing else keeps it. */
void feed_history_drop(struct feed_history *history, struct feed_block *block);
/* Drops everything of the project: its events up to `index` are unknown. */
void feed_history_lose(struct feed_history *history, struct feed_project *project, uint64_t index);
/* Drops everything: events up to `index` are unknown. */
void feed_history_restart(struct feed_history *history, uint64_t index);

/* Gives the projects that `goes` names to an empty history, with their events and what is known to
 * be missing up to `index`. They stay where they are in memory. */
void feed_history_move(struct feed_history *from, struct feed_history *to, uint64_t index,
                       bool (*goes)(const void *data, struct slice project), const void *data);

/* Appends the events behind `after` as records of machine/keyspace/events.h, each project's in
 * their order; where some of a project's were dropped, a MACHINE_EVENT_UNKNOWN stands for them.
 * Returns the index behind which that is all: `after`, or a later one. */
uint64_t feed_history_export(const struct feed_history *history, uint64_t after,
                             struct buffer *out);

/* The next block of the same project, NULL behind the last. */
struct feed_block *feed_block_next(const struct feed_block *block);
/* The first block of the project with events behind `index`, NULL when there is none. */
struct feed_block *feed_block_behind(const struct feed_project *project, uint64_t index);
