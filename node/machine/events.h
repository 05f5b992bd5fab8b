/* What applied entries did to keys, in log order: the machine records it on the way, the job hands
 * it over, the change feed (node/feed/feed.h) passes it on to subscribers. Every replica records
 * the same events for the same entry in the same order. Recorded where rows change, so that
 * whatever a command was, what happened is what is told: a rename is a set and a delete.
 *
 * The bytes are a sequence of records:
 *
 *     u8   0x80, u64 index        what follows happened in that log entry
 *     u8   0x81, u16+ name        ... and to that project
 *     u8   0x82, u16 flags        `muted` of the next event, from feature level 5 on
 *     u8   kind, u32+ key         an event
 *
 * They begin with an index and a project; an index begins when its first event does. So whole
 * sequences can be put behind one another. They go to nodes without a replica, and to no disk. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

struct project;

enum machine_event_kind {
    MACHINE_EVENT_SET = 1,     /* a new value, also that of an INCR, APPEND, RENAME ... */
    MACHINE_EVENT_DELETE = 2,  /* removed by a command, also by an expiry in the past */
    MACHINE_EVENT_EXPIRED = 3, /* removed because its time had come */
    MACHINE_EVENT_EXPIRE = 4,  /* its expiry was set or moved, its value stayed */
    MACHINE_EVENT_PERSIST = 5, /* its expiry was taken away, its value stayed */
    MACHINE_EVENT_CLEAR = 6,   /* every key of the project went at once; the key is empty */
    /* Not for clients: one of the project's tokens is gone, by its time, its owner or with the
     * project. The key is its number, a u64. */
    MACHINE_EVENT_REVOKED = 7,
    /* Not for clients: more happened to the project in that log entry than may be told. The key is
     * empty. */
    MACHINE_EVENT_UNKNOWN = 8,
    /* MACHINE_EVENT_SET of a command that gave the key an expiry, too. */
    MACHINE_EVENT_SET_TIMED = 9,
    /* PUBLISH, from feature level 4 on. The key holds u32+ channel and u32+ message. */
    MACHINE_EVENT_MESSAGE = 10,
    MACHINE_EVENT_SHARDED_MESSAGE = 11 /* the same for SPUBLISH, from feature level 5 on */
};

/* Where a machine records. A zeroed struct with `limit_bytes` set is empty and ready. Projects
 * share the limit, see base/fair_share.h: one that has more to tell gets a gap, the others do not.
 */
struct machine_events {
    struct buffer bytes; /* owned */
    size_t limit_bytes;
    uint64_t after; /* entries up to this one were recorded before and are applied once more */
    bool lost;      /* the limit did not do for all of them: nothing is here, all is unknown */

    /* The machine's own. */
    uint64_t index;      /* of the entry being applied */
    uint64_t from;       /* the first index in the bytes ... */
    uint64_t told_index; /* ... and the last */
    size_t project_at;   /* the last project's name in the bytes */
    size_t project_size;
    size_t last_at; /* the last event in the bytes */
};

void machine_events_free(struct machine_events *events);

/* Adds an event, or that something is unknown; does nothing without `events`. */
void machine_event_record(struct machine_events *events, struct project *project,
                          enum machine_event_kind kind, struct slice key);

struct machine_event {
    uint64_t index;
    enum machine_event_kind kind;
    struct slice project; /* point into the bytes */
    struct slice key;
    uint16_t muted; /* the disabled flags of node/machine/notifications.h */
};

static inline bool machine_event_is_message(const struct machine_event *event) {
    return event->kind == MACHINE_EVENT_MESSAGE || event->kind == MACHINE_EVENT_SHARDED_MESSAGE;
}

/* Splits the key of a MACHINE_EVENT_MESSAGE. Returns false if it is malformed. */
bool machine_message_decode(struct slice key, struct slice *channel, struct slice *message);
/* Whether a channel, or every channel that matches a pattern, is reserved for keyspace
 * notifications. Clients cannot publish there, so subscribers can trust those notifications. */
bool machine_channel_is_reserved(struct slice name);

/* A place among records, zeroed at their beginning. It holds offsets only, so the bytes may grow
 * and move meanwhile. */
struct machine_event_cursor {
    size_t offset;
    uint64_t index;
    size_t project_at;
    size_t project_size;
};

/* The next event; false at the end. */
bool machine_event_next(struct slice bytes, struct machine_event_cursor *cursor,
                        struct machine_event *event);
/* Puts the event behind others of the same project, whose name the bytes do not tell; with its
 * index, unless the one before has the same. */
void machine_event_copy(struct buffer *bytes, const struct machine_event *event, bool with_index);
/* Says whose the events are that are put behind. */
void machine_event_put_project(struct buffer *bytes, struct slice name);
/* Whether bytes of another node are such a sequence, with no event behind the entry `last`. */
bool machine_events_are_sound(struct slice bytes, uint64_t last);
