/* The changes that applied entries made to keys, in log order. The change feed (node/feed/feed.h)
 * delivers them to subscribers. Every replica records the same events in the same order. Watches
 * get effects, so a rename is a set and a delete. Subscribers get the notifications of Redis.
 *
 * The bytes are a sequence of records:
 *
 *     u8   0x80, u64 index        what follows happened in that log entry
 *     u8   0x81, u16+ name        ... and to that project
 *     u8   0x82, u16 flags        `muted` of the next event, from feature level 5 on
 *     u8   0x83, u8 number        `database` of the next event, unless it is 0
 *     u8   kind, u32+ key         an event
 *
 * A sequence begins with an index and a project, so sequences can be concatenated. They are sent to
 * nodes without a replica, and are never stored. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "node/machine/codec/event_kind.h"

struct project;

/* The buffer in which a machine records events. To initialize it, set `limit_bytes` and zero the
 * rest. Projects share the limit (base/fair_share.h), so only one that exceeds its share gets a
 * gap. */
struct machine_events {
    struct buffer bytes; /* owned */
    size_t limit_bytes;
    uint64_t after; /* entries up to this one were recorded before and are applied once more */
    bool lost;      /* the limit was exceeded, and all events were discarded */

    /* The remaining fields are private to the machine. */
    uint64_t index;      /* of the entry being applied */
    uint64_t from;       /* the first index in `bytes` */
    uint64_t last_index; /* the last index in `bytes` */
    size_t project_at;   /* the last project's name in the bytes */
    size_t project_size;
    size_t last_at; /* the last event in the bytes */
};

void machine_events_free(struct machine_events *events);

/* Records an event, or MACHINE_EVENT_UNKNOWN if it does not fit. `events` may be NULL. */
void machine_event_record(struct machine_events *events, struct project *project,
                          enum machine_event_kind kind, struct slice key);

struct machine_event {
    uint64_t index;
    enum machine_event_kind kind;
    struct slice project; /* point into the bytes */
    struct slice key;
    uint16_t muted;   /* the disabled flags of node/machine/catalog/notifications.h */
    uint8_t database; /* `project` is always the owner */
};

/* A bit of `muted` that hides the event from watches. */
enum { MUTED_FOR_WATCHES = 1 << 15 };

static inline bool machine_event_edits_string(enum machine_event_kind kind) {
    return kind >= MACHINE_EVENT_INCRBY && kind <= MACHINE_EVENT_PFADD;
}

/* Returns the kind that watches report. */
static inline enum machine_event_kind machine_event_effect(const struct machine_event *event) {
    return machine_event_edits_string(event->kind) ? MACHINE_EVENT_SET
           : event->kind >= MACHINE_EVENT_CHANGE   ? MACHINE_EVENT_CHANGE
                                                   : event->kind;
}

static inline bool machine_event_is_suspension(const struct machine_event *event) {
    return event->kind == MACHINE_EVENT_REVOKED && bytes_get_u64(event->key.data) == 0;
}

/* From feature level 6 on, a deletion revokes COMMAND_TOKEN_SERVICE besides the project's tokens.
 */
static inline bool machine_event_is_deletion(const struct machine_event *event) {
    return event->kind == MACHINE_EVENT_REVOKED && bytes_get_u64(event->key.data) == UINT64_MAX;
}

static inline bool machine_event_is_message(const struct machine_event *event) {
    return event->kind == MACHINE_EVENT_MESSAGE || event->kind == MACHINE_EVENT_SHARDED_MESSAGE;
}

/* Splits the key of a MACHINE_EVENT_MESSAGE. Returns false if it is malformed. */
bool machine_message_decode(struct slice key, struct slice *channel, struct slice *message);
/* Whether a channel, or every channel that matches a pattern, is reserved for keyspace
 * notifications. Clients cannot publish there, so subscribers can trust those notifications. */
bool machine_channel_is_reserved(struct slice name);

/* A position in the records, initially zero. It holds only offsets, so the bytes may grow and
 * move. */
struct machine_event_cursor {
    size_t offset;
    uint64_t index;
    size_t project_at;
    size_t project_size;
};

/* The next event; false at the end. */
bool machine_event_next(struct slice bytes, struct machine_event_cursor *cursor,
                        struct machine_event *event);
/* Appends an event without a project record. `with_index` is needed unless the previous event has
 * the same index. */
void machine_event_copy(struct buffer *bytes, const struct machine_event *event, bool with_index);
/* Appends the project record for the following events. */
void machine_event_put_project(struct buffer *bytes, struct slice name);
/* Checks that bytes from another node are a valid sequence with no event after the entry `last`. */
bool machine_events_are_valid(struct slice bytes, uint64_t last);
